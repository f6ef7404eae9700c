/** Says which nodes may be servers, and why the etcd of a node rules it out. Pure. */
import {
  canJoin,
  clusterVersionOf,
  type EtcdVersion,
  formatEtcdVersion,
  parseEtcdVersion,
} from "#model/cluster/etcd-version.ts";
import type { Node } from "#model/cluster/node.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { VoterNode } from "./plan-voters.ts";

type VotersView = Pick<StoreView, "node" | "nodes" | "serverParts" | "memberReports" | "policy" | "nodeKeys">;

/** A removed node has left, also while lost VMs keep its record. Otherwise, its member would still get all data. */
export function voterNodesOf(view: VotersView): readonly VoterNode[] {
  const present = view.nodes().filter(({ removed }) => !removed);
  const etcdProblemOf = compareWithMembers(view, []);
  return present.map((node) => {
    const { id, alive, cordoned, server, peerUrl } = node;
    const part = view.serverParts.get(id)?.value;
    const memberVersion = memberVersionOf(view, id);
    const isSuitable = memberVersion !== undefined || etcdProblemOf(node) === undefined;
    return {
      id,
      alive,
      cordoned,
      server,
      peerUrl: isWilling(view, node) && isSuitable ? peerUrl : undefined,
      etcdVersion: memberVersion ?? parseEtcdVersion(node.etcdVersion ?? ""),
      joinTimeMs: view.nodeKeys.get(id)?.joinTimeMs,
      givenUpTimeMs: part?.invitation === undefined ? part?.changeTimeMs : undefined,
    };
  });
}

/** Says why a node's etcd keeps it from becoming a server, or returns undefined. */
type EtcdCheck = (node: Node) => string | undefined;

/**
 * Also explains why a node cannot start the member that it has, or cannot replace servers that are down. `voterNodesOf`
 * leaves both out, because the number of voters must not change while a server is away for a moment.
 */
export function createEtcdCheck(view: VotersView): EtcdCheck {
  const down = [...view.memberReports.keys()].filter((id) => memberVersionOf(view, id) && !view.node(id)?.alive);
  const [now, later] = [compareWithMembers(view, []), compareWithMembers(view, down)];
  return (node) => now(node) ?? later(node);
}

function compareWithMembers(view: VotersView, exceptIds: readonly string[]): EtcdCheck {
  const ids = [...view.memberReports.keys()].filter((id) => !exceptIds.includes(id));
  const cluster = clusterVersionOf(ids.map((id) => memberVersionOf(view, id)));
  const without = exceptIds.length === 0 ? "" : `without ${exceptIds.join(" and ")}, `;
  return (node) => {
    if (!isWilling(view, node) || node.server || exceptIds.includes(node.id)) return undefined;
    if (node.etcdVersion === "") return "etcd is missing or too old";
    const version = parseEtcdVersion(node.etcdVersion ?? "");
    if (version === undefined || cluster === undefined || canJoin(version, cluster)) return undefined;
    const { major, minor } = cluster;
    return `etcd ${formatEtcdVersion(version)} is installed, but ${without}the cluster needs ${major}.${minor} or ${major}.${minor + 1}`;
  };
}

function isWilling(view: VotersView, { id, peerUrl, removed }: Node): boolean {
  return peerUrl !== undefined && !removed && view.policy(id)?.barredFromConsensus !== true;
}

/** A member that runs may be older than the program that is installed. Undefined: the node has none that has run. */
function memberVersionOf({ memberReports, serverParts }: VotersView, nodeId: string): EtcdVersion | undefined {
  const report = memberReports.get(nodeId);
  const isCurrent = report !== undefined && report.memberId === serverParts.get(nodeId)?.value.invitation?.memberId;
  return isCurrent ? parseEtcdVersion(report.version) : undefined;
}
