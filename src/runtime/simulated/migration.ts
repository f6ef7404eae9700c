/** Sends a guest to another host, and receives one, as in `qemu/transfer/`. */
import { BlixardError } from "#base/errors.ts";
import type { CopySession } from "../qemu/copy/copy-session.ts";
import type { ConnectChannel, GuestState, InSendPhase, MachineMigration } from "../runtime.ts";
import { requireCompleteCopy } from "./disk-mirror.ts";
import type { Guest } from "./guest.ts";
import { overwriteFile } from "./host-files.ts";
import type { Daemon } from "./daemon.ts";
import { diskMissing } from "./host-state.ts";
import { openSession, serveSession } from "./sessions.ts";
import { forgetSuspension } from "./vm-disks.ts";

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
const unmeasured: InSendPhase = (_phase, work) => work();

/** The memory stands for the devices, which must be the same on both hosts. */
const memoryOf = (guest: Guest): string => [...guest.openDisks.keys()].toSorted().join(" ");

export function createMigration(daemon: Daemon, guest: Guest): MachineMigration {
  const { host } = daemon;
  const { vmId } = guest;

  function requireArriving(): void {
    guest.refuseWhenGone();
    if (guest.state !== "arriving") throw new BlixardError("HYPERVISOR_FAILED", "the machine waits for no guest");
  }

  return {
    state: simulatedState,
    async send(connect, signal, { hasCopy = false, inPhase = unmeasured } = {}) {
      const send = (): Promise<number> => sendGuest(daemon, guest, connect, signal, { hasCopy, inPhase });
      const haltTimeMs = await daemon.withoutReading(vmId, "a move", send);
      // The store may not have heard yet that the copy has failed.
      if (hasCopy) requireCompleteCopy(guest);
      return haltTimeMs;
    },
    async openArrival(channel) {
      requireArriving();
      return serveSession(async (_epoch, request, data) => {
        await daemon.wait("call");
        requireArriving();
        if (request.kind !== "write") return;
        if (channel === 0) {
          if (data.toString() !== memoryOf(guest)) throw new BlixardError("HYPERVISOR_FAILED", "its disks differ");
          guest.hasArrived = true;
          return;
        }
        // A machine that arrives on a copy does not serve its disks.
        const file = guest.request.hasDisks ? undefined : guest.openDisks.get(request.disk)?.file;
        if (file === undefined) throw diskMissing(request.disk);
        overwriteFile(file, Number(data.toString()));
        host.onEvent({ kind: "erased", what: `vms/${vmId}/${request.disk}` });
      });
    },
    async arrive() {
      await forgetSuspension(daemon, host.files.vms.get(vmId));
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

async function sendGuest(
  daemon: Daemon,
  guest: Guest,
  connect: ConnectChannel,
  signal: AbortSignal,
  { hasCopy, inPhase }: { readonly hasCopy: boolean; readonly inPhase: InSendPhase },
): Promise<number> {
  if (guest.state === "booting" || guest.isPaused)
    throw new BlixardError("VM_STATE_CONFLICT", "the guest does not run");
  using sessions = new DisposableStack();
  const open = (channel: number): CopySession =>
    sessions.use(openSession(daemon, { epoch: 0, nodeId: "", host: "", connect: () => connect(channel) }, signal));
  const send = (session: CopySession, disk: string, text: string): Promise<unknown> =>
    session.ask({ kind: "write", disk, ranges: [] }, { data: Buffer.from(text), timeoutMs: MAXIMUM_SILENCE_MS });
  const disks = hasCopy ? [] : [...guest.openDisks.values()].map((disk, index) => ({ disk, session: open(index + 1) }));

  /** Only the content is sent. Snapshots stay here. */
  async function sendDisks(): Promise<void> {
    for (const { disk, session } of disks) await send(session, disk.name, String(disk.file.content));
  }

  if (disks.length > 0) await inPhase("disks", () => daemon.wait("transfer", signal).then(sendDisks));
  return await inPhase("memory", async () => {
    const memory = open(0);
    await memory.ask({ kind: "reset" }, { timeoutMs: MAXIMUM_SILENCE_MS });
    await daemon.wait("transfer", signal);
    await daemon.betweenWrites(guest, () => guest.halt(), signal);
    const haltTimeMs = daemon.clock.now();
    guest.hasLeft = true;
    try {
      await sendDisks();
      guest.refuseWhenGone();
      await send(memory, "", memoryOf(guest));
      return haltTimeMs;
    } catch (error) {
      if (!guest.isPaused) guest.resume();
      throw error;
    }
  });
}
