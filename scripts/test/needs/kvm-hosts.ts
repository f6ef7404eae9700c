/**
 * Debian hosts with KVM, systemd and the package, for `test/kvm/`. The hosts are virtual machines. If this machine cannot
 * nest KVM, QEMU emulates processors that offer virtualisation. Booting takes minutes, so all files share the hosts.
 *
 * With `BLIXARD_TEST_KEEP_HOSTS=1`, they keep running afterwards, and the next run gives them a new package.
 * `scripts/run-in-host.ts` runs commands in them. `BLIXARD_TEST_HOST_RELEASE` chooses their Debian release.
 */
import { randomUUID } from "node:crypto";
import { existsSync, globSync, mkdirSync, readFileSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { resolveRunDirectory } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { judgeProbe, runProbeGuest } from "#runtime/qemu/host/accelerator-probe.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { EARLIER_DEPENDENCIES } from "#test/kvm/support/earlier-package.ts";
import { buildHostImage, HARDENED, type HostSystem } from "#test/kvm/support/host-image.ts";
import { discardHosts } from "#test/kvm/support/host-machine.ts";
import {
  hardenedHostDirectory,
  hostsDirectory,
  type RunSettings,
  SETTINGS_VARIABLE,
} from "#test/kvm/support/run-settings.ts";
import { buildPackage } from "../../package/build-package.ts";
import { runCommand } from "../../setup/run-command.mjs";
import type { Provision } from "./need.ts";

/** With less, an emulated node misses its own time limits. With much more, the host's processor seems too fast. */
const CLOCK_FACTOR = 5;

export function provideKvmHosts(cleanup: AsyncDisposableStack): Promise<Provision> {
  const release = process.env["BLIXARD_TEST_HOST_RELEASE"] ?? "bookworm";
  return provideHosts({ release, packages: EARLIER_DEPENDENCIES }, hostsDirectory, cleanup);
}

export function provideHardenedHost(cleanup: AsyncDisposableStack): Promise<Provision> {
  return provideHosts(HARDENED, hardenedHostDirectory, cleanup);
}

async function provideHosts(system: HostSystem, directory: string, cleanup: AsyncDisposableStack): Promise<Provision> {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const log of globSync(join(directory, "*.log"))) truncateSync(log);
  const accelerator = (await canNestKvm(directory)) ? "kvm" : "tcg";
  const how = accelerator === "kvm" ? "with nested KVM" : "in an emulator";
  console.log(`The hosts run Debian ${system.release} ${how}. Their journals are in ${directory}.`);
  const apiSocket = join(resolveRunDirectory("/var/lib/blixard", {}, 0), "api.sock");
  const settings: RunSettings = {
    directory,
    image: await buildHostImage(system, apiSocket),
    // With this revision, it is an upgrade also of a release with the same version.
    packagePath: await buildPackage({ outDir: directory, revision: 2, compression: "zstd" }),
    runId: randomUUID(),
    accelerator,
    clockEnvironment: accelerator === "kvm" ? {} : { LD_PRELOAD: await buildSlowClock(directory) },
  };
  cleanup.defer(async () => {
    rmSync(settings.packagePath);
    if (process.env["BLIXARD_TEST_KEEP_HOSTS"] === undefined) await discardHosts(directory);
  });
  return { environment: { [SETTINGS_VARIABLE]: JSON.stringify(settings) }, keepsProcesses: true };
}

/** A /dev/kvm does not mean that guests run, so this asks the probe that nodes use. */
async function canNestKvm(directory: string): Promise<boolean> {
  const isNested = ["kvm_intel", "kvm_amd"]
    .map((module) => `/sys/module/${module}/parameters/nested`)
    .some((path) => existsSync(path) && /^[Y1]/.test(readFileSync(path, "utf8")));
  if (!isNested) return false;
  const qemuPath = findTool("qemu-system-x86_64", { path: process.env["PATH"] ?? "" });
  return judgeProbe(await runProbeGuest("kvm", { qemuPath, directory, clock: createSystemClock() })).usable;
}

async function buildSlowClock(directory: string): Promise<string> {
  const library = join(directory, "slow-clock.so");
  const source = "test/kvm/support/slow-clock.c";
  await runCommand([
    "cc",
    "-O2",
    "-shared",
    "-fPIC",
    "-U_FORTIFY_SOURCE",
    `-DFACTOR=${CLOCK_FACTOR}`,
    "-o",
    library,
    source,
  ]);
  return library;
}
