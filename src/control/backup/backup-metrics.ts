/** The age and the results of backups, as the store has them. Only the leader reports these. */
import {
  backupAge,
  backupFailed,
  backupFuture,
  backupOverdue,
  backupPolicyPaused,
  backupTargetUp,
} from "#gen/telemetry/metrics.ts";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { countFutureBackups, kindOfJob, lastResult } from "#kinds/declared/backup/backup-records.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Observer } from "#telemetry/port.ts";
import type { BackupEnvironment } from "./backup-environment.ts";
import { dueTimesOf, lastBackupMs } from "./due-times.ts";

export function observeBackups({ cache, clock, telemetry }: BackupEnvironment): Disposable {
  const startMs = clock.monotonicMs();
  return telemetry.metrics.observeGroup({
    name: "backups",
    metrics: [backupAge, backupOverdue, backupFailed, backupFuture, backupPolicyPaused, backupTargetUp],
    intervalMs: 5_000,
    timeoutMs: 5_000,
    async collect(observer) {
      observeTargets(observer, cache.snapshot(), clock.now());
      observePolicies(observer, cache.snapshot(), clock.now(), clock.monotonicMs() - startMs);
      observeResults(observer, cache.snapshot());
    },
  });
}

function observeTargets(observer: Observer, view: StoreView, nowMs: number): void {
  for (const { metadata } of view.objects(backupTargetKind)) {
    const target = { "blixard.project.name": metadata.project, "blixard.backup.target": metadata.name };
    const listing = view.backups.listings.get(metadata.id);
    if (listing !== undefined) observer.observe(backupTargetUp, listing.problem === "" ? 1 : 0, target);
    const all = [...(view.backups.inTargets.get(metadata.id)?.values() ?? [])];
    observer.observe(backupFuture, countFutureBackups(all, nowMs), target);
    for (const [vmId, backups] of Map.groupBy(all, (each) => each.vmId)) {
      const intent = view.vm(vmId)?.intent;
      if (intent?.project !== metadata.project) continue;
      // No backup is older than its VM.
      const lastMs = lastBackupMs(backups, nowMs) ?? intent.createTimeMs;
      if (isInFuture(lastMs, nowMs)) continue;
      observer.observe(backupAge, Math.max(0, nowMs - lastMs) / 1000, { ...intentAttributes(intent), ...target });
    }
  }
}

function observePolicies(observer: Observer, view: StoreView, nowMs: number, ledMs: number): void {
  for (const policy of view.objects(backupPolicyKind)) {
    const { metadata, spec } = policy;
    const attributes = { "blixard.project.name": metadata.project, "blixard.backup.policy": metadata.name };
    observer.observe(backupPolicyPaused, spec.paused ? 1 : 0, attributes);
    for (const { subject, dueMs } of dueTimesOf(view, policy, nowMs, ledMs)) {
      const overdueSeconds = Math.max(0, nowMs - dueMs) / 1000;
      observer.observe(backupOverdue, overdueSeconds, { ...intentAttributes(subject), ...attributes });
    }
  }
}

/** Restores and deletions are left out, because a user waits for them. */
function observeResults(observer: Observer, view: StoreView): void {
  const sorts = Map.groupBy(view.backups.jobs.values(), ({ targetId, vmId, kind }) => [targetId, vmId, kind].join());
  for (const jobs of sorts.values()) {
    const job = lastResult(jobs);
    const kind = job && kindOfJob(job);
    if (job === undefined || kind === undefined || kind === "restore" || kind === "delete") continue;
    const subject = view.vm(job.vmId)?.intent ?? findSingleVolume(view, job);
    if (kind !== "prune" && kind !== "scrub" && subject?.project !== job.project) continue;
    observer.observe(backupFailed, job.failure === undefined ? 0 : 1, {
      ...(subject && intentAttributes(subject)),
      "blixard.project.name": job.project,
      "blixard.backup.target": job.target,
      "blixard.backup.job.kind": kind,
    });
  }
}

/** The result of a volume's own job is out of date once a VM has been backed up with that volume. */
function findSingleVolume(view: StoreView, { project, vmId: id }: BackupJob) {
  const isSingle = lastResult(view.backups.jobsWithVolume({ project, id }))?.vmId === id;
  return isSingle ? view.objectById(volumeKind, id)?.metadata : undefined;
}
