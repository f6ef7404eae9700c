/** Says since when the backups of a policy are due. Pure. */
import type { Backup } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupPolicy } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { hasEnded, newest } from "#kinds/declared/backup/backup-records.ts";
import { knownVolumesOf, type PolicySubject, subjectsOf } from "#kinds/declared/backup/policy-subjects.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { lastRunMs, nextRunMs } from "#model/schedule.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";

/** Backups that are dated in the future do not count, because they may have any age. */
export function lastBackupMs(backups: readonly Backup[], nowMs: number): number | undefined {
  const last = newest(backups.filter(({ time }) => !isInFuture(timeFromMessage(time), nowMs)));
  return last && timeFromMessage(last.time);
}

/** A user's backup to the same target protects the subject as well, and so does that of a volume's earlier VM. */
export function backupsOfSubject({ backups }: StoreView, subject: PolicySubject, target: string): readonly Backup[] {
  const withVms = backups
    .jobsWithVolume(subject)
    .flatMap(({ targetId, backupId }) => backups.inTargets.get(targetId)?.get(backupId) ?? []);
  return [...backups.ofVm(subject), ...withVms].filter((backup) => backup.target === target);
}

/**
 * Returns each subject of the policy. One that lacks no backup is due now.
 * @param ledMs this node has been the leader for so long. It counts if all stored times are in the future
 */
export function dueTimesOf(
  view: StoreView,
  policy: ObjectOf<BackupPolicy>,
  nowMs: number,
  ledMs: number,
): readonly { readonly subject: PolicySubject; readonly dueMs: number }[] {
  const isPast = (timeMs: number | undefined): timeMs is number => timeMs !== undefined && !isInFuture(timeMs, nowMs);
  const { metadata, spec, assigned } = policy;
  const runMs = lastRunMs(spec, nowMs);
  const resumeMs = isPast(timeFromMessage(assigned?.resumeTime)) ? timeFromMessage(assigned?.resumeTime) : 0;

  function protectedUntilMs(subject: PolicySubject): number {
    const good = backupsOfSubject(view, subject, spec.target).filter(({ dataCheck }) => !dataCheck?.failure);
    const all = [timeFromMessage(metadata.created?.time), subject.createTimeMs, lastBackupMs(good, nowMs)];
    const times = all.filter(isPast);
    const ownMs = times.length > 0 ? Math.max(...times) : nowMs - ledMs;
    // Otherwise, each new member of a group would hide for how long its volumes have had no backup.
    return Math.min(ownMs, ...(good.length === 0 ? knownVolumesOf(view, policy, subject) : []).map(protectedUntilMs));
  }

  /** An old volume may have got its first data or its label only now, so it is not late before its first job is. */
  function firstTurnMs(subject: PolicySubject): number {
    const jobs = view.backups.jobsWithVolume(subject).filter(({ policyId }) => policyId === metadata.id);
    if (subject.kind === "vm" || jobs.some(hasEnded)) return 0;
    return Math.min(nowMs, ...jobs.map(({ created }) => timeFromMessage(created?.time)));
  }

  return subjectsOf(view, policy).map((subject) => {
    const sinceMs = protectedUntilMs(subject);
    if (spec.paused || sinceMs >= runMs) return { subject, dueMs: nowMs };
    return { subject, dueMs: Math.max(nextRunMs(spec, sinceMs), resumeMs, firstTurnMs(subject)) };
  });
}
