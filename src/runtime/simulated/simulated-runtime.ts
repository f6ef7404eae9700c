/**
 * A runtime without guests: machines are timers in this process. It is for large simulations and for tests of the
 * layers above. It reports `driver: "simulated"` and accelerator `none`, and says so in the serial log.
 *
 * Machines only exist in memory and end with the daemon. So `recover` finds none, and a restarted daemon starts its VMs
 * again by their restart policy.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { mayStartElsewhere } from "#model/vm/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import type { VmDescription } from "#model/vm/vm.ts";
import { noSnapshots, type SnapshotRecord } from "#model/vm/vm-snapshot.ts";
import { unlessAborted } from "#base/waiting.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import { changeSnapshots, type SnapshotDisks } from "../change-snapshots.ts";
import { createMemoryLogFiles } from "../log-files.ts";
import { createMachineEvents } from "../machine-events.ts";
import type {
  DiskFault,
  GuestState,
  LaunchRequest,
  Machine,
  MachineDiskCopy,
  MachineMigration,
  MachineShutdown,
  MachineUsage,
  Runtime,
} from "../runtime.ts";
import { createVmQueues } from "../vm-queues.ts";
import { createSimulatedChannel, type SimulatedChannel } from "./simulated-channel.ts";
import { createSimulatedBackups } from "./simulated-backups.ts";
import { createSimulatedDiskSets } from "./simulated-disk-sets.ts";
import { volumeDisksOf } from "#model/vm/vm-volumes.ts";
import { createSimulatedVolumes, pluggedAtLaunch } from "./simulated-volumes.ts";

export interface SimulatedRuntimeOptions {
  readonly clock: Clock;
  /** Time until the hypervisor answers. Default 0. */
  readonly launchDelayMs?: number;
  /** Time from then until the guest is ready. Default 0. */
  readonly bootDelayMs?: number;
  /** Duration of a graceful stop. Default 0. */
  readonly stopDelayMs?: number;
  /** Clock for `setDeadline`. Default: the monotonic clock, which is sufficient within one process. */
  readonly readUptimeMs?: () => number;
}

export interface SimulatedRuntime extends Runtime {
  /** For tests: ends or reboots a guest, or lets it find nothing to boot. False if none runs. */
  endGuest(vmId: string, cause: VmExitCause): boolean;
  /** For tests: lets writes to a disk fail and halts the guest. False if none runs. */
  failDisk(vmId: string, fault: DiskFault): boolean;
  /** For tests: the disk works again, and the guest continues. */
  repairDisk(vmId: string): void;
  /** For tests: connects to an OTLP port as a program in the guest. Undefined if none runs, or nobody accepts. */
  connectTelemetry(vmId: string): Duplex | undefined;
}

/** Chosen ports start here, to distinguish them from real ones. */
const FIRST_PORT = 49_152;

export function createSimulatedRuntime(options: SimulatedRuntimeOptions): SimulatedRuntime {
  const { clock, launchDelayMs = 0, bootDelayMs = 0, stopDelayMs = 0 } = options;
  const machines = new Map<string, SimulatedMachine>();
  /** VMs that were launched here and not removed. */
  const kept = new Map<string, VmDescription>();
  /** VMs with disks here, also with a copy of those on another host. */
  const disks = new Map<string, true>();
  const diskSets = createSimulatedDiskSets(disks);
  const snapshots = new Map<string, SnapshotRecord>();
  const suspended = new Set<string>();
  const logFiles = createMemoryLogFiles();
  const inOrder = createVmQueues();
  const readUptimeMs = options.readUptimeMs ?? (() => clock.monotonicMs());
  let launches = 0;
  let deadlineMs: number | undefined;
  let timer = new AbortController();

  function isPastDeadline(): boolean {
    return deadlineMs !== undefined && readUptimeMs() >= deadlineMs;
  }

  async function endAtDeadline(uptimeMs: number, signal: AbortSignal): Promise<void> {
    // Timers and the uptime use different clocks, so a timer may fire slightly early.
    while (!isPastDeadline()) await clock.delay(Math.max(1, uptimeMs - readUptimeMs()), signal);
    for (const machine of machines.values()) if (machine.isFenced) machine.end("fenced");
  }

  /** There is no data, so every moment is the same. */
  const snapshotDisksOf = (vmId: string): SnapshotDisks => ({
    readRecord: async () => snapshots.get(vmId) ?? noSnapshots,
    writeRecord: async (record) => void snapshots.set(vmId, record),
    readState: async () => (machines.has(vmId) ? "running" : "stopped"),
    list: async () => ["root", ...(kept.get(vmId)?.spec.disks.map(({ name }) => name) ?? [])],
    take: async () => (machines.has(vmId) ? "running" : "stopped"),
    contains: async () => true,
    restore: async () => {},
    discard: async () => true,
  });

  return {
    driver: "simulated",
    async start() {
      return {
        driver: "simulated",
        accelerator: "none",
        acceleratorReason: "simulated machines run nothing",
        kvmUsable: undefined,
        hypervisorVersion: "simulated",
        machineType: "none",
      };
    },
    recover: async () => [],
    async launch(request, signal) {
      if (machines.has(request.vmId)) {
        throw new BlixardError("HYPERVISOR_FAILED", `a simulated machine of ${request.vmName} runs already`);
      }
      if (mayStartElsewhere(request.spec) && isPastDeadline()) throw refuseFenced(request.vmName);
      disks.set(request.vmId, true);
      suspended.delete(request.vmId);
      kept.set(request.vmId, {
        project: request.project,
        vmName: request.vmName,
        spec: request.spec,
        imageDigest: request.image.digest,
      });
      const machine = new SimulatedMachine(request, {
        clock,
        stopDelayMs,
        port: FIRST_PORT + (launches++ % 16_000),
        log: (text) => logFiles.write(request.vmId, text),
      });
      // Set before the wait, so that a second launch is refused.
      machines.set(request.vmId, machine);
      const forget = (): boolean => machines.delete(request.vmId);
      machine.exited.then(forget, forget);
      try {
        await clock.delay(launchDelayMs, signal);
      } catch (error) {
        machine.end("killed");
        throw error;
      }
      if (request.arriving === undefined) machine.boot(bootDelayMs);
      return machine;
    },
    async keepCopy({ vmId }) {
      disks.set(vmId, true);
    },
    closeCopy: async () => {},
    checkCopy: async () => undefined,
    diskSets,
    backups: createSimulatedBackups({
      clock,
      kept,
      isRunning: (vmId) => machines.has(vmId),
      onRestored(vmId, description) {
        kept.set(vmId, description);
        disks.set(vmId, true);
      },
    }),
    volumes: createSimulatedVolumes({
      plugged: (vmId) => machines.get(vmId)?.volumes,
      stage: (vmId) => void disks.set(vmId, true),
      contentOf: (vmId) => (disks.has(vmId) ? "simulated" : undefined),
    }),
    openCopy: () => Promise.reject(notSimulated("disks that another host could copy")),
    keptVmIds: async () => [...new Set([...kept.keys(), ...disks.keys(), ...diskSets.older.keys()])],
    async describe(vmId) {
      const description = kept.get(vmId);
      return description === undefined ? undefined : { description, diskBytes: 0 };
    },
    async remove(vmId) {
      if (machines.has(vmId)) throw new BlixardError("INTERNAL", "a machine that runs cannot be removed");
      kept.delete(vmId);
      diskSets.forget(vmId);
      logFiles.removeOwn(vmId);
      snapshots.delete(vmId);
      suspended.delete(vmId);
    },
    async save() {
      throw notSimulated("state that could be saved");
    },
    async suspend(vmId) {
      if (!machines.has(vmId)) throw new BlixardError("VM_STATE_CONFLICT", "no machine runs");
      suspended.add(vmId);
    },
    isSuspended: async (vmId) => suspended.has(vmId),
    listSnapshots: async (vmId) => snapshots.get(vmId)?.snapshots ?? [],
    changeSnapshots: (vmId, change) => inOrder(vmId, () => changeSnapshots(snapshotDisksOf(vmId), change, clock)),
    logFiles,
    async setDeadline(uptimeMs) {
      deadlineMs = uptimeMs;
      timer.abort();
      if (uptimeMs === undefined) return;
      timer = new AbortController();
      endAtDeadline(uptimeMs, timer.signal).catch(() => undefined);
    },
    async stop() {
      timer.abort();
      for (const machine of machines.values()) machine.letGo();
    },
    endGuest(vmId, cause) {
      const machine = machines.get(vmId);
      machine?.end(cause);
      return machine !== undefined;
    },
    failDisk(vmId, fault) {
      const machine = machines.get(vmId);
      machine?.failDisk(fault);
      return machine !== undefined;
    },
    repairDisk: (vmId) => machines.get(vmId)?.repairDisk(),
    connectTelemetry: (vmId) => machines.get(vmId)?.guest.connectTelemetry(),
  };
}

function refuseFenced(vmName: string): BlixardError {
  return new BlixardError("LEASE_LOST", `${vmName} may run on another node: this one has lost its lease`, {
    hint: "It starts when the node can reach the cluster again.",
  });
}

const simulatedState: GuestState = {
  machine: {
    hypervisorVersion: "simulated",
    accelerator: "tcg",
    machineType: "microvm",
    cpu: "simulated",
    tscKhz: 0,
    hasBaggage: false,
  },
  bootMs: 0,
};

interface SimulatedMachineOptions {
  readonly clock: Clock;
  readonly stopDelayMs: number;
  readonly port: number;
  readonly log: (text: string) => void;
}

class SimulatedMachine implements Machine {
  readonly mustReport = true;
  readonly readinessSoFar = "hypervisor";
  readonly vmId: string;
  readonly instanceId: string;
  readonly startTimeMs: number;
  readonly pid = undefined;
  readonly publishedPorts: Machine["publishedPorts"];
  readonly exited: Promise<VmExit>;
  readonly volumes: Map<string, number>;
  readonly guest: SimulatedChannel;
  readonly #clock: Clock;
  readonly #stopDelayMs: number;
  readonly #log: (text: string) => void;
  readonly #request: LaunchRequest;
  readonly #stream = createMachineEvents();
  readonly #ended = new AbortController();
  #markExited: (exit: VmExit) => void = () => {};
  #paused = false;
  #diskFault: DiskFault | undefined;

  constructor(request: LaunchRequest, { clock, stopDelayMs, port, log }: SimulatedMachineOptions) {
    this.vmId = request.vmId;
    this.instanceId = request.instanceId;
    this.startTimeMs = clock.now();
    this.#clock = clock;
    this.#stopDelayMs = stopDelayMs;
    this.#log = log;
    this.#request = request;
    this.volumes = pluggedAtLaunch(volumeDisksOf(request.spec));
    this.guest = createSimulatedChannel(clock, request.spec.memoryBytes, this.#ended.signal);
    const { network } = request.spec;
    this.publishedPorts =
      network.kind === "user"
        ? network.ports.map((published) => ({
            ...published,
            hostPort: published.hostPort === 0 ? port : published.hostPort,
          }))
        : [];
    this.exited = new Promise((resolve) => (this.#markExited = resolve));
  }

  get events(): Machine["events"] {
    return this.#stream.events;
  }

  /** Reports that the guest is ready after the delay, unless it has ended. */
  boot(delayMs: number): void {
    this.#log(`simulated: this machine runs as ${this.instanceId}, and no guest writes here\n`);
    this.#clock.delay(delayMs, this.#ended.signal).then(
      () => this.#sayReady(delayMs),
      () => undefined,
    );
  }

  #sayReady(bootMs: number): void {
    const timeMs = this.#clock.now();
    const { trace } = this.#request;
    const uptimeSeconds = bootMs / 1000;
    this.#stream.push({
      kind: "ready",
      source: "guest",
      timeMs,
      boot: {
        bootId: this.instanceId,
        uptimeSeconds,
        marks: { init: uptimeSeconds / 2, agent: uptimeSeconds },
        traceparent: trace === undefined ? undefined : formatTraceparent(trace),
        baggage: trace?.baggage,
        hypervisorStartTimeMs: timeMs - bootMs,
        receivedTimeMs: timeMs,
      },
    });
  }

  readonly migration: MachineMigration = {
    state: simulatedState,
    // There is nothing to send: the machine on the other host needs nothing.
    send: async () => {
      this.#refuseWhenGone();
      return this.#clock.now();
    },
    openArrival: () => Promise.reject(notSimulated("memory that another host could send")),
    arrive: async () => {
      this.#refuseWhenGone();
      this.boot(0);
    },
    publishPorts: async () => {},
  };

  /** There is nothing to copy, so the copy is complete at once. */
  readonly diskCopy: MachineDiskCopy = {
    begin: async () => (this.#refuseWhenGone(), 0),
    prepare: async () => {},
    takeOver: async () => {},
    scrub: async () => [],
    atRest: async () => undefined,
    wasBegun: async () => false,
    keep: (signal) => unlessAborted(new Promise(() => undefined), signal),
    end: async () => {},
  };

  async pause(): Promise<void> {
    this.#refuseWhenGone();
    if (this.#paused) return;
    this.#paused = true;
    this.#stream.push({ kind: "paused", timeMs: this.#clock.now() });
  }

  async resume(): Promise<void> {
    this.#refuseWhenGone();
    if (!this.#paused) return;
    this.#paused = false;
    if (this.#diskFault === undefined) this.#stream.push({ kind: "resumed", timeMs: this.#clock.now() });
    else this.failDisk(this.#diskFault);
  }

  failDisk(fault: DiskFault): void {
    this.#diskFault = fault;
    if (!this.#paused) this.#stream.push({ kind: "paused", timeMs: this.#clock.now(), fault });
  }

  repairDisk(): void {
    if (this.#diskFault === undefined) return;
    this.#diskFault = undefined;
    if (!this.#paused) this.#stream.push({ kind: "resumed", timeMs: this.#clock.now() });
  }

  async shutdown({
    timeoutMs,
    force,
  }: {
    readonly timeoutMs: number;
    readonly force: boolean;
  }): Promise<MachineShutdown> {
    const forced = force || this.#stopDelayMs > timeoutMs;
    // Rejects if the guest ends by itself.
    await this.#clock
      .delay(force ? 0 : Math.min(this.#stopDelayMs, timeoutMs), this.#ended.signal)
      .catch(() => undefined);
    this.end(forced ? "killed" : "shutdown");
    return { forced, exit: await this.exited };
  }

  async kill(cause: "boot_timeout"): Promise<VmExit> {
    this.end(cause);
    return this.exited;
  }

  async setLimits(): Promise<undefined> {
    return undefined;
  }

  async usage(): Promise<MachineUsage> {
    this.#refuseWhenGone();
    return {
      uptimeSeconds: (this.#clock.now() - this.startTimeMs) / 1000,
      cpuSeconds: { user: 0, system: 0 },
      memoryResidentBytes: 0,
      disks: [],
    };
  }

  async console(): Promise<never> {
    throw notSimulated("console");
  }

  async ssh(): Promise<never> {
    throw notSimulated("ssh server");
  }

  end(cause: VmExitCause): void {
    if (this.#ended.signal.aborted) return;
    this.#ended.abort(new BlixardError("HYPERVISOR_FAILED", "the simulated machine has ended"));
    const exit = {
      cause,
      exitCode: undefined,
      signal: undefined,
      timeMs: this.#clock.now(),
      detail: "",
    };
    this.#stream.push({ kind: "exited", exit });
    this.#markExited(exit);
  }

  /** The VM may start on another node. */
  get isFenced(): boolean {
    return mayStartElsewhere(this.#request.spec);
  }

  letGo(): void {
    this.#ended.abort();
    this.#stream.close();
  }

  #refuseWhenGone(): void {
    if (this.#ended.signal.aborted) throw new BlixardError("HYPERVISOR_FAILED", "the simulated machine has ended");
  }
}

function notSimulated(part: string): BlixardError {
  return new BlixardError("GUEST_CHANNEL_UNAVAILABLE", `a simulated machine has no ${part}`, {
    hint: 'Run the node with [runtime] driver = "qemu" for real guests.',
  });
}
