/**
 * A drive that fails is one problem of the cluster, whatever follows from it. As with a lost node, each project that has
 * VMs there gets a problem of its own, which names only those. Pure.
 *
 *   drive_failed of the cluster ◄── drive_failed of each project ◄── its halted VMs, missing copies, routes without a backend
 *
 * A takeover is over within seconds, and the node may be well again before the problem has opened. So the moves of the
 * last minutes count too.
 */
import { isWithinLast } from "#base/clock.ts";
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { newest } from "#kinds/declared/backup/backup-records.ts";
import { drivePredicateOf, MAXIMUM_DRIVE_MESSAGE_LENGTH, takesWrites } from "#model/cluster/drive-fault.ts";
import type { Node } from "#model/cluster/node.ts";
import { ruleOfVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { qualifiedName } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { countText, someNames } from "#view/counts.ts";
import { nodePath } from "#view/paths.ts";
import { minuteText, timeFromMessage } from "#wire/common-codec.ts";
import { findDiskFailure, mayTakeOver, mustStartOver } from "../scheduler/leave-drive.ts";
import { nodesWithMoves } from "../scheduler/plan-moves.ts";
import { type Finding, grace, type Identity, NAMED, type ProblemKind, sentences, type Survey } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";

interface FailedDrive {
  readonly node: Node;
  /** These VMs cannot use the drive, or have left it. */
  readonly vms: readonly Vm[];
}

/** By then, the VMs have started elsewhere, and the programs that use them have connected again. */
const FAILOVER_MS = 2 * 60_000;

/** The drive explains these problems of its node. */
const symptoms: ReadonlySet<ProblemKind> = new Set(["daemon_silent", "disk_filling", "task_failing"]);

const fates = {
  runs: (count: number) => `${countText(count, "VM runs", "VMs run")} on another node now`,
  moves: (count: number) => `${countText(count, "VM starts", "VMs start")} on another node`,
  may_move: (count: number) => `${countText(count, "VM starts", "VMs start")} on another node if one has room`,
  waits: (count: number) => `${countText(count, "VM waits", "VMs wait")} for the drive`,
} as const;
type Fate = keyof typeof fates;

/**
 * Returns the findings with their causes, and those of the drives.
 * @param moved the VMs whose last move was because of a drive
 */
export function withFailedDrives(
  survey: Survey,
  findings: readonly Finding[],
  moved: readonly Vm[],
): readonly Finding[] {
  const drives = new Map(listFailedDrives(survey, moved).map((each) => [each.node.id, each]));
  if (drives.size === 0) return findings;
  const affected = new Map<FailedDrive, Set<string>>();
  const explained = findings.map((finding) => {
    const { kind, subject, project, nodeIds = [], causes = [] } = finding;
    const isSymptom = subject.kind === "node" && project === OF_CLUSTER && symptoms.has(kind);
    const [drive] = (isSymptom ? [subject.name] : nodeIds).flatMap((id) => drives.get(id ?? "") ?? []);
    if (drive === undefined) return finding;
    affected.getOrInsertComputed(drive, () => new Set()).add(project);
    return { ...finding, causes: [...causes, identityOf(drive.node, project)] };
  });
  const ofDrives = drives.values().flatMap((drive) => {
    const byProject = Map.groupBy(drive.vms, ({ intent }) => intent.project);
    const known = survey.projects.filter((project) => survey.isOpen(identityOf(drive.node, project)));
    const projects = new Set([...byProject.keys(), ...(affected.get(drive) ?? []), ...known]);
    projects.delete(OF_CLUSTER);
    const ofProjects = projects
      .values()
      .map((project) => ofProject(survey, { ...drive, vms: byProject.get(project) ?? [] }, project));
    return [ofCluster(survey.view, drive), ...ofProjects];
  });
  return [...ofDrives, ...explained];
}

function listFailedDrives(survey: Survey, moved: readonly Vm[]): readonly FailedDrive[] {
  const { view, nowMs } = survey;
  const movedByNode = Map.groupBy(moved, ({ placement }) => placement?.move?.fromNodeId ?? "");
  const nodes = new Set([...nodesWithMoves(view), ...[...movedByNode.keys()].flatMap((id) => view.node(id) ?? [])]);
  return [...nodes].flatMap((node) => {
    const stuck = [...view.vmIdsOnNode(node.id)]
      .flatMap((id) => view.vm(id) ?? [])
      .filter((vm) => findDiskFailure(node, vm)?.reason === "drive_failed");
    const left = movedByNode.get(node.id) ?? [];
    // A full drive that has stopped no VM is the problem `disk_filling`.
    const isFaulty = node.driveFault !== undefined && (node.driveFault.kind !== "full" || isOpen(survey, node));
    if (node.removed || !(isFaulty || stuck.length > 0 || left.some((vm) => hasJustMoved(vm, nowMs)))) return [];
    const sinceMs = (startTimeOf(view, node) ?? nowMs) - FAILOVER_MS;
    return { node, vms: [...stuck, ...left.filter(({ placement }) => (placement?.move?.timeMs ?? 0) >= sinceMs)] };
  });
}

function hasJustMoved({ placement }: Vm, nowMs: number): boolean {
  return isWithinLast(FAILOVER_MS, placement?.move?.timeMs ?? 0, nowMs);
}

function identityOf({ id }: Node, project: string): Identity {
  return { kind: "drive_failed", project, subject: { kind: "node", name: id } };
}

function isOpen(survey: Survey, node: Node): boolean {
  return survey.isOpen(identityOf(node, OF_CLUSTER));
}

function startTimeOf(view: StoreView, { id }: Node): number | undefined {
  const open = view.problems
    .values()
    .find(({ value }) => value.kind === "drive_failed" && value.subject?.name === id && value.endTime === undefined);
  return open && timeFromMessage(open.value.startTime);
}

function fateOf(view: StoreView, node: Node, vm: Vm): Fate {
  if (vm.placement?.nodeId !== node.id) return vm.status.state === "running" ? "runs" : "moves";
  if (mayTakeOver(view, vm) && isAnswering(view.node(goodDiskCopy(vm.placement)?.toNodeId ?? ""))) return "moves";
  return mustStartOver(node, vm) ? "may_move" : "waits";
}

/** Says why the VM cannot leave, and what a restore would give. */
function describeWait(view: StoreView, vm: Vm, name: string): string {
  const backup = newest(view.backups.ofVm(vm.intent));
  const ofBackup =
    backup === undefined ? "it has no backup" : `its newest backup is ${backup.id}, from ${minuteText(backup.time)}`;
  return `VM ${name} ${whyStuck(view, vm)}, and ${ofBackup}`;
}

function whyStuck(view: StoreView, vm: Vm): string {
  if (vm.intent.owner?.kind === "job") return "is the run of a job, which starts only once";
  const nodeId = goodDiskCopy(vm.placement)?.toNodeId;
  if (nodeId === undefined) return `has no ${ruleOfVm(vm) === "two_copies" ? "good" : "second"} copy`;
  const why = takesWrites(view.node(nodeId)) ? "which cannot take over" : "whose drive takes no writes either";
  return `has its copy on ${nodeId}, ${why}`;
}

function describeDrive(view: StoreView, { node, vms }: FailedDrive, nameOf: (vm: Vm) => string) {
  const { id, driveFault } = node;
  const byFate = Map.groupBy(vms, (vm) => fateOf(view, node, vm));
  const outcomes = Object.entries(fates).map(([fate, describe]) => {
    const names = byFate.get(fate as Fate)?.map(nameOf) ?? [];
    return names.length > 0 && `${describe(names.length)}: ${someNames(names.toSorted(), NAMED)}`;
  });
  const waits = (byFate.get("waits") ?? [])
    .toSorted((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1))
    .slice(0, NAMED)
    .map((vm) => describeWait(view, vm, nameOf(vm)));
  const move = vms.map(({ placement }) => placement?.move).find((each) => each?.fromNodeId === id);
  const [ofGuest] = vms.flatMap((vm) => (vm.placement?.nodeId === id && findDiskFailure(node, vm)?.error) || []);
  const error = driveFault?.message.slice(0, MAXIMUM_DRIVE_MESSAGE_LENGTH) ?? ofGuest ?? move?.error;
  const isHarmless = driveFault?.kind === "slow" && vms.length === 0;
  return {
    severity: isHarmless ? "warning" : "failure",
    title: `The drive of ${id} ${drivePredicateOf(driveFault ?? { kind: "suspect" })}`,
    reason: error === undefined ? "It has failed a moment ago" : `The node has reported: ${error}`,
    response: sentences(...outcomes, ...waits, driveFault && "The node gets no new disks until its drive is well"),
    traceId: move?.trace?.traceId,
    graceMs: isHarmless ? grace.usualMs : grace.certainMs,
  } as const;
}

function ofCluster(view: StoreView, drive: FailedDrive): Finding {
  const { node } = drive;
  const check =
    node.driveFault?.kind === "full"
      ? "Free space there. `blixard trash list -A` and `blixard image list` show what may not be needed"
      : `Check the drive and the kernel's log on that machine. Before you replace the drive, run \`blixard node drain ${node.id}\``;
  return {
    ...identityOf(node, OF_CLUSTER),
    ...describeDrive(view, drive, ({ intent }) => qualifiedName(intent)),
    advice: check,
    path: nodePath(node.id),
  };
}

function ofProject({ view, nowMs }: Survey, drive: FailedDrive, project: string): Finding {
  const { node, vms } = drive;
  const isOver = (vm: Vm): boolean => vm.placement?.nodeId !== node.id && !hasJustMoved(vm, nowMs);
  return {
    ...identityOf(node, project),
    ...describeDrive(view, drive, ({ intent }) => intent.name),
    advice:
      "An administrator of the cluster must check the drive. `blixard vm list` shows the state of your VMs, and `blixard backup list` their backups.",
    path: "/vms",
    causes: [identityOf(node, OF_CLUSTER)],
    isContained: vms.length > 0 && vms.every(isOver),
  };
}
