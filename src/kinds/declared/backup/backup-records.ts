/**
 * Orders and describes backups and their jobs. As for kinds, the API's messages are also the model and the stored
 * values. Pure.
 *
 * A revision of the store or a plain counter could not order backups, because it would mean nothing to the cluster that
 * restores after a disaster.
 */
import { create } from "@bufbuild/protobuf";
import { durationMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type Backup, type BackupJob, BackupJobState, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupCheck } from "#gen/api/blixard/v1/vm_pb.ts";
import { isInFuture } from "#base/clock.ts";
import type { BackupSummary } from "#model/backup/archive.ts";
import { isDiskName, MAXIMUM_DISKS } from "#model/vm/vm-disk.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { BackupView } from "../../backup-view.ts";

const backupJobKinds = ["backup", "restore", "fill", "verify", "test", "delete", "prune", "scrub"] as const;
export type BackupJobKind = (typeof backupJobKinds)[number];

/** Undefined: it is a job of a newer release. */
export function kindOfJob(job: BackupJob): BackupJobKind | undefined {
  return backupJobKinds.find((kind) => kind === job.kind);
}

/** Returns the project to which the job's target belongs. */
export function projectOfTarget({ project, sourceProject }: Pick<BackupJob, "project" | "sourceProject">): string {
  return sourceProject || project;
}

export function hasEnded({ state }: BackupJob): boolean {
  return state === BackupJobState.SUCCEEDED || state === BackupJobState.FAILED;
}

/** A cancellation changes nothing any more. */
export function isDecided(job: BackupJob): boolean {
  return (
    hasEnded(job) || job.failure !== undefined || job.restore?.isComplete === true || job.fill?.isStarting === true
  );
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
  return timeFromMessage("kind" in record ? record.created?.time : record.time);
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
  return Iterator.from(backups).reduce(
    (count, { time }) => count + Number(isInFuture(timeFromMessage(time), nowMs)),
    0,
  );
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
    time: timestampFromMs(Math.round(summary.timeMs)),
    policy: summary.policy,
    policyId: summary.policyId,
    series: summary.series ?? "",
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

/** Some of its data is missing or wrong. Data that is only archived can come back. */
export function isDamaged({ dataCheck }: Backup): boolean {
  return dataCheck !== undefined && dataCheck.failure !== "" && !dataCheck.advisory;
}

export function scrubsOf(view: BackupView, { project, id }: { readonly project: string; readonly id: string }) {
  return view.jobsOfVm({ project, id: "" }).filter(({ kind, targetId }) => kind === "scrub" && targetId === id);
}

/** Returns whether the job backs up a single volume. */
export function backsUpVolume({ disks, vmId }: BackupJob): boolean {
  return disks[0]?.volumeId === vmId;
}

/** The backup of a single volume has the volume's name and ID in place of a VM's. */
export function isOfVolume({ guest }: Backup): boolean {
  return guest === "none";
}

/** Names the writer of a foreign backup: `project shop of cluster 1a2b3c4d`. It is empty for other backups. */
export function originText({ foreign, originClusterId, originProject }: Backup): string {
  return foreign ? `project ${originProject} of cluster ${originClusterId.slice(0, 8)}` : "";
}

/** Formats the result of a test that has passed: `ready after 41 s`. */
export function readyText(check: BackupCheck | undefined): string {
  if (check?.readyAfter === undefined) return "passed";
  if (check.onlyStarted) return "started, but its guest cannot report that it is ready";
  return `ready after ${Math.round(durationMs(check.readyAfter) / 1000)} s`;
}
