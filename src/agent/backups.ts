/**
 * Declares what servers need from the node of a VM for backups. `backup/node-backups.ts` implements it for this node,
 * and `peer/remote-backups.ts` for others. `NodeBackupService` describes the methods.
 */
import type { Transfer, TransferReport } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { ExportVmResponse } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupTargetSpec } from "#gen/api/blixard/v1/backup_target_pb.ts";

/** Every method throws BlixardError: those of `Archive` and `DiskBackups`, VM_NOT_ON_NODE, NODE_UNREACHABLE. */
export interface NodeBackups {
  checkTarget(target: BackupTargetSpec, project: string, signal: AbortSignal): Promise<void>;
  /** A slow reader misses only intermediate reports. */
  runTransfer(transfer: Transfer, signal: AbortSignal): AsyncIterable<TransferReport>;
  stopTransfer(jobId: string): Promise<void>;
  exportDisks(vmId: string, disks: readonly string[], signal: AbortSignal): AsyncIterable<ExportVmResponse>;
}

/** The parts of a backup that are files of its image begin with this. */
export const IMAGE_PART = "image/";

/** Returns the name of the part with this archive of mounted files. */
export function archivePartName(digest: string): string {
  return `${IMAGE_PART}files/${digest.replace("sha256:", "")}`;
}

/** A template's memory is of no use with later disks. */
export const imageRoles = ["kernel", "initrd", "layers", "disk"] as const;

/**
 * @param index counts the files with this role. Only layer files occur several times
 * @param imageNumber 0 for the VM's own image. Those of further programs follow
 */
export function imagePartName(role: string, index: number, imageNumber: number): string {
  const folder = imageNumber === 0 ? IMAGE_PART : `${IMAGE_PART}${imageNumber}/`;
  return role === "layers" ? `${folder}${role}-${index}` : `${folder}${role}`;
}
