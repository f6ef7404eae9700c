/**
 * One request to the guest's agent, with an input and two outputs. Each lane carries only as many bytes as its receiver
 * has granted, so the stream holds at most a window of each.
 *
 *   open ─► started? ─► data, end, credit … ─► result        or at any time: closed by us, or with its session
 */
import { Readable, Writable } from "node:stream";
import { refusal, type Subjects } from "./channel-errors.ts";
import { decodeWords, encodeNumber, firstPieceOf, type Frame, WIDE_WINDOW_BYTES, WINDOW_BYTES } from "./frames.ts";

export interface StreamCarrier {
  send(type: Frame["type"], lane: number, payload: Buffer): void;
  /** Data has to wait until `AgentStream.continueInput` is called. */
  isCongested(): boolean;
  /** The stream has ended, and needs no more frames. */
  forget(): void;
}

const NOTHING = Buffer.alloc(0);
/** Smaller pieces are joined while they wait. A window of single bytes would need a hundred times its size. */
const LEAST_PIECE_BYTES = 4096;

/** The streams emit no errors. After a failure, the outputs end early, the input is dropped, and `result` rejects. */
export class AgentStream {
  readonly input: Writable;
  readonly #carrier: StreamCarrier;
  readonly #subjects: Subjects;
  readonly #started = Promise.withResolvers<void>();
  readonly #result = Promise.withResolvers<readonly string[]>();
  readonly #outputs = [this.#createLane(1), this.#createLane(2)] as const;
  readonly output: Readable = this.#outputs[0];
  readonly errorOutput: Readable = this.#outputs[1];
  /** Resolves when the guest has begun its work. */
  readonly started = this.#started.promise;
  /** The words after "done". All output has arrived then. */
  readonly result = this.#result.promise;
  #credit = WINDOW_BYTES;
  #unsent: { data: Buffer; readonly done: () => void } | undefined;
  #hasEnded = false;
  #failure: unknown;

  constructor(carrier: StreamCarrier, subjects: Subjects) {
    this.#carrier = carrier;
    this.#subjects = subjects;
    this.input = new Writable({
      write: (data: Buffer, _, done) => {
        this.#unsent = { data, done };
        this.continueInput();
      },
      final: (done) => {
        this.#send("end", 0, NOTHING);
        done();
      },
    }).on("error", () => {});
    // Not every caller waits for both.
    for (const { promise } of [this.#started, this.#result]) promise.catch(() => {});
  }

  /** The error with which `result` rejects, or undefined. */
  get failure(): unknown {
    return this.#failure;
  }

  /** @param type `signal` or `resize` */
  control(type: Frame["type"], value: number): void {
    this.#send(type, 0, encodeNumber(value));
  }

  /** Tells the guest to give up, unless the stream has ended. */
  close(reason: unknown): void {
    this.#send("close", 0, NOTHING);
    this.fail(reason);
  }

  /** The session calls this when it ends. */
  fail(reason: unknown): void {
    if (this.#hasEnded) return;
    this.#failure = reason;
    this.#started.reject(reason);
    this.#result.reject(reason);
    this.#end();
  }

  /** The session calls this for each frame. False: the frame breaks the protocol. */
  receive({ type, lane, payload }: Frame): boolean {
    const output = this.#outputs[lane - 1];
    if (type === "data") return output?.receive(payload) ?? false;
    if (type === "end") output?.finish();
    else if (type === "started") this.#started.resolve();
    else if (type === "result") this.#finish(decodeWords(payload));
    else if (type === "credit" && payload.length === 4) {
      this.#credit += payload.readUInt32LE();
      if (this.#credit > WIDE_WINDOW_BYTES) return false;
      this.continueInput();
    } else return false;
    return true;
  }

  continueInput(): void {
    const unsent = this.#unsent;
    if (unsent === undefined) return;
    while (unsent.data.length > 0 && !this.#hasEnded) {
      if (this.#credit === 0 || this.#carrier.isCongested()) return;
      const piece = firstPieceOf(unsent.data, this.#credit);
      this.#credit -= piece.length;
      unsent.data = unsent.data.subarray(piece.length);
      this.#send("data", 0, piece);
    }
    this.#unsent = undefined;
    unsent.done();
  }

  #createLane(lane: number): OutputLane {
    return new OutputLane((bytes) => this.#send("credit", lane, encodeNumber(bytes)));
  }

  #send(type: Frame["type"], lane: number, payload: Buffer): void {
    if (!this.#hasEnded) this.#carrier.send(type, lane, payload);
  }

  #finish([outcome, ...words]: readonly string[]): void {
    if (outcome !== "done") return this.fail(refusal(words, this.#subjects));
    this.#started.resolve();
    this.#result.resolve(words);
    this.#end();
  }

  #end(): void {
    this.#hasEnded = true;
    this.#carrier.forget();
    for (const output of this.#outputs) output.finish();
    this.continueInput();
  }
}

class OutputLane extends Readable {
  readonly #grant: (bytes: number) => void;
  /** Bytes that have arrived since the last credit. */
  #owedBytes = 0;
  /** Bytes behind those in the stream's buffer. Empty while that is empty. */
  #tail = NOTHING;
  #isFinished = false;

  constructor(grant: (bytes: number) => void) {
    super();
    this.#grant = grant;
    this.on("error", () => {});
  }

  /** False: the guest had no credit for it. */
  receive(data: Buffer): boolean {
    this.#owedBytes += data.length;
    if (this.#isFinished || this.#owedBytes > WINDOW_BYTES) return false;
    if (this.destroyed) this.#grantOwed();
    else {
      // The data is copied, because one byte would keep the whole buffer that it came in.
      this.#tail = Buffer.concat([this.#tail, data]);
      if (this.readableLength === 0 || this.#tail.length >= LEAST_PIECE_BYTES) this.#pushTail();
    }
    return true;
  }

  finish(): void {
    this.#pushTail();
    if (!this.#isFinished) this.push(null);
    this.#isFinished = true;
  }

  override read(size?: number): unknown {
    // With 0, the stream only asks itself for more.
    if (size !== 0) this.#pushTail();
    return super.read(size);
  }

  override _read(): void {
    this.#grantOwed();
  }

  /** The rest is dropped. */
  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#grantOwed();
    done(error);
  }

  #pushTail(): void {
    const tail = this.#tail;
    this.#tail = NOTHING;
    if (tail.length > 0) this.push(tail);
  }

  #grantOwed(): void {
    if (this.#isFinished || this.#owedBytes < WINDOW_BYTES / 4) return;
    const bytes = this.#owedBytes;
    this.#owedBytes = 0;
    this.#grant(bytes);
  }
}
