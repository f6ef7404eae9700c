/**
 * Takes the connections of a guest in a private network along when it moves.
 *
 *   the guest is halted and sent ─► its connections follow ─► the store decides ─► the receiver takes them over ─► it runs
 *
 * Neither node changes anything before the decision, so a migration that fails has nothing to undo. Nothing here fails a
 * migration: most connections go on even without this.
 *
 * Switching the routes when the guest is halted would save the packets of a few milliseconds, but every failure would
 * have to switch them back.
 */
import { once } from "node:events";
import { type Duplex, duplexPair } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import { readLines } from "#process/line-splitter.ts";
import { type ConnectChannel, CONNECTIONS_CHANNEL } from "../../other-hosts.ts";

export interface ConnectionTransfer {
  /** Opens the channel early, so that the halted guest does not wait for that. */
  open(connect: ConnectChannel): Disposable & { send(): Promise<void> };
  /** The other end of `open`. */
  receive(): Duplex;
  /** Connects the guest to its network. After a failure, the network tries again by itself. */
  arrive(): Promise<void>;
}

export interface ConnectionTransferOptions {
  readonly vmId: string;
  readonly network: GuestInterfaces;
  readonly clock: Clock;
  readonly warn: (message: string, error: unknown) => void;
}

const TIMEOUT_MS = 5_000;
const MAXIMUM_BYTES = 64 * 2 ** 20;

export function createConnectionTransfer(options: ConnectionTransferOptions): ConnectionTransfer {
  const { vmId, network, clock, warn } = options;
  let received: string | undefined;
  return {
    open(connect) {
      const opening = connect(CONNECTIONS_CHANNEL).then((stream) => stream.on("error", () => undefined));
      opening.catch(() => undefined);
      async function send(signal: AbortSignal): Promise<void> {
        const [stream, line] = await unlessAborted(Promise.all([opening, network.saveConnections(vmId)]), signal);
        stream.write(`${line}\n`);
        await once(stream, "data", { signal });
      }
      return {
        send: () =>
          withDeadline(clock, TIMEOUT_MS, undefined, send).catch((error: unknown) => {
            warn("the guest's connections could not be sent; some of them may break", error);
          }),
        [Symbol.dispose]() {
          opening.then((stream) => stream.destroy()).catch(() => undefined);
        },
      };
    },
    receive: () => receiveConnections((line) => (received = line)),
    async arrive() {
      await network.connect(vmId, received).catch((error: unknown) => {
        warn("a guest that has arrived could not be connected to its network", error);
      });
      received = undefined;
    },
  };
}

/** Returns the channel on which the sender writes the connections, and confirms them. */
export function receiveConnections(onReceived: (line: string) => void): Duplex {
  const [far, near] = duplexPair();
  readLines(near, MAXIMUM_BYTES, (line) => {
    onReceived(line);
    near.end("\n");
  });
  near.on("error", () => undefined);
  return far;
}
