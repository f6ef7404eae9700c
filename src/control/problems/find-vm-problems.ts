/** Finds the problems of one VM. Whether a member or a run works is judged by its group or its job. Pure. */
import { isWithinLast } from "#base/clock.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { warningsOf } from "#disks/rules/vm-volumes.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { newest } from "#kinds/declared/backup/backup-records.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { whyVmHasNoCopy } from "#kinds/declared/volume.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { failsCheck, isHaltedByDisk } from "#model/network/serving.ts";
import { describeCrashes, isAboutRestart } from "#model/vm/crash-loop.ts";
import { LONGEST_PROGRAM_DELAY_MS } from "#model/vm/program-rules.ts";
import { isFaultOfGuest } from "#model/vm/vm-exit.ts";
import { isFailover } from "#model/vm/vm-placement.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { FROZEN_WARNING, type Vm } from "#model/vm/vm.ts";
import { vmPath } from "#view/paths.ts";
import { summarizeBackups } from "../backup/explain-backups.ts";
import { isUnplaced } from "./absence.ts";
import { findDifferingCopies, findFailedCopyDrive } from "./find-copy-problems.ts";
import {
  type Finding,
  grace,
  type Identity,
  sentences,
  type SharedCause,
  sharedWarning,
  type Survey,
} from "./finding.ts";
import { judgeOutage, RESTARTS } from "./judge-outage.ts";

type OfVm = Omit<Finding, "project" | "subject" | "path">;

export const PROGRAM_RESTARTS = `The guest runs on, and starts the program again, with a pause that grows to ${LONGEST_PROGRAM_DELAY_MS / 1000} seconds.`;

/** A problem that tells of something which is over stays on the list for this long. */
const NEWS_MS = grace.inProgressMs;

/** A start fails with one of these on a drive that is not well. */
const DRIVE_ERRORS: ReadonlySet<string> = new Set([
  "DISK_FULL",
  "DISK_MISSING",
  "DATA_DIRECTORY_UNUSABLE",
  "FILE_UNUSABLE",
]);

const finders: readonly ((survey: Survey, vm: Vm) => OfVm | undefined)[] = [
  findFailedRelease,
  (survey, vm) => findCrashLoop(survey, vm) ?? findDown(survey, vm),
  findDamagedDisks,
  (survey, vm) => findFailedCopyDrive(survey, vm) ?? findMissingCopy(survey, vm),
  (_survey, vm) => findDifferingCopies(vm),
  findWarnings,
  findFailedBackup,
];

export function findVmProblems(survey: Survey, vm: Vm): readonly Finding[] {
  const { intent } = vm;
  if (isBeingDeleted(intent) || intent.restoreJobId !== undefined) return [];
  return finders.flatMap((find) => {
    const found = find(survey, vm);
    return found === undefined ? [] : { ...identityOfVm(vm, found.kind), path: vmPath(intent.name), ...found };
  });
}

export function identityOfVm({ intent: { project, name, release } }: Vm, kind: Identity["kind"]): Identity {
  return { kind, project, subject: { kind: "vm", name }, attempt: kind === "release_failed" ? release?.timeMs : 0 };
}

/** Returns the nodes whose loss, or the failure of whose drive, explains why the VM does not run. */
export function lostNodesOf({ placement, status }: Vm): readonly (string | undefined)[] {
  if (status.state === "lost" || isHaltedByDisk(status)) return [placement?.nodeId];
  if (status.state !== "running" && status.errorCode !== undefined && DRIVE_ERRORS.has(status.errorCode))
    return [placement?.nodeId];
  const hasNotStartedSince = status.state !== "running" && status.lastExit === undefined;
  return isFailover(placement?.move) && hasNotStartedSince ? [placement?.move?.fromNodeId] : [];
}

/** Returns the nodes that have or had its disks. */
export function diskNodesOf({ placement }: Vm): readonly (string | undefined)[] {
  return [placement?.diskCopy?.toNodeId, ...(placement?.diskSets ?? []).map(({ nodeId }) => nodeId)];
}

/** Returns what keeps the VM from running, as far as that would stop other VMs too. It lasts between two attempts. */
export function sharedCauseOf(vm: Vm): SharedCause | undefined {
  const { intent, status } = vm;
  if (isUnplaced(vm)) return { key: `unplaced ${status.reason}`, predicates: ["waits for a node", "wait for a node"] };
  if (status.state === "paused")
    return { key: `${status.reason} ${status.nodeId}`, predicates: ["is halted", "are halted"] };
  if (status.state === "lost") return undefined;
  const exit = status.lastExit?.requested === true ? undefined : status.lastExit;
  // Different programs often come from one image, and each fails for its own reason.
  const { commandLine, entrypoint, command } = intent.spec;
  const program = JSON.stringify([intent.imageDigest, commandLine, entrypoint, command]);
  if (exit?.cause === "start_failed")
    return { key: `start ${intent.imageDigest}`, predicates: ["cannot start", "cannot start"] };
  if (exit !== undefined && (isFaultOfGuest(exit) || status.state === "failed"))
    return { key: `${exit.cause} ${exit.exitCode} ${program}`, predicates: ["fails", "fail in the same way"] };
  if (failsCheck(status)) return { key: `check ${program}`, predicates: ["is not ready", "do not become ready"] };
  return undefined;
}

function shouldRunAlone({ intent }: Vm): boolean {
  return intent.owner === undefined && intent.desiredState === "running";
}

function logOf({ intent }: Vm): Finding["evidence"] {
  return { logSource: `vm/${intent.name}`, logVersion: 0 };
}

function findFailedRelease(_survey: Survey, vm: Vm): OfVm | undefined {
  const { name, release, pending, operations } = vm.intent;
  const isUndone = release?.state === "undone" && pending !== undefined;
  if (release === undefined || !shouldRunAlone(vm) || (!isUndone && release.state !== "failed")) return undefined;
  return {
    kind: "release_failed",
    severity: "failure",
    title: `The new settings of VM ${name} have failed`,
    reason: release.reason,
    response: isUndone ? "It has returned to its earlier settings." : "It keeps them, because it cannot go back.",
    advice: `Correct its settings, and restart it. \`blixard vm logs ${name}\` shows what it has printed.`,
    traceId: operations[0]?.trace?.traceId,
    sinceMs: release.timeMs,
    isContained: isUndone,
    graceMs: grace.certainMs,
    evidence: logOf(vm),
  };
}

/** A new program may fail a few times until its database is ready. Its release decides whether that was too often. */
function findCrashLoop({ nowMs, isOpen }: Survey, vm: Vm): OfVm | undefined {
  const { name, release, provedTimeMs } = vm.intent;
  const crashes = shouldRunAlone(vm) ? describeCrashes(vm, nowMs, provedTimeMs) : undefined;
  if (crashes === undefined) return undefined;
  if (release?.state === "proving" && !isOpen(identityOfVm(vm, "crash_loop"))) return undefined;
  return {
    kind: "crash_loop",
    severity: "failure",
    title: `${crashes.isOfProgram ? "A program of " : ""}VM ${name} keeps crashing`,
    reason: `It has ${crashes.text}`,
    response: crashes.isOfProgram ? PROGRAM_RESTARTS : RESTARTS,
    advice: `\`blixard vm logs ${name}\` shows why. After a fix, \`blixard vm restart ${name}\` ends the pause.`,
    sinceMs: crashes.sinceMs,
    graceMs: grace.certainMs,
    causes: [identityOfVm(vm, "release_failed")],
    sharedCause: crashes.isOfProgram ? undefined : sharedCauseOf(vm),
    evidence: logOf(vm),
  };
}

function findDown({ nowMs, isOpen }: Survey, vm: Vm): OfVm | undefined {
  const { intent, placement, status } = vm;
  if (intent.desiredState !== "running") return undefined;
  const wasDown = status.state === "starting" && isOpen(identityOfVm(vm, "down"));
  const outage = judgeOutage(vm, { nowMs, wasDown });
  if (typeof outage === "string") return undefined;
  const { isStandstill = false, ...texts } = outage;
  const { name, project, owner } = intent;
  if (owner !== undefined && !isStandstill) return undefined;
  const ofOwner = owner && ({ kind: "down", project, subject: { kind: owner.kind, name: owner.name } } as const);
  const hasEnded = status.lastExit !== undefined && status.state !== "lost" && status.state !== "pending";
  const isFrozen = outage.reason === FROZEN_WARNING;
  return {
    kind: "down",
    severity: "failure",
    reason: status.message || status.reason,
    ...texts,
    title: `VM ${name} ${texts.title}`,
    traceId: (status.state === "pending" ? placement?.move?.trace : undefined)?.traceId ?? traceIdOfRequest(vm),
    // The time of a lost VM is that of its last report, and a guest keeps its state when it is frozen.
    sinceMs: status.state === "lost" || isFrozen ? undefined : Math.max(status.stateTimeMs, startRequestTimeOf(vm)),
    sharedCause: isFrozen
      ? { key: `frozen ${status.nodeId}`, predicates: ["is frozen", "are frozen"] }
      : sharedCauseOf(vm),
    causes: ofOwner === undefined ? [identityOfVm(vm, "release_failed")] : [ofOwner].filter(isOpen),
    nodeIds: isFrozen ? diskNodesOf(vm) : lostNodesOf(vm),
    evidence: hasEnded && !isStandstill ? logOf(vm) : undefined,
  };
}

/** Nothing is wrong any more, but a file does not vanish without a cause. */
function findDamagedDisks({ nowMs }: Survey, { intent, placement }: Vm): OfVm | undefined {
  const move = placement?.move;
  if (move?.reason !== "disks_damaged" || !isWithinLast(NEWS_MS, move.timeMs, nowMs)) return undefined;
  const { fromNodeId, error } = move;
  return {
    kind: "disks_damaged",
    attempt: move.timeMs,
    severity: "warning",
    title: `The disks of VM ${intent.name} on ${fromNodeId} are damaged`,
    reason: `At a start, ${fromNodeId} has found that ${error}`,
    response: `The VM has moved to its copy on ${placement?.nodeId}, and has lost nothing`,
    advice: `Check the drive and the kernel's log of ${fromNodeId}.`,
    traceId: move.trace?.traceId,
    sinceMs: move.timeMs,
    graceMs: grace.certainMs,
    sharedCause: { key: fromNodeId, predicates: ["has started from its copy", "have started from their copies"] },
  };
}

function traceIdOfRequest({ intent }: Vm): string | undefined {
  return intent.operations[0]?.trace?.traceId;
}

/** A VM without a node keeps the time of its state while it is stopped. */
function startRequestTimeOf({ intent }: Vm): number {
  return intent.operations.find(({ kind }) => kind === "start")?.timeMs ?? 0;
}

/** A volume that needs the copy has a problem of its own. */
function findMissingCopy(survey: Survey, vm: Vm): OfVm | undefined {
  const { view, isOpen } = survey;
  const { intent, placement, status } = vm;
  if (intent.spec.diskCopies < 2 || intent.desiredState !== "running") return undefined;
  const copyNodeId = completeDiskCopy(placement)?.toNodeId;
  if (copyNodeId !== undefined && view.node(copyNodeId)?.alive === true) return undefined;
  if (status.state !== "running" && !isOpen(identityOfVm(vm, "copy_missing"))) return undefined;
  return {
    ...describeMissingCopy(survey, diskNodesOf(vm), placement?.diskCopy?.state === "copying"),
    title: `VM ${intent.name} has no second copy`,
    reason: whyVmHasNoCopy(vm, copyNodeId === undefined ? [] : [copyNodeId]),
  };
}

/** @param nodeIds of the nodes that have or had the data */
export function describeMissingCopy({ view }: Survey, nodeIds: readonly (string | undefined)[], isCopying: boolean) {
  const nodes = nodeIds.flatMap((id) => view.node(id ?? "") ?? []);
  const followsLoss = !isCopying && nodes.some((node) => !node.removed && !isAnswering(node));
  return {
    kind: "copy_missing",
    severity: "warning",
    response: isCopying ? "The cluster is making one." : "The cluster makes one as soon as it can.",
    advice: `Until then, the loss of one node loses the data.${isCopying ? "" : " Check that another node answers and has room: `blixard node list`."}`,
    // The problem of a lost node soon names the copies that it has cost.
    graceMs: followsLoss ? grace.usualMs : grace.inProgressMs,
    nodeIds,
    sharedCause: { key: "copies", predicates: ["has no second copy", "have no second copy"] },
  } as const;
}

function findWarnings(_survey: Survey, vm: Vm): OfVm | undefined {
  const { intent, placement } = vm;
  const { migration } = placement ?? {};
  const found = olderDisksOf(placement).find(({ state }) => state === "found");
  // A failed release is a problem of its own, and so is a program that keeps failing. One may fail while the guest boots.
  const judged = intent.release === undefined ? vm : { ...vm, intent: { ...intent, release: undefined } };
  const ofNode = warningsOf(judged).filter((warning) => !isAboutRestart(warning) && warning !== FROZEN_WARNING);
  const hasNotMoved = migration !== undefined && migration.failure !== "" && migration.isCancelled !== true;
  if (ofNode.length === 0 && found === undefined && !hasNotMoved) return undefined;
  const reason = sentences(
    ...ofNode,
    hasNotMoved && `It has not moved to ${migration.toNodeId}: ${migration.failure}`,
    found && `It has other disks on ${found.nodeId}, which may be newer. \`blixard trash list\` shows them`,
  );
  return {
    kind: "unhealthy",
    severity: "warning",
    title: `VM ${intent.name} needs attention`,
    reason,
    sharedCause: sharedWarning(reason),
    advice: `\`blixard explain vm ${intent.name}\` shows what has happened to it.`,
    traceId: hasNotMoved ? migration.trace?.traceId : undefined,
    graceMs: grace.usualMs,
    nodeIds: hasNotMoved && ofNode.length === 0 ? [migration.toNodeId] : [],
  };
}

function findFailedBackup({ view }: Survey, vm: Vm): OfVm | undefined {
  const { project, name } = vm.intent;
  const job = newest(view.backups.jobsOfVm(vm.intent).filter(({ failure }) => failure !== undefined));
  // A summary of the backups of every VM would take too long.
  const backups = job && summarizeBackups(view.backups, vm.intent);
  const failure = backups?.failure || backups?.bootCheck?.failure;
  if (job === undefined || !failure) return undefined;
  const causes = [
    { kind: backupTargetKind.name, name: job.target },
    { kind: backupPolicyKind.name, name: job.policy },
  ];
  return {
    kind: "backup_failed",
    severity: "warning",
    title: `The ${backups.failure === "" ? "test of a " : ""}backup of VM ${name} has failed`,
    reason: failure,
    response: job.policy === "" ? undefined : `The policy ${job.policy} tries again`,
    advice: `\`blixard backup job list ${name}\` shows the attempts.`,
    traceId: job.created?.trace?.traceId,
    graceMs: grace.usualMs,
    causes: causes.map((subject) => ({ kind: "unhealthy", project, subject })),
    sharedCause: { key: `${job.target} ${failure}`, predicates: ["has a failed backup", "have failed backups"] },
    nodeIds: vm.status.state === "lost" ? lostNodesOf(vm) : [],
  };
}
