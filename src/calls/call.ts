/**
 * A call is one request of a program with its answer, as it was read from the traffic. Every text in these types is
 * masked, so it may be stored and exported.
 */
import type { TraceContext } from "#base/trace-context.ts";

/** Calls of `tls` and `tcp` are waits on a connection whose content cannot be read. */
export type Protocol = "http" | "grpc" | "fastcgi" | "postgresql" | "mysql" | "redis" | "tls" | "tcp";

export interface Endpoint {
  /** An IPv4 address with dots, or an IPv6 address in its short form, without brackets. */
  readonly address: string;
  readonly port: number;
}

/** `Owner` is what the listener keeps for each connection. The optional facts appear while the connection is read. */
export interface Connection<Owner = unknown> {
  readonly client: Endpoint;
  readonly server: Endpoint;
  readonly owner: Owner;
  /** `db.system.name`. It is also known if the connection changed to TLS after the greeting of a database. */
  readonly system: "postgresql" | "mysql" | "mariadb" | "redis" | undefined;
  /** `db.namespace`: the name of the database, or its number in Redis. */
  readonly database: string | undefined;
  /** The `pid` of PostgreSQL's backend, or MySQL's `CONNECTION_ID()`. Without it, `client` identifies the session. */
  readonly sessionId: number | undefined;
  /** The host name that the client asked for, in TLS or HTTP. The client chooses it freely. */
  readonly serverName: string | undefined;
  /** `network.protocol.version` of HTTP: `1.0`, `1.1` or `2`. */
  readonly protocolVersion: string | undefined;
}

/** What calls are counted by. Equal shapes are the same object for as long as the cache keeps them. */
export interface CallShape {
  readonly protocol: Protocol;
  /**
   * `http.request.method` (or `_OTHER`), `rpc.method`, or `db.operation.name`. For `tls` and `tcp`, it is `connect`,
   * `handshake`, `wait` (until an answer begins) or `receive` (the rest of a long answer).
   */
  readonly operation: string;
  /**
   * The text that people read, which identifies the shape within its protocol: `SELECT * FROM customers WHERE id = ?`,
   * `GET /customers/{id}`, `shop.Orders/Get`, `HGETALL` or `wait`. For SQL, it is `db.query.text`.
   */
  readonly text: string;
  /** The name of a span: `SELECT customers` (`db.query.summary`) for SQL, and otherwise the same as `text`. */
  readonly summary: string;
  /** The first table of a statement (`db.collection.name`), or the folded path (`url.template`, `http.route`). */
  readonly target: string | undefined;
}

/**
 * - `open`: The call has not ended.
 * - `answered`: The server has answered, and not with an error.
 * - `rejected`: The server blames the client, as with HTTP's 404 or gRPC's `NOT_FOUND`.
 * - `failed`: The answer is an error of the server, or any error of a database.
 * - `aborted`: The connection or the stream ended before the answer did.
 */
export type Outcome = "open" | "answered" | "rejected" | "failed" | "aborted";

/** The listener gets the same object when the call begins and when it ends. Only `shape` and `startMs` never change. */
export interface Call<Owner = unknown> {
  readonly connection: Connection<Owner>;
  readonly shape: CallShape;
  /** The time of the request's first packet, in Unix milliseconds with a fraction. */
  readonly startMs: number;
  /** The time of the answer's last packet. It equals `startMs` while the call is open. */
  readonly endMs: number;
  readonly outcome: Outcome;
  /** HTTP's status (`404`), gRPC's (`NOT_FOUND`), or a database's code of an error (`23505`, `1062`, `WRONGTYPE`). */
  readonly status: string | undefined;
  /** `error.type`: the status of a call that was rejected or has failed, or `closed`, `reset`, `refused` or `timeout`. */
  readonly errorType: string | undefined;
  /** `url.path`, without the query and without what looks like a token. */
  readonly path: string | undefined;
  /** The caller's context, from a `traceparent` header or from sqlcommenter's comment. */
  readonly trace: TraceContext | undefined;
  /** The request is a health check of Blixard or of gRPC. */
  readonly isCheck: boolean;
  /** The call waits on purpose, as `BLPOP` and server-sent events do. Its duration does not mean that it is slow. */
  readonly isBlocking: boolean;
  /** `db.response.returned_rows`. */
  readonly returnedRows: number | undefined;
  /** This field belongs to the listener, which needs no map of open calls then. */
  note: unknown;
}

/**
 * - `gap`: The capture lacks bytes that were needed.
 * - `malformed`: The bytes do not follow the protocol.
 * - `memory`: A connection or its decoder has reached a limit.
 */
export type LossReason = "gap" | "malformed" | "memory";

export interface CallListener<Owner> {
  /** Is asked once for each connection. A connection without an owner is not read, and its packets cost little. */
  opened(client: Endpoint, server: Endpoint): Owner | undefined;
  /** Each call begins once, and is then either ended or dropped. A wait can be announced long after its `startMs`. */
  began(call: Call<Owner>): void;
  ended(call: Call<Owner>): void;
  /** The call must not be counted: its end was lost, it was idle time or a mere preparation, or another call replaces it. */
  dropped(call: Call<Owner>): void;
  /** Reports that the decoder has lost its place once. Nobody knows how many calls that has cost. */
  lost(owner: Owner | undefined, reason: LossReason): void;
}

/** These are the numbers of pcap's link types. */
export const linkTypes = { ethernet: 1, raw: 101 } as const;

/** One decoder reads one network, because the addresses of two networks may be equal. */
export interface CallDecoder {
  /**
   * Reads the captured part of one packet, and calls the listener before it returns. It keeps no reference to `bytes`,
   * and throws only what the listener throws. Duplicates are ignored, and bare acknowledgements are not needed.
   */
  addPacket(linkType: number, bytes: Buffer, start: number, end: number, timeMs: number): void;
  /** Ends what only silence can end, and forgets idle connections. Call it about once a second, with the packets' time. */
  expire(nowMs: number): void;
  /** Drops the open calls, and returns the memory to the budget. */
  close(): void;
  readonly connectionCount: number;
}
