/**
 * Backups on a target: a folder or an S3 bucket. The target alone holds the list of its backups, so a new cluster needs
 * only the target and its key. Any number of nodes and clusters may use one target at the same time.
 *
 * It knows nothing about VMs, the store or schedules: callers pass parts to read, and settings as text.
 *
 * Every method may throw BlixardError BACKUP_TARGET_UNAVAILABLE (also if it is too slow), BACKUP_TARGET_REFUSED,
 * BACKUP_TARGET_TAKEN, BACKUP_TARGET_FULL, BACKUP_KEY_WRONG, BACKUP_TOO_NEW, BACKUP_ARCHIVED, and the reason of its signal.
 */
import type {
  BackupDescription,
  BackupSummary,
  ChangeHint,
  PartDestination,
  PartSource,
  TargetAccess,
} from "#model/backup/archive.ts";

export interface Archive {
  /**
   * Makes an empty folder or prefix a target, or checks the key of an existing one. Only this creates a target: all other
   * methods fail if it is gone. An existing target may be read-only. A new one may not overlap another.
   * @throws BlixardError INVALID_ARGUMENT if the key is too short
   */
  prepare(target: TargetAccess, call: ArchiveCall): Promise<{ readonly isNew: boolean }>;
  /** Checks that a backup could write to the target, and leaves nothing there. */
  tryWriting(target: TargetAccess, call: ArchiveCall): Promise<void>;
  /** Complete backups, newest first. */
  list(target: TargetAccess, call: ArchiveCall): Promise<BackupList>;
  /** @throws BlixardError BACKUP_NOT_FOUND, BACKUP_DAMAGED */
  get(target: TargetAccess, id: string, call: ArchiveCall): Promise<StoredBackup>;
  /**
   * The backup is listed only when all its data is on the target. If one with this ID is there, it is returned.
   * @throws BlixardError BACKUP_INTERRUPTED if a part cannot be read
   */
  write(target: TargetAccess, request: WriteRequest, call: ArchiveCall): Promise<BackupSummary>;
  /**
   * Writes the named parts, and verifies each chunk before. If it fails, disks are incomplete.
   * @throws BlixardError BACKUP_NOT_FOUND, BACKUP_DAMAGED, DISK_FULL
   */
  restore(target: TargetAccess, request: RestoreRequest, call: ArchiveCall): Promise<void>;
  /**
   * Reads a share of the chunks that backups need, and all that are marked as damaged. It marks what it cannot use, so
   * that the next backup with that content writes it again. It leaves out the backups that `list` calls unreadable.
   */
  scrub(target: TargetAccess, request: ScrubRequest, call: ArchiveCall): Promise<ScrubResult>;
  /** Removes backups from the list; `prune` frees their space. Idempotent. */
  delete(target: TargetAccess, ids: readonly string[], call: ArchiveCall): Promise<void>;
  /**
   * Removes chunks that no backup needs, whichever cluster wrote it. It gives way to backups that run.
   * @throws BlixardError BACKUP_DAMAGED if a backup cannot be read, so that its chunks are unknown
   */
  prune(target: TargetAccess, call: ArchiveCall): Promise<PruneResult>;
  /** Undoes `prepare`, unless the target has backups, a job runs there, or another cluster has used it. Idempotent. */
  removeIfEmpty(target: TargetAccess, call: ArchiveCall): Promise<{ readonly isRemoved: boolean }>;
}

export interface ArchiveCall {
  readonly signal: AbortSignal;
  /** `write` and `restore` call it about once per second. */
  readonly onProgress?: ((progress: ArchiveProgress) => void) | undefined;
}

export interface ArchiveProgress {
  /** The size of all parts, including what needs no work. */
  readonly totalBytes: number;
  readonly doneBytes: number;
  /** Sent to the target, or received from it. */
  readonly transferredBytes: number;
}

export interface BackupList {
  readonly backups: readonly BackupSummary[];
  /** Damaged, archived, or of a newer release. */
  readonly unreadable: readonly { readonly id: string; readonly reason: string }[];
}

export interface StoredBackup extends BackupSummary {
  readonly settings: string;
}

export interface WriteRequest {
  readonly description: BackupDescription;
  /** JSON with all that a restore needs besides the parts. At most 4 MiB. Encrypted like them. */
  readonly settings: string;
  readonly parts: readonly PartSource[];
  readonly hint?: ChangeHint | undefined;
}

export interface RestoreRequest {
  readonly id: string;
  readonly parts: readonly PartDestination[];
}

export interface ScrubRequest {
  /** Each chunk is in exactly one of `count` shares, whichever backups have it. Undefined: no share is read. */
  readonly share: { readonly index: number; readonly count: number } | undefined;
  /** These backups were damaged. One that no longer shows damage is read in full. */
  readonly suspectIds: readonly string[];
}

export interface ScrubResult {
  readonly readBytes: number;
  readonly damaged: readonly { readonly id: string; readonly reason: string }[];
  /** All data of these suspects is right. */
  readonly intactIds: readonly string[];
}

export interface PruneResult {
  readonly removedChunks: number;
  readonly freedBytes: number;
  /** False: it gave way. A later call removes the rest. */
  readonly isComplete: boolean;
  /** The size of deleted chunks that stay as old versions in a bucket. It may be more if the bucket does not list them. */
  readonly keptBytes?: number | undefined;
}

/** Lets `adapt` change or refuse the target of each call. */
export function adaptTargets(archive: Archive, adapt: (target: TargetAccess) => TargetAccess): Archive {
  return {
    prepare: async (target, call) => archive.prepare(adapt(target), call),
    tryWriting: async (target, call) => archive.tryWriting(adapt(target), call),
    list: async (target, call) => archive.list(adapt(target), call),
    get: async (target, id, call) => archive.get(adapt(target), id, call),
    write: async (target, request, call) => archive.write(adapt(target), request, call),
    restore: async (target, request, call) => archive.restore(adapt(target), request, call),
    scrub: async (target, request, call) => archive.scrub(adapt(target), request, call),
    delete: async (target, ids, call) => archive.delete(adapt(target), ids, call),
    prune: async (target, call) => archive.prune(adapt(target), call),
    removeIfEmpty: async (target, call) => archive.removeIfEmpty(adapt(target), call),
  };
}
