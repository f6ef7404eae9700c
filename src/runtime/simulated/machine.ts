/** One daemon sees and controls a simulated guest through this machine. */
import { BlixardError } from "#base/errors.ts";
import { atMost } from "#base/waiting.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import { publishedPortsOf, suitsEveryNode } from "#model/vm/vm-network.ts";
import { createMachineEvents } from "../machine-events.ts";
import type { Hindrance, Machine, MachineEvent } from "../runtime.ts";
import { createDiskCopy } from "#disks/memory/disk-mirror.ts";
import type { Guest } from "./guest.ts";
import type { Daemon } from "./daemon.ts";
import { createMigration } from "./migration.ts";
import { createSimulatedChannel } from "./simulated-channel.ts";
import { forgetSuspension } from "#disks/memory/vm-disks.ts";

export interface SimulatedMachine extends Machine {
  /** The daemon stops, so the events end. The guest keeps running. */
  letGo(): void;
}

/** Chosen ports start here, to distinguish them from real ones. */
const FIRST_PORT = 49_152;
const PORT_COUNT = 16_000;

/** @param idle resolves when the guest is not being saved, and no snapshot is being taken */
export function createMachine(daemon: Daemon, guest: Guest, idle: () => Promise<void>): SimulatedMachine {
  const { clock, host } = daemon;
  const { vmId, instanceId, spec } = guest.request;
  const stream = createMachineEvents();
  const channel = createSimulatedChannel(
    clock,
    spec.memoryBytes,
    guest.lifetime,
    guest.request.secrets,
    () => guest.isHung || hindranceOf(guest) !== undefined,
  );
  const ports = publishedPortsOf(spec.network);
  guest.observe({ report: stream.push, connectTelemetry: channel.connectTelemetry });

  async function* readEvents(): AsyncGenerator<MachineEvent> {
    for await (const event of stream.events) {
      // An event must not wake a daemon that was killed.
      await clock.delay(0);
      yield event;
    }
  }

  async function resume(): Promise<void> {
    await idle();
    // The saved memory matches the disks only until the guest runs again.
    if (!guest.hasEnded) await forgetSuspension(daemon, host.files.vms.get(vmId));
    await daemon.callHypervisor(guest);
    guest.resume();
  }

  async function kill(cause: VmExitCause): Promise<VmExit> {
    if (!guest.hasEnded) await daemon.callGuardian();
    guest.end(cause);
    return guest.exit;
  }

  return {
    vmId,
    instanceId,
    startTimeMs: guest.startTimeMs,
    pid: undefined,
    publishedPorts: ports.map((port) => ({
      ...port,
      ...(suitsEveryNode(port) && { isOnEveryNode: true }),
      hostPort: port.hostPort === 0 ? FIRST_PORT + (guest.number % PORT_COUNT) : port.hostPort,
    })),
    mustReport: guest.request.image.guestAgent && !guest.isSilent,
    readinessSoFar: "hypervisor",
    events: readEvents(),
    migration: createMigration(daemon, guest),
    diskCopy: createDiskCopy(daemon, guest),
    guest: channel,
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
      const uptimeSeconds = (host.clock.now() - guest.startTimeMs) / 1000;
      return { uptimeSeconds, cpuSeconds: { user: 0, system: 0 }, memoryResidentBytes: 0, disks: [] };
    },
    hindrance: async () => hindranceOf(guest),
    console: () => Promise.reject(notSimulated("console")),
    ssh: () => Promise.reject(notSimulated("ssh server")),
    letGo: stream.close,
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
