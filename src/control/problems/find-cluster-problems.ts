/** Finds what the store says about the cluster and the nodes that answer. Pure. */
import { ETCD_FIX } from "#model/cluster/etcd-version.ts";
import type { Node } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { removedServersText } from "#view/cluster-texts.ts";
import { someNames } from "#view/counts.ts";
import { nodePath } from "#view/paths.ts";
import { createEtcdCheck } from "../cluster/voter-nodes.ts";
import { type Finding, grace, NAMED, sentences, sharedWarning, type Survey, THE_CLUSTER } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";

export function findClusterProblems(survey: Survey): readonly Finding[] {
  const { view } = survey;
  const joining = view.nodeKeys.keys().filter((id) => !view.registrations.has(id));
  return [...findKeys(survey), ...findUnsuitableEtcd(survey), ...joining.map(ofJoiningNode)];
}

function findKeys({ view }: Survey): readonly Finding[] {
  const nodeIds = [...new Set(view.authorities.removedServers.map(({ nodeId }) => nodeId))];
  if (nodeIds.length === 0) return [];
  const [reason = "", ...advice] = removedServersText(nodeIds).split(/(?<=\.) /);
  return [
    {
      kind: "cluster_warning",
      project: OF_CLUSTER,
      subject: THE_CLUSTER,
      severity: "warning",
      title: "A removed node has the cluster's keys",
      reason,
      advice: advice.join(" "),
      path: "/cluster",
      graceMs: grace.usualMs,
    },
  ];
}

/** These nodes are one problem, because a large cluster can have hundreds. */
function findUnsuitableEtcd({ view }: Survey): readonly Finding[] {
  const problemOf = createEtcdCheck(view);
  const unsuitable = view.nodes().filter((node) => problemOf(node) !== undefined);
  const [first] = unsuitable;
  if (first === undefined) return [];
  const names = unsuitable.map(({ id }) => id).toSorted();
  return [
    {
      kind: "cluster_warning",
      project: OF_CLUSTER,
      subject: { kind: "node", name: "" },
      severity: "warning",
      title: `${someNames(names, NAMED)} cannot become ${names.length === 1 ? "a server" : "servers"}`,
      reason: `${first.id}: ${problemOf(first)}`,
      advice: ETCD_FIX,
      path: "/cluster",
      graceMs: grace.usualMs,
    },
  ];
}

function ofJoiningNode(id: string): Finding {
  return {
    ...warningOfNode(id),
    title: `${id} has not joined yet`,
    reason: "It has used its token, but its daemon has never registered",
    advice: `Start its daemon, or run \`blixard node remove ${id}\`.`,
    graceMs: grace.inProgressMs,
  };
}

/** A machine that has one defect often has several, so they are one problem. @param measured what the leader has seen */
export function findNodeWarning(node: Node, measured: readonly string[]): readonly Finding[] {
  if (node.removed || !isAnswering(node)) return [];
  const texts = [...(node.lacksKvm === true ? [`KVM does not work: ${node.acceleratorReason}`] : []), ...measured];
  if (texts.length === 0) return [];
  return [
    {
      ...warningOfNode(node.id),
      title: `${node.id} needs attention`,
      reason: sentences(...texts),
      sharedCause: sharedWarning(sentences(...texts)),
      advice: "`blixard node doctor` on that machine checks it, and suggests a fix.",
      graceMs: 2 * grace.usualMs,
    },
  ];
}

function warningOfNode(name: string) {
  const subject = { kind: "node", name };
  return { kind: "node_warning", project: OF_CLUSTER, subject, severity: "warning", path: nodePath(name) } as const;
}
