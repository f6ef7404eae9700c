/**
 * The connections of one listener: how many there may be, and how long each may be idle. When there are too many, the
 * largest holder gives one up: an address of strangers, or else a user.
 */
import type { Http2Session } from "node:http2";
import type { Duplex } from "node:stream";
import { createShares, holderOfAddress, itemsOfLargestHolder } from "#base/shares.ts";
import type { CertifiedPeer } from "./tls-front.ts";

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

/** One node gets this part of the connections of nodes. With half of them, it would leave too few for a thousand others. */
export const NODE_PART = 1 / 16;

export interface HttpConnection {
  /** Undefined if it is not a TCP connection. */
  readonly address: string | undefined;
  holder: ConnectionHolder;
  /** The encrypted connection after a handshake. */
  socket: Duplex;
  /** Identity of the TLS client. Undefined without TLS. */
  certified?: CertifiedPeer;
  session?: Http2Session;
  /** Only the connections of nodes have one. */
  nodeSlot?: Disposable | undefined;
  activeCalls: number;
  timer?: NodeJS.Timeout;
}

export type HttpConnections = ReturnType<typeof createHttpConnections>;

/** @param onOverload a connection was refused or closed because of the limit */
export function createHttpConnections(limits: ConnectionLimits, onOverload: (address: string | undefined) => void) {
  /** The one that has been idle for longest comes first. */
  const connections = new Set<HttpConnection>();
  const emptied: (() => void)[] = [];
  const nodeShares = createShares(limits.maximumNodeConnections, limits.maximumNodeConnections * NODE_PART);
  let nodeConnections = 0;
  let isDraining = false;

  function release(connection: HttpConnection): void {
    clearTimeout(connection.timer);
    if (!connections.delete(connection)) return;
    if (connection.nodeSlot !== undefined) nodeConnections--;
    connection.nodeSlot?.[Symbol.dispose]();
    if (connections.size === 0) for (const resolve of emptied.splice(0)) resolve();
  }

  function refuse({ socket, address }: Pick<HttpConnection, "socket" | "address">): void {
    onOverload(address);
    socket.destroy();
  }

  /** Otherwise, clients that only hold connections could lock out all others. */
  function makeRoom(): boolean {
    if (connections.size - nodeConnections < limits.maximumConnections) return true;
    const others = [...connections].filter(({ nodeSlot }) => nodeSlot === undefined);
    const victim = chooseVictim(others, limits.maximumConnections);
    if (victim === undefined) return false;
    refuse(victim);
    release(victim);
    return true;
  }

  function endCall(connection: HttpConnection): void {
    connection.activeCalls--;
    if (connection.activeCalls > 0) return;
    if (connections.delete(connection)) connections.add(connection);
    const { socket, session } = connection;
    if (isDraining && session === undefined) socket.end(() => socket.destroy());
    else closeAfter(connection, limits.idleTimeoutMs);
  }

  return {
    /** Undefined if the connection was refused. */
    open(socket: Duplex, address: string | undefined): HttpConnection | undefined {
      if (isDraining) {
        socket.destroy();
        return undefined;
      }
      if (!makeRoom()) {
        refuse({ socket, address });
        return undefined;
      }
      const holder: ConnectionHolder = { kind: address === undefined ? "owner" : "stranger" };
      const connection: HttpConnection = { address, holder, socket, activeCalls: 0 };
      connections.add(connection);
      socket.once("close", () => release(connection));
      closeAfter(connection, limits.headerTimeoutMs);
      return connection;
    },
    /** Counts a connection as one of a node. @returns false if that node has its share already */
    admitNode(connection: HttpConnection, nodeId: string): boolean {
      if (!connections.has(connection)) return false;
      connection.nodeSlot = nodeShares.take(nodeId);
      if (connection.nodeSlot === undefined) {
        refuse(connection);
        return false;
      }
      nodeConnections++;
      return true;
    },
    /** Something else uses the connection now. */
    release,
    /** @returns call this when the call has ended */
    beginCall(connection: HttpConnection): () => void {
      connection.activeCalls++;
      clearTimeout(connection.timer);
      return () => endCall(connection);
    },
    /** Closes idle connections now, and others after their last call. */
    drain(): void {
      isDraining = true;
      for (const { socket, session, activeCalls } of connections) {
        if (session !== undefined) session.close();
        else if (activeCalls === 0) socket.destroy();
      }
    },
    isDraining: () => isDraining,
    destroy() {
      isDraining = true;
      for (const { socket, session } of connections) {
        session?.destroy();
        // A session ends in a later turn (`late-destroy.ts`), and needs its socket to tell the caller.
        if (session === undefined) socket.destroy();
        else setImmediate(() => socket.destroy());
      }
    },
    /** Resolves when there is no connection left. */
    closed(): Promise<void> {
      if (connections.size === 0) return Promise.resolve();
      return new Promise((resolve) => void emptied.push(resolve));
    },
  };
}

function closeAfter(connection: HttpConnection, timeoutMs: number): void {
  clearTimeout(connection.timer);
  if (connection.socket.destroyed) return;
  connection.timer = setTimeout(() => connection.socket.destroy(), timeoutMs);
  connection.timer.unref();
}

/**
 * A busy connection can give way too, because a caller that reads no answers stays busy for as long as it likes.
 * @param connections the one that has been idle for longest comes first
 */
function chooseVictim(connections: readonly HttpConnection[], maximum: number): HttpConnection | undefined {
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
