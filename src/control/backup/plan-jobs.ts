/** Decides which backups are due, which jobs may run, and what can be forgotten or deleted. Pure. */
import { type Backup, type BackupJob, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupPolicy } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { backupPolicyKind, lastTurnMs, retentionOf, selectedVms } from "#kinds/backup-policy.ts";
import { backupTargetKind } from "#kinds/backup-target.ts";
import { type BackupJobKind, hasEnded, kindOfJob, msOf } from "#kinds/backup-view.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { planRetention, type RetainedBackup } from "#model/backup/plan-retention.ts";
import { lastRunMs } from "#model/backup/schedule.ts";
import type { Vm } from "#model/vm/vm.ts";

/** The policy's VMs that have had no turn since its last run. One that is still being backed up gets no second job. */
export function planDueVms(view: KindView, policy: ObjectOf<BackupPolicy>, nowMs: number) {
  const runMs = lastRunMs(policy.spec, nowMs);
  const isBusy = ({ intent }: Vm): boolean =>
    view.backups
      .jobsOfVm(intent)
      .some((job) => job.kind === "backup" && job.policy === policy.metadata.name && !hasEnded(job));
  const vms = selectedVms(view, policy).filter((vm) => lastTurnMs(view, policy, vm) < runMs && !isBusy(vm));
  return { runMs, vms: vms.toArray() };
}

const limits = {
  backups: 64,
  backupsOnNode: 2,
  restores: 16,
  /** Each needs the resources of its VM. */
  tests: 2,
  /** The leader does these itself. */
  upkeep: 2,
};
/** Pruning gives way to all other work on its target, so a policy's waits for a quiet moment, but not for ever. */
const PRUNE_PATIENCE_MS = 3_600_000;

/**
 * The jobs that should run now: those that have begun, and as many others as the limits allow, oldest first.
 * @param begun IDs of jobs that run, although the view may not say so yet
 */
export function planRunningJobs(view: KindView, begun: ReadonlySet<string>, nowMs: number): readonly BackupJob[] {
  const active = [...view.backups.activeJobs.values()];
  const busyTargets = new Set(active.filter(({ kind }) => kind !== "prune").map(({ targetId }) => targetId));
  const hasBegun = (job: BackupJob): boolean => job.state !== BackupJobState.WAITING || begun.has(job.id);
  const used = new Map<string, number>();
  return active
    .toSorted((a, b) => +hasBegun(b) - +hasBegun(a) || msOf(a.created?.time) - msOf(b.created?.time))
    .filter((job) => {
      const kind = kindOfJob(job);
      if (kind === undefined) return false;
      // It only removes what it has created, which may have to wait for a lost node.
      if (job.failure !== undefined || job.restore?.passed !== undefined) return true;
      const needs = Object.entries(needsOf(view, kind, job));
      const isPatient = kind === "prune" && job.policy !== "" && nowMs < msOf(job.created?.time) + PRUNE_PATIENCE_MS;
      const mustWait =
        (isPatient && busyTargets.has(job.targetId)) || needs.some(([what, limit]) => (used.get(what) ?? 0) >= limit);
      if (mustWait && !hasBegun(job)) return false;
      for (const [what] of needs) used.set(what, (used.get(what) ?? 0) + 1);
      return true;
    });
}

/** What the job occupies, with the number of jobs that may do so at the same time. */
function needsOf(view: KindView, kind: BackupJobKind, job: BackupJob): Readonly<Record<string, number>> {
  switch (kind) {
    case "backup": {
      const nodeId = view.vm(job.vmId)?.placement?.nodeId;
      return { backups: limits.backups, [`node ${nodeId}`]: limits.backupsOnNode, [`vm ${job.vmId}`]: 1 };
    }
    case "restore":
      return { restores: limits.restores };
    case "test":
      return { tests: limits.tests };
    case "verify":
      return { upkeep: limits.upkeep };
    case "delete":
    case "prune":
      return { upkeep: limits.upkeep, [`target ${job.targetId}`]: 1 };
  }
}

const HISTORY = { jobs: 3, minimumMs: 600_000, maximumMs: 30 * 24 * 3_600_000 };

/** IDs of jobs that nobody needs. The last one of each sort stays with its VM: it has the result, and a policy's turn. */
export function planForgottenJobs(view: KindView, nowMs: number): readonly string[] {
  const ended = view.backups.jobs.values().filter(hasEnded);
  const sorts = Map.groupBy(ended, ({ targetId, vmId, kind, policy }) => [targetId, vmId, kind, policy].join());
  return [...sorts.values()].flatMap((jobs) =>
    jobs
      .toSorted((a, b) => msOf(b.endTime) - msOf(a.endTime))
      .filter(({ targetId, vmId, endTime }, index) => {
        const ageMs = nowMs - msOf(endTime);
        if (view.objectById(backupTargetKind, targetId) === undefined) return true;
        if (index >= HISTORY.jobs) return ageMs > HISTORY.minimumMs;
        return ageMs > HISTORY.maximumMs && (index > 0 || view.vm(vmId) === undefined);
      })
      .map(({ id }) => id),
  );
}

/**
 * The backups in a target that their policy no longer keeps. Those of users, of deleted policies and of other clusters
 * stay. Each VM counts by itself, so a new VM with an old name never displaces the backups of the old one.
 */
export function planExpiredBackups(view: KindView, targetId: string): readonly string[] {
  const inUse = new Set(view.backups.activeJobs.values().map(({ backupId }) => backupId));
  const own = [...(view.backups.inTargets.get(targetId)?.values() ?? [])].filter(({ foreign }) => !foreign);
  return [...Map.groupBy(own, ({ policy, vmId }) => `${policy}/${vmId}`).values()].flatMap((backups) => {
    const [first] = backups;
    const spec = first && view.object(backupPolicyKind, first.project, first.policy)?.spec;
    if (spec === undefined || spec.target !== first?.target) return [];
    // A backup that waits for its test must not displace one that is known to be good.
    const settled = backups.filter(({ id }) => !inUse.has(id));
    return planRetention(settled.map(retained), retentionOf(spec), spec.timeZone).remove;
  });
}

function retained({ id, time, dataCheck, bootCheck }: Backup): RetainedBackup {
  const checks = [dataCheck, bootCheck].filter((check) => check !== undefined);
  const result = checks.some(({ failure }) => failure !== "") ? "failed" : "passed";
  return { id, timeMs: msOf(time), verified: checks.length === 0 ? undefined : result };
}
