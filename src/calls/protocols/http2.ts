/** Reads HTTP/2 without TLS, and gRPC on it. Sources: RFC 9113, and "gRPC over HTTP2" in gRPC's repository. */
import { grpcStatusNames, isServerFailure } from "#model/telemetry/grpc-status.ts";
import { int32be, startsWith, uint24be, uint8 } from "../bytes.ts";
import { type Conversation, type OpenCall, outcomeOfHttp, type Parser } from "./conversation.ts";
import { type Headers, HeaderTable } from "./hpack.ts";
import { type MessageReader, Messages } from "./message-reader.ts";
import { beginRequest, isCheckAgent, isEventStream, statusText } from "./web-request.ts";

export const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_BYTES = 9;
const LONGEST_BLOCK_BYTES = 65_536;
const frames = { data: 0, headers: 1, reset: 3, settings: 4, promise: 5, continuation: 9 } as const;
const flags = { endStream: 0x01, endHeaders: 0x04, padded: 0x08, priority: 0x20 } as const;
/** PRIORITY, RST_STREAM, PING and WINDOW_UPDATE have these lengths. */
const FIXED_LENGTHS: Readonly<Record<number, number>> = { 2: 5, 3: 4, 6: 8, 8: 4 };
/** A call of gRPC that goes on for this long after its first message is a stream. */
const STREAM_MS = 1_000;

interface Stream {
  readonly call: OpenCall;
  firstDataMs: number | undefined;
}

/** A server may send its settings before the client has said anything. Needs the first 8 bytes. */
export function isHttp2Settings(bytes: Buffer, start: number): boolean {
  const length = uint24be(bytes, start);
  return length % 6 === 0 && length < 256 && bytes[start + 3] === frames.settings && int32be(bytes, start + 4) === 0;
}

/** Returns whether a packet consists of frames, and has the headers of a request among them. */
export function isHttp2Request(bytes: Buffer, start: number, end: number): boolean {
  return countHeaderFrames(bytes, start, end) > 0;
}

/** Returns -1 unless the packet consists of whole frames. */
function countHeaderFrames(bytes: Buffer, start: number, end: number): number {
  let [at, count] = [start, 0];
  for (; at + HEADER_BYTES <= end; at += HEADER_BYTES + uint24be(bytes, at)) {
    const [length, type, id] = [uint24be(bytes, at), uint8(bytes, at + 3), int32be(bytes, at + 5)];
    if (type > frames.continuation || id < 0 || length !== (FIXED_LENGTHS[type] ?? length)) return -1;
    if (type <= frames.headers && id % 2 === 0) return -1;
    count += Number(type === frames.headers);
  }
  return at === end ? count : -1;
}

export class Http2 implements Parser {
  readonly client: MessageReader;
  readonly server: MessageReader;
  readonly isMultiplexed = true;
  readonly streams = new Map<number, Stream>();
  readonly #sides: readonly [Frames, Frames];

  constructor(conversation: Conversation, isJoined: boolean) {
    conversation.connection.protocolVersion = "2";
    this.#sides = [new Requests(conversation, isJoined, this), new Responses(conversation, isJoined, this)];
    [this.client, this.server] = [this.#sides[0].reader, this.#sides[1].reader];
  }

  release(): void {
    for (const side of this.#sides) side.table.clear();
  }
}

abstract class Frames extends Messages {
  protected readonly streams: Map<number, Stream>;
  readonly table: HeaderTable;
  #endsStream: number | undefined;

  constructor(conversation: Conversation, isJoined: boolean, session: Http2) {
    super(conversation, isJoined);
    this.streams = session.streams;
    this.table = new HeaderTable(conversation.context.budget);
  }

  protected abstract readHeaders(id: number, headers: Headers): void;
  protected abstract readData(id: number): void;
  protected abstract endStream(id: number): void;

  parse(bytes: Buffer, start: number, end: number): number {
    if (end - start < HEADER_BYTES) return this.need(HEADER_BYTES);
    if (startsWith(bytes, start, end, PREFACE.slice(0, HEADER_BYTES))) return PREFACE.length;
    const type = bytes[start + 3];
    const id = int32be(bytes, start + 5) & 0x7fff_ffff;
    const hasEnd =
      (type === frames.data || type === frames.headers) && (uint8(bytes, start + 4) & flags.endStream) !== 0;
    this.#endsStream = hasEnd ? id : undefined;
    if (type === frames.headers || type === frames.promise) return this.#parseBlock(id, bytes, start, end);
    if (type === frames.continuation) return this.lose("malformed");
    if (type === frames.data) this.readData(id);
    if (type === frames.reset) this.#reset(id);
    return HEADER_BYTES + uint24be(bytes, start);
  }

  /** A block of headers counts as one message, together with the frames that continue it. */
  #parseBlock(id: number, bytes: Buffer, start: number, end: number): number {
    const firstEnd = start + HEADER_BYTES + uint24be(bytes, start);
    const continuations: Buffer[] = [];
    let at = start;
    for (let isLast = false; !isLast;) {
      if (end < at + HEADER_BYTES) return this.need(at + HEADER_BYTES - start);
      const next = at + HEADER_BYTES + uint24be(bytes, at);
      if (next - start > LONGEST_BLOCK_BYTES) return this.lose("memory");
      // Empty frames would make this loop long at no cost for their sender.
      if (at > start && (bytes[at + 3] !== frames.continuation || continuations.length > 16))
        return this.lose("malformed");
      if (end < next) return this.need(next - start);
      if (at > start) continuations.push(bytes.subarray(at + HEADER_BYTES, next));
      isLast = (uint8(bytes, at + 4) & flags.endHeaders) !== 0;
      at = next;
    }
    const isPromise = bytes[start + 3] === frames.promise;
    const isPadded = (uint8(bytes, start + 4) & flags.padded) !== 0;
    const hasPriority = (uint8(bytes, start + 4) & flags.priority) !== 0;
    const blockStart = start + HEADER_BYTES + Number(isPadded) + (isPromise ? 4 : hasPriority ? 5 : 0);
    const blockEnd = firstEnd - (isPadded ? uint8(bytes, start + HEADER_BYTES) : 0);
    if (blockStart > blockEnd) return this.lose("malformed");
    const joined =
      continuations.length === 0 ? undefined : Buffer.concat([bytes.subarray(blockStart, blockEnd), ...continuations]);
    const headers =
      joined === undefined
        ? this.table.decode(bytes, blockStart, blockEnd)
        : this.table.decode(joined, 0, joined.length);
    if (headers === undefined) return this.lose("malformed");
    if (!isPromise) this.readHeaders(id, headers);
    return this.reader.isLost ? 0 : at - start;
  }

  #reset(id: number): void {
    const stream = this.take(id);
    if (stream === undefined) return;
    // A client ends a stream of events in this way.
    if (stream.call.isBlocking) this.conversation.end(stream.call, "answered");
    else this.conversation.end(stream.call, "aborted", "reset");
  }

  protected take(id: number): Stream | undefined {
    const stream = this.streams.get(id);
    if (stream === undefined) return undefined;
    this.streams.delete(id);
    const { call, firstDataMs = Infinity } = stream;
    if (call.shape.protocol === "grpc" && this.conversation.nowMs - firstDataMs > STREAM_MS) call.isBlocking = true;
    return stream;
  }

  passed(): void {
    if (this.#endsStream !== undefined) this.endStream(this.#endsStream);
    this.#endsStream = undefined;
  }

  resumes(bytes: Buffer, start: number, end: number): boolean {
    return countHeaderFrames(bytes, start, end) >= 0;
  }

  forget(): void {
    this.#endsStream = undefined;
    this.table.clear();
  }
}

class Requests extends Frames {
  #lastId = 0;
  #hadGrpc = false;

  protected readHeaders(id: number, headers: Headers): void {
    // Further headers on a stream are trailers.
    if (id <= this.#lastId) return;
    this.#lastId = id;
    // After a gap, the type is an unknown entry of the table.
    const type = headers["content-type"];
    const isGrpc =
      type === undefined ? this.#hadGrpc && headers[":method"] !== "GET" : /^application\/grpc(?:$|[+;])/.test(type);
    this.#hadGrpc ||= isGrpc;
    const request = {
      method: headers[":method"] ?? "",
      target: headers[":path"] ?? "",
      host: headers[":authority"],
      traceparent: headers.traceparent,
      isCheck: isCheckAgent(headers["user-agent"] ?? ""),
    };
    const call = beginRequest(this.conversation, isGrpc ? "grpc" : "http", request, this.reader.messageMs);
    if (call === undefined) this.lose("memory");
    else this.streams.set(id, { call, firstDataMs: undefined });
  }

  protected readData(): void {}

  protected endStream(): void {}

  override forget(): void {
    super.forget();
    this.#lastId = 0;
  }
}

class Responses extends Frames {
  protected readHeaders(id: number, headers: Headers): void {
    const call = this.streams.get(id)?.call;
    if (call === undefined) return;
    const status = Number(headers[":status"]);
    const grpcStatus = headers["grpc-status"];
    if (call.shape.protocol === "grpc" && grpcStatus !== undefined)
      call.status = grpcStatusNames[Number(grpcStatus)] ?? "UNKNOWN";
    // A proxy that cannot reach the server of gRPC answers with a status of HTTP.
    else if (call.shape.protocol === "grpc") call.status = status > 200 ? "UNAVAILABLE" : call.status;
    else if (status >= 200) call.status = statusText(status);
    call.isBlocking ||= isEventStream(headers["content-type"] ?? "");
  }

  protected readData(id: number): void {
    const stream = this.streams.get(id);
    if (stream !== undefined) stream.firstDataMs ??= this.conversation.nowMs;
  }

  protected endStream(id: number): void {
    const call = this.take(id)?.call;
    if (call === undefined) return;
    const { status } = call;
    if (call.shape.protocol !== "grpc") return this.conversation.end(call, outcomeOfHttp(status));
    if (status === undefined || status === "OK") return this.conversation.end(call, "answered");
    this.conversation.end(call, isServerFailure(status) ? "failed" : "rejected");
  }

  /** The gap may have had the end of any stream. */
  override forget(): void {
    super.forget();
    this.streams.clear();
    this.conversation.loseAnswers(true);
  }
}
