/**
 * Reads PostgreSQL's protocol. Source: "Frontend/Backend Protocol" in its manual.
 *
 * The server answers in the order of the requests, so a queue of steps pairs them. A simple query is one step. In the
 * extended protocol, a Parse begins the call, the Execute of that statement continues it, and a Sync is a step without a
 * call. After an error, the server skips all steps up to the next Sync.
 */
import { find, int32be, latin1, startsWith, uint16be, uint8 } from "../bytes.ts";
import type { CallShape } from "../call.ts";
import { isSqlVerb } from "../shapes/fold-sql.ts";
import { maskName } from "../shapes/mask-names.ts";
import { SqlMasker } from "../shapes/mask-sql.ts";
import { LONGEST_STATEMENT_BYTES } from "../shapes/scrub-sql.ts";
import { namedShape } from "../shapes/shape-cache.ts";
import { type Conversation, hasNoRoomWithoutCall, type OpenCall, type Parser } from "./conversation.ts";
import { type MessageReader, Messages } from "./message-reader.ts";
import { PreparedStatements, unknownStatement } from "./prepared-statements.ts";
import { Waits } from "./waits.ts";

const HEADER_BYTES = 5;
const LONGEST_MESSAGE_BYTES = 2 ** 30;
const LONGEST_STARTUP_BYTES = 10_000;
/** The server looks only at the first 63 bytes of a name. */
const LONGEST_NAME_BYTES = 63;
/** This is enough for the names in a Bind, and for the code of an error. */
const EXAMINED_BYTES = 512;
const startupCodes = { cancel: 80_877_102, tls: 80_877_103, gss: 80_877_104 } as const;
const REQUEST_TYPES = "BCDEFHPQSXcdfp";
const ANSWER_TYPES = "123ACDEGHIKNRSTVWZcdnstv";
const NEVER_WAITING: ReadonlySet<string> = new Set(["BEGIN", "START", "SAVEPOINT", "SET"]);

const CONNECT = namedShape("postgresql", "CONNECT", "(connect)");
const FUNCTION_CALL = namedShape("postgresql", "CALL", "(function call)");
const FETCH = namedShape("postgresql", "FETCH", "(fetch more rows)");
const UNKNOWN = unknownStatement("postgresql");

type Step =
  | { readonly kind: "sync"; readonly call?: undefined }
  | { kind: "query" | "parse" | "execute" | "done"; readonly call: OpenCall; awaitsParse: boolean };

const SYNC: Step = { kind: "sync" };

export function isPostgresqlStartup(bytes: Buffer, start: number): boolean {
  const [length, code] = [int32be(bytes, start), int32be(bytes, start + 4)];
  const isKnown = uint16be(bytes, start + 4) === 3 || (code >= startupCodes.cancel && code <= startupCodes.gss);
  return isKnown && length >= 8 && length <= LONGEST_STARTUP_BYTES;
}

/** Returns whether a packet begins with a request, and consists of messages. */
export function isPostgresqlRequest(bytes: Buffer, start: number, end: number): boolean {
  if (end - start <= HEADER_BYTES || !"QPB".includes(String.fromCharCode(uint8(bytes, start)))) return false;
  let at = start;
  let count = 0;
  for (; at + HEADER_BYTES <= end; at += 1 + int32be(bytes, at + 1), count++)
    if (!isMessage(REQUEST_TYPES, bytes, at)) return false;
  if (count > 2 || (at === end && (count > 1 || bytes[end - 1] === 0))) return true;
  // A long statement does not fit into the packet.
  const text = latin1(bytes, start + HEADER_BYTES, Math.min(end, start + 2 * LONGEST_NAME_BYTES));
  return at > end && isSqlVerb(/^(?:\w*\0)?\s*([a-z]+)\s/i.exec(text)?.[1] ?? "");
}

function isMessage(types: string, bytes: Buffer, at: number): boolean {
  const length = int32be(bytes, at + 1);
  return length >= 4 && length <= LONGEST_MESSAGE_BYTES && types.includes(String.fromCharCode(uint8(bytes, at)));
}

export class Postgresql implements Parser {
  readonly client: MessageReader;
  readonly server: MessageReader;
  readonly masker: SqlMasker;
  readonly statements: PreparedStatements<string>;
  readonly portals: PreparedStatements<string>;
  steps: Step[] = [];
  /** The server answers a request for encryption with a single byte. */
  awaitsEncryption = false;
  hasAskedForLogin = false;
  readonly #conversation: Conversation;

  constructor(conversation: Conversation, isJoined: boolean) {
    this.#conversation = conversation;
    conversation.connection.system = "postgresql";
    this.masker = new SqlMasker("postgresql", conversation.context.shapes);
    this.statements = new PreparedStatements(conversation.context);
    this.portals = new PreparedStatements(conversation.context);
    this.client = new Requests(conversation, isJoined, this).reader;
    this.server = new Answers(conversation, isJoined, this).reader;
  }

  /** `pg_isready`, and a client that has to ask for a password, leave when the server asks them to log in. */
  finish(): void {
    const call = this.steps[0]?.call;
    if (call?.shape === CONNECT && call.status === undefined && this.hasAskedForLogin) this.#conversation.drop(call);
  }

  release(): void {
    this.statements.clear();
    this.portals.clear();
  }
}

class Requests extends Messages {
  readonly #session: Postgresql;
  #isStarting: boolean;
  /** Most drivers use the statement and the portal without a name, which need no map. */
  #unnamedStatement = UNKNOWN;
  #unnamedPortal = UNKNOWN;

  constructor(conversation: Conversation, isJoined: boolean, session: Postgresql) {
    super(conversation, isJoined);
    this.#session = session;
    this.#isStarting = !isJoined;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    if (this.#isStarting) return this.#parseStartup(bytes, start, end);
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    if (!isMessage(REQUEST_TYPES, bytes, start)) return this.lose("malformed");
    const type = String.fromCharCode(uint8(bytes, start));
    const length = 1 + int32be(bytes, start + 1);
    const mostBytes =
      type === "Q" || type === "P" ? LONGEST_STATEMENT_BYTES : "BEC".includes(type) ? EXAMINED_BYTES : 0;
    const neededBytes = Math.min(length, HEADER_BYTES + mostBytes);
    if (end - start < neededBytes && !this.reader.isCut) return this.need(neededBytes);
    const stop = Math.min(end, start + neededBytes);
    return this.#readMessage(type, bytes, start + HEADER_BYTES, stop) ? length : this.lose("memory");
  }

  #parseStartup(bytes: Buffer, start: number, end: number): number {
    if (end - start < 8) return this.need(8);
    if (!isPostgresqlStartup(bytes, start)) return this.lose("malformed");
    const [length, code] = [int32be(bytes, start), int32be(bytes, start + 4)];
    if (end - start < length) return this.need(length);
    if (code === startupCodes.cancel) return length;
    this.#session.awaitsEncryption = code === startupCodes.tls || code === startupCodes.gss;
    if (this.#session.awaitsEncryption) return length;
    const texts = bytes.toString("utf8", start + 8, start + length).split("\0");
    const valueOf = (name: string): string | undefined =>
      texts.find((_, index) => index % 2 === 1 && texts[index - 1] === name);
    const database = valueOf("database") ?? valueOf("user");
    this.conversation.connection.database = database === undefined ? undefined : maskName(database);
    this.#isStarting = false;
    return this.#push("query", CONNECT) ? length : this.lose("memory");
  }

  /** Returns false if there is no room for the step. */
  #readMessage(type: string, bytes: Buffer, start: number, end: number): boolean {
    const { steps, statements, portals } = this.#session;
    switch (type) {
      case "Q": {
        const shape = this.#shapeAt(bytes, start, end);
        // PHP's driver prepares each statement under a new name, and removes it in this way.
        if (shape.operation === "DEALLOCATE")
          statements.delete(/(\w+)\W*$/.exec(latin1(bytes, start, Math.min(end, start + EXAMINED_BYTES)))?.[1] ?? "");
        return this.#push("query", shape, true);
      }
      case "P": {
        const nameEnd = find(bytes, 0, start, end);
        const shape = this.#shapeAt(bytes, Math.min(nameEnd + 1, end), end);
        if (nameEnd === start) this.#unnamedStatement = shape;
        else statements.set(nameAt(bytes, start, end), shape);
        return this.#push("parse", shape, true);
      }
      case "B": {
        const portal = nameAt(bytes, start, end);
        const statement = nameAt(bytes, find(bytes, 0, start, end) + 1, end);
        const shape = statement === "" ? this.#unnamedStatement : (statements.get(statement) ?? UNKNOWN);
        if (portal === "") this.#unnamedPortal = shape;
        else portals.set(portal, shape);
        return true;
      }
      case "E":
        return this.#execute(nameAt(bytes, start, end));
      case "C":
        (bytes[start] === "S".charCodeAt(0) ? statements : portals).delete(nameAt(bytes, start + 1, end));
        return true;
      case "F":
        return this.#push("query", FUNCTION_CALL);
      case "S":
        if (hasNoRoomWithoutCall(steps)) return false;
        // While the server's side is lost, a Sync could belong to a call that was given up.
        if (steps.length > 0 || !this.#session.server.isLost) steps.push(SYNC);
        return true;
      case "c":
      case "f":
        // The server ignores each Sync that it gets during a COPY.
        while (steps.at(-1) === SYNC) steps.pop();
        return true;
      default:
        return true;
    }
  }

  #shapeAt(bytes: Buffer, start: number, end: number): CallShape {
    // Buffer's search is faster for long texts, and the headers of the next packet have a zero at the latest.
    const textEnd = Math.min(bytes.indexOf(0, start) >>> 0, end);
    return this.#session.masker.shapeOf(bytes, start, textEnd, textEnd === end);
  }

  /** A portal that is executed again gives more rows of the same execution. */
  #execute(portal: string): boolean {
    const { steps, portals } = this.#session;
    const shape = portal === "" ? this.#unnamedPortal : (portals.get(portal) ?? FETCH);
    if (portal === "") this.#unnamedPortal = FETCH;
    else portals.delete(portal);
    const last = steps.at(-1);
    if (last?.kind !== "parse" || last.call.shape !== shape) return this.#push("execute", shape);
    last.kind = "execute";
    return true;
  }

  #push(kind: "query" | "parse" | "execute", shape: CallShape, hasText = false): boolean {
    const { conversation } = this;
    const call = conversation.begin(
      conversation.draft(shape, this.reader.messageMs, hasText ? this.#session.masker.trace : undefined),
    );
    if (call !== undefined) this.#session.steps.push({ kind, call, awaitsParse: kind === "parse" });
    return call !== undefined;
  }

  passed(): void {}

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.conversation.resumesRequests(isPostgresqlRequest(bytes, start, end));
  }

  forget(): void {
    this.#isStarting = false;
    this.#unnamedStatement = this.#unnamedPortal = UNKNOWN;
    this.conversation.loseRequests();
  }
}

function nameAt(bytes: Buffer, start: number, end: number): string {
  const nameEnd = find(bytes, 0, start, Math.min(end, start + LONGEST_NAME_BYTES));
  return nameEnd <= start ? "" : latin1(bytes, start, nameEnd);
}

class Answers extends Messages {
  readonly #session: Postgresql;
  #type = "";
  #rows: number | undefined;

  constructor(conversation: Conversation, isJoined: boolean, session: Postgresql) {
    super(conversation, isJoined);
    this.#session = session;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    this.#type = String.fromCharCode(uint8(bytes, start));
    if (this.#session.awaitsEncryption) {
      this.#session.awaitsEncryption = false;
      // A server without room for another process sends an error instead.
      if (this.#type !== "E") {
        this.#type = this.#type === "N" ? "" : "encrypted";
        return 1;
      }
    }
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    const length = 1 + int32be(bytes, start + 1);
    if (this.#type === "D" && length > HEADER_BYTES) return length;
    if (!isMessage(ANSWER_TYPES, bytes, start)) return this.lose("malformed");
    if (!"EKS".includes(this.#type)) return length;
    const neededBytes = Math.min(length, EXAMINED_BYTES);
    if (end - start < neededBytes) return this.need(neededBytes);
    this.#readContent(bytes, start + HEADER_BYTES, start + neededBytes);
    return length;
  }

  #readContent(bytes: Buffer, start: number, end: number): void {
    if (this.#type === "E") return this.#fail(codeOfError(bytes, start, end));
    if (this.#type === "K" && end - start >= 4) this.conversation.connection.sessionId = int32be(bytes, start);
    if (this.#type === "S" && startsWith(bytes, start, end, "standard_conforming_strings\0"))
      this.#session.masker.backslashes = startsWith(bytes, end - 3, end, "on\0") ? "literal" : "escape";
  }

  #fail(code: string): void {
    // An error at a Sync comes from the commit of the execution before it.
    const step = this.#session.steps.find((each) => each.kind !== "parse" || each.awaitsParse);
    if (step !== undefined && step.kind !== "sync") step.call.status ??= code;
  }

  passed(): void {
    switch (this.#type) {
      case "D":
        this.#rows = (this.#rows ?? 0) + 1;
        return;
      case "R":
        this.#session.hasAskedForLogin = true;
        return;
      case "T":
        this.#rows ??= 0;
        return;
      case "1":
        return this.#completeParse();
      case "C":
      case "I":
      case "s":
        return this.#completeExecution();
      case "Z":
        return this.#completeBatch();
      case "W":
        // Replication never ends, and its messages are not answers.
        return this.conversation.switchTo(undefined);
      case "encrypted":
        return this.conversation.switchTo(new Waits(this.conversation, "handshake"));
      default:
    }
  }

  #completeParse(): void {
    const { steps } = this.#session;
    const step = steps.find((each) => each.kind === "sync" || each.awaitsParse);
    if (step === undefined || step.kind === "sync") return;
    step.awaitsParse = false;
    // asyncpg asks for this answer with a Flush. No Sync follows, and the execution may come much later, or never.
    if (step !== steps[0] || steps.some(({ kind }) => kind !== "parse")) return;
    steps.shift();
    this.conversation.endPreparation(step.call);
  }

  #completeExecution(): void {
    const { steps } = this.#session;
    let step = steps[0];
    for (; step?.kind === "parse"; step = steps[0]) {
      steps.shift();
      this.conversation.drop(step.call);
    }
    if (step?.kind !== "execute") return;
    step.call.returnedRows = this.#rows;
    this.#rows = undefined;
    // The Sync commits, which takes time and can fail.
    if (steps[1] === SYNC) return void (step.kind = "done");
    steps.shift();
    // JDBC and Npgsql send BEGIN together with the first statement, and the server holds its answer back until that is done.
    if (steps.length > 0 && NEVER_WAITING.has(step.call.shape.operation))
      this.conversation.end(step.call, "answered", undefined, step.call.startMs);
    else this.conversation.endByStatus(step.call);
  }

  #completeBatch(): void {
    const { conversation } = this;
    const { steps } = this.#session;
    for (let step = steps.shift(); step !== undefined && step.kind !== "sync"; step = steps.shift()) {
      if (step.kind === "query") step.call.returnedRows = this.#rows;
      if (step.kind === "query" || step.kind === "done" || step.call.status !== undefined)
        conversation.endByStatus(step.call);
      else if (step.kind === "parse" && !step.awaitsParse && steps[0] === SYNC) conversation.endPreparation(step.call);
      else conversation.drop(step.call);
      if (step.kind === "query") break;
    }
    this.#rows = undefined;
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.#session.steps.length > 0 && end - start >= HEADER_BYTES && isMessage(ANSWER_TYPES, bytes, start);
  }

  forget(): void {
    this.#rows = undefined;
    this.#session.steps = [];
    this.#session.awaitsEncryption = false;
    this.conversation.loseAnswers(!this.#session.client.isLost);
  }
}

/** The other fields of an error can quote values. */
function codeOfError(bytes: Buffer, start: number, end: number): string {
  for (let at = start; at < end; at = find(bytes, 0, at, end) + 1) {
    if (bytes[at] !== "C".charCodeAt(0)) continue;
    const code = latin1(bytes, at + 1, find(bytes, 0, at, end));
    if (/^[\dA-Z]{5}$/.test(code)) return code;
  }
  return "_OTHER";
}
