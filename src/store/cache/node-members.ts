/**
 * Determines the node of each consensus member, from the leader's decisions, the members' reports and their addresses.
 */
import type { Node } from "#model/cluster/node.ts";
import type { ConsensusMember } from "../kv/consensus.ts";
import type { StoreView } from "./store-view.ts";

export interface NodeMember extends ConsensusMember {
  /** Undefined if the node is unknown. */
  readonly nodeId: string | undefined;
}

export function assignNodes(
  view: Pick<StoreView, "nodes" | "memberReports" | "serverParts" | "policy">,
  members: readonly ConsensusMember[],
  ownNodeId: string,
): readonly NodeMember[] {
  const nodeIds = new Map<string, string>();
  const nodeIdsByUrl = new Map<string, string | undefined>();
  // A node names its address itself. It must not get the member of another one by naming the same address.
  for (const { id, peerUrl } of view.nodes()) {
    const mayVote = view.policy(id)?.barredFromConsensus !== true;
    if (peerUrl !== undefined && mayVote) nodeIdsByUrl.set(peerUrl, nodeIdsByUrl.has(peerUrl) ? undefined : id);
  }
  for (const { nodeId, memberId } of view.memberReports.values()) nodeIds.set(memberId, nodeId);
  for (const { value } of view.serverParts.values()) {
    if (value.invitation !== undefined) nodeIds.set(value.invitation.memberId, value.nodeId);
  }
  return members.map((member) => ({
    ...member,
    nodeId: member.own ? ownNodeId : (nodeIds.get(member.id) ?? nodeIdsByUrl.get(member.peerUrl)),
  }));
}

/** Undefined until the leader has stored it. */
export function nodeIdOfMember(view: Pick<StoreView, "serverParts">, memberId: string): string | undefined {
  for (const { value } of view.serverParts.values()) if (value.invitation?.memberId === memberId) return value.nodeId;
  return undefined;
}

export function nodeIdsWithMember(view: Pick<StoreView, "serverParts">): readonly string[] {
  return [...view.serverParts].flatMap(([nodeId, { value }]) => (value.invitation === undefined ? [] : [nodeId]));
}

/** Returns the server without which nothing can be decided. An external store has no members on the nodes. */
export function onlyServerOf(view: Pick<StoreView, "serverParts" | "nodes">): string | undefined {
  const members = nodeIdsWithMember(view);
  const isServer = ({ server, removed }: Node): boolean => server && !removed;
  const ids = members.length > 0 ? members : view.nodes().flatMap((node) => (isServer(node) ? node.id : []));
  return ids.length === 1 ? ids[0] : undefined;
}

/** A cluster of two nodes with one server. `control/moves/plan-return-to-server.ts` explains its rules. */
export interface NodePair {
  readonly serverId: string;
  readonly agentId: string;
}

export function nodePairOf(view: Pick<StoreView, "serverParts" | "nodes">): NodePair | undefined {
  const present = view
    .nodes()
    .values()
    .filter(({ removed }) => !removed);
  const [one, other, third] = present.map(({ id }) => id);
  if (one === undefined || other === undefined || third !== undefined) return undefined;
  const serverId = onlyServerOf(view);
  if (serverId === one) return { serverId, agentId: other };
  return serverId === other ? { serverId, agentId: one } : undefined;
}
