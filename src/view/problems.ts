/** What needs somebody's attention, with its reason: the most urgent first. Pure. */
import type { GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { Node } from "#gen/api/blixard/v1/node_pb.ts";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { scrubText } from "./vm-texts.ts";
import { CANCELLED } from "#model/vm/vm-migration.ts";
import { joiningServer, toleranceText } from "./cluster-texts.ts";
import { someNames } from "./counts.ts";
import { clockText, hasWrongClock, healthOf } from "./node-texts.ts";
import { nodePath, vmPath } from "./paths.ts";
import { timestampMs } from "./time.ts";
import { stateName } from "./vm-texts.ts";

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
  readonly vms: Iterable<Vm>;
  readonly nodes: readonly Node[];
  readonly cluster: GetClusterStatusResponse | undefined;
}

const SHOWN_NAMES = 3;

export function listProblems({ vms, nodes, cluster }: Observed): readonly Problem[] {
  const all = [...(cluster === undefined ? [] : clusterProblems(cluster)), ...nodeProblems(nodes), ...vmProblems(vms)];
  return [
    ...all.filter(({ severity }) => severity === "failure"),
    ...all.filter(({ severity }) => severity === "warning"),
  ];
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
function vmProblems(vms: Iterable<Vm>): readonly Problem[] {
  const groups = Map.groupBy(
    [...vms].filter((vm) => troubleOf(vm) !== undefined),
    (vm) => `${troubleOf(vm)?.title.many}/${vm.status?.state}/${vm.status?.reason}`,
  );
  return [...groups].flatMap(([key, group]): readonly Problem[] => {
    const [first] = group.toSorted((left, right) => (left.name < right.name ? -1 : 1));
    const trouble = first === undefined ? undefined : troubleOf(first);
    if (first === undefined || trouble === undefined) return [];
    const { severity, title, reason } = trouble;
    // Not `Math.max(...times)`, which fails for a hundred thousand VMs.
    const times = group.map(({ status }) => timestampMs(status?.stateTime) ?? 0);
    const sinceMs = times.reduce((last, timeMs) => Math.max(last, timeMs), 0) || undefined;
    if (group.length === 1)
      return [
        {
          id: `vm/${first.id}`,
          severity,
          title: `${first.name} ${title.one}`,
          reason,
          path: vmPath(first.name),
          sinceMs,
        },
      ];
    const names = group.map(({ name }) => name).toSorted();
    return [
      {
        id: `vms/${key}`,
        severity,
        title: `${group.length} VMs ${title.many}`,
        reason: `${someNames(names, SHOWN_NAMES)}. ${first.name}: ${reason}`,
        path: `/vms?state=${stateName(first.status?.state)}`,
        sinceMs,
      },
    ];
  });
}

interface Trouble {
  readonly severity: Problem["severity"];
  readonly title: { readonly one: string; readonly many: string };
  readonly reason: string;
}

/** Undefined if nobody needs to look at the VM. */
function troubleOf({ status, migration, olderDisks, diskCopy }: Vm): Trouble | undefined {
  const reason = status?.message || status?.reason || status?.errorCode || "no reason is known";
  const trouble = (severity: Problem["severity"], one: string, many: string, why = reason): Trouble => ({
    severity,
    title: { one, many },
    reason: why,
  });
  if (status?.state === VmState.FAILED) return trouble("failure", "has failed", "have failed");
  if (status?.state === VmState.LOST) return trouble("failure", "is lost", "are lost");
  if (status?.nextRestartTime !== undefined) return trouble("warning", "waits for a restart", "wait for a restart");
  if (status?.state === VmState.PENDING && status.refusals.length > 0)
    return trouble("warning", "waits for a node", "wait for a node");
  if (diskCopy?.state === "complete" && (diskCopy.scrub?.differences.length ?? 0) > 0)
    return trouble("warning", "has copies that differ", "have copies that differ", scrubText(diskCopy));
  if (migration !== undefined && migration.failure !== "" && migration.failure !== CANCELLED)
    return trouble("warning", `has not moved to ${migration.toNodeId}`, "have not moved", migration.failure);
  const [warning] = status?.warnings ?? [];
  if (warning !== undefined) return trouble("warning", "has a warning", "have warnings", warning);
  const unknown = olderDisks.find((older) => older.unknown);
  if (unknown !== undefined)
    return trouble("warning", `has other disks on ${unknown.nodeId}`, "have other disks", unknown.reason);
  return undefined;
}
