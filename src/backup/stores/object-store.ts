/**
 * The engine needs a target to hold named objects that are written completely or not at all, and that every reader sees
 * afterwards. It needs no conditional writes and no renaming.
 */
import { BlixardError } from "#base/errors.ts";

/** Methods throw BlixardError BACKUP_TARGET_UNAVAILABLE, BACKUP_TARGET_REFUSED or BACKUP_TARGET_FULL. */
export interface ObjectStore extends Disposable {
  /** The store's name for messages. It contains no secret. */
  readonly name: string;
  /** Requests may get lost, so they are repeated. They may also take effect after their sender has given up or ended. */
  readonly isRemote: boolean;
  /**
   * Undefined: it does not exist.
   * @param versionId is one that `versions` has listed. Default: the present object
   * @throws BlixardError BACKUP_ARCHIVED; BACKUP_DAMAGED if it is larger than `MAXIMUM_OBJECT_BYTES`
   */
  get(key: string, signal: AbortSignal, versionId?: string): Promise<Buffer | undefined>;
  /** Undefined: it does not exist. */
  stat(key: string, signal: AbortSignal): Promise<ObjectState | undefined>;
  put(key: string, data: Buffer, signal: AbortSignal): Promise<void>;
  /** Idempotent. */
  delete(key: string, signal: AbortSignal): Promise<void>;
  /** Folders lack it. */
  readonly versions?: ObjectVersions;
  /** Asks the target to bring an object back from its archive for a while, which takes hours. Idempotent. */
  unarchive?(key: string, signal: AbortSignal): Promise<void>;
  /** The objects directly in a folder, which is "" for the target itself. @param cursor `next` of the previous page */
  list(folder: string, cursor: string | undefined, signal: AbortSignal): Promise<ObjectPage>;
  /** Returns whether a target lies above this one. Folders lack it, because their workers see nothing above them. */
  isInOtherTarget?(signal: AbortSignal): Promise<boolean>;
  /** All that this store has changed or seen will be the same after a power failure. */
  flush(signal: AbortSignal): Promise<void>;
}

/** A bucket with versions only hides a deleted object behind a marker, and keeps its data. */
export interface ObjectVersions {
  /** Returns what its answers have shown so far. A server may also name versions without keeping any. */
  evidence(): "none" | "versions" | "markers";
  /** Lists the versions of all keys that begin with `prefix`. @param cursor `next` of the previous page */
  list(prefix: string, cursor: VersionCursor | undefined, signal: AbortSignal): Promise<VersionPage>;
  /** Removes a version for good. It never overrides a lock. Idempotent. */
  remove(key: string, id: string, signal: AbortSignal): Promise<void>;
}

export interface VersionCursor {
  readonly key: string;
  readonly id: string | undefined;
}

export interface VersionPage {
  readonly versions: readonly ObjectVersion[];
  readonly next: VersionCursor | undefined;
}

export interface ObjectVersion extends Omit<StoredObject, "name"> {
  readonly key: string;
  readonly id: string;
  readonly isMarker: boolean;
  readonly isLatest: boolean;
}

export interface ObjectState {
  readonly sizeBytes: number;
  /** False: it is archived, even if it was restored for a while, or this node may not read it. */
  readonly isReadable: boolean;
}

export interface ObjectPage {
  readonly objects: readonly StoredObject[];
  /** Names of the folders beside them. */
  readonly folders: readonly string[];
  readonly next: string | undefined;
}

export interface StoredObject {
  /** The name without its folder. */
  readonly name: string;
  readonly sizeBytes: number;
  /** Unix time in ms, by the target's clock. */
  readonly modifiedMs: number;
}

/** The object that makes a folder or a prefix a target. */
export const TARGET_FILE = "blixard-backup.json";
/** A store may write incomplete objects into this folder, with UUIDs as their names. */
export const TEMPORARY_FOLDER = "temporary";
export const BACKUPS = "backups";
export const CHUNKS = "chunks";
export const DAMAGED = "damaged";
export const LOCKS = "locks";
export const OWN_NAMES: ReadonlySet<string> = new Set([TARGET_FILE, BACKUPS, CHUNKS, DAMAGED, LOCKS, TEMPORARY_FOLDER]);
/** File systems and file servers make these. Snapshots may have copies of the target itself. */
export const SYSTEM_FOLDER = /^(?:lost\+found|\.snapshots?|\.zfs|[#@].*)$/;
export const MAXIMUM_OBJECT_BYTES = 16 * 2 ** 20;
/** Cloudflare R2, Google Cloud Storage and Storj allow one change of a name per second. */
export const NAME_INTERVAL_MS = 1_100;

export function tooLarge(key: string): BlixardError {
  return new BlixardError("BACKUP_DAMAGED", `${key} is larger than any object that Blixard writes`);
}

export function nestedTarget(name: string, relation: "lies in" | "contains"): BlixardError {
  return new BlixardError("BACKUP_TARGET_TAKEN", `${name} ${relation} another backup target`, {
    hint: "Each target needs a place of its own. Use a new folder or prefix beside the other one.",
  });
}

export function targetGone(name: string): BlixardError {
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", `${name} is not a backup target: ${TARGET_FILE} is missing`, {
    hint: "Check the address. A folder must be mounted at this path on every node.",
  });
}
