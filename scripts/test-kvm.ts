// `npm run test:kvm`: installs the package on Debian hosts with KVM and systemd, and drives their nodes from outside.
// The hosts are virtual machines. If this machine cannot nest KVM, QEMU emulates processors that offer virtualisation.

import { createHash, randomUUID } from "node:crypto";
import { existsSync, globSync, mkdirSync, readFileSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { run } from "node:test";
import { spec } from "node:test/reporters";
import { parseArgs } from "node:util";
import { resolveRunDirectory } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { judgeProbe, runProbeGuest } from "#runtime/qemu/host/accelerator-probe.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { HostAgent } from "#test/kvm/support/host-agent.ts";
import { buildHostImage } from "#test/kvm/support/host-image.ts";
import { discardHosts, hostDirectory } from "#test/kvm/support/host-machine.ts";
import { type RunSettings, SETTINGS_VARIABLE } from "#test/kvm/support/run-settings.ts";
import { buildPackage } from "./package/build-package.ts";
import { runCommand } from "./setup/run-command.mjs";

const HELP = `npm run test:kvm -- [FILE…] [options]

  FILE                   scenarios in test/kvm/ (default: all)
  --test-name-pattern=P  only the tests whose names match
  --release=NAME         Debian release of the hosts (default: bookworm)
  --accelerator=kvm|tcg  how this machine runs the hosts (default: kvm if it can be nested here)
  --keep                 leave the hosts running; the next run uses them, with a new package
  --run=SCRIPT           run a shell script in a host that was kept; --host=2 selects the second one
  --discard              end the hosts that were kept

It needs root, mmdebstrap, and without KVM a C compiler.`;

/** With less, an emulated node misses its own time limits. With much more, the host's processor seems too fast. */
const CLOCK_FACTOR = 5;

process.chdir(join(import.meta.dirname, ".."));
/** Short, because it has sockets. Each checkout has its own. */
const directory = join(tmpdir(), `blixard-kvm-${createHash("sha256").update(process.cwd()).digest("hex").slice(0, 8)}`);
const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    "test-name-pattern": { type: "string" },
    release: { type: "string", default: "bookworm" },
    accelerator: { type: "string" },
    keep: { type: "boolean" },
    run: { type: "string" },
    host: { type: "string" },
    discard: { type: "boolean" },
    help: { type: "boolean" },
  },
});

if (options.help === true) console.log(HELP);
else if (options.discard === true) await discard();
else if (options.run !== undefined) process.exitCode = await runInHost(options.run);
else process.exitCode = (await runScenarios()) ? 0 : 1;

async function runScenarios(): Promise<boolean> {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const log of globSync(join(directory, "*.log"))) truncateSync(log);
  const settings = await prepareRun();
  console.log(`Their journals are in ${directory}.`);
  const interrupt = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => interrupt.abort());
  const all = ["test/kvm/*.test.ts", "test/kvm/cluster/*.test.ts"].flatMap((pattern) => globSync(pattern).toSorted());
  const pattern = options["test-name-pattern"];
  let succeeded = true;
  // `run` would sort the files by their paths.
  for (const file of positionals.length > 0 ? positionals : all) {
    const stream = run({
      files: [file],
      signal: interrupt.signal,
      env: { ...process.env, [SETTINGS_VARIABLE]: JSON.stringify(settings) },
      ...(pattern === undefined ? {} : { testNamePatterns: pattern }),
    });
    stream.on("test:fail", () => (succeeded = false));
    console.log(`\n${file}`);
    for await (const text of stream.compose(spec)) process.stdout.write(text);
  }
  rmSync(settings.packagePath);
  if (options.keep === true) console.log("The hosts keep running.");
  else if (succeeded) await discard();
  else await discardHosts(directory);
  return succeeded;
}

async function prepareRun(): Promise<RunSettings> {
  const { accelerator = (await canNestKvm()) ? "kvm" : "tcg" } = options;
  if (accelerator !== "kvm" && accelerator !== "tcg") throw new Error("--accelerator must be kvm or tcg");
  console.log(
    `The hosts run Debian ${options.release} ${accelerator === "kvm" ? "with nested KVM" : "in an emulator"}.`,
  );
  const apiSocket = join(resolveRunDirectory("/var/lib/blixard", {}, 0), "api.sock");
  return {
    directory,
    image: await buildHostImage(options.release, apiSocket),
    packagePath: await buildPackage({ outDir: directory, compression: "zstd" }),
    runId: randomUUID(),
    accelerator,
    clockEnvironment: accelerator === "kvm" ? {} : { LD_PRELOAD: await buildSlowClock() },
  };
}

/** A /dev/kvm does not mean that guests run, so this asks the probe that nodes use. */
async function canNestKvm(): Promise<boolean> {
  const isNested = ["kvm_intel", "kvm_amd"]
    .map((module) => `/sys/module/${module}/parameters/nested`)
    .some((path) => existsSync(path) && /^[Y1]/.test(readFileSync(path, "utf8")));
  if (!isNested) return false;
  const qemuPath = findTool("qemu-system-x86_64", { path: process.env["PATH"] ?? "" });
  return judgeProbe(await runProbeGuest("kvm", { qemuPath, directory, clock: createSystemClock() })).usable;
}

async function buildSlowClock(): Promise<string> {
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

async function runInHost(script: string): Promise<number> {
  using agent = await HostAgent.connect(join(hostDirectory(directory, options.host === "2" ? 2 : 1), "agent.sock"));
  const { exitCode, stdout, stderr } = await agent.run(script);
  process.stdout.write(stdout);
  process.stderr.write(stderr);
  return exitCode;
}

async function discard(): Promise<void> {
  await discardHosts(directory);
  rmSync(directory, { recursive: true, force: true });
}
