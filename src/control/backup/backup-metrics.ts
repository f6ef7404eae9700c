/** The age and the results of backups, as the store has them. Only the leader reports these. */
import { backupAge, backupFailed, backupOverdue, backupTargetUp } from "#gen/telemetry/metrics.ts";
import { backupPolicyKind, selectedVms } from "#kinds/backup-policy.ts";
import { backupTargetKind } from "#kinds/backup-target.ts";
import { kindOfJob, lastResult, msOf } from "#kinds/backup-view.ts";
import { lastRunMs, nextRunMs } from "#model/backup/schedule.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Observer } from "#telemetry/port.ts";
import type { BackupEnvironment } from "./backup-environment.ts";

export function observeBackups({ cache, clock, telemetry }: BackupEnvironment): Disposable {
  return telemetry.metrics.observeGroup({
    name: "backups",
    metrics: [backupAge, backupOverdue, backupFailed, backupTargetUp],
    intervalMs: 5_000,
    timeoutMs: 5_000,
    async collect(observer) {
      observeTargets(observer, cache.snapshot(), clock.now());
      observePolicies(observer, cache.snapshot(), clock.now());
      observeResults(observer, cache.snapshot());
    },
  });
}

function observeTargets(observer: Observer, view: StoreView, nowMs: number): void {
  for (const { metadata } of view.objects(backupTargetKind)) {
    const target = { "blixard.project.name": metadata.project, "blixard.backup.target": metadata.name };
    const listing = view.backups.listings.get(metadata.id);
    if (listing !== undefined) observer.observe(backupTargetUp, listing.problem === "" ? 1 : 0, target);
    for (const [vmId, backups] of Map.groupBy(
      view.backups.inTargets.get(metadata.id)?.values() ?? [],
      (each) => each.vmId,
    )) {
      const intent = view.vm(vmId)?.intent;
      if (intent?.project !== metadata.project) continue;
      const lastMs = backups.reduce((latest, { time }) => Math.max(latest, msOf(time)), 0);
      observer.observe(backupAge, Math.max(0, nowMs - lastMs) / 1000, { ...intentAttributes(intent), ...target });
    }
  }
}

function observePolicies(observer: Observer, view: StoreView, nowMs: number): void {
  for (const policy of view.objects(backupPolicyKind)) {
    const { metadata, spec } = policy;
    const runMs = lastRunMs(spec, nowMs);
    for (const { intent } of selectedVms(view, policy)) {
      // A user's backup to the same target protects the VM as well.
      const made = view.backups
        .ofVm(intent)
        .filter(({ target, dataCheck }) => target === spec.target && !dataCheck?.failure);
      const sinceMs = Math.max(
        msOf(metadata.created?.time),
        intent.createTimeMs,
        ...made.map(({ time }) => msOf(time)),
      );
      const seconds = sinceMs >= runMs ? 0 : (nowMs - nextRunMs(spec, sinceMs)) / 1000;
      observer.observe(backupOverdue, seconds, { ...intentAttributes(intent), "blixard.backup.policy": metadata.name });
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
    const intent = view.vm(job.vmId)?.intent;
    if (kind !== "prune" && intent?.project !== job.project) continue;
    observer.observe(backupFailed, job.failure === undefined ? 0 : 1, {
      ...(intent && intentAttributes(intent)),
      "blixard.project.name": job.project,
      "blixard.backup.target": job.target,
      "blixard.backup.job.kind": kind,
    });
  }
}
