/** Sends a guest to another host, and receives one, as in `qemu/transfer/`. */
import { BlixardError } from "#base/errors.ts";
import { serveLocally } from "#disks/protocol/copy-receiver.ts";
import { type ConnectChannel, MEMORY_CHANNEL } from "../other-hosts.ts";
import type { GuestState, MachineMigration } from "../runtime.ts";
import type { Guest } from "./guest.ts";
import type { Daemon } from "./daemon.ts";
import type { CopySender } from "#disks/protocol/copy-sender.ts";
import { openCopySession } from "#disks/protocol/copy-session.ts";
import { withRunsAsPrograms } from "../guest-runs.ts";

export const simulatedState: GuestState = {
  machine: {
    hypervisorVersion: "simulated",
    accelerator: "tcg",
    machineType: "microvm",
    cpu: "simulated",
    tscKhz: 0,
    hasBaggage: false,
    devices: { balloon: false, generationId: "", watchdog: false, networkQueues: 1, vhost: false },
  },
  bootMs: 0,
};

/** Without an answer for this long, the other host counts as lost. */
const MAXIMUM_SILENCE_MS = 5_000;

/** The memory stands for the devices, which must be the same on both hosts. */
function memoryOf({ openDisks, request }: Guest): string {
  const { image } = withRunsAsPrograms(request);
  const images = new Set([image, ...(image.programImages?.values() ?? [])].map(({ digest }) => digest));
  return [...openDisks.keys(), ...images].toSorted().join(" ");
}

export function createMigration(
  daemon: Daemon,
  guest: Guest,
  { beforeRunning, requireComplete, withoutLog }: Pick<CopySender, "beforeRunning" | "requireComplete" | "withoutLog">,
): MachineMigration {
  const { vmId } = guest;

  function requireArriving(): void {
    guest.refuseWhenGone();
    if (guest.state !== "arriving") throw new BlixardError("HYPERVISOR_FAILED", "the machine waits for no guest");
  }

  return {
    state: simulatedState,
    hasDisks: () => guest.openDisks.size > 0,
    async send(connect, signal) {
      const send = (): Promise<number> => withoutLog(() => sendGuest(daemon, guest, connect, signal));
      const haltTimeMs = await daemon.withoutReading(vmId, "a move", send);
      // The store may not have heard yet that the copy has failed.
      if (guest.openDisks.size > 0) await requireComplete();
      return haltTimeMs;
    },
    async openArrival() {
      requireArriving();
      return serveLocally(async (_epoch, request, data) => {
        await daemon.wait("call");
        requireArriving();
        if (request.kind !== "write") return;
        if (data.toString() !== memoryOf(guest)) throw new BlixardError("HYPERVISOR_FAILED", "its disks differ");
        guest.hasArrived = true;
      });
    },
    async arrive() {
      await beforeRunning();
      await daemon.callHypervisor(guest);
      requireArriving();
      if (!guest.hasArrived) throw new BlixardError("HYPERVISOR_FAILED", "the guest has not arrived completely");
      guest.begin();
      // The guest runs before its daemon knows that.
      await daemon.wait("call");
    },
    publishPorts: async () => {},
  };
}

async function sendGuest(daemon: Daemon, guest: Guest, connect: ConnectChannel, signal: AbortSignal): Promise<number> {
  if (guest.state === "booting" || guest.isPaused)
    throw new BlixardError("VM_STATE_CONFLICT", "the guest does not run");
  using memory = openCopySession({ connect: () => connect(MEMORY_CHANNEL) }, daemon.clock, signal);
  await memory.ask({ kind: "reset" }, { timeoutMs: MAXIMUM_SILENCE_MS });
  await daemon.wait("transfer", signal);
  await daemon.betweenWrites(guest, () => guest.halt(), signal);
  const haltTimeMs = daemon.clock.now();
  guest.hasLeft = true;
  try {
    guest.refuseWhenGone();
    const data = Buffer.from(memoryOf(guest));
    await memory.ask({ kind: "write", disk: "", ranges: [] }, { data, timeoutMs: MAXIMUM_SILENCE_MS });
    return haltTimeMs;
  } catch (error) {
    if (!guest.isPaused) guest.resume();
    throw error;
  }
}
