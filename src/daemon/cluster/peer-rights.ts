/**
 * Decides what other nodes may fetch from this one or send to it. It follows from what the servers have told this node.
 */
import type { Agent } from "#agent/agent.ts";
import type { PeerRights } from "#api/ports.ts";
import { needsChunk } from "#control/access/node-rights.ts";
import type { ServerLink } from "./server-link.ts";

export function createPeerRights(link: Pick<ServerLink, "server">, agent: Pick<Agent, "vms">): PeerRights {
  return {
    needsChunk: (nodeId, sha256) => link.server !== undefined && needsChunk(link.server.view(), nodeId, sha256),
    sendsGuest: (nodeId, vmId) =>
      agent.vms.find((vm) => vm.vmId === vmId)?.assignment?.migration?.fromNodeId === nodeId,
  };
}
