/** Declares the dependencies of backup requests and backup jobs. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { NodeBackups } from "#agent/backups.ts";
import type { BackupImage } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { type BackupJob, BackupJobSchema, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { Archive, ArchiveCall, StoredBackup } from "#backup/archive.ts";
import type { Clock } from "#base/clock.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import type { ProjectObject } from "#model/project.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { BackupRepository } from "#store/repositories/backup-repository.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { Trash } from "#disks/leader/trash.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { ObjectAdmission } from "../objects/object-admission.ts";
import type { VmAdmission } from "../vm/vm-admission.ts";

export interface BackupEnvironment {
  readonly clusterId: string;
  /** The ID of this server. */
  readonly nodeId: string;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe" | "waitForRevision">;
  readonly repository: BackupRepository;
  readonly archive: Archive;
  /** @throws BlixardError NODE_UNREACHABLE */
  readonly nodes: (nodeId: string) => NodeBackups;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

/** A restore creates everything through the same admission as a user's requests. */
export interface JobEnvironment extends BackupEnvironment {
  readonly vms: VmAdmission;
  readonly objects: ObjectAdmission;
  readonly trash: Pick<Trash, "purge">;
  readonly images: RestoredImages;
}

export interface RestoredImages {
  /** Imports the image of a backup. @throws BlixardError as `Archive.restore` and an import */
  restore(image: ImageRestore, call: ArchiveCall): Promise<void>;
  /** Imports an archive of mounted files from a backup. @throws BlixardError as `restore`, BACKUP_DAMAGED */
  restoreArchive(archive: ArchiveRestore, call: ArchiveCall): Promise<void>;
  /** @throws BlixardError IMAGE_NOT_FOUND, IMAGE_IN_USE */
  delete(image: ProjectObject, signal: AbortSignal): Promise<unknown>;
}

export interface BackupImport {
  readonly project: string;
  readonly operationId: string;
  readonly access: TargetAccess;
  readonly backup: StoredBackup;
}

export interface ArchiveRestore extends BackupImport {
  readonly digest: string;
}

export interface ImageRestore extends BackupImport {
  readonly name: string;
  readonly image: BackupImage;
  /** 0 for the VM's own image. Those of further programs follow. */
  readonly imageNumber: number;
}

/** @param cause the same one gives the same ID, so that no job is created twice */
export function jobIdOf(project: string, cause: string): string {
  return vmIdOf(`backup job ${cause}`, project);
}

/**
 * The operation ID of what a job creates in this step. Callers cannot use a "+" (`parseOperationId`). Otherwise, they
 * could take the step first, and the job would work with their VM or volume.
 */
export function stepIdOf(jobId: string, step: string): string {
  return `${jobId}+${step}`;
}

/** Returns undefined if the operation is not a step of a job. */
export function jobIdOfStep(operationId: string): string | undefined {
  return /^(.+)\+/.exec(operationId)?.[1];
}

/** A backup gets an ID such as `20261226-030000-1a2b3c4d`, which no VM can have as its name. */
export function newJob(fields: Exclude<MessageInitShape<typeof BackupJobSchema>, BackupJob>): BackupJob {
  const job = create(BackupJobSchema, { ...fields, state: BackupJobState.WAITING, message: "waits for its turn" });
  if (job.kind !== "backup") return job;
  return { ...job, backupId: `${idTimeOf(timeFromMessage(job.created?.time))}-${job.id.slice(0, 8)}` };
}

/** The beginning of a backup's ID, by which IDs are in the order of time. */
export function idTimeOf(timeMs: number): string {
  return new Date(timeMs).toISOString().slice(0, 19).replaceAll(/[-:]/g, "").replace("T", "-");
}
