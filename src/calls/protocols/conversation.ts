/**
 * A conversation is the content of one connection. It hands the bytes of each side to that side's reader, and keeps the
 * open calls, so that each of them is ended or dropped whatever becomes of the readers.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { Call, CallListener, CallShape, Connection, LossReason, Outcome } from "../call.ts";
import type { MemoryBudget } from "../memory-budget.ts";
import { LONGEST_SHAPE, withoutDoubtfulNames } from "../shapes/fold-sql.ts";
import type { ShapeCache } from "../shapes/shape-cache.ts";

export type Side = "client" | "server";

type Writable<T> = { -readonly [Key in keyof T]: T[Key] };
export type OpenCall = Writable<Call>;

/** All connections of one decoder share this. */
export interface DecoderContext {
  readonly listener: CallListener<unknown>;
  readonly budget: MemoryBudget;
  readonly shapes: ShapeCache;
  /** Says how many prepared statements have each shape, so that a pool of connections pays once for it. */
  readonly preparedShapes: Map<CallShape, number>;
}

export interface SideReader {
  /** Returns the position up to which it has read. It stops early only after it has replaced the parser. */
  read(bytes: Buffer, start: number, end: number): number;
  /** The next bytes are not in the capture. */
  miss(length: number, isTimeKnown: boolean): void;
  /** Returns whether the reader would lose nothing without the next bytes. */
  canMiss(length: number): boolean;
  /** Gives up the place, and what depends on it. */
  lose?(reason: LossReason): void;
  release(): void;
}

export interface Parser {
  readonly client: SideReader;
  readonly server: SideReader;
  /** Answers name their requests, so their order does not matter. */
  readonly isMultiplexed?: boolean;
  expire?(nowMs: number): void;
  /** The side has sent all that it will. The conversation aborts what is still open after the server's end. */
  finish?(side: Side): void;
  release?(): void;
}

export const MOST_OPEN_CALLS = 16_384;
const MOST_STEPS_BETWEEN_CALLS = 4;
/** These are the codes of PostgreSQL and of MySQL. */
const SYNTAX_ERRORS: ReadonlySet<string> = new Set(["42601", "1064"]);
/** These say that a column, a table, a function, another object or a database does not exist. */
const UNKNOWN_NAME_ERRORS: ReadonlySet<string> = new Set(
  "42703 42P01 42883 42704 3D000 1054 1146 1305 1049".split(" "),
);
/** These are the turn in which the place is found again, and the one after it. */
const DOUBTED_TURNS = 2;
/** The call, and what a parser keeps beside it. */
const CALL_BYTES = 320;
/** A preparation that takes longer has waited, probably for a lock. */
const SLOW_PREPARATION_MS = 10;
/** After this silence, nothing more is expected for a call whose end is uncertain. */
const SETTLED_AFTER_MS = 1_000;
/** No segment is held for this long, so a packet that is older shows that the clock was set back. */
const CLOCK_STEP_MS = 3_000;

export class Conversation {
  readonly context: DecoderContext;
  readonly connection: Writable<Connection>;
  /** The time of the packet that is being read. */
  nowMs = 0;
  /** The client's packet is its first since the server's last. Only there can a request be told from a body that quotes one. */
  beginsTurn = true;
  #wasAnswerMissed = false;
  #doubtedTurns = 0;
  #parser: Parser | undefined;
  /** These are the parser's, which are slow to get from that many classes. */
  #client: SideReader | undefined;
  #server: SideReader | undefined;
  #open: OpenCall[] = [];
  #serverMs = -Infinity;
  /** Its answer had a gap, so it ends with the server's last packet before the next request. */
  #trailing: OpenCall | undefined;
  /** A slow preparation waits here for its execution, with which it makes one call. */
  #prepared: OpenCall | undefined;
  #preparedMs = 0;

  constructor(context: DecoderContext, connection: Connection) {
    this.context = context;
    this.connection = connection;
  }

  get hasOpenCalls(): boolean {
    return this.#open.length > 0;
  }

  /** The new parser reads the following bytes of both sides. */
  switchTo(parser: Parser | undefined): void {
    const earlier = this.#parser;
    this.#parser = parser;
    this.#client = parser?.client;
    this.#server = parser?.server;
    earlier?.client.release();
    earlier?.server.release();
    earlier?.release?.();
    this.dropAll();
  }

  read(side: Side, bytes: Buffer, start: number, end: number, timeMs: number): void {
    this.#advance(side, timeMs);
    for (let at = start; at < end;) at = (side === "client" ? this.#client : this.#server)?.read(bytes, at, end) ?? end;
    this.beginsTurn = side === "server";
    this.#wasAnswerMissed = false;
  }

  /** @param timeMs is known if the bytes were cut from a packet, and unknown if whole packets are missing */
  miss(side: Side, length: number, timeMs: number | undefined): void {
    if (timeMs !== undefined) this.#advance(side, timeMs);
    if (!this.canMiss(side, length) && this.#parser?.isMultiplexed !== true) this.#doubtedTurns = DOUBTED_TURNS;
    this.#parser?.[side].miss(length, timeMs !== undefined);
    // If packets of both sides are missing, the server's were probably the last.
    this.beginsTurn = side === "server" || this.#wasAnswerMissed;
    this.#wasAnswerMissed = side === "server";
  }

  canMiss(side: Side, length: number): boolean {
    return this.#parser?.[side].canMiss(length) ?? true;
  }

  #advance(side: Side, timeMs: number): void {
    // A segment that had to wait for an earlier one was useless to its receiver until then.
    if (timeMs > this.nowMs || timeMs < this.nowMs - CLOCK_STEP_MS) this.nowMs = timeMs;
    if (side === "server") this.#serverMs = this.nowMs;
  }

  /** Returns a call that the listener does not know yet. */
  draft(shape: CallShape, startMs: number, trace?: TraceContext): OpenCall {
    return {
      connection: this.connection,
      shape,
      startMs,
      endMs: startMs,
      outcome: "open",
      status: undefined,
      errorType: undefined,
      path: undefined,
      trace,
      isCheck: false,
      isBlocking: false,
      returnedRows: undefined,
      note: undefined,
    };
  }

  /** Returns undefined if there is no room. The parser has lost its place then. */
  begin(call: OpenCall): OpenCall | undefined {
    const prepared = this.#prepared;
    if (prepared?.shape === call.shape) {
      this.#prepared = undefined;
      return prepared;
    }
    this.#settle();
    if (this.#doubtedTurns > 0 && this.beginsTurn) this.#checkPairing();
    this.beginsTurn = false;
    if (this.#admit(call)) return call;
    // Answers that never come must not hold the memory for good.
    this.#server?.lose?.("memory");
    return undefined;
  }

  #admit(call: OpenCall): boolean {
    if (this.#open.length >= MOST_OPEN_CALLS || !this.context.budget.take(bytesOf(call))) return false;
    this.#open.push(call);
    this.context.listener.began(call);
    return true;
  }

  /** Returns whether a parser that pairs by order may go on with the client's current packet. */
  resumesRequests(looksLikeRequest: boolean): boolean {
    if (!this.beginsTurn || !looksLikeRequest) return false;
    this.#doubtedTurns = DOUBTED_TURNS;
    return true;
  }

  /**
   * If a gap has left a request without its answer, each later call would get the answer to the next one, for good. The client has
   * its answers when it speaks again, so what is open then is dropped. In a true pipeline, that costs a few calls.
   */
  #checkPairing(): void {
    this.#doubtedTurns--;
    if (this.#open.length === 0) return;
    this.dropAll();
    this.#server?.lose?.("gap");
  }

  /** A call that is no longer open stays as it is. */
  end(call: OpenCall, outcome: Exclude<Outcome, "open">, errorType?: string, endMs = this.nowMs): void {
    if (!this.#remove(call)) return;
    call.endMs = Math.max(call.startMs, endMs);
    call.outcome = outcome;
    call.errorType = outcome === "answered" ? undefined : (errorType ?? call.status ?? "_OTHER");
    this.context.listener.ended(call);
  }

  /** Ends a call of a database, which has a status only if it has failed. */
  endByStatus(call: OpenCall): void {
    const { shape, status } = call;
    if (status === undefined) return this.end(call, "answered");
    const safeShape = shapeAfterError(shape, status);
    this.end(safeShape === shape ? call : this.#replace(call, safeShape), "failed");
  }

  /** A database takes its locks while it prepares a statement, so a slow preparation is part of the call. */
  endPreparation(call: OpenCall): void {
    if (this.nowMs - call.startMs < SLOW_PREPARATION_MS) return this.drop(call);
    this.#settle();
    [this.#prepared, this.#preparedMs] = [call, this.nowMs];
  }

  drop(call: OpenCall): void {
    if (this.#remove(call)) this.context.listener.dropped(call);
  }

  dropAll(): void {
    this.#settle();
    const calls = this.#open;
    if (calls.length === 0) return;
    this.#open = [];
    for (const call of calls) this.context.budget.release(bytesOf(call));
    for (const call of calls) this.context.listener.dropped(call);
  }

  #remove(call: OpenCall): boolean {
    if (this.#open[0] === call) this.#open.shift();
    else if (this.#open.includes(call)) this.#open.splice(this.#open.indexOf(call), 1);
    else return false;
    this.context.budget.release(bytesOf(call));
    return true;
  }

  /** Without its place among the requests, nobody can tell to which call the server's next packets belong. */
  loseRequests(): void {
    const trailing = this.#trailing;
    this.#trailing = undefined;
    if (trailing !== undefined) this.drop(trailing);
  }

  /** @param knowsRequests says that the client's side is still being read, and that answers come in order */
  loseAnswers(knowsRequests: boolean): void {
    if (knowsRequests && this.#open.length === 1 && this.#prepared === undefined) this.#trailing = this.#open[0];
    else this.dropAll();
  }

  reportLoss(reason: LossReason): void {
    this.context.listener.lost(this.connection.owner, reason);
  }

  #settle(): void {
    const trailing = this.#trailing;
    const prepared = this.#prepared;
    this.#trailing = this.#prepared = undefined;
    if (prepared !== undefined) this.#reportPreparation(prepared);
    if (trailing === undefined) return;
    if (this.#serverMs < trailing.startMs) this.drop(trailing);
    else this.end(trailing, outcomeSoFar(trailing), undefined, this.#serverMs);
  }

  /** No execution has followed. The time still counts, but not as an execution of the statement. */
  #reportPreparation(prepared: OpenCall): void {
    const { shape } = prepared;
    const text = `(prepare) ${shape.text}`.slice(0, LONGEST_SHAPE).toWellFormed();
    const call = this.#replace(prepared, { ...shape, operation: "PREPARE", text, summary: `PREPARE ${shape.summary}` });
    this.end(call, "answered", undefined, this.#preparedMs);
  }

  /** The shape of a call never changes, so another call takes its place. */
  #replace(call: OpenCall, shape: CallShape): OpenCall {
    if (!this.#open.includes(call)) return call;
    this.drop(call);
    const other = {
      ...call,
      shape: this.context.shapes.add(`${shape.protocol} ${shape.text}`, shape),
      note: undefined,
    };
    if (!this.#admit(other)) this.reportLoss("memory");
    return other;
  }

  expire(nowMs: number): void {
    if (nowMs - this.nowMs >= SETTLED_AFTER_MS) this.#settle();
    this.#parser?.expire?.(nowMs);
  }

  /** A client that has finished may still get its answers. */
  finish(side: Side, timeMs: number): void {
    this.nowMs = Math.max(this.nowMs, timeMs);
    this.#parser?.finish?.(side);
    if (side === "server") this.#abort("closed");
  }

  reset(side: Side, timeMs: number): void {
    this.nowMs = Math.max(this.nowMs, timeMs);
    this.#parser?.finish?.(side);
    this.#abort("reset");
  }

  #abort(errorType: string): void {
    this.#settle();
    for (const call of [...this.#open]) {
      // A database that ends a session sends the error first.
      if (call.status !== undefined && this.connection.system !== undefined) this.endByStatus(call);
      else if (call.isBlocking) this.end(call, "answered");
      else this.end(call, "aborted", errorType);
    }
    this.switchTo(undefined);
  }
}

/** Only calls are paid for from the budget. So the steps that a parser queues between them have a limit of their own. */
export function hasNoRoomWithoutCall(steps: readonly { readonly call?: OpenCall | undefined }[]): boolean {
  if (steps.length < MOST_STEPS_BETWEEN_CALLS) return false;
  return steps.slice(-MOST_STEPS_BETWEEN_CALLS).every(({ call }) => call === undefined);
}

/** What the database does not understand often has a value without its quotes, which looks like names to the masking. */
function shapeAfterError(shape: CallShape, status: string): CallShape {
  if (UNKNOWN_NAME_ERRORS.has(status)) return withoutDoubtfulNames(shape);
  if (!SYNTAX_ERRORS.has(status) || shape.operation === "_OTHER") return shape;
  return withoutDoubtfulNames({ ...shape, text: `${shape.summary} …` });
}

function bytesOf({ shape, path }: OpenCall): number {
  return CALL_BYTES + shape.text.length + (path?.length ?? 0);
}

export function outcomeOfHttp(status: string | undefined): Exclude<Outcome, "open"> {
  if (status === undefined || status < "400") return "answered";
  return status < "500" ? "rejected" : "failed";
}

function outcomeSoFar({ shape, status }: OpenCall): Exclude<Outcome, "open"> {
  if (shape.protocol === "http" || shape.protocol === "fastcgi") return outcomeOfHttp(status);
  return status === undefined ? "answered" : "failed";
}
