/**
 * Decides when the data of a target is read back. Pure.
 *
 * Backups share their chunks, so a scrub belongs to the target, and reads each chunk once. Each day has a share of them, and
 * a job reads one share. The newest job says which day comes next, so a new leader or a cluster that was down catches up.
 */
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { hasEnded, isDamaged, newest, nextSequence, scrubsOf } from "#kinds/declared/backup/backup-records.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import type { KindView } from "#kinds/kind.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import type { Target } from "./backup-catalog.ts";
import { jobIdOf, newJob } from "./backup-environment.ts";

/** All data is read within this many days, which leaves a month some days for failures. */
export const SCRUB_DAYS = 28;
const DAY_MS = 24 * 3_600_000;
const RETRY_MS = 3_600_000;

export function planScrubs(view: KindView, nowMs: number): readonly BackupJob[] {
  return [...view.objects(backupTargetKind)].flatMap((target) => {
    const jobs = scrubsOf(view.backups, target.metadata);
    return (jobs.every(hasEnded) && planNextScrub(view, target, newest(jobs), nowMs)) || [];
  });
}

/** @param last has ended, or is about to succeed */
export function planNextScrub(
  view: KindView,
  { metadata: { id: targetId, name: target, project } }: Target,
  last: BackupJob | undefined,
  nowMs: number,
): BackupJob | undefined {
  if (!view.backups.inTargets.get(targetId)?.size) return undefined;
  if (last?.failure !== undefined && isWithinLast(RETRY_MS, timeFromMessage(last.endTime), nowMs)) return undefined;
  const policy = findScrubbingPolicy(view, project, target)?.metadata;
  const today = dayOf(nowMs);
  // The backups of a policy's first day have only just been written.
  const firstDay = dayOf(timeFromMessage(policy?.created?.time)) === today ? today + 1 : today;
  const day = last === undefined ? firstDay : dayAfter(last, today);
  const isRecheck = policy === undefined || day > today;
  if (isRecheck && !mayDamageHaveChanged(view, targetId, timeFromMessage(last?.created?.time), nowMs)) return undefined;
  return newJob({
    id: jobIdOf(project, `scrub of ${targetId} after ${last?.id ?? ""}`),
    ...{ kind: "scrub", project, target, targetId, policy: policy?.name ?? "", scrub: { day, isRecheck } },
    created: { time: timeToMessage(nowMs), caller: policy === undefined ? "leader" : `policy ${policy.name}` },
    sequence: nextSequence(view.backups, project, nowMs),
  });
}

export function findScrubbingPolicy(view: KindView, project: string, target: string) {
  return view
    .objects(backupPolicyKind, { project })
    .find(({ spec }) => spec.target === target && !spec.paused && !spec.noScrub);
}

function dayOf(timeMs: number): number {
  return Math.floor(timeMs / DAY_MS);
}

function dayAfter({ scrub, failure }: BackupJob, today: number): number {
  const next = (scrub?.day ?? today) + (failure === undefined && scrub?.isRecheck === false ? 1 : 0);
  // A clock that was ahead must not suspend the scrubs until its time has come.
  return next > today + 1 ? today : Math.max(next, today - SCRUB_DAYS + 1);
}

/** Damage that another job has found may affect further backups, and a new backup may have repaired it. */
function mayDamageHaveChanged({ backups }: KindView, targetId: string, sinceMs: number, nowMs: number): boolean {
  const isNews = (timeMs: number): boolean => timeMs > sinceMs && timeMs <= nowMs;
  const damaged = [...(backups.inTargets.get(targetId)?.values() ?? [])].filter(isDamaged);
  if (damaged.length === 0) return false;
  if (damaged.some(({ dataCheck }) => isNews(timeFromMessage(dataCheck?.time)))) return true;
  const jobs = [...backups.jobs.values().filter((job) => job.kind === "backup" && job.targetId === targetId)];
  const made = jobs.filter(({ failure, endTime }) => !failure && isNews(timeFromMessage(endTime)));
  // Other VMs seldom have the data, so their backups wait for a quiet moment, which a busy target may never have.
  const affectedIds = new Set(damaged.map(({ vmId }) => vmId));
  return made.some(({ vmId }) => affectedIds.has(vmId)) || (made.length > 0 && jobs.every(hasEnded));
}
