/**
 * The node's end of the agent's port: sessions, and the streams in them.
 *
 *   idle ──greet──► greeting ──the guest echoes the hello──► open ──a fault, or greet──► greeting …
 *
 * A port has no hang-up: after a move, a restore or a restart of the daemon, both ends go on at any byte, and bytes may
 * be missing or repeated. So each session begins with a random hello. Everything before its echo is skipped, and both
 * ends give up the streams of earlier sessions. Only the node opens streams. All that the guest sends is untrusted.
 *
 * To survive a move, commands and transfers would need a second protocol between the nodes, and the client's connection
 * would still end with the old node.
 */
import { randomBytes } from "node:crypto";
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { AgentStream } from "./agent-stream.ts";
import { interrupted, type Subjects, unavailable } from "./channel-errors.ts";
import {
  decodeFrame,
  encodeFrame,
  encodeWords,
  firstTrailerOf,
  type Frame,
  helloLine,
  LINE_START,
  MAXIMUM_REQUEST_BYTES,
  MAXIMUM_WORDS,
  POWER_OFF_LINE,
  sessionIdOf,
} from "./frames.ts";
import {
  COST_OF_PIECE_BYTES,
  createPortConnection,
  MAXIMUM_LEFTOVER_BYTES,
  type PortConnection,
} from "./port-connection.ts";

/** This many streams of each kind may be open. The guest has room for their sum. */
export const streamLimits = { process: 128, connection: 64, request: 16, notice: 1 } as const;

export interface StreamRequest {
  readonly kind: keyof typeof streamLimits;
  /** The name of the request, and its arguments. */
  readonly words: readonly string[];
  readonly subjects?: Subjects;
}

export type ChannelFault = "invalid_frame" | "silence" | "flood";

export interface AgentSession {
  /** Aborted when the session has ended. */
  readonly signal: AbortSignal;
  /** @throws BlixardError GUEST_STREAM_INTERRUPTED, TOO_MANY_REQUESTS, REQUEST_TOO_LARGE, INVALID_ARGUMENT */
  open(request: StreamRequest): AgentStream;
}

export interface AgentPortOptions {
  readonly stream: Duplex;
  readonly clock: Clock;
  /** The guest cannot answer now, so its silence is not a fault. */
  readonly isBusy: () => boolean;
  readonly onSession: (session: AgentSession) => void;
  readonly onFault: (fault: ChannelFault) => void;
}

/** A hello may span two chunks, so this is more than its length. */
const OVERLAP_BYTES = 128;
const COST_OF_SESSION_BYTES = 2 ** 20;
/** This is more than the largest requests of all streams. */
const MAXIMUM_UNSENT_BYTES = 32 * 2 ** 20;
const PING_AFTER_MS = 15_000;
/** A guest without KVM on a busy host may need this long. */
const MAXIMUM_SILENCE_MS = 60_000;

export class AgentPort {
  readonly #options: AgentPortOptions;
  readonly #connection: PortConnection;
  /** The ID of the hello whose echo is due. */
  #greeting: string | undefined;
  #session: Session | undefined;
  #unread: Buffer = Buffer.alloc(0);
  /** The count begins again with each hello, and when it is reported as a fault. */
  #skippedBytes = 0;

  constructor(options: AgentPortOptions) {
    this.#options = options;
    this.#connection = createPortConnection({
      ...options,
      onData: (chunk) => this.#read(chunk),
      onRoom: () => this.#session?.continueInput(),
      onThrottled: () => options.onFault("flood"),
      onClose: () => this.#endSession("the guest has ended, or has left this node"),
    });
  }

  get session(): AgentSession | undefined {
    return this.#session;
  }

  /** Begins a new session. The guest then kills the commands of the last one. @param why that one ends */
  greet(why: string): void {
    this.#endSession(why);
    this.#skippedBytes = 0;
    this.#greeting = sessionIdOf(randomBytes(16));
    this.#connection.write(helloLine(this.#greeting));
  }

  /** This works without a session. */
  sendPowerOff(): void {
    this.#connection.write(`${POWER_OFF_LINE}\n`);
  }

  /**
   * Call this between halting a guest and saving its state. QEMU serves the port of a halted guest too, and would change
   * its memory after that was saved. Resolves when the port is quiet; it stays so until `release`.
   */
  hold(): Promise<void> {
    return this.#connection.hold();
  }

  release(): void {
    this.#connection.release();
  }

  #endSession(why: string): void {
    const session = this.#session;
    this.#session = undefined;
    session?.end(interrupted(why));
  }

  #giveUp(fault: ChannelFault | undefined, why: string): void {
    if (fault !== undefined) this.#options.onFault(fault);
    this.#connection.charge(COST_OF_SESSION_BYTES);
    this.greet(why);
  }

  #read(chunk: Buffer): void {
    this.#unread = this.#unread.length === 0 ? chunk : Buffer.concat([this.#unread, chunk]);
    while (this.#session === undefined ? this.#findEcho() : this.#takeFrame(this.#session)) continue;
  }

  /** Returns whether the session has begun. */
  #findEcho(): boolean {
    const bytes = this.#unread;
    const id = this.#greeting;
    const echo = id === undefined ? -1 : bytes.indexOf(helloLine(id));
    this.#skip(echo === -1 ? Math.max(0, bytes.length - OVERLAP_BYTES) : echo);
    if (id === undefined || echo === -1) {
      this.#unread = Buffer.from(bytes.subarray(-OVERLAP_BYTES));
      return false;
    }
    this.#unread = bytes.subarray(echo + helloLine(id).length);
    this.#greeting = undefined;
    this.#session = new Session(firstTrailerOf(id), this.#connection, {
      ...this.#options,
      onSilence: () => this.#giveUp("silence", "the guest's agent does not answer"),
    });
    this.#options.onSession(this.#session);
    return true;
  }

  #skip(bytes: number): void {
    this.#connection.charge(bytes);
    this.#skippedBytes += bytes;
    if (this.#skippedBytes <= MAXIMUM_LEFTOVER_BYTES) return;
    this.#skippedBytes = 0;
    this.#options.onFault("invalid_frame");
  }

  /** Returns whether there may be more to do. */
  #takeFrame(session: Session): boolean {
    const decoded = decodeFrame(this.#unread, session.expectedTrailer);
    if (decoded === "incomplete") return false;
    if (decoded === "invalid") {
      // The guest ends a session with a line, and so does a container image whose program has ended.
      const isLine = /^\p{Cc}\{"/u.test(this.#unread.toString("latin1", 0, 3));
      if (isLine) this.#giveUp(undefined, "the guest has closed it");
      else this.#giveUp("invalid_frame", "the guest has sent invalid data");
      return true;
    }
    this.#unread = this.#unread.subarray(decoded.sizeBytes);
    if (!session.receive(decoded.frame)) this.#giveUp("invalid_frame", "the guest has broken the protocol");
    return true;
  }
}

interface SessionOptions extends Pick<AgentPortOptions, "clock" | "isBusy"> {
  readonly onSilence: () => void;
}

class Session implements AgentSession {
  expectedTrailer: number;
  #nextTrailer: number;
  readonly #connection: PortConnection;
  readonly #options: SessionOptions;
  readonly #ended = new AbortController();
  readonly signal = this.#ended.signal;
  readonly #streams = new Map<number, AgentStream>();
  readonly #counts = { process: 0, connection: 0, request: 0, notice: 0 };
  #lastId = 0;
  #wasHeard = false;
  #isWatched = false;

  constructor(firstTrailer: number, connection: PortConnection, options: SessionOptions) {
    this.expectedTrailer = this.#nextTrailer = firstTrailer;
    this.#connection = connection;
    this.#options = options;
  }

  open({ kind, words, subjects = {} }: StreamRequest): AgentStream {
    this.signal.throwIfAborted();
    const request = encodeRequest(words);
    if (this.#counts[kind] >= streamLimits[kind]) throw tooMany(kind);
    if (this.#connection.unsentBytes > MAXIMUM_UNSENT_BYTES) throw unavailable("the guest's agent reads no requests");
    const id = ++this.#lastId;
    const send = (type: Frame["type"], lane: number, payload: Buffer): void =>
      this.#connection.write(encodeFrame({ type, stream: id, lane, payload }, this.#nextTrailer++));
    const forget = (): void => {
      this.#streams.delete(id);
      this.#counts[kind]--;
    };
    const stream = new AgentStream({ send, forget, isCongested: () => this.#connection.isCongested }, subjects);
    this.#streams.set(id, stream);
    this.#counts[kind]++;
    send("open", 0, request);
    if (!this.#isWatched) this.#watch().catch(() => this.#options.onSilence());
    return stream;
  }

  /** False: the frame breaks the protocol. */
  receive(frame: Frame): boolean {
    this.expectedTrailer++;
    this.#wasHeard = true;
    const stream = this.#streams.get(frame.stream);
    const isWanted = stream !== undefined && frame.type === "data";
    this.#connection.charge(COST_OF_PIECE_BYTES + (isWanted ? 0 : frame.payload.length));
    // The guest may not know yet that we have closed it.
    return stream?.receive(frame) ?? frame.stream <= this.#lastId;
  }

  continueInput(): void {
    for (const [id, stream] of [...this.#streams]) {
      if (this.#connection.isCongested) return;
      // Next time, the others come first.
      if (this.#streams.delete(id)) this.#streams.set(id, stream);
      stream.continueInput();
    }
  }

  end(reason: BlixardError): void {
    this.#ended.abort(reason);
    for (const stream of this.#streams.values()) stream.fail(reason);
  }

  /** While somebody waits for the agent, it must show that it is alive. */
  async #watch(): Promise<void> {
    const { clock, isBusy, onSilence } = this.#options;
    this.#isWatched = true;
    let silentMs = 0;
    while ((await pause(clock, PING_AFTER_MS, this.signal)) && this.#counts.process + this.#counts.request > 0) {
      // The silence is counted in steps, because the daemon itself may have been held up.
      silentMs = this.#wasHeard || isBusy() ? 0 : silentMs + PING_AFTER_MS;
      this.#wasHeard = false;
      if (silentMs >= MAXIMUM_SILENCE_MS) return onSilence();
      // If the request is refused, the agent has enough to answer already.
      if (silentMs === PING_AFTER_MS) unlessThrown(() => this.open({ kind: "request", words: ["status"] }));
    }
    this.#isWatched = false;
  }
}

function encodeRequest(words: readonly string[]): Buffer {
  if (words.some((word) => word.includes("\0") || word.includes(LINE_START))) {
    const message = "an argument, a variable or a path has a zero byte, or bytes that the channel reserves";
    throw new BlixardError("INVALID_ARGUMENT", message, { hint: "Pass such data on standard input." });
  }
  const request = encodeWords(words);
  if (request.length <= MAXIMUM_REQUEST_BYTES && words.length <= MAXIMUM_WORDS) return request;
  const message = `the command has more than ${MAXIMUM_REQUEST_BYTES} bytes or ${MAXIMUM_WORDS} words`;
  throw new BlixardError("REQUEST_TOO_LARGE", message, { hint: "Pass it on standard input, which has no limit." });
}

function tooMany(kind: StreamRequest["kind"]): BlixardError {
  if (kind !== "process") return unavailable("the guest's agent leaves too many requests unanswered");
  const message = `the guest already has ${streamLimits.process} commands, file operations and connections`;
  return new BlixardError("TOO_MANY_REQUESTS", message, { hint: "Wait until one of them has ended." });
}
