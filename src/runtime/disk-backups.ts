/** The part of the Runtime port that reads a VM's disks for a backup, and writes those of a restored VM. */
import type { BackupGuest, ChangeHint, PartDestination, PartSource, BackupPart } from "#model/backup/archive.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { VolumeDisk, VolumeFile } from "#disks/rules/vm-volumes.ts";

export interface DiskBackups {
  /**
   * Holds all disks of a VM at one moment, whether its guest runs or not. One VM has one reading at a time.
   *
   * The reading gives way to everything else that needs the disks: a start, a snapshot, a move, a new copy. So does it if
   * the node runs out of space. Reads fail from then on, and `explain` says why.
   * @throws BlixardError VM_STATE_CONFLICT if the disks are busy, DISK_MISSING, DISK_FULL, HYPERVISOR_FAILED
   */
  read(request: ReadRequest, signal: AbortSignal): Promise<DiskReading>;
  /**
   * Creates the disks of a VM that has never run here. From this call on, it does not start until one is committed.
   * @throws BlixardError DISK_FULL if `dataBytes` do not fit, VM_STATE_CONFLICT if the VM has disks, TOOL_MISSING
   */
  restore(request: DiskRestoreRequest, signal: AbortSignal): Promise<DiskRestore>;
  /**
   * Holds the content of a detached volume as one part with this name. A guest may get the file meanwhile.
   * @throws BlixardError DISK_MISSING, DISK_FULL, BACKUP_INTERRUPTED
   */
  readVolume(file: VolumeFile, name: string): Promise<Pick<DiskReading, "parts"> & AsyncDisposable>;
  /** The file of the volume exists only after `commit`. @throws BlixardError DISK_FULL, TOOL_MISSING */
  restoreVolume(request: VolumeRestoreRequest, signal: AbortSignal): Promise<DiskRestore>;
}

export interface VolumeRestoreRequest {
  readonly file: VolumeFile;
  readonly part: BackupPart;
  readonly dataBytes: number;
}

export interface ReadRequest {
  readonly vmId: string;
  /** These volumes are attached. A VM that got one while it was stopped has not taken its file yet. */
  readonly volumes?: readonly VolumeDisk[] | undefined;
  /** The root disk was made from this image. */
  readonly image: MaterializedImage;
  /** Changes are recorded from one backup to the next in each series, such as a target's ID. Undefined: not at all. */
  readonly tracking?: { readonly series: string; readonly backupId: string } | undefined;
}

/** Disposing of it lets the disks go. */
export interface DiskReading extends AsyncDisposable {
  readonly timeMs: number;
  readonly guest: BackupGuest;
  /** The disks, and other files that the guest has written, such as the variables of its firmware. */
  readonly parts: readonly PartSource[];
  readonly hint: ChangeHint | undefined;
  /** The backup is complete, so the next one in its series needs only later changes. Call it before disposing. */
  commit(): Promise<void>;
  /**
   * The true reason of a failed read: BACKUP_INTERRUPTED (try again), or DISK_FULL. Otherwise, the error itself. Call it
   * before disposing.
   */
  explain(error: unknown): Promise<unknown>;
  /**
   * One disk as a qcow2 file without a backing file. It takes room on the node until it has been read, or the reading is disposed of.
   * @throws BlixardError INVALID_ARGUMENT if there is no such disk, DISK_FULL; as `explain`
   */
  exportDisk(name: string, signal: AbortSignal): Promise<ExportedDisk>;
}

export interface ExportedDisk {
  readonly sizeBytes: number;
  /** The data comes in pieces of at most 1 MiB, and can be read once. */
  readonly data: AsyncIterable<Uint8Array>;
}

export interface DiskRestoreRequest {
  readonly vmId: string;
  readonly project: string;
  readonly vmName: string;
  readonly spec: VmSpec;
  readonly rootResetTimeMs?: number | undefined;
  /** The root disk becomes an overlay over it, and gets only what differs. */
  readonly image: MaterializedImage;
  /** These are the parts that the reading had. */
  readonly parts: readonly BackupPart[];
  readonly dataBytes: number;
}

/** Disposing of it without `commit` removes the disks. So does the next start of the daemon. */
export interface DiskRestore extends AsyncDisposable {
  readonly parts: readonly PartDestination[];
  /** The disks become the VM's, durably. Then `describe` knows it. It boots from them, also over a template. */
  commit(): Promise<void>;
}
