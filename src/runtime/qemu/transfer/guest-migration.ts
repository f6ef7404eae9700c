/** Moves the guest of one machine to another host, and opens its ports when it has arrived on this one. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause as wait, succeeds } from "#base/waiting.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import { CONNECTIONS_CHANNEL } from "../../other-hosts.ts";
import type { MachineMigration } from "../../runtime.ts";
import type { GuestPause } from "../guest/guest-pause.ts";
import type { QemuDirectory } from "../monitor/qemu-socket.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { type ConnectionTransfer, receiveConnections } from "./connection-transfer.ts";
import { finishArrival, openArrival } from "./receive-guest.ts";
import { sendGuest } from "./send-guest.ts";
import { query } from "../monitor/qmp-query.ts";

export interface GuestMigrationOptions {
  readonly note: InstanceNote;
  readonly place: QemuDirectory;
  readonly execute: Execute;
  readonly pause: Pick<GuestPause, "leave">;
  readonly readiness: { readonly isReady: boolean; readonly bootMs: number };
  /** Only a guest in a private network takes its connections along. */
  readonly connections: ConnectionTransfer | undefined;
  readonly privateNetworks: GuestInterfaces | undefined;
  /** See `SendGuestOptions`. */
  readonly holdPort: () => Promise<void>;
  /** Starts the virtual CPUs. */
  readonly begin: () => Promise<void>;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
  readonly clock: Clock;
  readonly warn: (message: string, error: unknown) => void;
}

const FIRST_SAFE_VERSION = 10;
const EXIT_REPORT_MS = 2_000;
/** QEMU's defaults, in ms. */
const ANNOUNCEMENTS = { initial: 50, max: 550, rounds: 5, step: 100 };

export function createGuestMigration(options: GuestMigrationOptions): MachineMigration {
  const { note, place, execute, pause, readiness, clock, lifetime, warn, connections, privateNetworks } = options;
  const { machine, publishedPorts } = note;
  return {
    get state() {
      return { machine: machine.saved, bootMs: readiness.bootMs };
    },
    hasDisks: () => note.disks.length > 0,
    async send(connect, signal) {
      if (!readiness.isReady) throw new BlixardError("VM_STATE_CONFLICT", "the guest is still booting");
      using sender = connections?.open(connect);
      try {
        const sent = await sendGuest({
          ...place,
          execute,
          whileLeaving: pause.leave,
          holdPort: options.holdPort,
          haltsFirst: await losesWrites(note, execute),
          connect,
          clock,
          signal: AbortSignal.any([signal, lifetime]),
        });
        await sender?.send();
        return sent;
      } catch (error) {
        if (!lifetime.aborted && (await succeeds(execute("query-status")))) throw error;
        // The exit and its cause are reported a moment after the monitor has closed.
        await wait(clock, EXIT_REPORT_MS, lifetime);
        throw new BlixardError("HYPERVISOR_FAILED", "the connection to the hypervisor ended during the transfer");
      }
    },
    async openArrival(channel) {
      if (channel !== CONNECTIONS_CHANNEL) return openArrival(place.directory);
      // The guest may have had a network of its own on the other node, and has none here.
      return connections?.receive() ?? receiveConnections(() => undefined);
    },
    async arrive() {
      await Promise.all([finishArrival(place.directory), connections?.arrive()]);
      await options.begin();
      if (note.bridge === undefined) return;
      // QEMU's own announcements were due while the guest was halted, and all go out at once. Switches may miss them.
      await execute("announce-self", ANNOUNCEMENTS).catch((error: unknown) => {
        warn("the guest's new place could not be announced on its bridge", error);
      });
    },
    async publishPorts() {
      if (note.isInPrivateNetwork) return privateNetworks?.publish(machine.plan.vmId, publishedPorts, lifetime);
      for (const { protocol, hostAddress, hostPort, guestPort } of publishedPorts) {
        const rule = `hostfwd_add net0 ${protocol}:${hostAddress}:${hostPort}-:${guestPort}`;
        const answer = await execute("human-monitor-command", { "command-line": rule });
        if (answer !== "") warn(`port ${hostAddress}:${hostPort} could not be published`, answer);
      }
    },
  };
}

/** Without KVM, older versions of QEMU lose writes of a guest that runs while its memory is sent. */
async function losesWrites({ machine }: InstanceNote, execute: Execute): Promise<boolean> {
  if (machine.saved.accelerator !== "tcg") return false;
  const { qemu } = await query(execute, "query-version");
  return qemu.major < FIRST_SAFE_VERSION;
}
