/**
 * Puts the segments of one direction in order, and leaves out what was sent twice. A segment that comes too early is held
 * for a while. The bytes before it count as a gap when the receiver has acknowledged them, because then the capture has
 * missed them and no retransmission will come.
 */
import { copyOf } from "../bytes.ts";
import type { Conversation, Side } from "../protocols/conversation.ts";

export const MOST_HELD_BYTES = 131_072;
const MOST_HELD_SEGMENTS = 256;
const LONGEST_HOLD_MS = 1_000;
/** V8 needs this much for a held segment, besides its content. */
const SEGMENT_BYTES = 320;
/** No retransmission is further behind. */
const LARGEST_WINDOW_BYTES = 2 ** 26;

interface Held {
  readonly sequence: number;
  readonly bytes: Buffer;
  readonly cutBytes: number;
  readonly isLast: boolean;
  readonly timeMs: number;
}

export class TcpStream {
  readonly #conversation: Conversation;
  readonly #side: Side;
  /** The sequence number of the next byte. Differences between such numbers wrap around at 32 bits. */
  #next = 0;
  #isStarted = false;
  #held: Held[] | undefined;
  #heldBytes = 0;
  isFinished = false;

  constructor(conversation: Conversation, side: Side) {
    this.#conversation = conversation;
    this.#side = side;
  }

  startAt(sequence: number): void {
    if (!this.#isStarted) this.#next = sequence | 0;
    this.#isStarted = true;
  }

  add(
    sequence: number,
    bytes: Buffer,
    start: number,
    end: number,
    cutBytes: number,
    isLast: boolean,
    timeMs: number,
  ): void {
    if (this.isFinished) return;
    this.startAt(sequence);
    const aheadBytes = (sequence - this.#next) | 0;
    if (aheadBytes < -LARGEST_WINDOW_BYTES) {
      // The stream has followed a packet with a wrong number, or has missed gigabytes.
      this.release();
      this.#conversation.miss(this.#side, LARGEST_WINDOW_BYTES, undefined);
      this.#next = sequence;
    } else if (aheadBytes > 0) {
      const canMiss = this.#held === undefined && this.#conversation.canMiss(this.#side, aheadBytes);
      if (!canMiss && this.#hold({ sequence, bytes: copyOf(bytes, start, end), cutBytes, isLast, timeMs })) return;
      this.#skipTo(sequence, canMiss ? timeMs : undefined);
    }
    this.#deliver(sequence, bytes, start, end, cutBytes, isLast, timeMs);
    if (this.#held !== undefined) this.#deliverHeld();
  }

  /** The receiver has all bytes before this number. */
  acknowledge(sequence: number, receiver: TcpStream): void {
    this.startAt(sequence);
    if (this.isFinished || ((sequence - this.#next) | 0) <= 0) return;
    // What the receiver has sent before must be read first. Otherwise, a request would get the answer to the next one.
    receiver.flush();
    this.#skipTo(sequence);
  }

  expire(nowMs: number): void {
    if (this.#held?.some(({ timeMs }) => nowMs - timeMs >= LONGEST_HOLD_MS) === true) this.flush();
  }

  /** Gives up on the missing bytes. */
  flush(): void {
    const last = this.#held?.at(-1);
    if (last !== undefined) this.#skipTo(last.sequence);
  }

  release(): void {
    this.#conversation.context.budget.release(this.#heldBytes);
    [this.#held, this.#heldBytes] = [undefined, 0];
  }

  #hold(segment: Held): boolean {
    const bytes = SEGMENT_BYTES + segment.bytes.length;
    const held = this.#held ?? [];
    const hasRoom = held.length < MOST_HELD_SEGMENTS && this.#heldBytes + bytes <= MOST_HELD_BYTES;
    if (!hasRoom || !this.#conversation.context.budget.take(bytes)) return false;
    held.splice(held.findLastIndex(({ sequence }) => ((segment.sequence - sequence) | 0) >= 0) + 1, 0, segment);
    this.#held = held;
    this.#heldBytes += bytes;
    return true;
  }

  #skipTo(sequence: number, timeMs?: number): void {
    while (((sequence - this.#next) | 0) > 0 && !this.isFinished) {
      const heldSequence = this.#held?.[0]?.sequence ?? sequence;
      const missingBytes = Math.min((heldSequence - this.#next) | 0, (sequence - this.#next) | 0);
      this.#next = (this.#next + missingBytes) | 0;
      if (missingBytes > 0) this.#conversation.miss(this.#side, missingBytes, timeMs);
      this.#deliverHeld();
    }
  }

  #deliverHeld(): void {
    for (let first = this.#held?.[0]; first !== undefined; first = this.#held?.[0]) {
      const { sequence, bytes, cutBytes, isLast, timeMs } = first;
      if (((sequence - this.#next) | 0) > 0) return;
      this.#held?.shift();
      if (this.#held?.length === 0) this.#held = undefined;
      this.#heldBytes -= SEGMENT_BYTES + bytes.length;
      this.#conversation.context.budget.release(SEGMENT_BYTES + bytes.length);
      this.#deliver(sequence, bytes, 0, bytes.length, cutBytes, isLast, timeMs);
    }
  }

  #deliver(
    sequence: number,
    bytes: Buffer,
    start: number,
    end: number,
    cutBytes: number,
    isLast: boolean,
    timeMs: number,
  ): void {
    const knownBytes = (this.#next - sequence) | 0;
    const newBytes = end - start + cutBytes - knownBytes;
    if (newBytes < 0 || this.isFinished) return;
    this.#next = (this.#next + newBytes) | 0;
    if (start + knownBytes < end) this.#conversation.read(this.#side, bytes, start + knownBytes, end, timeMs);
    if (cutBytes > 0 && newBytes > 0) this.#conversation.miss(this.#side, Math.min(cutBytes, newBytes), timeMs);
    if (!isLast) return;
    this.isFinished = true;
    this.#conversation.finish(this.#side, timeMs);
  }
}
