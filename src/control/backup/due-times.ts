/** Says since when the backups of a policy are due. Pure. */
import type { Backup } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupPolicy } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { selectedVms } from "#kinds/declared/backup/backup-policy.ts";
import { newest } from "#kinds/declared/backup/backup-records.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { lastRunMs, nextRunMs } from "#model/schedule.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";

/** Backups that are dated in the future do not count, because they may have any age. */
export function lastBackupMs(backups: readonly Backup[], nowMs: number): number | undefined {
  const last = newest(backups.filter(({ time }) => !isInFuture(timeFromMessage(time), nowMs)));
  return last && timeFromMessage(last.time);
}

/**
 * Returns each VM of the policy. One that lacks no backup is due now.
 * @param ledMs this node has been the leader for so long. It counts if all stored times are in the future
 */
export function dueTimesOf(
  view: StoreView,
  policy: ObjectOf<BackupPolicy>,
  nowMs: number,
  ledMs: number,
): readonly { readonly vm: Vm; readonly dueMs: number }[] {
  const isPast = (timeMs: number | undefined): timeMs is number => timeMs !== undefined && !isInFuture(timeMs, nowMs);
  const { metadata, spec, assigned } = policy;
  const runMs = lastRunMs(spec, nowMs);
  const resumeMs = isPast(timeFromMessage(assigned?.resumeTime)) ? timeFromMessage(assigned?.resumeTime) : 0;
  return Array.from(selectedVms(view, policy), (vm) => {
    // A user's backup to the same target protects the VM as well.
    const made = view.backups
      .ofVm(vm.intent)
      .filter(({ target, dataCheck }) => target === spec.target && !dataCheck?.failure);
    const all = [timeFromMessage(metadata.created?.time), vm.intent.createTimeMs, lastBackupMs(made, nowMs)];
    const times = all.filter(isPast);
    const sinceMs = times.length > 0 ? Math.max(...times) : nowMs - ledMs;
    return { vm, dueMs: spec.paused || sinceMs >= runMs ? nowMs : Math.max(nextRunMs(spec, sinceMs), resumeMs) };
  });
}
