/**
 * The bytes to and from the agent's port, for one connection to the guardian. It always reads, because QEMU cannot
 * move a guest whose port is full. Only a guest that causes too much work is read more slowly.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";

export interface PortConnection {
  write(bytes: Buffer | string): void;
  /** Bytes that the guest has not taken yet. */
  readonly unsentBytes: number;
  readonly isCongested: boolean;
  /** Counts work that the guest has caused. Data for which it had credit is free. */
  charge(costBytes: number): void;
  /** Keeps further writes back, and resolves when the guest's output has stopped. */
  hold(): Promise<void>;
  release(): void;
}

export interface PortConnectionOptions {
  readonly stream: Duplex;
  readonly clock: Clock;
  readonly onData: (chunk: Buffer) => void;
  /** It is no longer congested. */
  readonly onRoom: () => void;
  readonly onThrottled: () => void;
  readonly onClose: () => void;
}

/** The work for a chunk or a frame, as a number of skipped bytes. */
export const COST_OF_PIECE_BYTES = 256;
const ALLOWANCE_BYTES_PER_MS = 2 * 1024;
/** The guest's driver may have queued 4 MiB of an earlier session. */
export const MAXIMUM_LEFTOVER_BYTES = 8 * 2 ** 20;
const ALLOWANCE_BYTES = MAXIMUM_LEFTOVER_BYTES;
const MINIMUM_THROTTLE_MS = 100;
/** QEMU empties the queue of a halted guest without pauses. */
const QUIET_MS = 20;
const MAXIMUM_HOLD_WAIT_MS = 1_000;

export function createPortConnection(options: PortConnectionOptions): PortConnection {
  const { stream, clock } = options;
  const closed = new AbortController();
  let allowance = ALLOWANCE_BYTES;
  let readAtMs = clock.monotonicMs();
  let wroteAtMs = readAtMs;
  let isHeld = false;

  async function throttle(): Promise<void> {
    stream.pause();
    options.onThrottled();
    await pause(clock, MINIMUM_THROTTLE_MS - allowance / ALLOWANCE_BYTES_PER_MS, closed.signal);
    stream.resume();
  }

  stream.on("data", (chunk: Buffer) => {
    const nowMs = clock.monotonicMs();
    const earned = (nowMs - readAtMs) * ALLOWANCE_BYTES_PER_MS;
    allowance = Math.min(ALLOWANCE_BYTES, allowance + earned) - COST_OF_PIECE_BYTES;
    readAtMs = nowMs;
    options.onData(chunk);
    if (allowance < 0) throttle().catch((error: Error) => stream.destroy(error));
  });
  stream.on("drain", options.onRoom);
  stream.on("error", () => {});
  stream.once("close", () => {
    closed.abort();
    options.onClose();
  });

  return {
    write(bytes) {
      if (!isHeld) wroteAtMs = clock.monotonicMs();
      if (stream.writable) stream.write(bytes);
    },
    get unsentBytes() {
      return stream.writableLength;
    },
    get isCongested() {
      return stream.writableNeedDrain;
    },
    charge: (costBytes) => void (allowance -= costBytes),
    async hold() {
      if (!isHeld) stream.cork();
      isHeld = true;
      const endMs = clock.monotonicMs() + MAXIMUM_HOLD_WAIT_MS;
      const leftMs = (): number => Math.min(Math.max(readAtMs, wroteAtMs) + QUIET_MS, endMs) - clock.monotonicMs();
      while (leftMs() > 0 && (await pause(clock, leftMs(), closed.signal))) continue;
    },
    release() {
      if (isHeld) stream.uncork();
      isHeld = false;
    },
  };
}
