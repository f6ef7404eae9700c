/** Follows one connection from its SYN to its end, and reports a slow or failed attempt to connect as a call. */
import { ENDPOINT_WORDS, endpointOf, type Segment, tcpFlags } from "../packets/segment.ts";
import { Conversation, type DecoderContext, type OpenCall } from "../protocols/conversation.ts";
import { isRequest, Joining, Opening } from "../protocols/recognize.ts";
import { namedShape } from "../shapes/shape-cache.ts";
import { TcpStream } from "./tcp-stream.ts";

/** An entry of the table, which an ignored or closed connection needs too. */
export const ENTRY_BYTES = 256;
/** The streams, the conversation and a parser, without what they keep. */
const READING_BYTES = 1_792;
/** Inside a cluster, connecting takes far less. */
const NOTABLE_CONNECT_MS = 20;
/** A client that still tries sends its next SYN sooner, in the first minute. */
const GIVEN_UP_AFTER_MS = 20_000;
/** A closed connection is remembered, so that a late retransmission does not look like a new one. */
const CLOSED_KEPT_MS = 2_000;
const IGNORED_KEPT_MS = 60_000;
/** A pool keeps idle connections for hours, and with them their prepared statements. */
const IDLE_KEPT_MS = 6 * 3_600_000;
/** These apply while memory is tight. */
const IDLE_KEPT_WHEN_TIGHT_MS = 5_000;
const WAITING_KEPT_WHEN_TIGHT_MS = 60_000;
/** Linux gives clients ports from here on. */
const FIRST_EPHEMERAL_PORT = 32_768;

const CONNECT = namedShape("tcp", "connect");

interface Reading {
  readonly conversation: Conversation;
  readonly client: TcpStream;
  readonly server: TcpStream;
}

export class TcpConnection {
  /** The next connection with the same hash. */
  next: TcpConnection | undefined;
  /** The client, and then the server. */
  readonly #endpoints: readonly number[];
  readonly #firstSequence: number;
  #reading: Reading | undefined;
  #isClosed = false;
  #lastMs: number;
  /** The time of the first SYN, until the server has answered. */
  #connectingMs: number | undefined;
  #connect: OpenCall | undefined;

  constructor(context: DecoderContext, segment: Segment, bytes: Buffer, timeMs: number) {
    const words = [...segment.endpoints];
    const isFromClient = isSentByClient(segment, bytes);
    const isNew = (segment.flags & tcpFlags.syn) !== 0;
    this.#endpoints = isFromClient ? words : [...words.slice(ENDPOINT_WORDS), ...words.slice(0, ENDPOINT_WORDS)];
    this.#firstSequence = isFromClient ? segment.sequence : (segment.acknowledged - 1) | 0;
    this.#lastMs = timeMs;
    const [client, server] = [endpointOf(this.#endpoints, 0), endpointOf(this.#endpoints, ENDPOINT_WORDS)];
    const owner = context.listener.opened(client, server);
    if (owner === undefined) return;
    if (!context.budget.take(READING_BYTES)) {
      // The connection is tried again when this entry has expired.
      this.#isClosed = true;
      context.listener.lost(owner, "memory");
      return;
    }
    const conversation = new Conversation(context, {
      client,
      server,
      owner,
      system: undefined,
      database: undefined,
      sessionId: undefined,
      serverName: undefined,
      protocolVersion: undefined,
    });
    conversation.switchTo(isNew ? new Opening(conversation) : new Joining(conversation));
    this.#reading = {
      conversation,
      client: new TcpStream(conversation, "client"),
      server: new TcpStream(conversation, "server"),
    };
    if (isNew && isFromClient) this.#connectingMs = timeMs;
  }

  /** Returns undefined if the segment belongs to another connection. */
  isFromClient({ endpoints }: Segment): boolean | undefined {
    if (this.#has(endpoints, 0, ENDPOINT_WORDS)) return true;
    return this.#has(endpoints, ENDPOINT_WORDS, 0) ? false : undefined;
  }

  #has(endpoints: Int32Array, client: number, server: number): boolean {
    const own = this.#endpoints;
    for (let word = ENDPOINT_WORDS - 1; word >= 0; word--)
      if (endpoints[client + word] !== own[word] || endpoints[server + word] !== own[ENDPOINT_WORDS + word])
        return false;
    return true;
  }

  /** Returns whether the segment opens another connection between the same ports. */
  isReplacedBy(segment: Segment): boolean {
    return (segment.flags & (tcpFlags.syn | tcpFlags.ack)) === tcpFlags.syn && segment.sequence !== this.#firstSequence;
  }

  add(segment: Segment, isFromClient: boolean, bytes: Buffer, timeMs: number): void {
    if (this.#isClosed) return;
    const { flags, sequence, start, end, cutBytes } = segment;
    const reading = this.#reading;
    this.#lastMs = timeMs;
    if (reading === undefined) return void (this.#isClosed = (flags & (tcpFlags.fin | tcpFlags.reset)) !== 0);
    const own = isFromClient ? reading.client : reading.server;
    const other = isFromClient ? reading.server : reading.client;
    const isSyn = (flags & tcpFlags.syn) !== 0;
    const isReset = (flags & tcpFlags.reset) !== 0;
    if (this.#connectingMs !== undefined && !(isFromClient && isSyn))
      this.#endConnect(reading.conversation, isReset && !isFromClient ? "refused" : undefined, isFromClient);
    if (isReset) {
      own.flush();
      other.flush();
      reading.conversation.reset(isFromClient ? "client" : "server", timeMs);
      return this.close();
    }
    if ((flags & tcpFlags.ack) !== 0) other.acknowledge(segment.acknowledged, own);
    const isLast = (flags & tcpFlags.fin) !== 0;
    if (isSyn) own.startAt(sequence + 1);
    if (start < end || cutBytes > 0 || isLast)
      own.add((sequence + Number(isSyn)) | 0, bytes, start, end, cutBytes, isLast, timeMs);
    if (reading.server.isFinished) this.close();
  }

  /** @param isTimeUnknown says that the server's SYN is not in the capture */
  #endConnect(conversation: Conversation, errorType: string | undefined, isTimeUnknown = false): void {
    const isNotable = !isTimeUnknown && this.#lastMs - (this.#connectingMs ?? this.#lastMs) >= NOTABLE_CONNECT_MS;
    if (isNotable || errorType !== undefined) this.#beginConnect(conversation);
    const call = this.#connect;
    this.#connect = this.#connectingMs = undefined;
    if (call === undefined) return;
    if (isTimeUnknown) conversation.drop(call);
    else conversation.end(call, errorType === undefined ? "answered" : "failed", errorType, this.#lastMs);
  }

  #beginConnect(conversation: Conversation): void {
    this.#connect ??= conversation.begin(conversation.draft(CONNECT, this.#connectingMs ?? this.#lastMs));
  }

  /** Returns whether the connection can be forgotten. */
  expire(nowMs: number, isTight: boolean): boolean {
    const idleMs = nowMs - this.#lastMs;
    const reading = this.#reading;
    if (this.#isClosed) return isTight || idleMs >= CLOSED_KEPT_MS;
    if (reading === undefined) return idleMs >= (isTight ? IDLE_KEPT_WHEN_TIGHT_MS : IGNORED_KEPT_MS);
    const { conversation, client, server } = reading;
    if (this.#connectingMs !== undefined) {
      if (nowMs - this.#connectingMs >= NOTABLE_CONNECT_MS) this.#beginConnect(conversation);
      if (idleMs < (isTight ? IDLE_KEPT_WHEN_TIGHT_MS : GIVEN_UP_AFTER_MS)) return false;
      this.#endConnect(conversation, "timeout");
      return true;
    }
    client.expire(nowMs);
    server.expire(nowMs);
    conversation.expire(nowMs);
    if (server.isFinished) return true;
    if (!isTight) return idleMs >= (client.isFinished && !conversation.hasOpenCalls ? IGNORED_KEPT_MS : IDLE_KEPT_MS);
    if (!conversation.hasOpenCalls) return idleMs >= IDLE_KEPT_WHEN_TIGHT_MS;
    if (idleMs >= WAITING_KEPT_WHEN_TIGHT_MS) conversation.reportLoss("memory");
    return idleMs >= WAITING_KEPT_WHEN_TIGHT_MS;
  }

  /** Drops the open calls, and returns all memory but that of the table's entry. */
  close(): void {
    const reading = this.#reading;
    this.#isClosed = true;
    this.#reading = this.#connect = undefined;
    if (reading === undefined) return;
    reading.client.release();
    reading.server.release();
    reading.conversation.context.budget.release(READING_BYTES);
    reading.conversation.switchTo(undefined);
  }
}

function isSentByClient(segment: Segment, bytes: Buffer): boolean {
  if ((segment.flags & tcpFlags.syn) !== 0) return (segment.flags & tcpFlags.ack) === 0;
  const source = segment.endpoints[ENDPOINT_WORDS - 1] ?? 0;
  const destination = segment.endpoints[2 * ENDPOINT_WORDS - 1] ?? 0;
  // A server can return what looks like a request, as Redis does with a list. So clear ports decide first.
  if (source >= FIRST_EPHEMERAL_PORT !== destination >= FIRST_EPHEMERAL_PORT) return source > destination;
  return isRequest(bytes, segment.start, segment.end) || source > destination;
}
