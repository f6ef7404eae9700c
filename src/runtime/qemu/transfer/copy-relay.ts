/**
 * Sockets by which QEMU writes to copies of its disks on another host. If that host cannot be reached or refuses a
 * write, QEMU sees a broken connection, connects again, and repeats the write. Until then, the guest waits for it.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import type { ConnectChannel } from "../../runtime.ts";
import { type QemuDirectory, listenToQemu } from "../monitor/qemu-socket.ts";
import { type NbdMessage, type NbdReader, readNbdClient, readNbdServer } from "./nbd-stream.ts";
import { createWriteWait, type WriteWait } from "./write-wait.ts";

export interface CopyRelay extends AsyncDisposable {
  /** For how long a write has been waiting for the other host. 0: none waits. */
  readonly waitingMs: number;
}

export interface CopyRelayOptions extends QemuDirectory {
  readonly diskCount: number;
  readonly connect: ConnectChannel;
  readonly clock: Clock;
}

const RETRY_MS = 250;

/** Relative to QEMU's working directory. */
export const copySocket = (channel: number): string => `copy-${channel}.sock`;

export async function openCopyRelay({ connect, clock, diskCount, ...place }: CopyRelayOptions): Promise<CopyRelay> {
  const closed = new AbortController();
  const open = new Set<Duplex>();
  const disks = Array.from({ length: diskCount }, createWriteWait);

  async function carry(near: Duplex, channel: number, wait: WriteWait): Promise<void> {
    hold(near);
    near.pause();
    wait.connected(clock.monotonicMs());
    near.once("close", () => wait.disconnected(clock.monotonicMs()));
    const far = await connectAgain(near, channel);
    if (far === undefined) return void near.destroy();
    hold(far);
    near.once("close", () => far.destroy());
    far.once("close", () => near.destroy());
    if (near.destroyed) return void far.destroy();
    const follow = (message: NbdMessage): void => wait.follow(message, clock.monotonicMs());
    pass(near, far, readNbdClient(), follow);
    pass(far, near, readNbdServer(), follow);
  }

  function hold(end: Duplex): void {
    open.add(end);
    end.on("error", () => undefined).once("close", () => open.delete(end));
  }

  async function connectAgain(near: Duplex, channel: number): Promise<Duplex | undefined> {
    while (!near.destroyed && !closed.signal.aborted) {
      try {
        return await connect(channel);
      } catch {
        await pause(clock, RETRY_MS, closed.signal);
      }
    }
    return undefined;
  }

  const names = disks.map((_, index) => copySocket(index + 1));
  const listeners = await listenToQemu(place, names, (near, index) => {
    const wait = disks[index];
    if (wait !== undefined) void carry(near, index + 1, wait);
  });
  return {
    get waitingMs() {
      return Math.max(0, ...disks.map((wait) => wait.waitingMs(clock.monotonicMs())));
    },
    async [Symbol.asyncDispose]() {
      closed.abort(new BlixardError("CANCELLED", "the copy has ended"));
      for (const end of open) end.destroy();
      await listeners[Symbol.asyncDispose]();
    },
  };
}

/** A connection on which the other host refuses a request breaks before QEMU sees that. */
function pass(from: Duplex, to: Duplex, read: NbdReader, follow: (message: NbdMessage) => void): void {
  from.on("data", (part: Buffer) => {
    const messages = readSafely(read, part);
    if (messages.some(({ kind }) => kind === "refusal")) return void from.destroy();
    for (const message of messages) follow(message);
    if (to.write(part)) return;
    from.pause();
    to.once("drain", () => from.resume());
  });
  from.once("end", () => from.destroy()).resume();
}

function readSafely(read: NbdReader, part: Buffer): readonly NbdMessage[] {
  try {
    return read(part);
  } catch {
    return [{ kind: "refusal" }];
  }
}
