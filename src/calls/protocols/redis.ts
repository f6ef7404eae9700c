/**
 * Reads the protocols RESP2 and RESP3. Source: "Redis serialization protocol specification". The server answers commands in
 * their order. A reply is a tree, and a count of the values that are still due is enough to find its end.
 */
import { decimal, find, latin1, LINE_FEED, uint8 } from "../bytes.ts";
import type { Conversation, OpenCall, Parser } from "./conversation.ts";
import { type MessageReader, Messages } from "./message-reader.ts";
import {
  codeOfError,
  findCommand,
  isRoutineError,
  LONGEST_COMMAND_BYTES,
  OTHER_COMMAND,
  type RedisCommand,
} from "./redis-commands.ts";
import { Waits } from "./waits.ts";

const ARRAY = 0x2a;
const STRING = 0x24;
/** This is enough for a length, for the code of an error, and for the command in a line that was typed. */
const EXAMINED_LINE_BYTES = 24;
/** Their arguments change how the command or the connection is read. */
const WITH_EXAMINED_ARGUMENTS: ReadonlySet<string> = new Set(["SELECT", "XREAD", "XREADGROUP", "CLIENT"]);
/** After these, the server sends a stream that does not consist of replies. */
const STREAMING: ReadonlySet<string> = new Set(["MONITOR", "PSYNC", "SYNC"]);

interface Step {
  readonly command: RedisCommand;
  readonly call: OpenCall;
  readonly database: string | undefined;
  confirmationsLeft: number;
}

export function isRedisCommand(bytes: Buffer, start: number, end: number): boolean {
  if (bytes[start] !== ARRAY) return false;
  return /^\*[1-9]\d{0,6}\r\n\$\d\d?\r\n[a-z]/i.test(latin1(bytes, start, Math.min(end, start + EXAMINED_LINE_BYTES)));
}

export class Redis implements Parser {
  readonly client: MessageReader;
  readonly server: MessageReader;
  steps: Step[] = [];

  constructor(conversation: Conversation, isJoined: boolean) {
    conversation.connection.system = "redis";
    conversation.connection.database = isJoined ? undefined : "0";
    this.client = new Commands(conversation, isJoined, this).reader;
    this.server = new Replies(conversation, isJoined, this).reader;
  }
}

class Commands extends Messages {
  readonly #session: Redis;
  #command = OTHER_COMMAND;
  #startMs = 0;
  #count = 0;
  #index = 0;
  #examinesArguments = false;
  #database: string | undefined;
  #isBlocking = false;
  #mutesReplies = false;

  constructor(conversation: Conversation, isJoined: boolean, session: Redis) {
    super(conversation, isJoined);
    this.#session = session;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    const limit = Math.min(end, start + EXAMINED_LINE_BYTES);
    const lineEnd = find(bytes, LINE_FEED, start, limit);
    if (lineEnd === end && end - start < EXAMINED_LINE_BYTES) return this.need(end - start + 1);
    const lineBytes = lineEnd + 1 - start;
    const number = lineEnd === limit ? -1 : decimal(bytes, start + 1, lineEnd - 1);
    if (this.#index === this.#count) {
      [this.#startMs, this.#index, this.#database, this.#isBlocking] = [this.reader.messageMs, 0, undefined, false];
      this.#count = Math.max(number, 0);
      if (bytes[start] === ARRAY) return number === -1 ? this.lose("malformed") : lineBytes;
      this.#readTyped(latin1(bytes, start, lineEnd));
      return lineEnd === limit ? this.reader.restOfLine(limit - start) : lineBytes;
    }
    if (bytes[start] !== STRING || number === -1) return this.lose("malformed");
    const isExamined = (this.#index === 0 || this.#examinesArguments) && number <= LONGEST_COMMAND_BYTES;
    if (isExamined && end - start < lineBytes + number) return this.need(lineBytes + number);
    const text = isExamined ? latin1(bytes, lineEnd + 1, lineEnd + 1 + number) : "";
    if (this.#index === 0) this.#readName(text);
    else if (isExamined) this.#readArgument(text.toUpperCase());
    this.#index++;
    return lineBytes + number + 2;
  }

  /** Health checks send their command as a plain line. The server ignores an empty one. */
  #readTyped(line: string): void {
    const [name = ""] = line.trim().split(" ");
    this.#readName(name);
    this.#index = this.#count = name === "" ? 0 : 1;
  }

  #readName(name: string): void {
    this.#command = findCommand(name);
    this.#examinesArguments = WITH_EXAMINED_ARGUMENTS.has(this.#command.shape.operation);
  }

  #readArgument(text: string): void {
    const { operation } = this.#command.shape;
    if (operation === "SELECT") this.#database = /^\d{1,3}$/.test(text) ? text : undefined;
    else if (operation === "CLIENT") this.#mutesReplies ||= text === "REPLY" && this.#index === 1;
    else if (text === "STREAMS") this.#examinesArguments = false;
    else if (text === "BLOCK") this.#isBlocking = true;
  }

  passed(): void {
    if (this.#count === 0 || this.#index < this.#count) return;
    const { conversation } = this;
    const command = this.#command;
    if (STREAMING.has(command.shape.operation)) return conversation.switchTo(undefined);
    if (this.#mutesReplies) return conversation.switchTo(new Waits(conversation, "tcp"));
    const draft = conversation.draft(command.shape, this.#startMs);
    draft.isBlocking = command.isBlocking || this.#isBlocking;
    const call = conversation.begin(draft);
    if (call === undefined) return void this.lose("memory");
    this.#session.steps.push({ command, call, database: this.#database, confirmationsLeft: this.#count - 1 });
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.conversation.resumesRequests(isRedisCommand(bytes, start, end));
  }

  forget(): void {
    this.#count = this.#index = 0;
    this.conversation.loseRequests();
  }
}

/** What a top-level value turns out to be. The first element of a `message` says whether it confirms a command. */
type Kind = "reply" | "message" | "confirmation" | "unasked";

class Replies extends Messages {
  readonly #session: Redis;
  #valuesLeft = 0;
  #kind: Kind = "reply";
  #error: string | undefined;

  constructor(conversation: Conversation, isJoined: boolean, session: Redis) {
    super(conversation, isJoined);
    this.#session = session;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    const limit = Math.min(end, start + EXAMINED_LINE_BYTES);
    const lineEnd = find(bytes, LINE_FEED, start, limit);
    if (lineEnd === end && end - start < EXAMINED_LINE_BYTES) return this.need(end - start + 1);
    const lineBytes = lineEnd + 1 - start;
    const type = String.fromCharCode(uint8(bytes, start));
    if ("+-:_#,(".includes(type)) {
      this.#count(type, 0);
      if (type === "-") this.#error ??= codeOfError(latin1(bytes, start + 1, lineEnd));
      return lineEnd === limit ? this.reader.restOfLine(limit - start) : lineBytes;
    }
    const isNull = lineBytes === 5 && bytes[start + 1] === "-".charCodeAt(0);
    const number = isNull ? 0 : decimal(bytes, start + 1, lineEnd - 1);
    if (lineEnd === limit || number === -1) return this.lose("malformed");
    if ("*~>%|".includes(type)) {
      // Attributes come before a value, and are not values themselves.
      this.#count(type, "%|".includes(type) ? 2 * number + Number(type === "|") : number);
      return lineBytes;
    }
    if (!"$=!".includes(type)) return this.lose("malformed");
    const namesMessage = this.#kind === "message" && this.#valuesLeft > 0;
    const examinedBytes = namesMessage || type === "!" ? Math.min(number, LONGEST_COMMAND_BYTES) : 0;
    if (end - start < lineBytes + examinedBytes) return this.need(lineBytes + examinedBytes);
    this.#count(type, 0);
    if (namesMessage) this.#kind = this.#kindOf(latin1(bytes, lineEnd + 1, lineEnd + 1 + examinedBytes));
    if (type === "!") this.#error ??= codeOfError(latin1(bytes, lineEnd + 1, lineEnd + 1 + examinedBytes));
    return isNull ? lineBytes : lineBytes + number + 2;
  }

  #count(type: string, elements: number): void {
    if (this.#valuesLeft === 0) {
      this.#valuesLeft = 1;
      this.#error = undefined;
      this.#kind = type === ">" || (type === "*" && this.#mayGetMessages()) ? "message" : "reply";
    }
    this.#valuesLeft += elements - 1;
  }

  /** In RESP2, messages look like replies. But a subscriber may only send commands whose replies look different. */
  #mayGetMessages(): boolean {
    const command = this.#session.steps[0]?.command;
    return command === undefined || command.isSubscribing || /^(?:PING|QUIT|RESET)$/.test(command.shape.operation);
  }

  #kindOf(name: string): Kind {
    if (name === "pong") return "reply";
    const command = this.#session.steps[0]?.command;
    return command?.isSubscribing === true && command === findCommand(name) ? "confirmation" : "unasked";
  }

  passed(): void {
    const { steps } = this.#session;
    const step = steps[0];
    if (this.#valuesLeft > 0 || step === undefined || this.#kind === "unasked" || this.#kind === "message") return;
    if (this.#kind === "confirmation" && --step.confirmationsLeft > 0) return;
    steps.shift();
    const { call, database } = step;
    call.status = this.#error;
    if (call.status === undefined && database !== undefined) this.conversation.connection.database = database;
    if (call.status !== undefined && isRoutineError(call.shape.operation, call.status))
      this.conversation.end(call, "rejected");
    else this.conversation.endByStatus(call);
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    const text = latin1(bytes, start, Math.min(end, start + EXAMINED_LINE_BYTES));
    return this.#session.steps.length > 0 && /^(?:[$*~>%|=!:]-?\d+\r\n|[+-][A-Za-z]|[_#,(].{0,20}\r\n)/.test(text);
  }

  forget(): void {
    this.#valuesLeft = 0;
    this.#session.steps = [];
    this.conversation.loseAnswers(!this.#session.client.isLost);
  }
}
