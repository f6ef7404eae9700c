/**
 * Divides the bytes of one side into messages, however they were cut into packets. A parser sees the beginning of each
 * message in one piece, and says how long the message is. The rest is skipped without a copy. Bytes are kept only while
 * the beginning that the parser needs is incomplete.
 *
 *     reading ──a gap, nonsense, or no memory──► lost ──a packet that `resumes` accepts──► reading
 */
import { find, LINE_FEED } from "../bytes.ts";
import type { LossReason } from "../call.ts";
import type { Conversation, SideReader } from "./conversation.ts";

/** A parser that searches for the end of a line gets this many more bytes at a time. */
const STEP_BYTES = 256;
/** V8 needs this much for a buffer, besides its content. */
const BUFFER_BYTES = 256;

/** The messages of one side of a protocol. */
export abstract class Messages {
  readonly reader: MessageReader;
  protected readonly conversation: Conversation;

  /** @param isJoined says that the connection was first seen in the middle */
  constructor(conversation: Conversation, isJoined: boolean) {
    this.conversation = conversation;
    this.reader = new MessageReader(conversation, isJoined, this);
  }

  /**
   * Returns the length of the message at `start`, which may reach beyond `end`, or the result of `need` or `lose`. The
   * result must not depend on how many bytes there are beyond those needed, and only bytes of this message may be needed.
   */
  abstract parse(bytes: Buffer, start: number, end: number): number;

  /** Is called when the last byte of the message has gone by. */
  abstract passed(): void;

  /** Returns whether a packet begins with a message, so that reading can go on there. */
  abstract resumes(bytes: Buffer, start: number, end: number): boolean;

  /** Forgets the state after the place was lost. */
  abstract forget(): void;

  /** Asks to be called again when the message's first `length` bytes are there. */
  protected need(length: number): number {
    return -length;
  }

  protected lose(reason: LossReason): number {
    this.reader.lose(reason);
    return 0;
  }
}

/** Protocols do not extend this class, because V8 makes its loop far slower if it sees more than four classes in it. */
export class MessageReader implements SideReader {
  /** The time of the first packet of the current message. */
  messageMs = Number.NaN;
  /** No more of the current message will come, so the parser should use what there is. */
  isCut = false;
  readonly #conversation: Conversation;
  readonly #messages: Messages;
  #isLost: boolean;
  #isReleased = false;
  #skipBytes = 0;
  #skipsLine = false;
  #kept: Buffer | undefined;
  #keptBytes = 0;
  #neededBytes = 0;

  constructor(conversation: Conversation, isLost: boolean, messages: Messages) {
    this.#conversation = conversation;
    this.#isLost = isLost;
    this.#messages = messages;
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  /** Says that the message has `length` bytes, and then all up to the next line feed. */
  restOfLine(length: number): number {
    this.#skipsLine = true;
    return length;
  }

  lose(reason: LossReason): void {
    if (this.#isReleased) return;
    if (!this.#isLost) this.#conversation.reportLoss(reason);
    this.#isLost = true;
    this.#skipBytes = 0;
    this.#discard();
    this.#messages.forget();
  }

  read(bytes: Buffer, start: number, end: number): number {
    if (this.#isLost) {
      // These bytes may answer a request that has come meanwhile. If it stayed, it would get the next one's answer.
      if (!this.#messages.resumes(bytes, start, end)) {
        this.#messages.forget();
        return end;
      }
      this.#isLost = this.#skipsLine = false;
      this.#skipBytes = 0;
    }
    let at = start;
    while (at < end && !this.#isLost && !this.#isReleased) {
      if (this.#skipBytes > 0) {
        const length = Math.min(this.#skipBytes, end - at);
        at += length;
        this.#skip(length);
      } else if (this.#skipsLine) {
        at = find(bytes, LINE_FEED, at, end) + 1;
        if (at > end) return end;
        this.#skipsLine = false;
        this.#messages.passed();
      } else if (this.#kept === undefined) {
        this.messageMs = this.#conversation.nowMs;
        const length = this.#messages.parse(bytes, at, end);
        if (length >= 0) this.#skipBytes = length;
        else return this.#keep(bytes, at, end, -length);
      } else {
        at = this.#continue(bytes, at, end);
      }
    }
    return this.#isReleased ? at : end;
  }

  #skip(length: number): void {
    this.#skipBytes -= length;
    if (this.#skipBytes === 0 && !this.#skipsLine) this.#messages.passed();
  }

  #continue(bytes: Buffer, start: number, end: number): number {
    const earlierBytes = this.#keptBytes;
    const stop = Math.min(end, start + Math.max(this.#neededBytes - earlierBytes, STEP_BYTES));
    this.#keep(bytes, start, stop, this.#neededBytes);
    if (this.#kept === undefined || this.#keptBytes < this.#neededBytes) return stop;
    const length = this.#messages.parse(this.#kept, 0, this.#keptBytes);
    if (length < 0) {
      this.#neededBytes = -length;
      return stop;
    }
    this.#passKept(length, earlierBytes);
    return start;
  }

  #passKept(length: number, keptBytes: number): void {
    this.#discard();
    if (length < keptBytes) return this.lose("malformed");
    this.#skipBytes = length;
    this.#skip(keptBytes);
  }

  #keep(bytes: Buffer, start: number, end: number, neededBytes: number): number {
    const length = this.#keptBytes + end - start;
    if (this.#kept === undefined || length > this.#kept.length) {
      const capacity = Math.max(2 * length, STEP_BYTES);
      if (!this.#conversation.context.budget.take(BUFFER_BYTES + capacity)) {
        this.lose("memory");
        return end;
      }
      const larger = Buffer.allocUnsafeSlow(capacity);
      const keptBytes = this.#keptBytes;
      this.#kept?.copy(larger, 0, 0, keptBytes);
      this.#discard();
      [this.#kept, this.#keptBytes] = [larger, keptBytes];
    }
    bytes.copy(this.#kept, this.#keptBytes, start, end);
    this.#keptBytes = length;
    this.#neededBytes = neededBytes;
    return end;
  }

  #discard(): void {
    if (this.#kept !== undefined) this.#conversation.context.budget.release(BUFFER_BYTES + this.#kept.length);
    this.#kept = undefined;
    this.#keptBytes = 0;
  }

  miss(length: number): void {
    if (this.#kept !== undefined) {
      this.isCut = true;
      const messageBytes = this.#messages.parse(this.#kept, 0, this.#keptBytes);
      this.isCut = false;
      if (messageBytes > 0) this.#passKept(messageBytes, this.#keptBytes);
    }
    if (this.#kept !== undefined || length > this.#skipBytes) this.lose("gap");
    else this.#skip(length);
  }

  canMiss(length: number): boolean {
    return length <= this.#skipBytes;
  }

  release(): void {
    this.#isReleased = true;
    this.#discard();
  }
}
