/** Lists the problems that need attention, with their reasons, the most urgent first. Pure. */
import type { GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { Node } from "#gen/api/blixard/v1/node_pb.ts";
import { type Vm, type VmTrouble, VmTroubleKind } from "#gen/api/blixard/v1/vm_pb.ts";
import { etcdProblemTexts, joiningServer, toleranceText } from "./cluster-texts.ts";
import { countText } from "./counts.ts";
import { clockText, hasWrongClock, healthOf } from "./node-texts.ts";
import { nodePath, vmPath } from "./paths.ts";
import { timestampMs } from "./time.ts";
import { allVms, formatSelection, WITH_PROBLEMS } from "./vm-selection.ts";
import { scrubText, stateName } from "./vm-texts.ts";

export interface Problem {
  /** Stays the same while the problem does. */
  readonly id: string;
  /** Something does not work, or something waits or is at risk. */
  readonly severity: "failure" | "warning";
  readonly title: string;
  readonly reason: string;
  /** Page with more about it. */
  readonly path?: string;
  readonly sinceMs?: number | undefined;
}

export interface Observed {
  readonly troubles: readonly VmTrouble[];
  readonly nodes: readonly Node[];
  readonly cluster: GetClusterStatusResponse | undefined;
}

export function listProblems({ troubles, nodes, cluster }: Observed): readonly Problem[] {
  const all = [
    ...(cluster === undefined ? [] : clusterProblems(cluster)),
    ...nodeProblems(nodes),
    ...troubles.flatMap(vmProblem),
  ];
  const { failure = [], warning = [] } = Object.groupBy(all, ({ severity }) => severity);
  return [...failure, ...warning];
}

function clusterProblems(cluster: GetClusterStatusResponse): readonly Problem[] {
  const { leaderNodeId, members, storeError, storeKind, toleratedLosses } = cluster;
  const problems: Problem[] = [];
  const add = (id: string, severity: Problem["severity"], title: string, reason: string): void =>
    void problems.push({ id: `cluster/${id}`, severity, title, reason });
  const joining = joiningServer(cluster);
  if (storeError !== "") add("store", "failure", "The state of the servers is unknown", storeError);
  else if (joining !== undefined && toleratedLosses <= 0)
    add("joining", "warning", `${joining.nodeId} becomes a server`, `the cluster tolerates ${toleranceText(cluster)}`);
  else if (storeKind === "embedded" && toleratedLosses < 0)
    add("quorum", "failure", "The cluster has lost its quorum", `it tolerates ${toleranceText(cluster)}`);
  else if (storeKind === "embedded" && toleratedLosses === 0 && members.filter(({ learner }) => !learner).length > 2)
    add("server", "warning", "A server of the cluster is missing", `the cluster tolerates ${toleranceText(cluster)}`);
  if (leaderNodeId === "" && storeError === "" && toleratedLosses >= 0)
    add("leader", "failure", "The cluster has no leader", "until a server is elected, no VM is placed or moved");
  for (const { title, reason } of etcdProblemTexts(cluster)) add(`etcd/${reason}`, "warning", title, reason);
  for (const { name, memberId, alarms } of members)
    if (alarms.length > 0)
      add(`alarm/${memberId}`, "failure", `The store of ${name} reports an alarm`, alarms.join(", "));
  return problems;
}

function nodeProblems(nodes: readonly Node[]): readonly Problem[] {
  return nodes.flatMap((node): readonly Problem[] => {
    const path = nodePath(node.id);
    if (healthOf(node) === "lost" && !node.removed) {
      const vms = node.vmCount === 0 ? "" : `; ${node.vmCount === 1 ? "1 VM is" : `${node.vmCount} VMs are`} on it`;
      const reason = `it does not respond${vms}`;
      return [{ id: path, severity: "failure", title: `${node.id} is down`, reason, path }];
    }
    const warning = (id: string, title: string, reason: string): readonly Problem[] => [
      { id: `${path}/${id}`, severity: "warning", title, reason, path },
    ];
    const offset = `it differs from the others by ${clockText(node)}; check its time synchronization`;
    return [
      ...(node.lacksKvm ? warning("kvm", `KVM does not work on ${node.id}`, node.acceleratorReason) : []),
      ...(hasWrongClock(node) ? warning("clock", `The clock of ${node.id} is wrong`, offset) : []),
    ];
  });
}

/** VMs with the same trouble are one problem: a lost node can have a thousand. */
function vmProblem({ kind, count, vms, stateTime }: VmTrouble): readonly Problem[] {
  const [first] = vms;
  if (first === undefined) return [];
  const [one, many, reason] = troubleTexts(kind, first);
  const severity = kind === VmTroubleKind.FAILED || kind === VmTroubleKind.LOST ? "failure" : "warning";
  const known = { severity, sinceMs: timestampMs(stateTime) } as const;
  if (count === 1)
    return [{ ...known, id: `vm/${first.id}`, title: `${first.name} ${one}`, reason, path: vmPath(first.name) }];
  const others = count > vms.length ? ` and ${(count - vms.length).toLocaleString("en")} more` : "";
  const state = stateName(first.status?.state);
  return [
    {
      ...known,
      id: `vms/${kind}/${state}/${first.status?.reason}`,
      title: `${countText(count, "VM")} ${many}`,
      reason: `${vms.map(({ name }) => name).join(", ")}${others}. ${first.name}: ${reason}`,
      path: `/vms${formatSelection({ ...allVms, state: severity === "failure" ? state : WITH_PROBLEMS })}`,
    },
  ];
}

function troubleTexts(kind: VmTroubleKind, vm: Vm): readonly [one: string, many: string, reason: string] {
  const { status, migration, olderDisks, diskCopy } = vm;
  const reason = status?.message || status?.reason || status?.errorCode || "no reason is known";
  const unknown = olderDisks.find(({ state }) => state === "found");
  switch (kind) {
    case VmTroubleKind.FAILED:
      return ["has failed", "have failed", reason];
    case VmTroubleKind.LOST:
      return ["is lost", "are lost", reason];
    case VmTroubleKind.WAITS_FOR_RESTART:
      return ["waits for a restart", "wait for a restart", reason];
    case VmTroubleKind.WAITS_FOR_NODE:
      return ["waits for a node", "wait for a node", reason];
    case VmTroubleKind.COPIES_DIFFER:
      return ["has copies that differ", "have copies that differ", diskCopy ? scrubText(diskCopy) : reason];
    case VmTroubleKind.NOT_MOVED:
      return [`has not moved to ${migration?.toNodeId}`, "have not moved", migration?.failure ?? reason];
    case VmTroubleKind.UNKNOWN_DISKS:
      return [`has other disks on ${unknown?.nodeId}`, "have other disks", unknown?.reason ?? reason];
    default:
      return ["has a warning", "have warnings", status?.warnings[0] ?? reason];
  }
}
