/** Formats the cluster's texts for the terminal and the browser. */
import type { ClusterMember, ControlLoop, GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ETCD_FIX } from "#model/cluster/etcd-version.ts";

/** A new server that has not reported yet. Undefined if another one is missing, too. */
export function joiningServer({ members }: GetClusterStatusResponse): ClusterMember | undefined {
  const [missing, ...others] = members.filter(({ healthy, learner }) => !healthy && !learner);
  return missing?.reportTime === undefined && others.length === 0 ? missing : undefined;
}

/** Describes how many servers may fail, and how to tolerate more. */
export function toleranceText(status: GetClusterStatusResponse): string {
  const { storeKind, toleratedLosses, nodeCount, members, storeError } = status;
  if (storeError !== "") return `unknown: ${storeError}`;
  if (storeKind === "external") return "as many failures as the external etcd; its own tools show how many";
  const joining = joiningServer(status);
  if (toleratedLosses <= 0 && joining !== undefined) {
    const { nodeId } = joining;
    const waiting = toleratedLosses < 0 ? ", and changes wait for it" : "";
    return `no loss yet: ${nodeId} becomes a server${waiting}. If this takes more than a minute, start ${nodeId} again`;
  }
  if (toleratedLosses < 0)
    return "nothing: the quorum is lost, and changes fail. Start the missing servers. Only if they are lost for good, see `blixard cluster recover`";
  if (toleratedLosses > 0) return `the loss of ${toleratedLosses === 1 ? "1 server" : `${toleratedLosses} servers`}`;
  if (members.filter(({ learner }) => !learner).length > 2)
    return "no further loss: a server is missing; `blixard cluster members` shows which";
  if (nodeCount < 3)
    return `no loss: ${nodeCount === 2 ? "two nodes are" : "one node is"} not fault tolerant; three are`;
  if (Object.keys(status.etcdProblems).length > 0)
    return "no loss: three servers are needed, and some nodes lack a suitable etcd";
  return "no loss yet: three servers are needed. Nodes become servers by themselves, unless they are down, cordoned, drained or removed by `blixard cluster remove`";
}

/** Nodes with the same reason share one text, because a large cluster can have hundreds. */
export function etcdProblemTexts({ etcdProblems }: GetClusterStatusResponse) {
  const groups = Map.groupBy(Object.keys(etcdProblems).toSorted(), (nodeId) => etcdProblems[nodeId]);
  return Array.from(groups, ([problem, nodeIds]) => {
    const names = `${nodeIds.slice(0, 3).join(", ")}${nodeIds.length > 3 ? ` and ${nodeIds.length - 3} more` : ""}`;
    const title = `${names} cannot become ${nodeIds.length === 1 ? "a server" : "servers"}`;
    return { title, reason: `${problem}. ${ETCD_FIX}` };
  });
}

/** The store elects its own leader, which the table of servers shows. Often, both are the same node. */
export function leaderText({ leaderNodeId, members }: GetClusterStatusResponse): string {
  if (leaderNodeId === "") return "none";
  const storeLeader = members.find(({ leader }) => leader)?.nodeId || leaderNodeId;
  if (storeLeader === leaderNodeId) return leaderNodeId;
  return `${leaderNodeId} for VMs and nodes, ${storeLeader} for the store`;
}

export function changesText(changes: ControlLoop["changes"]): string {
  const texts = Object.entries(changes).map(([what, count]) => `${count} ${what}`);
  return texts.length === 0 ? "nothing to do" : texts.join(", ");
}

/** The members of an external etcd belong to no node. */
export function memberName({ nodeId, name, memberId }: ClusterMember): string {
  return nodeId || name || memberId;
}

export function memberRole({ leader, learner }: ClusterMember): string {
  return leader ? "leader" : learner ? "learner" : "follower";
}

export function memberHealth({ healthy, alarms }: ClusterMember): string {
  return healthy ? "healthy" : ["unhealthy", ...alarms].join(" ");
}

/** @param nodeIds of removed nodes that were servers; at least one */
export function removedServersText(nodeIds: readonly string[]): string {
  const was = nodeIds.length === 1 ? "was a server, so its disk has" : "were servers, so their disks have";
  return `${nodeIds.join(", ")} ${was} the keys of the cluster's certificate authorities. To make those keys useless, run \`blixard cluster replace-authorities\`. For a stolen machine, follow docs/how-to/stolen-machine.md.`;
}
