/**
 * Connects the store client of one server to the consensus member of another, for as long as its own member does not
 * serve. Each connection is a separate TLS connection to the API's port, with its own protocol (ALPN):
 *
 *   store client ─► socket of the relay ═══ TLS ═══► target ─► client socket of that server's member
 *
 * The store looks the same through every member, so nothing else on the node changes. Only nodes to which the leader
 * gave a member may connect, because they have had a copy of the store. The leader of the control loops is elected
 * through its own member only, because it changes the consensus through it.
 */
import { once } from "node:events";
import { mkdir, rm } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { dirname } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { acceptTunnels, joinEnds, localEnd, tunnelEnd, type TunnelListener } from "./tunnel.ts";

const STORE_TUNNEL_PROTOCOL = "blixard-store";

/** One client has few connections. More of them are a fault. */
const MAXIMUM_CONNECTIONS = 64;
const RECHECK_MS = 1_000;

export interface OtherServer {
  readonly id: string;
  /** `host:port` of its API. */
  readonly address: string;
}

export interface StoreRelayOptions {
  /** Its directory is created, and only the owner may enter it. */
  readonly socketPath: string;
  readonly peers: Pick<PeerConnections, "openTunnel">;
  readonly servers: () => readonly OtherServer[];
}

export interface StoreRelay {
  /** The server that connections lead to. Undefined: there is no other server. */
  readonly server: OtherServer | undefined;
  readonly hasConnections: boolean;
  /** Uses the next server. Open connections end. */
  turn(): void;
  stop(): Promise<void>;
}

/** @throws Error if it cannot listen */
export async function startStoreRelay({ socketPath, peers, servers }: StoreRelayOptions): Promise<StoreRelay> {
  const open = new Set<() => void>();
  let turns = 0;

  function currentServer(): OtherServer | undefined {
    const all = servers();
    return all[turns % Math.max(1, all.length)];
  }

  function accept(client: Socket): void {
    const server = currentServer();
    const near = localEnd(client);
    client.on("error", () => undefined);
    if (server === undefined || open.size >= MAXIMUM_CONNECTIONS) {
      near.reset();
      return;
    }
    const { encrypted, raw } = peers.openTunnel(server, STORE_TUNNEL_PROTOCOL);
    open.add(near.reset);
    client.once("close", () => open.delete(near.reset));
    joinEnds(near, tunnelEnd(encrypted, raw));
  }

  function resetAll(): void {
    for (const reset of open) reset();
  }

  await mkdir(dirname(socketPath), { recursive: true, mode: 0o700 });
  await rm(socketPath, { force: true });
  const listener = createServer({ allowHalfOpen: true, pauseOnConnect: true }, accept);
  await once(listener.listen(socketPath), "listening");
  // A later error must not end the daemon.
  listener.on("error", () => undefined);
  return {
    get server() {
      return currentServer();
    },
    get hasConnections() {
      return open.size > 0;
    },
    turn() {
      turns++;
      resetAll();
    },
    async stop() {
      const closed = new Promise((resolve) => listener.close(resolve));
      resetAll();
      await closed;
    },
  };
}

export interface StoreTargetOptions {
  /** Client socket of this node's member. */
  readonly memberSocketPath: string;
  /** Other nodes must not reach the store. */
  readonly isServer: (nodeId: string) => boolean;
}

export function createStoreTarget({ memberSocketPath, isServer }: StoreTargetOptions): TunnelListener {
  return acceptTunnels({
    protocol: STORE_TUNNEL_PROTOCOL,
    maximumConnections: MAXIMUM_CONNECTIONS,
    async open(_encrypted, nodeId) {
      if (!isServer(nodeId)) throw new BlixardError("PERMISSION_DENIED", "only servers may use the store");
      const member = localEnd(connect({ path: memberSocketPath, allowHalfOpen: true }));
      // A former server could otherwise keep its tunnel forever. No event says when its time is over.
      const timer = setInterval(() => isServer(nodeId) || member.reset(), RECHECK_MS).unref();
      member.socket.once("close", () => clearInterval(timer));
      return member;
    },
  });
}
