/** Finds the problems of backup policies and backup targets. Pure. */
import type { BackupPolicy } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import type { BackupTarget } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { isDamaged, lastResult, newest, oldestFirst, scrubsOf } from "#kinds/declared/backup/backup-records.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { backupJobsOf, type PolicySubject } from "#kinds/declared/backup/policy-subjects.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { countText, someNames } from "#view/counts.ts";
import { minuteText, timeToMessage } from "#wire/common-codec.ts";
import { backupsOfSubject, dueTimesOf } from "../backup/due-times.ts";
import { findScrubbingPolicy } from "../backup/plan-scrubs.ts";
import { lostNodesOf } from "./find-vm-problems.ts";
import { type Finding, grace, type Identity, NAMED, sentences, type Survey } from "./finding.ts";
import { about, findWarnings } from "./object-findings.ts";

type Policy = ObjectOf<BackupPolicy>;
type Target = ObjectOf<BackupTarget>;

/** Backups wait for each other, and a large one takes a while. */
const LATE_BACKUP_MS = 3_600_000;
/** The IDs of this many fit into a message. */
const NAMED_BACKUPS = 7;

export function findPolicyProblems(survey: Survey, policy: Policy): readonly Finding[] {
  const { view, nowMs } = survey;
  const causes = [ofTarget(policy, "unhealthy")];
  const due = dueTimesOf(view, policy, nowMs, 0);
  return [
    ...findWarnings(backupPolicyKind, policy).map((finding) => ({ ...finding, causes })),
    ...due.flatMap(({ subject }) => findFailedVolume(survey, policy, subject) ?? []),
    ...findLateBackups(
      survey,
      policy,
      due.filter(({ dueMs }) => nowMs - dueMs > LATE_BACKUP_MS),
    ),
  ];
}

function ofTarget({ metadata, spec }: Policy, kind: Identity["kind"]): Identity {
  return { kind, project: metadata.project, subject: { kind: backupTargetKind.name, name: spec.target } };
}

/** `find-vm-problems.ts` does the same for VMs. */
function findFailedVolume({ view }: Survey, policy: Policy, subject: PolicySubject): Finding | undefined {
  if (subject.kind !== "volume") return undefined;
  const job = lastResult(backupJobsOf(view, policy, subject));
  if (job?.failure === undefined) return undefined;
  return {
    ...about(volumeKind, subject.volume, "backup_failed"),
    severity: "warning",
    title: `The backup of volume ${subject.name} has failed`,
    reason: job.message,
    response: `The policy ${job.policy} tries again.`,
    advice: `\`blixard backup job list ${subject.name}\` shows the attempts.`,
    traceId: job.created?.trace?.traceId,
    graceMs: grace.usualMs,
    causes: [ofTarget(policy, "unhealthy"), about(backupPolicyKind, policy, "unhealthy")],
  };
}

function findLateBackups({ view }: Survey, policy: Policy, late: ReturnType<typeof dueTimesOf>): readonly Finding[] {
  if (late.length === 0) return [];
  const subjects = late.map(({ subject }) => subject);
  const sinceMs = late.reduce((least, { dueMs }) => Math.min(least, dueMs), Infinity);
  const names = subjects.map(({ kind, name }) => (kind === "vm" ? name : `volume ${name}`));
  const lostNodes = subjects.map((subject) => {
    if (subject.kind === "vm") return subject.vm.status.state === "lost" ? lostNodesOf(subject.vm) : [];
    const nodeIds = dataOf(subject.volume).diskSets.map(({ nodeId }) => nodeId);
    return nodeIds.some((id) => view.node(id)?.alive === true) ? [] : nodeIds;
  });
  const isOnlyDamage = subjects.every((subject) => {
    const last = newest(backupsOfSubject(view, subject, policy.spec.target));
    return last !== undefined && isDamaged(last) && !lastResult(backupJobsOf(view, policy, subject))?.failure;
  });
  return [
    {
      ...about(backupPolicyKind, policy, "backup_late"),
      severity: "warning",
      title: `${countText(late.length, "backup")} of policy ${policy.metadata.name} ${late.length === 1 ? "is" : "are"} late`,
      reason: `No backup of ${someNames(names, NAMED)} has succeeded since one was due at ${minuteText(timeToMessage(sinceMs))}`,
      response: "The policy keeps trying.",
      advice: `What was written since the last backup is not protected. \`blixard backup job list ${subjects[0]?.name}\` shows the attempts.`,
      sinceMs,
      graceMs: grace.usualMs,
      causes: isOnlyDamage ? [ofTarget(policy, "backup_damaged")] : [],
      nodeIds: lostNodes.every(({ length }) => length > 0) ? lostNodes.flat() : [],
    },
  ];
}

export function findTargetProblems(survey: Survey, target: Target): readonly Finding[] {
  return [...findWarnings(backupTargetKind, target), ...findDamage(survey, target), ...findFailedScrub(survey, target)];
}

function findDamage({ view }: Survey, target: Target): readonly Finding[] {
  const { id, name } = target.metadata;
  const damaged = [...(view.backups.inTargets.get(id)?.values() ?? [])].filter(isDamaged).toSorted(oldestFirst);
  const last = damaged.at(-1);
  if (last === undefined) return [];
  const names = damaged.toReversed().map((backup) => `${backup.id} of ${backup.vm}`);
  return [
    {
      ...about(backupTargetKind, target, "backup_damaged"),
      severity: "warning",
      title: `${countText(damaged.length, "backup")} in target ${name} ${damaged.length === 1 ? "is" : "are"} damaged`,
      reason: sentences(`These cannot be restored: ${someNames(names, NAMED_BACKUPS)}`, last.dataCheck?.failure),
      response: "The next backup repairs what its VM or volume still has, which heals the older backups too.",
      advice: `Check the drives of the target, and back up now: \`blixard backup create ${last.vm} --target ${name}\`. \`blixard backup list\` shows what stays damaged, and \`blixard backup delete ID\` deletes it.`,
      graceMs: grace.usualMs,
    },
  ];
}

/** A policy that no longer scrubs would never replace the failure. */
function findFailedScrub({ view }: Survey, target: Target): readonly Finding[] {
  const { name, project } = target.metadata;
  const job = lastResult(scrubsOf(view.backups, target.metadata));
  if (job?.failure === undefined || findScrubbingPolicy(view, project, name) === undefined) return [];
  return [
    {
      ...about(backupTargetKind, target, "backup_failed"),
      severity: "warning",
      title: `The scrub of target ${name} has failed`,
      reason: job.message,
      response: "The cluster tries again each hour.",
      advice: "Until then, damage in its backups stays unnoticed. `blixard backup job list` shows the attempts.",
      graceMs: grace.usualMs,
      causes: [about(backupTargetKind, target, "unhealthy")],
    },
  ];
}
