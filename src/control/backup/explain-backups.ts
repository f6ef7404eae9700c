/** Describes the backups of a VM for `vm get` and `explain vm`. Pure. */
import { create } from "@bufbuild/protobuf";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupCheckSchema, type VmBackups, VmBackupsSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { BackupView } from "#kinds/backup-view.ts";
import { hasEnded, lastResult, newest, oldestFirst } from "#kinds/declared/backup/backup-records.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { timeFromMessage, traceContextFromMessage } from "#wire/common-codec.ts";
import { actorOf, fromHistory, type TimelineEntry } from "../explain/timeline.ts";
import { jobIdOfStep } from "./backup-environment.ts";

/** Returns undefined if there is nothing to say. */
export function summarizeBackups(view: BackupView, intent: VmIntent): VmBackups | undefined {
  const backups = view.ofVm(intent);
  const jobs = view.jobsOfVm(intent);
  const { restoreJobId = "" } = intent;
  const lastOf = (wanted: string) => lastResult(jobs.filter(({ kind }) => kind === wanted));
  const backup = lastOf("backup");
  const test = lastOf("test");
  if (backups.length === 0 && backup?.failure === undefined && restoreJobId === "") return undefined;
  const failedTest = test?.failure && create(BackupCheckSchema, { time: test.endTime, failure: test.message });
  const tested = backups.filter(({ bootCheck }) => bootCheck !== undefined);
  const lastTested = tested.find(({ id }) => id === test?.backupId) ?? newest(tested);
  const last = newest(backups);
  const damage = last?.dataCheck?.failure ?? "";
  return create(VmBackupsSchema, {
    lastTime: last?.time,
    failure: backup?.failure === undefined ? damage : backup.message,
    bootCheck: failedTest ?? lastTested?.bootCheck,
    restoreJobId,
  });
}

/** The jobs that the store still has: for the VM's own backups, and the one that has restored it. */
export function backupEntries(view: BackupView, intent: VmIntent): readonly TimelineEntry[] {
  const origin = view.jobs.get(jobIdOfStep(intent.createOperationId) ?? "");
  const jobs = [...view.jobsOfVm(intent), ...(origin?.project === intent.project ? [origin] : [])];
  // Jobs overlap, so only their requests have a known order.
  const requests = fromHistory(jobs.toSorted(oldestFirst).map(requestEntry).toReversed());
  return [...requests, ...jobs.filter(hasEnded).map(endEntry)];
}

function requestEntry(job: BackupJob): TimelineEntry {
  return {
    timeMs: timeFromMessage(job.created?.time),
    kind: job.kind === "backup" ? "backup" : `backup_${job.kind}`,
    actor: actorOf(job.created?.caller),
    message: `requested ${requestText(job)}`,
    reasons: hasEnded(job) ? [] : [job.message],
    trace: traceContextFromMessage(job.created?.trace),
  };
}

function endEntry(job: BackupJob): TimelineEntry {
  const { kind, trace } = requestEntry(job);
  const message = `${job.failure === undefined ? "completed" : "could not complete"} ${requestText(job)}`;
  return {
    timeMs: timeFromMessage(job.endTime),
    kind: `${kind}_ended`,
    actor: "leader",
    message,
    reasons: [job.message],
    trace,
  };
}

function requestText({ kind, target, backupId, restore }: BackupJob): string {
  if (kind === "backup") return `a backup to ${target}`;
  if (kind === "restore") return restore?.name ? `a restore as ${restore.name}` : "the restore of a volume";
  return `${kind === "delete" ? "the deletion" : "a test"} of backup ${backupId}`;
}
