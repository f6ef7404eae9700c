/**
 * One connection to the guest's sshd through a port of its virtio-serial bus. `guest-ssh-service.ts` contains the
 * guest's part and describes the protocol. The port stays open while the guest runs, so both sides mark where a
 * connection begins and ends.
 */
import { once } from "node:events";
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import type { MachineConsole } from "../../runtime.ts";
import { SSH_CLOSED } from "../seed/guest-ssh-service.ts";
import { sshChannels } from "../plan/qemu-arguments.ts";

export interface GuestSsh {
  /**
   * Waits for a while if all channels are in use.
   * @throws BlixardError GUEST_CHANNEL_UNAVAILABLE if the guest does not support ssh, or if no channel becomes free
   */
  connect(signal: AbortSignal): Promise<MachineConsole>;
}

export interface GuestSshOptions {
  /** The guest has channels for ssh. */
  readonly isSupported: boolean;
  /** Opens a stream to one of the guest's channels. */
  readonly openChannel: (name: string) => Promise<Duplex>;
  readonly clock: Clock;
}

// An sshd of an earlier connection takes these lines for an invalid packet and exits. They are long enough for the
// first block of every cipher.
const HELLO = `${"hello".padEnd(79, "-")}\n`;
const RESET = `${"reset".padEnd(79, "-")}\n`;
const BEGIN = "ssh\n";
const HELLO_INTERVAL_MS = 500;
const RESET_TIMEOUT_MS = 2_000;
// A guest without KVM on a busy host needs this long.
const ANSWER_TIMEOUT_MS = 30_000;
/** Most connections last for one command. If none has ended for this long, they are other sessions. */
const CHANNEL_TIMEOUT_MS = 30_000;
const MAXIMUM_WAITING = 100;
const GREETING = /blixard-ssh 1 [^\r\n]*\r\n/;
const MAXIMUM_GREETING_BYTES = 8 * 1024;

export function createGuestSsh({ isSupported, openChannel, clock }: GuestSshOptions): GuestSsh {
  // The guest may still be ending the last connection of a channel, so the one that was free for longest comes next.
  const free: string[] = [...sshChannels];
  const waiting = new Set<(name: string) => void>();
  let lastReleaseMs = Number.NEGATIVE_INFINITY;

  function release(name: string): void {
    lastReleaseMs = clock.monotonicMs();
    const [next] = waiting;
    if (next === undefined) return void free.push(name);
    waiting.delete(next);
    next(name);
  }

  async function takeChannel(signal: AbortSignal): Promise<string | undefined> {
    const name = free.shift();
    if (name !== undefined || waiting.size >= MAXIMUM_WAITING) return name;
    const { promise, resolve } = Promise.withResolvers<string>();
    waiting.add(resolve);
    const beginMs = clock.monotonicMs();
    const leftMs = (): number => Math.max(beginMs, lastReleaseMs) + CHANNEL_TIMEOUT_MS - clock.monotonicMs();
    while (waiting.has(resolve) && leftMs() > 0 && !signal.aborted) {
      await atMost(clock, leftMs(), unlessAborted(promise, signal)).catch(() => undefined);
    }
    // If it no longer waits, it has got a channel.
    const channel = waiting.delete(resolve) ? undefined : await promise;
    if (signal.aborted && channel !== undefined) release(channel);
    signal.throwIfAborted();
    return channel;
  }

  return {
    async connect(signal) {
      signal.throwIfAborted();
      if (!isSupported) {
        throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest was created without ssh", {
          hint: "Use `blixard vm console NAME`. For ssh, use an image with cloud-init and an SSH server, and create the VM with --ssh-key.",
        });
      }
      const name = await takeChannel(signal);
      if (name === undefined) {
        throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", `${sshChannels.length} ssh connections are open already`, {
          hint: "Close one of them, or let several sessions share one connection (ControlMaster in ssh_config).",
        });
      }
      const stream = await openChannel(name).catch((error: unknown) => {
        release(name);
        throw error;
      });
      stream.once("close", () => release(name));
      return connectThrough(stream, clock, signal);
    },
  };
}

/**
 * The output begins with the guest's greeting, which contains its user and host keys. The SSH protocol allows such
 * lines, and clients skip them.
 */
async function connectThrough(stream: Duplex, clock: Clock, signal: AbortSignal): Promise<MachineConsole> {
  const close = (): void => void stream.destroy();
  signal.addEventListener("abort", close, { once: true });
  stream.once("close", () => signal.removeEventListener("abort", close));
  stream.on("error", () => undefined);
  if (signal.aborted) close();
  const chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  const greeting = await greet(stream, chunks, clock).catch((cause: unknown) => {
    stream.destroy();
    signal.throwIfAborted();
    throw unavailable("the guest does not serve ssh through its channel", cause);
  });
  let isBegun = false;
  return {
    output: readConnection(stream, chunks, greeting),
    async write(data) {
      if (!stream.writable || stream.readableEnded) throw unavailable("the guest has closed the connection");
      // sshd is only started when the caller sends data, not to read the host keys.
      if (!isBegun) stream.write(BEGIN);
      isBegun = true;
      if (!stream.write(data)) await Promise.race([once(stream, "drain"), once(stream, "close")]);
    },
    async [Symbol.asyncDispose]() {
      signal.removeEventListener("abort", close);
      stream.end(RESET, close);
      // Releases the port even if the guest does not read.
      void clock.delay(RESET_TIMEOUT_MS).then(close);
    },
  };
}

/** The guest's greeting, and the data that arrived with it. */
async function greet(stream: Duplex, chunks: AsyncIterator<Buffer>, clock: Clock): Promise<Buffer> {
  const answered = new AbortController();
  let heardMs = Number.NEGATIVE_INFINITY;
  void sayHello(stream, clock, { heardMs: () => heardMs, answered: answered.signal });
  let received = Buffer.alloc(0);
  try {
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) throw new Error("the guest has ended");
      heardMs = clock.monotonicMs();
      // Data before the greeting belongs to an earlier connection.
      received = Buffer.concat([received, next.value]);
      const match = GREETING.exec(received.toString("latin1"));
      if (match !== null) return received.subarray(match.index);
      received = received.subarray(-MAXIMUM_GREETING_BYTES);
    }
  } finally {
    answered.abort();
  }
}

/** Gives up when nothing comes for some time. A guest that has to prepare its server sends something meanwhile. */
async function sayHello(
  stream: Duplex,
  clock: Clock,
  { heardMs, answered }: { readonly heardMs: () => number; readonly answered: AbortSignal },
): Promise<void> {
  const beginMs = clock.monotonicMs();
  while (!answered.aborted && !stream.destroyed) {
    const timeMs = clock.monotonicMs();
    if (timeMs >= Math.max(beginMs, heardMs()) + ANSWER_TIMEOUT_MS) stream.destroy();
    else if (timeMs >= heardMs() + HELLO_INTERVAL_MS) stream.write(HELLO);
    await clock.delay(HELLO_INTERVAL_MS, answered).catch(() => undefined);
  }
}

async function* readConnection(
  stream: Duplex,
  chunks: AsyncIterator<Buffer>,
  greeting: Buffer,
): AsyncGenerator<Uint8Array> {
  yield greeting;
  let end = Buffer.alloc(0);
  try {
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) return;
      const chunk = next.value;
      end = Buffer.concat([end, chunk]).subarray(-SSH_CLOSED.length);
      if (end.toString("latin1") !== SSH_CLOSED) {
        yield chunk;
        continue;
      }
      if (chunk.length > SSH_CLOSED.length) yield chunk.subarray(0, -SSH_CLOSED.length);
      return;
    }
  } catch (error) {
    if (!stream.destroyed) throw error;
  }
}

function unavailable(message: string, cause?: unknown): BlixardError {
  return new BlixardError("GUEST_CHANNEL_UNAVAILABLE", message, {
    cause,
    hint: "The guest needs an ssh server, and cloud-init or systemd 256. While it boots, `blixard vm logs NAME --follow` shows how far it is.",
  });
}
