/**
 * Limits the number of connections, in total and per client. Connections count from the first packet, including those
 * in a TLS handshake. A new connection replaces one of the client that has most. Otherwise, clients that only hold
 * connections, or read no answers, could lock out all others.
 */
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { holderOfAddress, itemsOfLargestHolder } from "#base/shares.ts";

export interface ConnectionLimits {
  readonly maximumConnections: number;
  readonly maximumConnectionsPerClient: number;
}

export interface Connections {
  /** Closes all connections, including those in a handshake. */
  destroyAll(): void;
}

interface Connection {
  readonly socket: Socket;
  readonly client: string;
  activeRequests: number;
}

/** `onClosed` is called when a connection was closed because of a limit. */
export function limitConnections(server: Server, limits: ConnectionLimits, onClosed: () => void): Connections {
  /** The one that has been idle for longest comes first. */
  const connections = new Map<string, Connection>();

  function makeRoom(among: readonly Connection[], maximum: number, newcomer: string): boolean {
    if (among.length < maximum) return true;
    const largest = itemsOfLargestHolder(among, ({ client }) => client);
    const victim =
      largest.find(({ activeRequests }) => activeRequests === 0) ?? largest.find(({ client }) => client !== newcomer);
    if (victim === undefined) return false;
    connections.delete(nameOf(victim.socket));
    close(victim.socket);
    return true;
  }

  function close(socket: Socket): void {
    socket.destroy();
    onClosed();
  }

  server.on("connection", (socket: Socket) => {
    const name = nameOf(socket);
    const client = holderOfAddress(socket.remoteAddress);
    const ofClient = [...connections.values()].filter((connection) => connection.client === client);
    const hasRoom =
      makeRoom(ofClient, limits.maximumConnectionsPerClient, client) &&
      makeRoom([...connections.values()], limits.maximumConnections, client);
    if (!hasRoom) {
      close(socket);
      return;
    }
    connections.set(name, { socket, client, activeRequests: 0 });
    socket.once("close", () => {
      if (connections.get(name)?.socket === socket) connections.delete(name);
    });
  });
  server.on("request", ({ socket }: IncomingMessage, response: ServerResponse) => {
    const name = nameOf(socket);
    const connection = connections.get(name);
    if (connection === undefined) return;
    connection.activeRequests++;
    response.once("close", () => {
      connection.activeRequests--;
      if (connections.delete(name)) connections.set(name, connection);
    });
  });
  return {
    destroyAll() {
      for (const { socket } of connections.values()) socket.destroy();
    },
  };
}

/** The same for an encrypted connection and the TCP connection below it. */
function nameOf({ remoteAddress, remotePort }: Pick<Socket, "remoteAddress" | "remotePort">): string {
  return `${remoteAddress} ${remotePort}`;
}
