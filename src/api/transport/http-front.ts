/**
 * HTTP/1.1 and HTTP/2, with and without TLS, on one listener. The first bytes of a connection tell its protocol. Node's
 * servers never listen themselves, so their own timeouts and `closeAllConnections` have no effect;
 * `http-connections.ts` replaces them.
 *
 *   accepted ─(handshake)─► preface ─► HTTP/1.1 │ HTTP/2 ─► calls … ─► idle ─► closed
 *      └─────────── header timeout ─────────┘                 idle timeout ──┘
 *
 * A second port would need more configuration. Streams that are not calls, such as the memory of a moving guest, have
 * their own TLS connection to this port and their own protocol name (ALPN). TCP then provides back-pressure and resets,
 * and a transfer cannot slow down calls.
 */
import { createServer as createHttp1Server, type IncomingMessage, type ServerResponse } from "node:http";
import {
  constants,
  createServer as createHttp2Server,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type Http2Session,
} from "node:http2";
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import {
  type ConnectionLimits,
  createHttpConnections,
  type HttpConnection,
  type HttpConnections,
  nameOfHolder,
} from "./http-connections.ts";
import { delayDestroy } from "./late-destroy.ts";
import { nodeIdOf, type TunnelGate } from "./node-tunnels.ts";
import type { TlsFront } from "./tls-front.ts";

export type HttpRequest = IncomingMessage | Http2ServerRequest;
export type HttpResponse = ServerResponse | Http2ServerResponse;

export interface HttpFrontLimits extends ConnectionLimits {
  /** Maximum number of concurrent HTTP/2 streams per connection. */
  readonly maximumStreamsPerConnection: number;
  readonly maximumHeaderBytes: number;
}

export interface HttpFrontOptions {
  readonly limits: HttpFrontLimits;
  readonly clock: Pick<Clock, "monotonicMs">;
  /**
   * Replaces the host in requests. On a Unix socket, the host has no meaning and may be invalid: gRPC's C core sends
   * the percent-encoded path of the socket.
   */
  readonly host?: string | undefined;
  /** Absent: connections that begin with a TLS handshake are refused. */
  readonly tls?: TlsFront | undefined;
  /** It must not throw, and sets the `holder` of the connection when it knows the caller. */
  readonly onRequest: (request: HttpRequest, response: HttpResponse, connection: HttpConnection | undefined) => void;
  /** A connection was refused or closed because of the limit. */
  readonly onOverload: (address: string | undefined) => void;
  /** Connections with the protocol of a tunnel no longer count as connections for calls. */
  readonly tunnels?: TunnelGate;
}

export interface HttpFront extends Pick<HttpConnections, "drain" | "destroy" | "closed"> {
  /** Node's HTTP servers work with any duplex stream. Only a socket can begin a TLS handshake. */
  accept(socket: Duplex): void;
}

const HTTP2_PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
/** First byte of a TLS handshake. No HTTP method begins with it. */
const TLS_HANDSHAKE = 0x16;
const MAXIMUM_INVALID_FRAMES = 50;
const MAXIMUM_REJECTED_STREAMS = 50;
/**
 * Limits cancelled calls over all connections of one user, and over those of all strangers. Above this rate, the
 * connection of a cancelled call is closed. Otherwise, a client could cheaply open and reset streams, and cause work for
 * the node each time.
 *
 * Each connection of a node has this limit to itself. All nodes give up their heartbeats when a server is slow, and
 * their new connections would keep it slow for good.
 */
export const RESETS_PER_SECOND = 100;
const RESET_BURST = 500;
const MAXIMUM_HEADERS = 100;

export function createHttpFront(options: HttpFrontOptions): HttpFront {
  const { limits, clock, host, onRequest, onOverload } = options;
  const { http1, http2 } = createHttpServers(limits);
  const connections = createHttpConnections(limits, onOverload);
  const bySocket = new WeakMap<Duplex, HttpConnection>();
  const bySession = new WeakMap<Http2Session, HttpConnection>();
  /** Each holder has its own rate. Only administrators add users, so this stays small. */
  const resets = new Map<string, TokenBucket>();
  /** Node.js announces the session synchronously while it takes over the socket. */
  let takenOver: HttpConnection | undefined;

  /** The parser of HTTP/1.1 refuses everything that is not HTTP. */
  function handOver(connection: HttpConnection, protocol: Protocol): void {
    const { socket } = connection;
    bySocket.set(socket, connection);
    takenOver = connection;
    (protocol === "http2" ? http2 : http1).emit("connection", socket);
    takenOver = undefined;
    if (protocol !== "http2") socket.resume();
  }

  function countReset(session: Http2Session): void {
    const connection = bySession.get(session);
    if (connection === undefined || connection.nodeSlot !== undefined) return;
    const rate = resets.getOrInsertComputed(nameOfHolder(connection.holder), () =>
      createTokenBucket(RESET_BURST, RESETS_PER_SECOND, () => clock.monotonicMs()),
    );
    if (rate.take() || session.destroyed) return;
    // No further call is served until the session has ended.
    bySession.delete(session);
    onOverload(connection.address);
    session.destroy(undefined, constants.NGHTTP2_ENHANCE_YOUR_CALM);
  }

  function serveHttp2(request: Http2ServerRequest, response: Http2ServerResponse): void {
    const { stream } = request;
    const { session } = stream;
    const connection = session && bySession.get(session);
    if (session === undefined || connection === undefined) return;
    stream.once("aborted", () => countReset(session));
    // The call was cancelled at once, so nobody waits for a response.
    if (stream.closed || stream.destroyed) return countReset(session);
    if (request.headers.expect !== undefined) response.writeContinue();
    stream.once("close", connections.beginCall(connection));
    if (host !== undefined) request.headers[":authority"] = host;
    onRequest(request, response, connection);
  }

  http2.on("session", (session: Http2Session) => {
    delayDestroy(session);
    if (takenOver === undefined) return;
    if (!(takenOver.socket instanceof Socket)) endSessionFirst(session, takenOver.socket);
    takenOver.session = session;
    bySession.set(session, takenOver);
    if (connections.isDraining()) session.close();
  });
  http2.on("request", serveHttp2);
  // Otherwise, Node.js would write the interim response itself, before the checks of the stream.
  http2.on("checkContinue", serveHttp2);
  http1.on("request", (request, response) => {
    const connection = bySocket.get(request.socket);
    if (connection !== undefined) response.once("close", connections.beginCall(connection));
    if (connections.isDraining()) response.setHeader("Connection", "close");
    if (host !== undefined) request.headers.host = host;
    onRequest(request, response, connection);
  });

  return {
    accept(socket) {
      const connection = connections.open(socket, socket instanceof Socket ? socket.remoteAddress : undefined);
      if (connection === undefined) return;
      // The close event reports a broken connection.
      socket.on("error", () => undefined);
      negotiate(options, connections, connection, (protocol) => handOver(connection, protocol));
    },
    drain: connections.drain,
    destroy: connections.destroy,
    closed: connections.closed,
  };
}

/**
 * When the other side has ended a stream, its session ends before our side does. Node.js 26 throws an uncaught error if a
 * session outlives the writing side of a stream that is not a socket.
 */
function endSessionFirst(session: Http2Session, stream: Duplex): void {
  session.socket.allowHalfOpen = true;
  stream.once("end", () => session.destroy());
}

/** They never listen themselves. */
function createHttpServers(limits: HttpFrontLimits) {
  const http1 = createHttp1Server({
    maxHeaderSize: limits.maximumHeaderBytes,
    keepAliveTimeout: 0,
    headersTimeout: 0,
    requestTimeout: 0,
  });
  http1.maxHeadersCount = MAXIMUM_HEADERS;
  const http2 = createHttp2Server({
    settings: {
      maxConcurrentStreams: limits.maximumStreamsPerConnection,
      maxHeaderListSize: limits.maximumHeaderBytes,
      enableConnectProtocol: false,
    },
    maxHeaderListPairs: MAXIMUM_HEADERS,
    maxSessionInvalidFrames: MAXIMUM_INVALID_FRAMES,
    maxSessionRejectedStreams: MAXIMUM_REJECTED_STREAMS,
    streamResetBurst: RESET_BURST,
    streamResetRate: RESETS_PER_SECOND,
  });
  return { http1, http2 };
}

type Protocol = "http1" | "http2" | "tls";

/** Finds the protocol of a connection, after its TLS handshake if it has one. Tunnels leave the front here. */
function negotiate(
  { tls, tunnels }: HttpFrontOptions,
  connections: HttpConnections,
  connection: HttpConnection,
  decided: (protocol: Protocol) => void,
): void {
  const { socket } = connection;
  readPreface(socket, (protocol) => {
    if (protocol !== "tls" || tls === undefined || !(socket instanceof Socket)) return decided(protocol);
    tls(socket, (encrypted, certified) => {
      if (tunnels?.admit(encrypted, socket, certified) === true) return connections.release(connection);
      encrypted.on("error", () => undefined);
      connection.socket = encrypted;
      connection.certified = certified;
      // This only decides which limit of connections applies, so it need not wait for a check.
      const nodeId = nodeIdOf(certified, true);
      if (nodeId !== undefined && !connections.admitNode(connection, nodeId)) return;
      readPreface(encrypted, decided);
    });
  });
}

/** Calls back when the first bytes tell the protocol. The socket is paused then, and they are in it again. */
function readPreface(socket: Duplex, decided: (protocol: Protocol) => void): void {
  let seen = Buffer.alloc(0);
  const read = (data: Buffer): void => {
    seen = Buffer.concat([seen, data]);
    const expected = HTTP2_PREFACE.subarray(0, seen.length);
    const begins = seen.subarray(0, expected.length).equals(expected);
    if (begins && seen.length < HTTP2_PREFACE.length) return;
    socket.off("data", read);
    socket.pause();
    socket.unshift(seen);
    decided(begins ? "http2" : seen[0] === TLS_HANDSHAKE ? "tls" : "http1");
  };
  socket.on("data", read);
}
