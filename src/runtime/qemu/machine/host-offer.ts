/**
 * Tracks what this host offers to new guests: accelerator, version of QEMU, machine type, processor and kernel. It
 * changes while the node runs, when KVM becomes usable, or QEMU or the kernel is upgraded. QEMU is asked about the
 * processor once for each version.
 */
import { readFileSync } from "node:fs";
import { BlixardError, causeChain } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { Processor } from "#model/cluster/processor.ts";
import { readUptimeSeconds } from "#process/identity.ts";
import type { Jail } from "#process/spawn.ts";
import { confineProbe } from "../host/confinement.ts";
import { judgeProbe, type KvmVerdict, runProbeGuest } from "../host/accelerator-probe.ts";
import { type AcceleratorChoice, chooseAccelerator, retryKvm } from "../host/choose-accelerator.ts";
import type { RunProbe } from "../host/guardian-probes.ts";
import { planMachineType, readHostTscKhz } from "../host/host-tsc.ts";
import {
  addressQueryArguments,
  type Ask,
  processorQueryArguments,
  readAddressBits,
  readProcessor,
} from "../host/read-processor.ts";
import { connectQmp } from "../monitor/qmp-client.ts";
import { describeMissingLimits } from "../plan/group-limits.ts";
import { planHostDevices } from "../plan/qemu-plan.ts";
import type { HostOffer, HostOptions, LaunchHost } from "./launch-host.ts";

export interface HostOffers {
  /** Resolves with an object that stays up to date. @throws BlixardError CONFIG_INVALID */
  start(): Promise<HostOffer["capabilities"]>;
  /** Running guests keep their QEMU, and new ones get the installed one. */
  current(): Promise<HostOffer>;
  /** Returns the offer for a guest that was saved without KVM, which it cannot get before it boots. */
  emulated(): Promise<HostOffer>;
  stop(): Promise<void>;
}

const QUERY_TIMEOUT_MS = 30_000;
const UPGRADE_CHECK_MS = 60_000;
const BOOT_SECONDS = 180;

export function createHostOffers(options: HostOptions, host: LaunchHost, run: RunProbe): HostOffers {
  const { clock, readVersion } = host;
  const { logger } = host.telemetry;
  const stopped = new AbortController();
  const { signal } = stopped;
  // This is read early, because the kernel's log forgets it.
  const hostTscKhz = readHostTscKhz();
  const { askQemu, probe } = createHostProbes(host, options.runDir, run, signal);
  const processors = new Map<string, Promise<Processor>>();
  let choice: AcceleratorChoice;
  let capabilities: HostOffer["capabilities"] | undefined;
  let background: Promise<unknown> | undefined;
  let missingLimits = "";

  function processorOf(accelerator: "kvm" | "tcg", version: string): Promise<Processor> {
    const key = `${accelerator} ${version}`;
    const processor = processors.getOrInsertComputed(key, () => askQemu(accelerator));
    processor.catch(() => processors.delete(key));
    return processor;
  }

  async function offerOf(chosen: AcceleratorChoice): Promise<HostOffer> {
    const { accelerator } = chosen;
    const hypervisorVersion = await readVersion();
    const { machineType, tscKhz } = planMachineType({ configured: options.machine, accelerator, tscKhz: hostTscKhz });
    const processor = await processorOf(accelerator, hypervisorVersion).catch((error: unknown) => {
      if (!signal.aborted) logger.warn("could not find out what the processor offers; retrying later", {}, error);
      return undefined;
    });
    const offered = { hypervisorVersion, machineType, processor, tscKhz, guestRuntime: await host.installed.version() };
    return { capabilities: { driver: "qemu", ...chosen, ...offered, missingLimits } };
  }

  async function current(): Promise<HostOffer> {
    const offer = await offerOf(choice);
    // KVM may have become usable in the meantime.
    if (offer.capabilities.accelerator !== choice.accelerator) return current();
    capabilities = Object.assign(capabilities ?? {}, offer.capabilities);
    return offer;
  }

  async function askGuardian(): Promise<void> {
    missingLimits = describeMissingLimits((await host.client()).hello.groups);
  }

  async function followUpgrades(): Promise<number> {
    // It may have been replaced. Nothing waits for one that is away.
    host.telemetry.tasks.run({ name: "guardian", signal }, askGuardian);
    await current();
    return UPGRADE_CHECK_MS;
  }

  const upgrades = host.telemetry.tasks.repeat(
    { name: "host_offer", clock, backoff: UPGRADE_CHECK_MS, signal },
    followUpgrades,
  );

  return {
    async start() {
      const hasVirtualization = /^flags.* (?:vmx|svm)\b/m.test(readFileSync("/proc/cpuinfo", "utf8"));
      const isHostBooting = host.isRoot && readUptimeSeconds() < BOOT_SECONDS;
      const testing = { configured: options.accelerator, probe, hasVirtualization, isHostBooting, clock, logger };
      // Usually, the start then does not wait for the processor. If it needs this one, it gets the error.
      processorOf(hasVirtualization && options.accelerator !== "tcg" ? "kvm" : "tcg", await readVersion()).catch(
        () => undefined,
      );
      await askGuardian();
      choice = await chooseAccelerator(testing);
      const live = { ...(await offerOf(choice)).capabilities };
      capabilities = live;
      const followKvm = async (): Promise<void> => {
        for await (choice of retryKvm(testing, choice, signal)) await succeeds(current());
      };
      background = host.telemetry.tasks.run({ name: "kvm", signal }, followKvm).ended;
      upgrades.start(UPGRADE_CHECK_MS);
      return live;
    },
    current,
    emulated: () => offerOf({ ...choice, accelerator: "tcg" }),
    async stop() {
      stopped.abort(new BlixardError("SHUTTING_DOWN", "the node is stopping"));
      await Promise.allSettled([background, upgrades.stop(), ...processors.values()]);
    },
  };
}

/** Runs short QEMU processes that describe the processor and test KVM. */
function createHostProbes(host: LaunchHost, directory: string, run: RunProbe, signal: AbortSignal) {
  const { clock, qemuPath } = host;
  const jailFor = (accelerator: "kvm" | "tcg"): Jail => confineProbe(host, planHostDevices({ accelerator })).jail;

  async function askQemu(accelerator: "kvm" | "tcg"): Promise<Processor> {
    const processor = await query(accelerator, processorQueryArguments(accelerator), readProcessor);
    if (accelerator === "tcg") return processor;
    return { ...processor, addressBits: await query(accelerator, addressQueryArguments, readAddressBits) };
  }

  async function query<T>(
    accelerator: "kvm" | "tcg",
    args: readonly string[],
    read: (ask: Ask) => Promise<T>,
  ): Promise<T> {
    let answer: Promise<T> | undefined;
    const { stderr } = await run({
      command: qemuPath,
      args,
      jail: jailFor(accelerator),
      timeoutMs: QUERY_TIMEOUT_MS,
      signal,
      async talk(stream) {
        const { execute } = await connectQmp({ stream, session: "probe", onEvent: () => undefined });
        await (answer = read(execute));
        await execute("quit");
      },
    });
    if (answer !== undefined) return answer;
    throw new BlixardError("HYPERVISOR_FAILED", `QEMU did not describe the processor: ${stderr.trim() || "no answer"}`);
  }

  async function probe(timeoutMs: number): Promise<KvmVerdict> {
    try {
      const guest = { qemuPath, directory, jail: jailFor("kvm"), run, timeoutMs, clock, signal };
      return judgeProbe(await runProbeGuest("kvm", guest));
    } catch (error) {
      return {
        usable: false,
        problem: "no_answer",
        reason: `KVM could not be tested: ${causeChain(error).join(": ")}`,
      };
    }
  }

  return { askQemu, probe };
}
