/**
 * Reads HTTP/1.0 and HTTP/1.1 line by line, so that no header has to be kept. Source: RFC 9112.
 *
 *     start line ──► headers ──► a body of known length, or up to the end of the connection ──► start line
 *                        └─────► chunks ──► trailers ─────────────────────────────────────────────┘
 */
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import { decimal, find, latin1, LINE_FEED, SPACE, startsWith, startsWithAnyCase, uint8 } from "../bytes.ts";
import { LONGEST_TARGET_BYTES } from "../shapes/mask-path.ts";
import { type Conversation, type OpenCall, outcomeOfHttp, type Parser, type Side } from "./conversation.ts";
import { type MessageReader, Messages } from "./message-reader.ts";
import { beginRequest, emptyRequest, EVENT_STREAM, statusText } from "./web-request.ts";

const COLON = 0x3a;
const QUESTION_MARK = 0x3f;
const LONGEST_METHOD_BYTES = 17;
/** The rest of a longer line is skipped. */
const EXAMINED_LINE_BYTES = LONGEST_METHOD_BYTES + LONGEST_TARGET_BYTES + 16;
const METHODS =
  "GET|POST|PUT|DELETE|HEAD|PATCH|OPTIONS|TRACE|QUERY|PROPFIND|PROPPATCH|MKCOL|COPY|MOVE|LOCK|UNLOCK|REPORT|PURGE";
const REQUEST_START = new RegExp(`^(?:(?:${METHODS}) (?:/|https?:)|OPTIONS \\* H|CONNECT [\\w[])`);

export function isHttp1Request(bytes: Buffer, start: number, end: number): boolean {
  const first = uint8(bytes, start);
  return first >= 0x43 && first <= 0x55 && REQUEST_START.test(latin1(bytes, start, Math.min(end, start + 16)));
}

/** Makes the parser for what follows an upgrade, or the opening of a tunnel. */
export type Successor = (kind: "http2" | "tunnel" | "other") => Parser;

export class Http1 implements Parser {
  readonly client: MessageReader;
  readonly server: MessageReader;
  readonly successor: Successor;
  calls: OpenCall[] = [];
  readonly #responses: Responses;

  constructor(conversation: Conversation, isJoined: boolean, successor: Successor) {
    this.successor = successor;
    this.client = new Requests(conversation, isJoined, this).reader;
    this.#responses = new Responses(conversation, isJoined, this);
    this.server = this.#responses.reader;
  }

  finish(side: Side): void {
    if (side === "server") this.#responses.finish();
  }
}

abstract class Lines extends Messages {
  protected readonly session: Http1;
  #state: "start" | "headers" | "body" | "chunk size" | "trailers" | "complete" = "start";
  /** -1 stands for a message that does not state its length. */
  protected bodyBytes = -1;
  protected isChunked = false;

  constructor(conversation: Conversation, isJoined: boolean, session: Http1) {
    super(conversation, isJoined);
    this.session = session;
  }

  /** These get a line without its end. The first returns false if the line is malformed. */
  protected abstract readStartLine(bytes: Buffer, start: number, end: number): boolean;
  protected abstract readHeader(bytes: Buffer, start: number, end: number): void;
  /** May correct `bodyBytes` and `isChunked`. */
  protected abstract endHeaders(): void;
  protected abstract endMessage(): void;

  parse(bytes: Buffer, start: number, end: number): number {
    if (this.#state === "body") {
      this.#state = "complete";
      return this.bodyBytes;
    }
    const limit = Math.min(end, start + EXAMINED_LINE_BYTES);
    const lineEnd = find(bytes, LINE_FEED, start, limit);
    if (lineEnd === end && end - start < EXAMINED_LINE_BYTES) return this.need(end - start + 1);
    let textEnd = lineEnd;
    while (textEnd > start && uint8(bytes, textEnd - 1) <= SPACE) textEnd--;
    const followingBytes = this.#readLine(bytes, start, textEnd);
    if (this.reader.isLost) return 0;
    if (lineEnd < limit) return lineEnd + 1 - start + followingBytes;
    return followingBytes === 0 ? this.reader.restOfLine(limit - start) : this.lose("malformed");
  }

  /** Returns the length of the chunk that follows the line. */
  #readLine(bytes: Buffer, start: number, end: number): number {
    if (this.#state === "chunk size") {
      const size = Number.parseInt(/^[\da-f]{1,13}(?![^ ;\t])/i.exec(latin1(bytes, start, end))?.[0] ?? "", 16);
      if (Number.isNaN(size)) return this.lose("malformed");
      if (size > 0) return size + 2;
      this.#state = "trailers";
    } else if (this.#state === "trailers") {
      if (start === end) this.#state = "complete";
    } else if (this.#state === "start") {
      if (start === end) return 0;
      [this.#state, this.bodyBytes, this.isChunked] = ["headers", -1, false];
      if (!this.readStartLine(bytes, start, end)) return this.lose("malformed");
    } else if (start === end) {
      this.endHeaders();
      if (!this.reader.isLost) this.#state = this.isChunked ? "chunk size" : this.bodyBytes > 0 ? "body" : "complete";
    } else if (startsWithAnyCase(bytes, start, end, "content-length:")) {
      this.bodyBytes = decimal(bytes, startOfValue(bytes, start, end), end);
    } else if (startsWithAnyCase(bytes, start, end, "transfer-encoding:")) {
      this.isChunked = /chunked$/i.test(valueOf(bytes, start, end));
    } else {
      this.readHeader(bytes, start, end);
    }
    return 0;
  }

  passed(): void {
    if (this.#state !== "complete") return;
    this.#state = "start";
    this.endMessage();
  }

  forget(): void {
    this.#state = "start";
  }
}

function startOfValue(bytes: Buffer, start: number, end: number): number {
  let at = find(bytes, COLON, start, end) + 1;
  while (at < end && uint8(bytes, at) <= SPACE) at++;
  return at;
}

function valueOf(bytes: Buffer, start: number, end: number): string {
  return latin1(bytes, startOfValue(bytes, start, end), end);
}

class Requests extends Lines {
  #request = emptyRequest();
  #startMs = 0;

  protected readStartLine(bytes: Buffer, start: number, end: number): boolean {
    const methodEnd = find(bytes, SPACE, start, Math.min(end, start + LONGEST_METHOD_BYTES));
    const targetEnd = find(bytes, SPACE, methodEnd + 1, end);
    const isLong = targetEnd - methodEnd > LONGEST_TARGET_BYTES;
    const hasVersion = startsWith(bytes, targetEnd, end, " HTTP/1.");
    if (bytes[methodEnd] !== SPACE || methodEnd === end || !(hasVersion || isLong)) return false;
    this.conversation.connection.protocolVersion = hasVersion && bytes[end - 1] === 0x30 ? "1.0" : "1.1";
    this.#startMs = this.reader.messageMs;
    this.#request = emptyRequest();
    this.#request.method = latin1(bytes, start, methodEnd);
    const pathEnd = find(
      bytes,
      QUESTION_MARK,
      methodEnd + 1,
      Math.min(targetEnd, methodEnd + 1 + LONGEST_TARGET_BYTES),
    );
    this.#request.target = latin1(bytes, methodEnd + 1, pathEnd);
    return true;
  }

  protected readHeader(bytes: Buffer, start: number, end: number): void {
    if (startsWithAnyCase(bytes, start, end, "traceparent:")) {
      this.#request.traceparent = valueOf(bytes, start, end);
    } else if (startsWithAnyCase(bytes, start, end, "user-agent:")) {
      this.#request.isCheck = startsWith(bytes, startOfValue(bytes, start, end), end, CHECK_USER_AGENT);
    } else if (this.conversation.connection.serverName === undefined && startsWithAnyCase(bytes, start, end, "host:")) {
      this.#request.host = valueOf(bytes, start, end);
    }
  }

  protected endHeaders(): void {
    const call = beginRequest(this.conversation, "http", this.#request, this.#startMs);
    if (call === undefined) this.lose("memory");
    else this.session.calls.push(call);
  }

  protected endMessage(): void {}

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return this.conversation.resumesRequests(isHttp1Request(bytes, start, end));
  }

  override forget(): void {
    super.forget();
    this.conversation.loseRequests();
  }
}

class Responses extends Lines {
  #status = 0;
  #upgradesToHttp2 = false;

  protected readStartLine(bytes: Buffer, start: number, end: number): boolean {
    this.#status = end - start < 12 ? -1 : decimal(bytes, start + 9, start + 12);
    return this.#status >= 100 && startsWith(bytes, start, end, "HTTP/1.");
  }

  protected readHeader(bytes: Buffer, start: number, end: number): void {
    const call = this.session.calls[0];
    if (call !== undefined && startsWithAnyCase(bytes, start, end, "content-type:"))
      call.isBlocking = startsWith(bytes, startOfValue(bytes, start, end), end, EVENT_STREAM);
    if (this.#status === 101 && startsWithAnyCase(bytes, start, end, "upgrade:"))
      this.#upgradesToHttp2 = valueOf(bytes, start, end) === "h2c";
  }

  get #isInterim(): boolean {
    return this.#status < 200 && this.#status !== 101;
  }

  get #opensTunnel(): boolean {
    return this.#status >= 200 && this.#status < 300 && this.session.calls[0]?.shape.operation === "CONNECT";
  }

  protected endHeaders(): void {
    const call = this.session.calls[0];
    const status = this.#status;
    if (call !== undefined && !this.#isInterim) call.status = statusText(status);
    if (status < 200 || status === 204 || status === 304 || call?.shape.operation === "HEAD" || this.#opensTunnel)
      [this.bodyBytes, this.isChunked] = [0, false];
    // Without its request, nobody knows whether a response that states no length has a body.
    else if (this.bodyBytes === -1 && call !== undefined) this.bodyBytes = Infinity;
  }

  protected endMessage(): void {
    if (this.#isInterim) return;
    const opensTunnel = this.#opensTunnel;
    const call = this.session.calls.shift();
    if (call !== undefined) this.conversation.end(call, outcomeOfHttp(call.status));
    if (opensTunnel) this.conversation.switchTo(this.session.successor("tunnel"));
    else if (this.#status === 101)
      this.conversation.switchTo(this.session.successor(this.#upgradesToHttp2 ? "http2" : "other"));
  }

  finish(): void {
    const call = this.session.calls[0];
    const isComplete = this.bodyBytes === Infinity && !this.isChunked;
    if (call?.status !== undefined && isComplete) this.conversation.end(call, outcomeOfHttp(call.status));
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return startsWith(bytes, start, end, "HTTP/1.");
  }

  override forget(): void {
    super.forget();
    this.session.calls = [];
    this.conversation.loseAnswers(!this.session.client.isLost);
  }
}
