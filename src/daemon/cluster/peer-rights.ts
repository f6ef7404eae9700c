/**
 * Decides what other nodes may fetch from this one or send to it. It follows from what the servers have told this node.
 */
import type { Agent } from "#agent/agent.ts";
import type { PeerRights } from "#api/ports.ts";
import { needsChunk } from "#control/access/node-rights.ts";
import type { ServerLink } from "./server-link.ts";

export function createPeerRights(
  link: Pick<ServerLink, "server" | "controlPlane">,
  agent: Pick<Agent, "vms">,
): PeerRights {
  const assignmentOf = (vmId: string) => agent.vms.find((vm) => vm.vmId === vmId)?.assignment;
  const sendsGuest = (nodeId: string, vmId: string): boolean => assignmentOf(vmId)?.migration?.fromNodeId === nodeId;
  return {
    needsChunk: (nodeId, sha256) => link.server !== undefined && needsChunk(link.server.view(), nodeId, sha256),
    sendsGuest,
    async hasLog(nodeId, vmId) {
      // The node of a copy gets new output every second, also while no server answers.
      if (sendsGuest(nodeId, vmId) || assignmentOf(vmId)?.diskCopy?.fromNodeId === nodeId) return true;
      return (await link.controlPlane.findLogDestination(vmId, nodeId)).kind !== "discard";
    },
  };
}
