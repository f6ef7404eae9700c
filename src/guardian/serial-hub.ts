/**
 * Serial console of one VM. Output first goes to the size-limited log, then to all followers. The guest only waits for
 * the log. A follower that is too slow misses bytes; the offsets of its frames show how many.
 */
import type { Socket } from "node:net";
import type { Writable } from "node:stream";
import type { ConsoleOutput } from "./console-output.ts";
import { encodeFrameHeader } from "./protocol.ts";
import { openSerialLog, type SerialLogLimits, type SerialLogWriter } from "./serial-log.ts";

export interface AttachedConsole {
  /** Resolves when all output is in the log and the guest's followers were closed. */
  readonly drained: Promise<void>;
  /** The last output of this guest, at most 8 KiB: enough for a panic with its stack trace. */
  tail(): string;
}

export interface SerialHub {
  /** Number of bytes in the log so far. */
  readonly endOffset: number;
  /** Connects a guest's console. */
  attachGuest(instanceId: string, output: ConsoleOutput, input: Writable): AttachedConsole;
  /** The guest has ended: no more input, and remaining output is only awaited for a short time. */
  detachGuest(instanceId: string): void;
  /** Sends frames to the socket until it closes. With an instance: also forwards input, and ends with the instance. */
  follow(socket: Socket, instanceId: string | undefined): void;
  close(): Promise<void>;
}

// Maximum buffer per follower. Above it, bytes are skipped.
const FOLLOWER_QUEUE_BYTES = 1024 * 1024;
const LAST_OUTPUT_WAIT_MS = 2_000;
const TAIL_BYTES = 8 * 1024;

interface AttachedGuest {
  readonly instanceId: string;
  readonly output: ConsoleOutput;
  readonly input: Writable;
}

export async function openSerialHub(logDir: string, limits: SerialLogLimits): Promise<SerialHub> {
  const log = await openSerialLog(logDir, limits);
  const followers = new Map<Socket, string | undefined>();
  let guest: AttachedGuest | undefined;
  let pumping: Promise<void> = Promise.resolve();

  function send(chunk: Buffer, offset: number): void {
    for (const socket of followers.keys()) {
      if (socket.writableLength > FOLLOWER_QUEUE_BYTES) continue;
      socket.write(encodeFrameHeader(offset, chunk.length));
      socket.write(chunk);
    }
  }

  async function pumpAfter(before: Promise<void>, instanceId: string, blocks: AsyncIterable<Buffer>): Promise<void> {
    await before;
    await pump(blocks, log, send);
    endFollowersOf(instanceId);
  }

  function endFollowersOf(instanceId: string): void {
    for (const [socket, followed] of followers) {
      if (followed === instanceId) socket.end();
    }
  }

  return {
    get endOffset() {
      return log.endOffset;
    },
    attachGuest(instanceId, output, input) {
      guest = { instanceId, output, input };
      // A guest that has ended accepts no input. Its exit is reported elsewhere.
      input.on("error", () => {});
      let tail: Buffer = Buffer.alloc(0);
      async function* keepTail(): AsyncGenerator<Buffer> {
        for await (const block of output.blocks) {
          tail = Buffer.concat([tail, block]).subarray(-TAIL_BYTES);
          yield block;
        }
      }
      pumping = pumpAfter(pumping, instanceId, keepTail());
      return { drained: pumping, tail: () => tail.toString("utf8") };
    },
    detachGuest(instanceId) {
      if (guest?.instanceId !== instanceId) return;
      const { output } = guest;
      guest = undefined;
      setTimeout(() => output.close(), LAST_OUTPUT_WAIT_MS).unref();
    },
    follow(socket, instanceId) {
      followers.set(socket, instanceId);
      socket.once("close", () => followers.delete(socket));
      if (instanceId === undefined) return;
      if (guest?.instanceId === instanceId) pipeInput(socket, guest.input);
      else socket.end();
    },
    async close() {
      for (const socket of followers.keys()) socket.end();
      await log.close();
    },
  };
}

/** Waits for the log before reading more, so that output of a flooding guest does not accumulate. */
async function pump(
  blocks: AsyncIterable<Buffer>,
  log: SerialLogWriter,
  send: (chunk: Buffer, offset: number) => void,
): Promise<void> {
  try {
    for await (const block of blocks) {
      const offset = log.endOffset;
      await log.append(block);
      send(block, offset);
    }
  } catch {
    // The pipe broke because the guest has ended.
  }
  await log.close();
}

function pipeInput(socket: Socket, input: Writable): void {
  socket.on("data", (chunk: Buffer) => {
    if (!input.writable) return;
    if (input.write(chunk)) return;
    socket.pause();
    input.once("drain", () => socket.resume());
  });
}

// --- Serial hubs in use, one per VM: opened for the first user, closed after the last.

export interface HubLease {
  readonly hub: SerialHub;
  release(): void;
}

export interface SerialHubs {
  /** `logDir` must always be the same for a VM. */
  lease(vmId: string, logDir: string): Promise<HubLease>;
}

interface SharedHub {
  readonly opening: Promise<SerialHub>;
  users: number;
}

export function createSerialHubs(limits: SerialLogLimits): SerialHubs {
  const hubs = new Map<string, SharedHub>();

  function release(vmId: string, shared: SharedHub): void {
    shared.users--;
    if (shared.users > 0) return;
    hubs.delete(vmId);
    // The log was closed when the last guest's output ended. After a failed open there is nothing to close.
    shared.opening.then((hub) => hub.close()).catch(() => {});
  }

  return {
    async lease(vmId, logDir) {
      const shared = hubs.get(vmId) ?? { opening: openSerialHub(logDir, limits), users: 0 };
      hubs.set(vmId, shared);
      shared.users++;
      let isReleased = false;
      const releaseOnce = (): void => {
        if (!isReleased) release(vmId, shared);
        isReleased = true;
      };
      try {
        return { hub: await shared.opening, release: releaseOnce };
      } catch (error) {
        releaseOnce();
        throw error;
      }
    },
  };
}
