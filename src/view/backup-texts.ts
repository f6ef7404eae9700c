/** Formats the texts about backups for the terminal and the browser. Pure. */
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { type Backup, type BackupJob, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupCheck, VmBackups } from "#gen/api/blixard/v1/vm_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { approximateSize } from "#base/quantity.ts";
import {
  type BackupJobKind,
  isOfVolume,
  kindOfJob,
  originText,
  readyText,
} from "#kinds/declared/backup/backup-records.ts";
import { enumText } from "./enum-text.ts";
import type { Property } from "./property.ts";
import { secondText, timestampMs } from "./time.ts";

const DAY_MS = 24 * 3_600_000;

/** `last backup 03:00; restore tested 03:10, ready after 41 s`. Empty if there is nothing to say. */
export function backupsText(backups: VmBackups | undefined, nowMs: number): string {
  if (backups === undefined) return "";
  const { lastTime, failure, bootCheck: test, restoreJobId } = backups;
  if (restoreJobId !== "") return `it belongs to job ${restoreJobId}, which restores a backup`;
  const tested = clockText(test?.time, nowMs);
  return [
    lastTime === undefined ? "no backup" : `last backup ${clockText(lastTime, nowMs)}`,
    failure && `failed: ${failure}`,
    test?.failure ? `restore test failed ${tested}: ${test.failure}` : "",
    test?.failure === "" ? `restore tested ${tested}, ${readyText(test)}` : "",
  ]
    .filter((text) => text !== "")
    .join("; ");
}

/** Formats a time in the reader's zone: `03:00` within the last day, otherwise `2026-12-24 03:00`. */
function clockText(time: Timestamp | undefined, nowMs: number): string {
  const timeMs = timestampMs(time) ?? 0;
  const local = new Date(timeMs - new Date(timeMs).getTimezoneOffset() * 60_000).toISOString();
  if (isInFuture(timeMs, nowMs)) return `${local.slice(0, 16).replace("T", " ")} (in the future)`;
  return local.slice(nowMs - timeMs < DAY_MS ? 11 : 0, 16).replace("T", " ");
}

/** Returns the most significant result of the backup's checks, for a table. */
export function checksText({ dataCheck, bootCheck }: Backup): string {
  if (dataCheck?.failure) return dataCheck.advisory ? "archived" : "damaged";
  if (bootCheck?.failure) return "does not boot";
  if (bootCheck !== undefined) return bootCheck.onlyStarted ? "starts" : "boots";
  return dataCheck === undefined ? "" : "data";
}

export function checkText(check: BackupCheck | undefined, nowMs: number): string {
  if (check === undefined) return "";
  return `${clockText(check.time, nowMs)}, ${check.failure === "" ? readyText(check) : `failed: ${check.failure}`}`;
}

export function subjectText(backup: Backup): string {
  return isOfVolume(backup) ? `${backup.vm} (volume)` : backup.vm;
}

/** `root (2 GiB), pgdata (10 GiB)` */
export function disksText({ disks }: Backup): string {
  return disks.map(({ name, sizeBytes }) => `${name} (${approximateSize(sizeBytes)})`).join(", ");
}

export function guestText({ guest }: Backup): string {
  if (guest === "running") return "running; its disks are as after a power failure";
  return guest === "frozen" ? "running, with frozen file systems" : guest;
}

export function jobStateText({ state }: BackupJob): string {
  return enumText(BackupJobState, state);
}

const ACTIVITIES: Readonly<Record<BackupJobKind, string>> = {
  backup: "backing up",
  restore: "restoring",
  fill: "filling",
  verify: "verifying",
  test: "testing",
  delete: "deleting a backup",
  prune: "pruning",
  scrub: "scrubbing",
};

/** Beside the name of a VM, where "running" would be taken for the state of the VM. */
export function activityText(job: BackupJob): string {
  const kind = kindOfJob(job);
  return kind === undefined ? job.kind : ACTIVITIES[kind];
}

/** `reads the disks on node-1: 40% of 10 GiB` */
export function jobText({ state, message, doneBytes, totalBytes }: BackupJob): string {
  if (state !== BackupJobState.RUNNING || totalBytes === 0n) return message;
  return `${message}: ${(100n * doneBytes) / totalBytes}% of ${approximateSize(totalBytes)}`;
}

/** What `backup get` and the backup's page show. */
export function backupProperties(backup: Backup, nowMs: number): readonly Property[] {
  return [
    ["ID", backup.id],
    [isOfVolume(backup) ? "Volume" : "VM", `${backup.vm} (${backup.vmId})`],
    ["Time", secondText(backup.time)],
    ["Target", backup.target],
    ["Policy", backup.policy],
    ["Written by", originText(backup)],
    ["Guest", guestText(backup)],
    ["Disks", disksText(backup)],
    ["Size of disks", approximateSize(backup.sizeBytes)],
    ["Added to target", approximateSize(backup.storedBytes)],
    ["Data verified", checkText(backup.dataCheck, nowMs)],
    ["Restore tested", checkText(backup.bootCheck, nowMs)],
  ];
}
