/** Reads the requests that a web server passes to PHP-FPM and similar programs. Source: "FastCGI Specification" 1.0. */
import { int32be, latin1, uint16be, uint8 } from "../bytes.ts";
import { LONGEST_TARGET_BYTES } from "../shapes/mask-path.ts";
import { type Conversation, type OpenCall, outcomeOfHttp, type Parser } from "./conversation.ts";
import { type MessageReader, Messages } from "./message-reader.ts";
import { beginRequest, emptyRequest, isCheckAgent, isEventStream, statusText, type WebRequest } from "./web-request.ts";

const HEADER_BYTES = 8;
const VERSION = 1;
const records = { begin: 1, end: 3, parameters: 4, output: 6, last: 11 } as const;
/** PHP writes the status before all other headers. */
const EXAMINED_OUTPUT_BYTES = 512;

export function isFastcgiRequest(bytes: Buffer, start: number, end: number): boolean {
  return isRecord(bytes, start, end) && bytes[start + 1] === records.begin && uint16be(bytes, start + 4) === 8;
}

function isRecord(bytes: Buffer, start: number, end: number): boolean {
  const type = uint8(bytes, start + 1);
  return end - start >= HEADER_BYTES && bytes[start] === VERSION && type >= records.begin && type <= records.last;
}

function lengthOfRecord(bytes: Buffer, start: number): number {
  return HEADER_BYTES + uint16be(bytes, start + 4) + uint8(bytes, start + 6);
}

/** The protocol allows several requests at once, but neither nginx nor Apache nor PHP does. */
export class Fastcgi implements Parser {
  readonly client: MessageReader;
  readonly server: MessageReader;
  call: OpenCall | undefined;

  constructor(conversation: Conversation, isJoined: boolean) {
    this.client = new Requests(conversation, isJoined, this).reader;
    this.server = new Responses(conversation, isJoined, this).reader;
  }
}

class Requests extends Messages {
  readonly #session: Fastcgi;
  #request: WebRequest | undefined;
  #startMs = 0;
  /** A pair that goes on in the next record would make its value look like a name there. */
  #isPairCut = false;

  constructor(conversation: Conversation, isJoined: boolean, session: Fastcgi) {
    super(conversation, isJoined);
    this.#session = session;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    if (!isRecord(bytes, start, end)) return this.lose("malformed");
    const contentEnd = start + HEADER_BYTES + uint16be(bytes, start + 4);
    if (bytes[start + 1] === records.begin)
      [this.#request, this.#startMs, this.#isPairCut] = [emptyRequest(), this.reader.messageMs, false];
    if (bytes[start + 1] !== records.parameters || this.#request === undefined) return lengthOfRecord(bytes, start);
    if (end < contentEnd && !this.reader.isCut) return this.need(contentEnd - start);
    if (contentEnd > start + HEADER_BYTES) {
      if (!this.#isPairCut)
        this.#isPairCut = !readParameters(this.#request, bytes, start + HEADER_BYTES, Math.min(end, contentEnd));
      return lengthOfRecord(bytes, start);
    }
    if (this.#session.call !== undefined) this.conversation.drop(this.#session.call);
    this.#session.call = beginRequest(this.conversation, "fastcgi", this.#request, this.#startMs);
    this.#request = undefined;
    return this.#session.call === undefined ? this.lose("memory") : lengthOfRecord(bytes, start);
  }

  passed(): void {}

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.conversation.resumesRequests(isFastcgiRequest(bytes, start, end));
  }

  forget(): void {
    this.#request = undefined;
    this.conversation.loseRequests();
  }
}

/** Returns whether the last pair was whole. */
function readParameters(request: WebRequest, bytes: Buffer, start: number, end: number): boolean {
  let at = start;
  function readLength(): number {
    const isLong = uint8(bytes, at) >= 0x80;
    at += isLong ? 4 : 1;
    return isLong ? int32be(bytes, at - 4) & 0x7fff_ffff : uint8(bytes, at - 1);
  }
  while (at < end) {
    const [nameBytes, valueBytes] = [readLength(), readLength()];
    const valueStart = at + nameBytes;
    if (valueStart + valueBytes > end) return false;
    const value = (): string => latin1(bytes, valueStart, valueStart + Math.min(valueBytes, LONGEST_TARGET_BYTES));
    const name = nameBytes <= "HTTP_TRACEPARENT".length ? latin1(bytes, at, valueStart) : "";
    if (name === "REQUEST_METHOD") request.method = value();
    if (name === "REQUEST_URI") request.target = value();
    if (name === "HTTP_TRACEPARENT") request.traceparent = value();
    if (name === "HTTP_USER_AGENT") request.isCheck = isCheckAgent(value());
    at = valueStart + valueBytes;
  }
  return true;
}

class Responses extends Messages {
  readonly #session: Fastcgi;
  #isLast = false;

  constructor(conversation: Conversation, isJoined: boolean, session: Fastcgi) {
    super(conversation, isJoined);
    this.#session = session;
  }

  parse(bytes: Buffer, start: number, end: number): number {
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    if (!isRecord(bytes, start, end)) return this.lose("malformed");
    const { call } = this.#session;
    this.#isLast = bytes[start + 1] === records.end;
    if (bytes[start + 1] === records.output && call !== undefined && call.status === undefined) {
      const neededBytes = HEADER_BYTES + Math.min(uint16be(bytes, start + 4), EXAMINED_OUTPUT_BYTES);
      if (end - start < neededBytes) return this.need(neededBytes);
      const [headers = ""] = latin1(bytes, start + HEADER_BYTES, start + neededBytes).split(/\r?\n\r?\n/, 1);
      call.status = statusText(Number(/^status: *(\d{3})/im.exec(headers)?.[1])) ?? "200";
      call.isBlocking = isEventStream(/^content-type: *(.*)/im.exec(headers)?.[1] ?? "");
    }
    return lengthOfRecord(bytes, start);
  }

  passed(): void {
    const { call } = this.#session;
    if (!this.#isLast || call === undefined) return;
    this.#session.call = undefined;
    this.conversation.end(call, outcomeOfHttp(call.status));
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.#session.call !== undefined && isRecord(bytes, start, end);
  }

  forget(): void {
    this.#session.call = undefined;
    this.conversation.loseAnswers(!this.#session.client.isLost);
  }
}
