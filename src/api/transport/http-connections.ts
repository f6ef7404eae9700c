/**
 * The connections of one listener: how many there may be, and how long each may be idle. A connection without a call
 * gives way to a new one.
 */
import type { Http2Session } from "node:http2";
import type { Duplex } from "node:stream";

export interface ConnectionLimits {
  /** Without those of nodes. A new connection replaces the one that has been idle for longest. */
  readonly maximumConnections: number;
  /** Connections of the cluster's nodes, each of which keeps one open. */
  readonly maximumNodeConnections: number;
  /** Maximum time from accepting a connection to the end of the first request's headers. */
  readonly headerTimeoutMs: number;
  /** Maximum time from the end of the last call to the end of the next one's headers. */
  readonly idleTimeoutMs: number;
}

export interface HttpConnection<Certified> {
  /** The encrypted connection after a handshake. */
  socket: Duplex;
  /** Identity of the TLS client. Undefined without TLS. */
  certified: Certified | undefined;
  session: Http2Session | undefined;
  isNode: boolean;
  activeCalls: number;
  timer: NodeJS.Timeout | undefined;
}

export interface HttpConnections<Certified> {
  /** Undefined if the connection was refused. */
  open(socket: Duplex): HttpConnection<Certified> | undefined;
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
  onOverload: () => void,
): HttpConnections<Certified> {
  type Connection = HttpConnection<Certified>;
  /** The one that has been idle for longest comes first. */
  const connections = new Set<Connection>();
  const emptied: (() => void)[] = [];
  let nodeConnections = 0;
  let isDraining = false;

  function arm(connection: Connection, timeoutMs: number): void {
    clearTimeout(connection.timer);
    if (connection.socket.destroyed) return;
    connection.timer = setTimeout(() => connection.socket.destroy(), timeoutMs);
    connection.timer.unref();
  }

  function release(connection: Connection): void {
    clearTimeout(connection.timer);
    if (!connections.delete(connection)) return;
    if (connection.isNode) nodeConnections--;
    if (connections.size === 0) for (const resolve of emptied.splice(0)) resolve();
  }

  function refuse(socket: Duplex): void {
    onOverload();
    socket.destroy();
  }

  /** Otherwise, clients that only hold connections could lock out all others. */
  function makeRoom(): boolean {
    if (connections.size - nodeConnections < limits.maximumConnections) return true;
    const idle = connections.values().find(({ activeCalls, isNode }) => activeCalls === 0 && !isNode);
    if (idle === undefined) return false;
    refuse(idle.socket);
    release(idle);
    return true;
  }

  function endCall(connection: Connection): void {
    connection.activeCalls--;
    if (connection.activeCalls > 0) return;
    if (connections.delete(connection)) connections.add(connection);
    const { socket, session } = connection;
    if (isDraining && session === undefined) socket.end(() => socket.destroy());
    else arm(connection, limits.idleTimeoutMs);
  }

  return {
    open(socket) {
      if (isDraining || !makeRoom()) {
        refuse(socket);
        return undefined;
      }
      const connection: Connection = {
        socket,
        certified: undefined,
        session: undefined,
        isNode: false,
        activeCalls: 0,
        timer: undefined,
      };
      connections.add(connection);
      socket.once("close", () => release(connection));
      arm(connection, limits.headerTimeoutMs);
      return connection;
    },
    admitNode(connection) {
      if (nodeConnections >= limits.maximumNodeConnections) {
        refuse(connection.socket);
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
