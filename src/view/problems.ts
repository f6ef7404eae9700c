/** Lists the problems that need attention, with their reasons, the most urgent first. Pure. */
import type { GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import { type GetNodeResponse, type Node, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import type { Metadata } from "#gen/api/blixard/v1/object_pb.ts";
import { type Vm, type VmTrouble, VmTroubleKind } from "#gen/api/blixard/v1/vm_pb.ts";
import { type Kind, nounOf, type ObjectOf } from "#kinds/kind.ts";
import { etcdProblemTexts, joiningServer, removedServersText, toleranceText } from "./cluster-texts.ts";
import { countText, someNames } from "./counts.ts";
import { clockText, hasWrongClock, healthOf, isUp, taskErrorText, whyInState } from "./node-texts.ts";
import { nodePath, objectPath, vmPath } from "./paths.ts";
import { timestampMs } from "./time.ts";
import { allVms, formatSelection, WITH_PROBLEMS } from "./vm-selection.ts";
import { diskCopyText, scrubText, stateName } from "./vm-texts.ts";

export interface Problem {
  /** Stays the same while the problem does. */
  readonly id: string;
  /** Something does not work, or something waits or is at risk. */
  readonly severity: "failure" | "warning";
  readonly title: string;
  readonly reason: string;
  /** Page with more about it. */
  readonly path: string;
  /** That page is in this project. Problems of the cluster have none. */
  readonly project?: string;
  readonly sinceMs?: number | undefined;
}

/** An object, and what is wrong with it. */
export interface WarnedObject {
  readonly kind: Kind;
  readonly metadata: Pick<Metadata, "project" | "name">;
  readonly warnings: readonly string[];
  readonly isFailing: boolean;
}

export interface Observed {
  readonly cluster?: GetClusterStatusResponse | undefined;
  readonly nodes?: readonly Node[] | undefined;
  readonly nodeReports?: readonly GetNodeResponse[] | undefined;
  readonly objects?: readonly WarnedObject[];
  readonly troubles?: readonly VmTrouble[];
}

const NAMED_OBJECTS = 3;
const SHOWN_WARNINGS = 3;

export function withWarnings(kind: Kind, object: ObjectOf): WarnedObject {
  const warnings = kind.warnings?.(object) ?? [];
  return { kind, metadata: object.metadata, warnings, isFailing: kind.isFailing?.(object) === true };
}

export function listProblems(observed: Observed): readonly Problem[] {
  const { cluster, nodes = [], nodeReports = [], objects = [], troubles = [] } = observed;
  const all = [
    ...(cluster === undefined ? [] : clusterProblems(cluster)),
    ...nodeProblems(nodes),
    ...nodeReports.flatMap(taskProblem),
    ...objectProblems(objects),
    ...troubles.flatMap(vmProblem),
  ];
  const { failure = [], warning = [] } = Object.groupBy(all, ({ severity }) => severity);
  return [...failure, ...warning];
}

function clusterProblems(cluster: GetClusterStatusResponse): readonly Problem[] {
  const { leaderNodeId, members, storeError, storeKind, toleratedLosses } = cluster;
  const problems: Problem[] = [];
  const add = (id: string, severity: Problem["severity"], title: string, reason: string): void =>
    void problems.push({ id: `cluster/${id}`, severity, title, reason, path: "/cluster" });
  const voters = members.filter(({ learner }) => !learner);
  const isServerMissing =
    toleratedLosses === 0 || voters.some(({ healthy, reportTime }) => !healthy && reportTime !== undefined);
  const joining = joiningServer(cluster);
  if (storeError !== "") add("store", "failure", "The state of the servers is unknown", storeError);
  else if (joining !== undefined && toleratedLosses <= 0)
    add("joining", "warning", `${joining.nodeId} becomes a server`, `the cluster tolerates ${toleranceText(cluster)}`);
  else if (storeKind === "embedded" && toleratedLosses < 0)
    add("quorum", "failure", "The cluster has lost its quorum", `it tolerates ${toleranceText(cluster)}`);
  else if (storeKind === "embedded" && isServerMissing && voters.length > 2)
    add("server", "warning", "A server of the cluster is missing", `the cluster tolerates ${toleranceText(cluster)}`);
  if (leaderNodeId === "" && storeError === "" && toleratedLosses >= 0)
    add("leader", "failure", "The cluster has no leader", "until a server is elected, no VM is placed or moved");
  for (const { title, reason } of etcdProblemTexts(cluster)) add(`etcd/${reason}`, "warning", title, reason);
  for (const { name, memberId, alarms } of members)
    if (alarms.length > 0)
      add(`alarm/${memberId}`, "failure", `The store of ${name} reports an alarm`, alarms.join(", "));
  if (cluster.removedServers.length > 0)
    add("keys", "warning", "A removed node has the cluster's keys", removedServersText(cluster.removedServers));
  return problems;
}

function nodeProblems(nodes: readonly Node[]): readonly Problem[] {
  return nodes.flatMap((node): readonly Problem[] => {
    const path = nodePath(node.id);
    if (node.isDaemonSilent && !node.removed)
      return [
        { id: path, severity: "failure", title: `The daemon of ${node.id} is down`, reason: whyInState(node), path },
      ];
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
      ...(node.state === NodeState.JOINING
        ? warning("joining", `${node.id} has not joined yet`, whyInState(node))
        : []),
      ...(node.lacksKvm ? warning("kvm", `KVM does not work on ${node.id}`, node.acceleratorReason) : []),
      ...(hasWrongClock(node) ? warning("clock", `The clock of ${node.id} is wrong`, offset) : []),
    ];
  });
}

/** A control loop that fails is one of the leader's tasks. */
function taskProblem({ node, failingTasks, tasksUnknown }: GetNodeResponse): readonly Problem[] {
  if (node === undefined || !isUp(node)) return [];
  const known = { id: `tasks/${node.id}`, severity: "warning", path: nodePath(node.id) } as const;
  if (tasksUnknown)
    return [{ ...known, title: `${node.id} does not answer calls`, reason: "its failing tasks are unknown" }];
  return failingTasks.slice(0, 1).map((task) => ({
    ...known,
    title: `${node.id} has ${countText(failingTasks.length, "failing background task")}`,
    reason: `${task.name}${task.subject && ` for ${task.subject}`}: ${taskErrorText(task)}`,
  }));
}

/** Objects of one kind and project with the same warnings are one problem: a lost node can have many volumes. */
function objectProblems(objects: readonly WarnedObject[]): readonly Problem[] {
  const groups = Map.groupBy(objects, ({ kind, metadata, isFailing, warnings }) =>
    [kind.name, metadata.project, isFailing, ...warnings].join(),
  );
  return [...groups.values()].flatMap((group): readonly Problem[] => {
    const [first] = group;
    if (first === undefined || first.warnings.length === 0) return [];
    const { kind, metadata, warnings, isFailing } = first;
    const { project, name } = metadata;
    const severity = isFailing ? "failure" : "warning";
    const known = { id: `${kind.name}/${project}/${name}/${severity}`, severity, project } as const;
    const reason = warningsText(warnings);
    if (group.length === 1) {
      const state = isFailing ? "is failing" : `has ${warnings.length === 1 ? "a warning" : "warnings"}`;
      return [{ ...known, title: `The ${nounOf(kind.name)} ${name} ${state}`, reason, path: objectPath(kind, name) }];
    }
    const names = group.map((each) => each.metadata.name);
    const title = `${group.length} ${nounOf(kind.plural)} ${isFailing ? "are failing" : "have warnings"}`;
    return [{ ...known, title, reason: `${someNames(names, NAMED_OBJECTS)}: ${reason}`, path: objectPath(kind) }];
  });
}

function warningsText(warnings: readonly string[]): string {
  const sentences = warnings.slice(0, SHOWN_WARNINGS).map((text) => (text.endsWith(".") ? text : `${text}.`));
  const hiddenCount = warnings.length - sentences.length;
  return `${sentences.join(" ")}${hiddenCount === 0 ? "" : ` Its page has ${hiddenCount} more.`}`;
}

/** VMs with the same trouble are one problem: a lost node can have a thousand. */
function vmProblem({ kind, count, vms, stateTime }: VmTrouble): readonly Problem[] {
  const [first] = vms;
  if (first === undefined) return [];
  const [one, many, reason] = troubleTexts(kind, first);
  const severity = kind === VmTroubleKind.FAILED || kind === VmTroubleKind.LOST ? "failure" : "warning";
  const known = { severity, project: first.project, sinceMs: timestampMs(stateTime) } as const;
  if (count === 1)
    return [{ ...known, id: `vm/${first.id}`, title: `${first.name} ${one}`, reason, path: vmPath(first.name) }];
  const others = count > vms.length ? ` and ${(count - vms.length).toLocaleString("en")} more` : "";
  const state = stateName(first.status?.state);
  return [
    {
      ...known,
      id: `vms/${first.project}/${kind}/${state}/${first.status?.reason}`,
      title: `${countText(count, "VM")} ${many}`,
      reason: `${vms.map(({ name }) => name).join(", ")}${others}. ${first.name}: ${reason}`,
      path: `/vms${formatSelection({ ...allVms, state: severity === "failure" ? state : WITH_PROBLEMS })}`,
    },
  ];
}

function troubleTexts(kind: VmTroubleKind, vm: Vm): readonly [one: string, many: string, reason: string] {
  const { status, migration, olderDisks, diskCopy, backups } = vm;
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
    case VmTroubleKind.NO_COPY:
      return ["has no second copy", "have no second copy", `disk copy: ${diskCopyText(vm)}`];
    case VmTroubleKind.BACKUP_FAILED:
      return [
        "has a failed backup",
        "have failed backups",
        backups?.failure || `its restore test failed: ${backups?.bootCheck?.failure}`,
      ];
    default:
      return ["has a warning", "have warnings", status?.warnings[0] ?? reason];
  }
}
