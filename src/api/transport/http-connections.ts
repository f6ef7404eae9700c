/**
 * The connections of one listener: how many there may be, and how long each may be idle. When there are too many, the
 * largest holder gives one up: an address of strangers, or else a user.
 */
import type { Http2Session } from "node:http2";
import type { Duplex } from "node:stream";
import { holderOfAddress, itemsOfLargestHolder } from "#base/shares.ts";

export interface ConnectionLimits {
  /** Connections of nodes do not count. */
  readonly maximumConnections: number;
  /** Connections of the cluster's nodes, each of which keeps one open. */
  readonly maximumNodeConnections: number;
  /** Maximum time from accepting a connection to the end of the first request's headers. */
  readonly headerTimeoutMs: number;
  /** Maximum time from the end of the last call to the end of the next one's headers. */
  readonly idleTimeoutMs: number;
}

/** The caller of a connection's last call. */
export type ConnectionHolder =
  /** Every connection is a stranger's before its first call. */
  | { readonly kind: "stranger" }
  | { readonly kind: "user"; readonly name: string }
  /** It owns the listener, so its connections give way only while they are idle. */
  | { readonly kind: "owner" };

/** Strangers may keep this part of the connections, so that a new caller has the time to show its credentials. */
export const STRANGERS_CONNECTIONS = 1 / 8;

export interface HttpConnection<Certified> {
  /** Undefined if it is not a TCP connection. */
  readonly address: string | undefined;
  holder: ConnectionHolder;
  /** The encrypted connection after a handshake. */
  socket: Duplex;
  /** Identity of the TLS client. Undefined without TLS. */
  certified?: Certified;
  session?: Http2Session;
  isNode: boolean;
  activeCalls: number;
  timer?: NodeJS.Timeout;
}

export interface HttpConnections<Certified> {
  /** Undefined if the connection was refused. */
  open(socket: Duplex, address: string | undefined): HttpConnection<Certified> | undefined;
  /** Counts a connection as one of a node. @returns false if nodes have too many */
  admitNode(connection: HttpConnection<Certified>): boolean;
  /** Something else uses the connection now. */
  release(connection: HttpConnection<Certified>): void;
  /** @returns call this when the call has ended */
  beginCall(connection: HttpConnection<Certified>): () => void;
  /** Closes idle connections now, and others after their last call. */
  drain(): void;
  readonly isDraining: boolean;
  /** Closes all connections immediately. */
  destroy(): void;
  /** Resolves when there is no connection left. */
  closed(): Promise<void>;
}

/** @param onOverload a connection was refused or closed because of the limit */
export function createHttpConnections<Certified>(
  limits: ConnectionLimits,
  onOverload: (address: string | undefined) => void,
): HttpConnections<Certified> {
  type Connection = HttpConnection<Certified>;
  /** The one that has been idle for longest comes first. */
  const connections = new Set<Connection>();
  const emptied: (() => void)[] = [];
  let nodeConnections = 0;
  let isDraining = false;

  function release(connection: Connection): void {
    clearTimeout(connection.timer);
    if (!connections.delete(connection)) return;
    if (connection.isNode) nodeConnections--;
    if (connections.size === 0) for (const resolve of emptied.splice(0)) resolve();
  }

  function refuse({ socket, address }: Pick<Connection, "socket" | "address">): void {
    onOverload(address);
    socket.destroy();
  }

  /** Otherwise, clients that only hold connections could lock out all others. */
  function makeRoom(): boolean {
    if (connections.size - nodeConnections < limits.maximumConnections) return true;
    const victim = chooseVictim(
      [...connections].filter(({ isNode }) => !isNode),
      limits.maximumConnections,
    );
    if (victim === undefined) return false;
    refuse(victim);
    release(victim);
    return true;
  }

  function endCall(connection: Connection): void {
    connection.activeCalls--;
    if (connection.activeCalls > 0) return;
    if (connections.delete(connection)) connections.add(connection);
    const { socket, session } = connection;
    if (isDraining && session === undefined) socket.end(() => socket.destroy());
    else closeAfter(connection, limits.idleTimeoutMs);
  }

  return {
    open(socket, address) {
      if (isDraining) {
        socket.destroy();
        return undefined;
      }
      if (!makeRoom()) {
        refuse({ socket, address });
        return undefined;
      }
      const holder: ConnectionHolder = { kind: address === undefined ? "owner" : "stranger" };
      const connection: Connection = { address, holder, socket, isNode: false, activeCalls: 0 };
      connections.add(connection);
      socket.once("close", () => release(connection));
      closeAfter(connection, limits.headerTimeoutMs);
      return connection;
    },
    admitNode(connection) {
      if (nodeConnections >= limits.maximumNodeConnections) {
        refuse(connection);
        return false;
      }
      connection.isNode = true;
      nodeConnections++;
      return true;
    },
    release,
    beginCall(connection) {
      connection.activeCalls++;
      clearTimeout(connection.timer);
      return () => endCall(connection);
    },
    drain() {
      isDraining = true;
      for (const { socket, session, activeCalls } of connections) {
        if (session !== undefined) session.close();
        else if (activeCalls === 0) socket.destroy();
      }
    },
    get isDraining() {
      return isDraining;
    },
    destroy() {
      isDraining = true;
      for (const { socket, session } of connections) {
        session?.destroy();
        socket.destroy();
      }
    },
    closed() {
      if (connections.size === 0) return Promise.resolve();
      return new Promise((resolve) => void emptied.push(resolve));
    },
  };
}

function closeAfter(connection: HttpConnection<unknown>, timeoutMs: number): void {
  clearTimeout(connection.timer);
  if (connection.socket.destroyed) return;
  connection.timer = setTimeout(() => connection.socket.destroy(), timeoutMs);
  connection.timer.unref();
}

/**
 * A busy connection can give way too, because a caller that reads no answers stays busy for as long as it likes.
 * @param connections the one that has been idle for longest comes first
 */
function chooseVictim<T extends HttpConnection<unknown>>(connections: readonly T[], maximum: number): T | undefined {
  const strangers = connections.filter(({ holder }) => holder.kind === "stranger");
  const known = connections.filter(
    ({ holder, activeCalls }) => holder.kind === "user" || (holder.kind === "owner" && activeCalls === 0),
  );
  const largest =
    strangers.length >= maximum * STRANGERS_CONNECTIONS || known.length === 0
      ? itemsOfLargestHolder(strangers, ({ address }) => holderOfAddress(address))
      : itemsOfLargestHolder(known, ({ holder }) => nameOfHolder(holder));
  return largest.find(({ activeCalls }) => activeCalls === 0) ?? largest[0];
}

/** All strangers have one name. */
export function nameOfHolder(holder: ConnectionHolder): string {
  return holder.kind === "user" ? `user ${holder.name}` : holder.kind;
}
