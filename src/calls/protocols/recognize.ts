/**
 * Chooses the parser for a connection by its content, so that ports do not matter. A new connection shows its protocol in
 * its first bytes. A connection that is joined in the middle gives waits, until one of its packets is clearly a request.
 */
import { copyOf, find, latin1, LINE_FEED, startsWith, uint16be } from "../bytes.ts";
import type { Conversation, Parser, Side, SideReader } from "./conversation.ts";
import { Fastcgi, isFastcgiRequest } from "./fastcgi.ts";
import { Http1, isHttp1Request } from "./http1.ts";
import { Http2, isHttp2Request, isHttp2Settings, PREFACE } from "./http2.ts";
import { isMysqlCommand, isMysqlGreeting } from "./mysql-packets.ts";
import { Mysql } from "./mysql.ts";
import { isPostgresqlRequest, isPostgresqlStartup, Postgresql } from "./postgresql.ts";
import { isRedisCommand, Redis } from "./redis.ts";
import { isTlsRecord, recordTypes } from "./server-name.ts";
import { Waits } from "./waits.ts";

/** Each protocol is recognized by this many bytes, or by fewer. */
const DECIDING_BYTES = 16;
/** Routes can send HAProxy's PROXY header in front of any protocol. */
const PROXY_SIGNATURE = "\r\n\r\n\0\r\nQUIT\n";
const LONGEST_PROXY_LINE_BYTES = 107;

type Create = (conversation: Conversation, isJoined: boolean) => Parser;

const http1: Create = (conversation, isJoined) =>
  new Http1(conversation, isJoined, (kind) => {
    if (kind === "http2") return new Http2(conversation, false);
    return kind === "tunnel" ? new Opening(conversation) : new Waits(conversation, "tcp");
  });
const http2: Create = (conversation, isJoined) => new Http2(conversation, isJoined);
const fastcgi: Create = (conversation, isJoined) => new Fastcgi(conversation, isJoined);
const postgresql: Create = (conversation, isJoined) => new Postgresql(conversation, isJoined);
const mysql: Create = (conversation, isJoined) => new Mysql(conversation, isJoined);
const redis: Create = (conversation, isJoined) => new Redis(conversation, isJoined);
const tls: Create = (conversation, isJoined) => new Waits(conversation, isJoined ? "tls" : "handshake");
const tcp: Create = (conversation) => new Waits(conversation, "tcp");

/** Returns undefined while more bytes could change the answer. */
function recognizeOpening(side: Side, bytes: Buffer, start: number, end: number): Create | undefined {
  const length = end - start;
  if (side === "server") {
    if (length < 8) return undefined;
    return isMysqlGreeting(bytes, start) ? mysql : isHttp2Settings(bytes, start) ? http2 : tcp;
  }
  if (isHttp1Request(bytes, start, end)) return http1;
  if (length >= 8 && isPostgresqlStartup(bytes, start)) return postgresql;
  if (
    isRedisCommand(bytes, start, end) ||
    /^(?:PING\r?\n|INFO\r\n|AUTH )/.test(latin1(bytes, start, Math.min(end, start + 6)))
  )
    return redis;
  if (bytes[start] === recordTypes.handshake && isTlsRecord(bytes, start, end)) return tls;
  if (isFastcgiRequest(bytes, start, end)) return fastcgi;
  if (length < DECIDING_BYTES) return undefined;
  return startsWith(bytes, start, end, PREFACE.slice(0, DECIDING_BYTES)) ? http2 : tcp;
}

function recognizeRequest(bytes: Buffer, start: number, end: number): Create | undefined {
  if (isHttp1Request(bytes, start, end)) return http1;
  if (isRedisCommand(bytes, start, end)) return redis;
  if (isPostgresqlRequest(bytes, start, end)) return postgresql;
  if (isMysqlCommand(bytes, start, end)) return mysql;
  if (isFastcgiRequest(bytes, start, end)) return fastcgi;
  return undefined;
}

/** Returns whether only a client can have sent the packet. The frames of HTTP/2 and TLS look the same on both sides. */
export function isRequest(bytes: Buffer, start: number, end: number): boolean {
  return recognizeRequest(bytes, start, end) !== undefined;
}

/** Reads the first bytes of a connection, and gives them to the parser that they call for. */
export class Opening implements Parser {
  readonly client = this.#readerOf("client");
  readonly server = this.#readerOf("server");
  readonly #conversation: Conversation;
  #kept: { readonly side: Side; readonly bytes: Buffer; readonly timeMs: number } | undefined;
  #proxyBytesLeft = 0;

  constructor(conversation: Conversation) {
    this.#conversation = conversation;
  }

  #readerOf(side: Side): SideReader {
    return {
      read: (bytes, start, end) => this.#read(side, bytes, start, end),
      miss: () => {
        this.#conversation.reportLoss("gap");
        this.#conversation.switchTo(new Joining(this.#conversation));
      },
      canMiss: () => false,
      release: () => {},
    };
  }

  #read(side: Side, bytes: Buffer, start: number, end: number): number {
    if (side === "client" && this.#proxyBytesLeft > 0) {
      const length = Math.min(this.#proxyBytesLeft, end - start);
      this.#proxyBytesLeft -= length;
      return start + length;
    }
    const kept = this.#kept;
    if (kept !== undefined && kept.side !== side) return this.#choose(tcp, start);
    const stop = Math.min(end, start + LONGEST_PROXY_LINE_BYTES - (kept?.bytes.length ?? 0));
    const head =
      kept === undefined ? bytes.subarray(start, stop) : Buffer.concat([kept.bytes, bytes.subarray(start, stop)]);
    const proxyBytes = side === "client" ? lengthOfProxyHeader(head) : 0;
    if (proxyBytes !== undefined && proxyBytes > 0) {
      this.#proxyBytesLeft = proxyBytes - (kept?.bytes.length ?? 0);
      this.#kept = undefined;
      return start;
    }
    const create = proxyBytes === undefined ? undefined : recognizeOpening(side, head, 0, head.length);
    if (create !== undefined) return this.#choose(create, start);
    this.#kept = { side, bytes: copyOf(head, 0, head.length), timeMs: kept?.timeMs ?? this.#conversation.nowMs };
    return end;
  }

  #choose(create: Create, position: number): number {
    const [conversation, kept] = [this.#conversation, this.#kept];
    conversation.switchTo(create(conversation, false));
    if (kept === undefined) return position;
    const { nowMs } = conversation;
    conversation.nowMs = kept.timeMs;
    conversation.read(kept.side, kept.bytes, 0, kept.bytes.length, kept.timeMs);
    conversation.nowMs = nowMs;
    return position;
  }
}

/** Returns 0 if there is no such header, and undefined while it is incomplete. */
function lengthOfProxyHeader(head: Buffer): number | undefined {
  if (startsWith(head, 0, head.length, PROXY_SIGNATURE)) return head.length < 16 ? undefined : 16 + uint16be(head, 14);
  if (!startsWith(head, 0, head.length, "PROXY ")) return 0;
  const lineEnd = find(head, LINE_FEED, 0, head.length);
  if (lineEnd < head.length) return lineEnd + 1;
  return head.length < LONGEST_PROXY_LINE_BYTES ? undefined : 0;
}

/** Reads a connection whose beginning was not seen. */
export class Joining implements Parser {
  readonly client: SideReader;
  readonly server: SideReader;
  readonly #waits: Waits;

  constructor(conversation: Conversation) {
    const waits = new Waits(conversation, "tcp");
    this.#waits = waits;
    this.server = waits.server;
    this.client = {
      ...waits.client,
      read(bytes, start, end) {
        if (!conversation.beginsTurn) return waits.client.read(bytes, start, end);
        const isTls = isTlsRecord(bytes, start, end) && bytes[start + 2] === 3;
        const create =
          recognizeRequest(bytes, start, end) ?? (isHttp2Request(bytes, start, end) ? http2 : isTls ? tls : undefined);
        if (create === undefined) return waits.client.read(bytes, start, end);
        conversation.switchTo(create(conversation, true));
        return start;
      },
    };
  }

  expire(nowMs: number): void {
    this.#waits.expire(nowMs);
  }

  finish(side: Side): void {
    this.#waits.finish(side);
  }
}
