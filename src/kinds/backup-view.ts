/**
 * Declares the cluster's view of backups. A target holds the list of its backups, and the store has a copy of it. Jobs
 * exist only in the store.
 */
import type { Backup, BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupTargetStatus } from "#gen/api/blixard/v1/backup_target_pb.ts";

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
  /** The jobs that back up this volume, alone or with a VM. */
  jobsWithVolume(volume: VmInProject): readonly BackupJob[];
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
