/**
 * Reads the conversation of MySQL and MariaDB. The server answers commands in their order. An answer is one packet, or
 * results that each go through these states:
 *
 *     first ──the number of columns──► columns ──► before rows ──an optional EOF──► rows ──EOF, OK or an error──► first
 */
import { find, int32le, latin1, startsWith, uint16le, uint24le, uint8 } from "../bytes.ts";
import type { CallShape } from "../call.ts";
import { SqlMasker } from "../shapes/mask-sql.ts";
import { LONGEST_STATEMENT_BYTES } from "../shapes/scrub-sql.ts";
import { namedShape } from "../shapes/shape-cache.ts";
import { type Conversation, hasNoRoomWithoutCall, type OpenCall, type Parser } from "./conversation.ts";
import { type MessageReader, Messages } from "./message-reader.ts";
import {
  capabilities,
  commands,
  databaseAt,
  databaseOfLogin,
  EOF_BYTES,
  HEADER_BYTES,
  isMysqlCommand,
  LOGIN_HEADER_BYTES,
  LONGEST_PAYLOAD_BYTES,
  markers,
  numberAt,
  sizeOfNumber,
  startOfStatement,
  statusFlags,
  statusOf,
} from "./mysql-packets.ts";
import { PreparedStatements, unknownStatement } from "./prepared-statements.ts";
import { Waits } from "./waits.ts";

/** This is enough for a greeting, for a login up to its database, and for the name of a database. */
const EXAMINED_LOGIN_BYTES = 1_024;
/** This is enough for the status of an OK packet. */
const EXAMINED_ANSWER_BYTES = 24;
/** MariaDB's clients execute a statement under this ID before the server has answered its preparation. */
const LAST_STATEMENT = -1;
/** MariaDB reports the progress of a statement as an error with this code. */
const PROGRESS_CODE = 0xffff;

const CONNECT = namedShape("mysql", "CONNECT", "(connect)");
const PING = namedShape("mysql", "PING", "(ping)");
const FETCH = namedShape("mysql", "FETCH", "(fetch more rows)");
const USE = namedShape("mysql", "USE", "(change database)");
const UNKNOWN = unknownStatement("mysql");

interface Step {
  readonly answer: "login" | "results" | "prepared" | "rows" | "one packet";
  readonly shape: CallShape | undefined;
  call: OpenCall | undefined;
  /** The session has this database if the command succeeds. */
  readonly database: string | undefined;
}

export class Mysql implements Parser {
  readonly client: MessageReader;
  readonly server: MessageReader;
  readonly masker: SqlMasker;
  readonly statements: PreparedStatements<number>;
  steps: Step[] = [];
  isCompressed = false;

  constructor(conversation: Conversation, isJoined: boolean) {
    conversation.connection.system = "mysql";
    this.masker = new SqlMasker("mysql", conversation.context.shapes);
    this.statements = new PreparedStatements(conversation.context);
    this.client = new Commands(conversation, isJoined, this).reader;
    this.server = new Answers(conversation, isJoined, this).reader;
  }

  release(): void {
    this.statements.clear();
  }
}

class Commands extends Messages {
  readonly #session: Mysql;
  #isLoggingIn: boolean;
  #isContinued = false;
  #next: "tls" | "replication" | undefined;
  #lastPrepared = UNKNOWN;

  constructor(conversation: Conversation, isJoined: boolean, session: Mysql) {
    super(conversation, isJoined);
    this.#session = session;
    this.#isLoggingIn = !isJoined;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    const length = uint24le(bytes, start);
    const payload = start + HEADER_BYTES;
    const isCommand = bytes[start + 3] === 0 && length > 0 && !this.#isContinued;
    if (isCommand || this.#isLoggingIn) {
      if (end === payload && length > 0) return this.need(HEADER_BYTES + 1);
      const hasText = isCommand && (bytes[payload] === commands.query || bytes[payload] === commands.prepare);
      const neededBytes = Math.min(length, hasText ? LONGEST_STATEMENT_BYTES : EXAMINED_LOGIN_BYTES);
      if (end - payload < neededBytes && !this.reader.isCut) return this.need(HEADER_BYTES + neededBytes);
      const stop = Math.min(end, payload + neededBytes);
      const hasRoom = this.#isLoggingIn
        ? this.#readLogin(bytes, payload, stop)
        : this.#readCommand(bytes, payload, stop, stop - payload < length);
      if (!hasRoom) return this.lose("memory");
    }
    // A command has the number 0. So has each 256th packet of a file, which ends with an empty packet.
    this.#isContinued = length > 0 && bytes[start + 3] === 255;
    return HEADER_BYTES + length;
  }

  #readLogin(bytes: Buffer, start: number, end: number): boolean {
    this.#isLoggingIn = false;
    const flags = end - start < LOGIN_HEADER_BYTES ? 0 : int32le(bytes, start);
    if ((flags & capabilities.tls) !== 0 && end - start === LOGIN_HEADER_BYTES) {
      this.#next = "tls";
      return true;
    }
    this.#session.isCompressed = (flags & capabilities.compression) !== 0;
    if ((flags & capabilities.protocol41) !== 0)
      this.conversation.connection.database = databaseOfLogin(bytes, start, end);
    return this.#push("login", CONNECT);
  }

  /** Returns false if there is no room for the step. */
  #readCommand(bytes: Buffer, start: number, end: number, isCut: boolean): boolean {
    const { masker, statements } = this.#session;
    const statementId = end - start >= 5 ? int32le(bytes, start + 1) : 0;
    switch (bytes[start]) {
      case commands.query: {
        const shape = masker.shapeOf(bytes, startOfStatement(bytes, start, end), end, isCut);
        const database = shape.operation === "USE" ? /^use `?([^` ;]+)/i.exec(shape.text)?.[1] : undefined;
        return this.#push("results", shape, database, true);
      }
      case commands.prepare:
        this.#lastPrepared = masker.shapeOf(bytes, start + 1, end, isCut);
        return this.#push("prepared", this.#lastPrepared, undefined, true);
      case commands.execute:
      case commands.executeInBulk:
        return this.#execute(statementId);
      case commands.closeStatement:
        statements.delete(statementId);
        return true;
      case commands.quit:
      case commands.sendLongData:
        return true;
      case commands.fetch:
        return this.#push("rows", FETCH);
      case commands.listFields:
        return this.#push("rows", undefined);
      case commands.useDatabase:
        return this.#push("one packet", USE, databaseAt(bytes, start + 1, end));
      case commands.ping:
        return this.#push("one packet", PING);
      case commands.changeUser: {
        statements.clear();
        const proof = find(bytes, 0, start + 1, end) + 1;
        this.conversation.connection.database = databaseAt(bytes, proof + 1 + uint8(bytes, proof), end);
        return this.#push("login", CONNECT);
      }
      case commands.dumpLog:
      case commands.dumpLogByGtid:
        this.#next = "replication";
        return true;
      default:
        if (bytes[start] === commands.resetConnection) statements.clear();
        return this.#push("one packet", undefined);
    }
  }

  #execute(statementId: number): boolean {
    const { steps, statements } = this.#session;
    if (statementId !== LAST_STATEMENT) return this.#push("results", statements.get(statementId) ?? UNKNOWN);
    const last = steps.at(-1);
    if (last?.answer !== "prepared") return this.#push("results", this.#lastPrepared);
    steps.push({ answer: "results", shape: last.shape, call: last.call, database: undefined });
    last.call = undefined;
    return true;
  }

  #push(answer: Step["answer"], shape: CallShape | undefined, database?: string, hasText = false): boolean {
    const { conversation } = this;
    const { masker } = this.#session;
    const call =
      shape && conversation.begin(conversation.draft(shape, this.reader.messageMs, hasText ? masker.trace : undefined));
    const { steps } = this.#session;
    if (call === undefined && (shape !== undefined || hasNoRoomWithoutCall(steps))) return false;
    steps.push({ answer, shape, call, database });
    return true;
  }

  passed(): void {
    if (this.#next === "tls") this.conversation.switchTo(new Waits(this.conversation, "handshake"));
    if (this.#next === "replication") this.conversation.switchTo(undefined);
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.conversation.resumesRequests(isMysqlCommand(bytes, start, end));
  }

  forget(): void {
    this.#isLoggingIn = this.#isContinued = false;
    this.#next = undefined;
    this.#lastPrepared = UNKNOWN;
    this.conversation.loseRequests();
  }
}

class Answers extends Messages {
  readonly #session: Mysql;
  #state: "greeting" | "first" | "columns" | "before rows" | "rows";
  #columnsLeft = 0;
  #rows: number | undefined;
  #isContinued = false;
  #isLast = false;

  constructor(conversation: Conversation, isJoined: boolean, session: Mysql) {
    super(conversation, isJoined);
    this.#session = session;
    this.#state = isJoined ? "first" : "greeting";
  }

  parse(bytes: Buffer, start: number, end: number): number {
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    const length = uint24le(bytes, start);
    const payload = start + HEADER_BYTES;
    if (length > 0 && !this.#isContinued) {
      const neededBytes = Math.min(length, this.#state === "greeting" ? EXAMINED_LOGIN_BYTES : EXAMINED_ANSWER_BYTES);
      if (end - payload < neededBytes) return this.need(HEADER_BYTES + neededBytes);
      const step = this.#session.steps[0];
      if (this.#state === "greeting") this.#readGreeting(bytes, payload, payload + neededBytes);
      else if (step !== undefined) this.#isLast = this.#readPacket(step, bytes, payload, payload + neededBytes, length);
    }
    this.#isContinued = length === LONGEST_PAYLOAD_BYTES;
    return HEADER_BYTES + length;
  }

  #readGreeting(bytes: Buffer, start: number, end: number): void {
    const { conversation } = this;
    this.#state = "first";
    if (bytes[start] === markers.error) {
      const call = conversation.begin(conversation.draft(CONNECT, this.reader.messageMs));
      if (call === undefined) return conversation.reportLoss("memory");
      call.status = String(uint16le(bytes, start + 1));
      return conversation.endByStatus(call);
    }
    const versionEnd = find(bytes, 0, start + 1, end);
    if (latin1(bytes, start + 1, versionEnd).includes("MariaDB")) conversation.connection.system = "mariadb";
    if (versionEnd + 5 <= end) conversation.connection.sessionId = int32le(bytes, versionEnd + 1) >>> 0;
  }

  /** Returns whether this is the last packet of the answer. */
  #readPacket(step: Step, bytes: Buffer, start: number, end: number, length: number): boolean {
    const marker = bytes[start];
    if (marker === markers.error && length >= 3) {
      const code = uint16le(bytes, start + 1);
      // An execution that was sent ahead fails too, but the preparation's error says why.
      const call = step.call ?? (step.answer === "prepared" ? this.#session.steps[1]?.call : undefined);
      if (code !== PROGRESS_CODE && call !== undefined) call.status ??= String(code);
      return code !== PROGRESS_CODE;
    }
    const isEnd = marker === markers.end && length < LONGEST_PAYLOAD_BYTES;
    if (this.#state === "first") {
      // Definitions of columns follow the answer to a preparation, which is complete without them.
      if (step.answer !== "rows" && startsWith(bytes, start, end, "\x03def")) return false;
      if (step.answer !== "rows") return this.#readFirst(step, bytes, start, end, isEnd && length === EOF_BYTES);
      this.#state = "rows";
    }
    if (this.#state === "columns") {
      if (--this.#columnsLeft === 0) this.#state = "before rows";
      return false;
    }
    const isBeforeRows = this.#state === "before rows";
    this.#state = "rows";
    this.#rows = (this.#rows ?? 0) + Number(!isEnd);
    if (!isEnd) return false;
    const status = statusOf(bytes, start, end);
    if (isBeforeRows && length === EOF_BYTES && (status & statusFlags.cursorExists) === 0) return false;
    return this.#endResult(status);
  }

  #readFirst(step: Step, bytes: Buffer, start: number, end: number, isEof: boolean): boolean {
    const isOk = bytes[start] === markers.ok;
    if (step.answer === "login") return isOk && this.#endResult(statusOf(bytes, start, end));
    // The EOF behind the definitions of a preparation has a later number than the first packet of an answer.
    if (isEof) return step.answer === "one packet" && bytes[start - 1] === 1;
    if (step.answer === "one packet") return true;
    if (step.answer === "prepared") {
      if (isOk && end - start >= 5) this.#session.statements.set(int32le(bytes, start + 1), step.shape ?? UNKNOWN);
      return true;
    }
    if (isOk) return this.#endResult(statusOf(bytes, start, end));
    if (bytes[start] === markers.localFile) return false;
    // A further byte says whether the definitions follow, which the client may have in its cache.
    const flag = start + sizeOfNumber(bytes, start);
    this.#columnsLeft = flag < end && bytes[flag] === 0 ? 0 : numberAt(bytes, start);
    this.#state = this.#columnsLeft === 0 ? "before rows" : "columns";
    return false;
  }

  #endResult(status: number): boolean {
    this.#state = "first";
    this.#session.masker.backslashes = (status & statusFlags.noBackslashEscapes) === 0 ? "escape" : "literal";
    return (status & statusFlags.moreResults) === 0;
  }

  passed(): void {
    if (!this.#isLast) return;
    const { conversation } = this;
    const [step, rows] = [this.#session.steps.shift(), this.#rows];
    this.#beginAnswer();
    if (step?.call === undefined) return;
    const { call } = step;
    call.returnedRows = rows;
    if (call.status === undefined && step.database !== undefined) conversation.connection.database = step.database;
    if (call.status === undefined && step.answer === "prepared") conversation.endPreparation(call);
    else conversation.endByStatus(call);
    if (step.answer === "login" && this.#session.isCompressed) conversation.switchTo(new Waits(conversation, "tcp"));
  }

  #beginAnswer(): void {
    this.#state = "first";
    this.#isLast = false;
    this.#rows = undefined;
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.#session.steps.length > 0 && end - start > HEADER_BYTES && bytes[start + 3] === 1;
  }

  forget(): void {
    this.#beginAnswer();
    this.#isContinued = false;
    this.#session.steps = [];
    this.conversation.loseAnswers(!this.#session.client.isLost);
  }
}
