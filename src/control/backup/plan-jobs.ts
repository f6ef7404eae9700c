/**
 * Decides which backups are due, which jobs may run, and what can be forgotten or deleted. Pure.
 *
 * No schedule is stored: a VM or a volume is due if the policy's last run is later than its last job. So missed runs become
 * one, and a new leader needs no handover. A prune waits for a pause, because pruning beside backups would need a
 * second phase in the locks, where a mistake loses data.
 */
import { isInFuture, isWithinLast } from "#base/clock.ts";
import { addCount } from "#base/maps.ts";
import { isWithinShare } from "#base/shares.ts";
import { type Backup, type BackupJob, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupPolicy } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import type { BackupTarget } from "#gen/api/blixard/v1/backup_target_pb.ts";
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { backupPolicyKind, backupsOfPolicy, retentionOf } from "#kinds/declared/backup/backup-policy.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import {
  type BackupJobKind,
  hasEnded,
  isDamaged,
  kindOfJob,
  oldestFirst,
} from "#kinds/declared/backup/backup-records.ts";
import { backupJobsOf, lastTurnMs, type PolicySubject, subjectsOf } from "#kinds/declared/backup/policy-subjects.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { planExpiry, type RetainedBackup } from "#model/backup/plan-retention.ts";
import { leastAgeMs, type Present } from "#model/measured-time.ts";
import { lastRunMs } from "#model/schedule.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { listOrphans } from "#store/cache/trash-content.ts";
import { isTestVmId, TEST_VM_STEP, vmIdOf } from "#store/repositories/vm-repository.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { stepIdOf } from "./backup-environment.ts";
import { filesOf } from "./detached-volumes.ts";

/** The policy's subjects that have had no turn since its last run. One that is still being backed up gets no second job. */
export function planDueSubjects(view: KindView, policy: ObjectOf<BackupPolicy>, nowMs: number) {
  const runMs = lastRunMs(policy.spec, nowMs);
  const { project } = policy.metadata;
  // A backup would lack the volumes that a fill has detached, or keep the fill from replacing them.
  const fill = view.backups.activeJobs.values().find((job) => job.project === project && job.fill)?.fill;
  const isInFill = ({ kind, id, name }: PolicySubject): boolean | undefined =>
    kind === "vm"
      ? fill?.users.some((user) => user.mounts.length > 0 && [id, view.vm(id)?.intent.owner?.id].includes(user.id))
      : fill?.volumes.some((volume) => volume.name === name);
  const isDue = (subject: PolicySubject): boolean =>
    lastTurnMs(view, policy, subject, nowMs) < runMs &&
    backupJobsOf(view, policy, subject).every(hasEnded) &&
    !isInFill(subject);
  return { runMs, subjects: policy.spec.paused ? [] : subjectsOf(view, policy).filter(isDue) };
}

/** Each project gets a share of these limits (`base/shares.ts`), because a slow target can hold a job for hours. */
export const jobLimits = {
  backups: 128,
  backupsOnNode: 4,
  restores: 32,
  /** Each needs the resources of its VM. */
  tests: 4,
  /** The leader does these itself. */
  upkeep: 4,
  /** Each may read for hours, and must not hold up the prunes. */
  scrubs: 4,
} as const;

/**
 * A prune frees nothing while a backup writes to its target. So a policy's prune waits this long for a quiet moment.
 * Then it makes one: policies begin no more backups there until it is done, but again for at most this long.
 */
const PRUNE_PATIENCE_MS = 3_600_000;

/** @returns whether a job that has not begun must wait for other jobs on its target */
function planTurnsOfTargets(active: readonly BackupJob[], hasBegun: (job: BackupJob) => boolean, nowMs: number) {
  const targetsOf = (isWanted: (job: BackupJob) => boolean) =>
    new Set(active.filter(isWanted).map(({ targetId }) => targetId));
  const periodsOf = ({ created }: BackupJob): number =>
    isInFuture(timeFromMessage(created?.time), nowMs)
      ? Infinity
      : Math.floor((nowMs - timeFromMessage(created?.time)) / PRUNE_PATIENCE_MS);
  const busy = targetsOf(({ kind }) => kind !== "prune" && kind !== "scrub");
  const written = targetsOf((job) => job.kind === "backup" && hasBegun(job));
  const drained = targetsOf((job) => job.kind === "prune" && job.policy !== "" && periodsOf(job) === 1);
  return (job: BackupJob): boolean => {
    if (job.policy === "") return false;
    if (job.kind === "backup") return drained.has(job.targetId);
    return job.kind === "prune" && periodsOf(job) < 2 && (periodsOf(job) < 1 ? busy : written).has(job.targetId);
  };
}

/**
 * The jobs that should run now: those that have begun, and as many others as the limits allow, oldest first.
 * @param begun IDs of jobs that run, although the view may not say so yet
 */
export function planRunningJobs(view: KindView, begun: ReadonlySet<string>, nowMs: number): readonly BackupJob[] {
  const active = [...view.backups.activeJobs.values()];
  const hasBegun = (job: BackupJob): boolean => job.state !== BackupJobState.WAITING || begun.has(job.id);
  const waitsForTarget = planTurnsOfTargets(active, hasBegun, nowMs);
  const used = new Map<string, number>();
  return active
    .toSorted((a, b) => +hasBegun(b) - +hasBegun(a) || oldestFirst(a, b))
    .filter((job) => {
      const kind = kindOfJob(job);
      if (kind === undefined) return false;
      // It only removes what it has created, which may have to wait for a lost node.
      if (job.failure !== undefined || job.restore?.passed !== undefined) return true;
      const needs = Object.entries(needsOf(view, kind, job));
      const hasRoom = ([what, limit]: [string, number]): boolean =>
        isWithinShare(used.get(`${what} of ${job.project}`) ?? 0, limit - (used.get(what) ?? 0));
      if (!hasBegun(job) && (waitsForTarget(job) || !needs.every(hasRoom))) return false;
      for (const key of needs.flatMap(([what]) => [what, `${what} of ${job.project}`])) addCount(used, key, 1);
      return true;
    });
}

/** Returns the resources that the job occupies, each with the number of jobs that may use it at the same time. */
function needsOf(view: KindView, kind: BackupJobKind, job: BackupJob): Readonly<Record<string, number>> {
  switch (kind) {
    case "backup": {
      const volume = view.objectById(volumeKind, job.vmId);
      const vmId = (volume && dataOf(volume).vmId) || job.vmId;
      const nodeId = view.vm(vmId)?.placement?.nodeId ?? (volume && filesOf(volume)[0]?.nodeId);
      // A job whose VM has no node yet must not hold up others.
      const onNode = nodeId !== undefined && { [`node ${nodeId}`]: jobLimits.backupsOnNode };
      return { backups: jobLimits.backups, ...onNode, [`vm ${vmId}`]: 1 };
    }
    case "restore":
      return { restores: jobLimits.restores };
    // It only waits for its restores, and must not take their room.
    case "fill":
      return {};
    case "test":
      return { tests: jobLimits.tests };
    case "scrub":
      return { scrubs: jobLimits.scrubs };
    case "verify":
      return { upkeep: jobLimits.upkeep };
    case "delete":
    case "prune":
      return { upkeep: jobLimits.upkeep, [`target ${job.targetId}`]: 1 };
  }
}

const HISTORY = { jobs: 3, minimumMs: 600_000, maximumMs: 30 * 24 * 3_600_000 };

/**
 * IDs of jobs that nobody needs. The last one of each sort stays with its VM or volume: it has the result, and a policy's
 * turn. The last scrub says which share comes next.
 */
export function planForgottenJobs(view: KindView, present: Present): readonly string[] {
  const ended = view.backups.jobs.values().filter(hasEnded);
  const sorts = Map.groupBy(ended, ({ project, targetId, vmId, kind, policy }) =>
    [project, targetId, vmId, kind, kind === "scrub" ? "" : policy].join(),
  );
  return [...sorts.values()].flatMap((jobs) =>
    jobs
      .toSorted((a, b) => oldestFirst(b, a))
      .filter(({ kind, targetId, vmId, endTime }, index) => {
        if (view.objectById(backupTargetKind, targetId) === undefined) return true;
        if (index >= HISTORY.jobs) return !isWithinLast(HISTORY.minimumMs, timeFromMessage(endTime), present.nowMs);
        const hasSubject = kind === "scrub" || (view.vm(vmId) ?? view.objectById(volumeKind, vmId)) !== undefined;
        return leastAgeMs(timeFromMessage(endTime), present) > HISTORY.maximumMs && (index > 0 || !hasSubject);
      })
      .map(({ id }) => id),
  );
}

/**
 * The VMs of tests that a recovered store has forgotten. A purge leaves a record until its node has deleted the VM, and a
 * node can report any ID. So each node has one purge at a time.
 */
export function planForgottenTests(view: StoreView): readonly TrashItem[] {
  const tests = [...listOrphans(view).filter(({ item }) => isTestVmId(item.id))];
  if (tests.length === 0) return [];
  // A job that the store still knows takes its VM back.
  const jobs = view.backups.activeJobs.values();
  const awaited = new Set(jobs.map(({ id, project }) => vmIdOf(stepIdOf(id, TEST_VM_STEP), project)));
  const purged = view.trashedVms.keys().filter(isTestVmId);
  const busy = new Set(purged.flatMap((vmId) => view.nodeIdsHolding(vmId)));
  const due = tests.filter(({ item, orphan }) => !awaited.has(item.id) && !busy.has(orphan.nodeId));
  return [...new Map(due.map(({ item, orphan }) => [orphan.nodeId, item])).values()];
}

/**
 * The backups in a target that their policy no longer keeps. Those of users, of deleted policies and of other clusters
 * stay. Each VM counts by itself, so a new VM with an old name never displaces the backups of the old one. Only the
 * members of a group that had the same volumes count together.
 */
export function planExpiredBackups(
  view: KindView,
  { metadata }: ObjectOf<BackupTarget>,
  present: Present,
): readonly string[] {
  const inUse = new Set(view.backups.activeJobs.values().map(({ backupId }) => backupId));
  const policies = view.objects(backupPolicyKind, { project: metadata.project });
  return [...policies.filter(({ spec }) => spec.target === metadata.name && !spec.paused)].flatMap((policy) => {
    // A backup that waits for its test must not displace one that is known to be good.
    const settled = backupsOfPolicy(view, policy).own.filter(({ id }) => !inUse.has(id));
    // Release 0.1.0 has recorded no series.
    const seriesOfVms = new Map(
      settled.filter(({ series }) => series !== "").map(({ vmId, series }) => [vmId, series]),
    );
    return [...Map.groupBy(settled, ({ vmId }) => seriesOfVms.get(vmId) ?? vmId).values()].flatMap((backups) => {
      const expiryOf = (all: readonly Backup[]): readonly string[] =>
        planExpiry(
          all.map((backup) => ({ ...retained(backup), volumes: existingVolumes(view, backup) })),
          retentionOf(policy.spec),
          present,
          policy.spec.timeZone,
        );
      // One bad chunk can damage years of backups, and the next backup may heal them all. So none expires earlier for that.
      const damaged = new Set(backups.filter(isDamaged).map(({ id }) => id));
      const healed = backups.map((backup) => (isDamaged(backup) ? { ...backup, dataCheck: undefined } : backup));
      const expiredIfHealed = new Set(damaged.size === 0 ? [] : expiryOf(healed));
      return expiryOf(backups).filter((id) => !damaged.has(id) || expiredIfHealed.has(id));
    });
  });
}

function existingVolumes(view: KindView, { project, disks }: Backup): readonly string[] {
  return disks.map(({ name }) => name).filter((name) => view.object(volumeKind, project, name) !== undefined);
}

function retained({ id, time, sequence, dataCheck, bootCheck }: Backup): RetainedBackup {
  const checks = [dataCheck, bootCheck].flatMap((check) => (check === undefined || check.advisory ? [] : [check]));
  const result = checks.some(({ failure }) => failure !== "") ? "failed" : "passed";
  return {
    id,
    timeMs: timeFromMessage(time),
    sequence: Number(sequence),
    verified: checks.length === 0 ? undefined : result,
  };
}
