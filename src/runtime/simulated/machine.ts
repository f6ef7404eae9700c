/** One daemon sees and controls a simulated guest through this machine. */
import { BlixardError } from "#base/errors.ts";
import { atMost, succeeds } from "#base/waiting.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import { publishedPortsOf, suitsEveryNode } from "#model/vm/vm-network.ts";
import { createMachineEvents } from "../machine-events.ts";
import type { Hindrance, Machine, MachineEvent } from "../runtime.ts";
import type { Guest } from "./guest.ts";
import type { Daemon } from "./daemon.ts";
import { createMigration } from "./migration.ts";
import { createSimulatedChannel } from "./simulated-channel.ts";
import { forgetSuspension } from "#disks/memory/vm-disks.ts";
import { type CopySender, createCopySender } from "#disks/protocol/copy-sender.ts";
import { createSenderPorts } from "#disks/memory/sender-ports.ts";
import { supportsPrograms } from "#model/image/image.ts";
import { createPrograms } from "./programs.ts";

export interface SimulatedMachine extends Machine {
  readonly diskCopy: CopySender;
  /** Lets a guest run that has not run yet. */
  begin(): Promise<void>;
  /** Saves the guest's memory. It stays halted, unless this fails. */
  suspend(): Promise<void>;
  /** The daemon stops, so the events end. The guest keeps running. */
  letGo(): void;
}

/** Chosen ports start here, to distinguish them from real ones. */
const FIRST_PORT = 49_152;
const PORT_COUNT = 16_000;

export function createMachine(daemon: Daemon, guest: Guest): SimulatedMachine {
  const { clock, host } = daemon;
  const { vmId, instanceId, spec, secrets } = guest.request;
  const stream = createMachineEvents();
  const channel = createSimulatedChannel(
    clock,
    spec.memoryBytes,
    guest.lifetime,
    { secrets, secretMask: guest.secretMask },
    {
      isSilent: () => guest.isHung || hindranceOf(guest) !== undefined,
      measureDisks: () => guest.diskUse,
    },
  );
  const ports = publishedPortsOf(spec.network);
  const stopped = new AbortController();
  /** Resolves when the guest is not being saved, and no snapshot is being taken. */
  const idle = (): Promise<void> => daemon.halts(vmId, async () => {});
  const diskCopy = createCopySender({
    ports: createSenderPorts(daemon, guest),
    vmId,
    instanceId,
    clock,
    tasks: daemon.tasks,
    lifetime: AbortSignal.any([guest.lifetime, stopped.signal]),
    isFrozen: () => guest.isFrozen,
    whileHalted,
    exclusively: (work) => daemon.withoutReading(vmId, "a change of the copy", work),
    report: stream.push,
  });
  guest.observe({ report, connectTelemetry: channel.connectTelemetry });

  function report(event: MachineEvent): void {
    // A daemon that was killed records nothing.
    if (event.kind === "exited" && guest.hasEndedCleanly) clock.delay(0).then(diskCopy.onAtRest, () => undefined);
    stream.push(event);
  }

  async function* readEvents(): AsyncGenerator<MachineEvent> {
    for await (const event of stream.events) {
      // An event must not wake a daemon that was killed.
      await clock.delay(0);
      yield event;
    }
  }

  async function beforeRunning(): Promise<void> {
    // The saved memory matches the disks only until the guest runs again.
    if (!guest.hasEnded) await forgetSuspension(daemon, host.files.vms.get(vmId));
    if (!guest.hasEnded) await diskCopy.beforeRunning();
  }

  async function resume(): Promise<void> {
    await idle();
    await beforeRunning();
    await daemon.callHypervisor(guest);
    guest.resume();
  }

  /** If the guest cannot run, it is reported as paused, so the node tries again. */
  async function runOn(): Promise<void> {
    if (guest.isPaused || guest.hasLeft || guest.hasEnded) return;
    if (await succeeds(beforeRunning())) guest.resume();
    else guest.pause();
  }

  /** A crash of the daemon leaves the guest halted. */
  function whileHalted(work: () => Promise<void>): Promise<void> {
    return daemon.halts(vmId, async () => {
      await daemon.betweenWrites(guest, () => guest.halt());
      try {
        await work();
      } finally {
        if (host.files.vms.get(vmId)?.isSuspended !== true) await runOn();
      }
    });
  }

  async function suspend(): Promise<void> {
    const directory = host.files.directoryOf(vmId);
    if (directory.isSuspended === true) return;
    await whileHalted(async () => {
      await diskCopy.withoutLog(() => daemon.beforeGrowth());
      guest.refuseWhenGone();
      directory.isSuspended = true;
      if (!guest.hasDiskFault) diskCopy.onAtRest();
    });
  }

  async function connectNetwork(): Promise<void> {
    if (!guest.hasEnded) await daemon.callHypervisor(guest).then(() => guest.connectNetwork());
  }

  async function kill(cause: VmExitCause): Promise<VmExit> {
    if (!guest.hasEnded) await daemon.callGuardian();
    guest.end(guest.isFrozen && cause === "killed" ? "fenced" : cause);
    return guest.exit;
  }

  return {
    vmId,
    instanceId,
    startTimeMs: guest.startTimeMs,
    uptimeMs: () => host.clock.monotonicMs() - guest.startMonotonicMs,
    pid: undefined,
    publishedPorts: ports.map((port) => ({
      ...port,
      ...(suitsEveryNode(port) && { isOnEveryNode: true }),
      hostPort: port.hostPort === 0 ? FIRST_PORT + (guest.number % PORT_COUNT) : port.hostPort,
    })),
    mustReport: guest.request.image.guestAgent && !guest.isSilent,
    readinessSoFar: "hypervisor",
    events: readEvents(),
    migration: createMigration(daemon, guest, { ...diskCopy, beforeRunning }),
    diskCopy,
    async begin() {
      await beforeRunning();
      if (guest.isFrozen) guest.refuseWhenGone();
      if (!guest.hasEnded) guest.begin();
    },
    suspend,
    guest: channel,
    programs: supportsPrograms(guest.request.image) ? createPrograms(daemon, guest) : undefined,
    connectNetwork: guest.request.holdsNetwork === true ? connectNetwork : undefined,
    get freeze() {
      return guest.freeze;
    },
    async setLease(lease) {
      await daemon.callGuardian();
      host.guardian.fence.setLease(instanceId, lease);
    },
    thaw: (askedMs) => daemon.callGuardian().then(() => host.guardian.fence.thaw(instanceId, askedMs)),
    async pause() {
      await idle();
      await daemon.betweenWrites(guest, () => guest.pause());
    },
    resume,
    async shutdown({ timeoutMs, force }) {
      if (!guest.hasEnded && !force && timeoutMs > 0) {
        if (guest.isPaused) await resume().catch(() => undefined);
        await daemon.wait("call");
        guest.askToPowerOff();
        await atMost(clock, timeoutMs, guest.exit);
        await clock.delay(0);
      }
      return { forced: !guest.hasEnded, exit: await kill("killed") };
    },
    kill,
    setLimits: async () => undefined,
    async deletePreviousRoots() {
      await daemon.wait("file");
      guest.deletePreviousRoots();
    },
    async usage() {
      guest.refuseWhenGone();
      return { cpuSeconds: { user: 0, system: 0 }, memoryResidentBytes: 0, disks: [] };
    },
    hindrance: async () => hindranceOf(guest),
    console: () => Promise.reject(notSimulated("console")),
    ssh: () => Promise.reject(notSimulated("ssh server")),
    letGo() {
      stopped.abort(new BlixardError("CANCELLED", "the node stops"));
      stream.close();
    },
  };
}

function hindranceOf({ state, waitingSinceMs }: Guest): Hindrance | undefined {
  if (state === "halted") return "halted";
  return waitingSinceMs === undefined ? undefined : "disk";
}

function notSimulated(part: string): BlixardError {
  return new BlixardError("GUEST_CHANNEL_UNAVAILABLE", `a simulated machine has no ${part}`, {
    hint: 'Run the node with [runtime] driver = "qemu" for real guests.',
  });
}
