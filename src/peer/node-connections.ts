/**
 * A node has one set of connections for each kind of peer. Everybody who can divert traffic can answer at any address,
 * so the caller says whom it needs, and the cluster says whether an agent's key still counts.
 */
import { unlessThrown } from "#base/errors.ts";
import type { CheckedKeys } from "#trust/checked-keys.ts";
import {
  type AgentCheck,
  createPeerConnections,
  type PeerConnections,
  type PeerConnectionsOptions,
} from "./peer-connections.ts";

export interface NodeConnections {
  /** They lead to present nodes of the cluster. */
  readonly peers: PeerConnections;
  readonly toServers: PeerConnections;
  /** They may also lead to removed nodes. Only for calls that tell nothing, and whose answers are not trusted. */
  readonly toStrangers: PeerConnections;
}

export function createNodeConnections(
  options: Omit<PeerConnectionsOptions, "agents">,
  identify: CheckedKeys["identify"],
): NodeConnections {
  const checkOf = (needsServer: boolean): AgentCheck => ({
    needsServer,
    judge(certificate) {
      const holder = identify(certificate);
      return {
        pending: () => holder.pendingCheck?.(needsServer),
        isAccepted() {
          const principal = unlessThrown(() => holder.principal());
          return principal?.kind === "node" && (!needsServer || principal.isServer === true);
        },
      };
    },
  });
  return {
    peers: createPeerConnections({ ...options, agents: checkOf(false) }),
    toServers: createPeerConnections({ ...options, agents: checkOf(true) }),
    toStrangers: createPeerConnections(options),
  };
}
