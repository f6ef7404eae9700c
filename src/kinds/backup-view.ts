/**
 * Declares the cluster's view of backups. A target holds the list of its backups, and the store has a copy of it. Jobs
 * exist only in the store. As for kinds, the API's messages are also the model and the stored values.
 */
import { create } from "@bufbuild/protobuf";
import { durationMs, type Timestamp, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { type Backup, type BackupJob, BackupJobState, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupTargetStatus } from "#gen/api/blixard/v1/backup_target_pb.ts";
import type { BackupCheck } from "#gen/api/blixard/v1/vm_pb.ts";
import { isInFuture } from "#base/clock.ts";
import type { BackupSummary } from "#model/backup/archive.ts";
import { isDiskName, MAXIMUM_DISKS } from "#model/vm/vm-disk.ts";

/** The writer of a backup chooses what it says about its VM, so the ID alone could name a VM of another project. */
export interface VmInProject {
  readonly project: string;
  readonly id: string;
}

/** Read the results before the next `await`. They have no particular order. */
export interface BackupView {
  readonly jobs: ReadonlyMap<string, BackupJob>;
  /** The jobs that wait or run. */
  readonly activeJobs: ReadonlyMap<string, BackupJob>;
  jobsOfVm(vm: VmInProject): readonly BackupJob[];
  /** The backups by the ID of the target, then by that of the backup. */
  readonly inTargets: ReadonlyMap<string, ReadonlyMap<string, Backup>>;
  ofVm(vm: VmInProject): readonly Backup[];
  /** The result of each target's last listing, by the ID of the target. */
  readonly listings: ReadonlyMap<string, BackupTargetStatus>;
  /** No job or backup of the project has a higher `sequence`. */
  lastSequence(project: string): number;
}

/** This name stands for jobs in `StoreChange.objectIds`, and in the `kinds` of a reconciler. */
export const BACKUP_JOBS = "backup-jobs";

const backupJobKinds = ["backup", "restore", "verify", "test", "delete", "prune"] as const;
export type BackupJobKind = (typeof backupJobKinds)[number];

/** Undefined: it is a job of a newer release. */
export function kindOfJob(job: BackupJob): BackupJobKind | undefined {
  return backupJobKinds.find((kind) => kind === job.kind);
}

export function hasEnded({ state }: BackupJob): boolean {
  return state === BackupJobState.SUCCEEDED || state === BackupJobState.FAILED;
}

/** Unix time in ms. 0 if it is absent. */
export function msOf(time: Timestamp | undefined): number {
  return time === undefined ? 0 : timestampMs(time);
}

export function timeOf(timeMs: number): Timestamp {
  return timestampFromMs(Math.round(timeMs));
}

type Sequenced = Backup | BackupJob;

/**
 * Returns the number for a new job or backup. This is a hybrid logical clock: the Unix time in ms, but above all earlier
 * numbers. So it never goes back, and can still be compared with those of other clusters.
 */
export function nextSequence(view: BackupView, project: string, nowMs: number): bigint {
  // The writer of a target can choose the highest number. Then all later ones are equal, and their times decide.
  return BigInt(Math.min(Math.max(Math.round(nowMs), view.lastSequence(project) + 1), Number.MAX_SAFE_INTEGER));
}

function timeMsOf(record: Sequenced): number {
  return msOf("kind" in record ? record.created?.time : record.time);
}

export function oldestFirst(left: Sequenced, right: Sequenced): number {
  return Number(left.sequence - right.sequence) || timeMsOf(left) - timeMsOf(right);
}

export function newest<T extends Sequenced>(records: Iterable<T>): T | undefined {
  let found: T | undefined;
  for (const record of records) if (found === undefined || oldestFirst(record, found) > 0) found = record;
  return found;
}

export function countFutureBackups(backups: Iterable<Backup>, nowMs: number): number {
  return Iterator.from(backups).reduce((count, { time }) => count + Number(isInFuture(msOf(time), nowMs)), 0);
}

export function futureWarnings(count = 0): readonly string[] {
  if (count === 0) return [];
  const subject = count === 1 ? "1 backup is" : `${count} backups are`;
  return [
    `${subject} dated in the future, so a clock is or was wrong. Such backups displace no others. Find them with \`blixard backup list\`, and delete those that you do not need.`,
  ];
}

/** Returns the newest job that has ended. Cancelled jobs do not count. */
export function lastResult(jobs: Iterable<BackupJob>): BackupJob | undefined {
  const ended = [...jobs].filter((job) => hasEnded(job) && job.failure?.detail?.code !== "CANCELLED");
  return newest(ended);
}

/** @param place the target in this cluster */
export function backupOf(
  summary: BackupSummary,
  place: Pick<Backup, "project" | "target" | "targetId"> & { readonly clusterId: string },
): Backup {
  const { project, target, targetId, clusterId } = place;
  const sizeBytes = summary.parts.reduce((sum, part) => sum + (part.kind === "disk" ? part.sizeBytes : 0), 0);
  const foreign = summary.clusterId !== clusterId || summary.project !== project;
  return create(BackupSchema, {
    id: summary.id,
    project,
    target,
    targetId,
    vm: summary.vmName,
    vmId: summary.vmId,
    time: timeOf(summary.timeMs),
    policy: summary.policy,
    policyId: summary.policyId,
    sequence: BigInt(summary.sequence),
    sizeBytes: BigInt(sizeBytes),
    storedBytes: BigInt(summary.addedBytes),
    guest: summary.guest,
    disks: listedDisks(summary.parts.filter(({ kind }) => kind === "disk")),
    ...(foreign && { foreign, originClusterId: summary.clusterId, originProject: summary.project }),
  });
}

/** A node or the writer of a target chooses them, so they are cut to what a VM can have. */
export function listedDisks(disks: readonly { name: string; sizeBytes: number | bigint }[]) {
  const named = disks.filter(({ name }) => name === "root" || isDiskName(name));
  return named.slice(0, MAXIMUM_DISKS + 1).map(({ name, sizeBytes }) => ({ name, sizeBytes: BigInt(sizeBytes) }));
}

/** The backup of a detached volume has the volume's name and ID in place of a VM's. */
export function isOfVolume({ guest }: Backup): boolean {
  return guest === "none";
}

/** Names the writer of a foreign backup: `project shop of cluster 1a2b3c4d`. It is empty for other backups. */
export function originText({ foreign, originClusterId, originProject }: Backup): string {
  return foreign ? `project ${originProject} of cluster ${originClusterId.slice(0, 8)}` : "";
}

/** `2026-12-26 03:00 UTC`. Empty if there is no time. */
export function minuteText(time: Timestamp | undefined): string {
  return time === undefined ? "" : `${new Date(msOf(time)).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}

/** Formats the result of a test that has passed: `ready after 41 s`. */
export function readyText(check: BackupCheck | undefined): string {
  if (check?.readyAfter === undefined) return "passed";
  if (check.onlyStarted) return "started, but its guest cannot report that it is ready";
  return `ready after ${Math.round(durationMs(check.readyAfter) / 1000)} s`;
}
