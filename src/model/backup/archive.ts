/** Declares the parts of a backup and where it is kept. `docs/reference/backup-format.md` describes its stored form. */
import { toBlixardError } from "#base/errors.ts";
import type { Secret } from "#base/secret.ts";
import type { EndpointBounds } from "./endpoint-reach.ts";

export type TargetLocation = { readonly kind: "folder"; /** Absolute. */ readonly path: string } | S3Location;

/** The bucket's name is in the path of a request, or in its host name. */
export const s3Addressings = ["path", "virtual"] as const;
/** Values of the header `x-amz-server-side-encryption`. */
export const sseAlgorithms = ["AES256", "aws:kms"] as const;

export interface S3Location extends EndpointBounds {
  readonly kind: "s3";
  readonly bucket: string;
  /** The prefix has no slash at either end. May be empty. */
  readonly prefix: string;
  /** URL of a server other than Amazon's. */
  readonly endpoint?: string | undefined;
  /** Default: `path` with an endpoint, otherwise `virtual`. */
  readonly addressing?: (typeof s3Addressings)[number] | undefined;
  /** Default `us-east-1`. */
  readonly region?: string | undefined;
  readonly accessKeyId: string;
  readonly secretAccessKey: Secret;
  readonly sessionToken?: Secret | undefined;
  /** Server-side encryption of new objects. Default: that of the bucket. */
  readonly sse?: (typeof sseAlgorithms)[number] | undefined;
  readonly sseKmsKeyId?: string | undefined;
}

export interface TargetAccess {
  readonly location: TargetLocation;
  /** A place records the project that has made it a target, and refuses all others. */
  readonly project: string;
  /** Content of the key file, in base64. Undefined: the target is not encrypted. */
  readonly key: Secret | undefined;
  /** With this, `prepare` and `list` record the project's ID there, and `prepare` refuses a later one with its name. */
  readonly claimant?: Claimant | undefined;
}

export interface Claimant {
  readonly clusterId: string;
  readonly projectId: string;
  /** It may have a place that records no project of this cluster, as in a restore on a new one. */
  readonly mayAdopt: boolean;
  /** It may have a folder with a target that belongs to root, because root has copied it. Default false. */
  readonly mayTakeOver?: boolean;
}

/** Keys are not stretched, so they must be random and at least this long. */
export const MINIMUM_KEY_BYTES = 32;

/** IDs are names of objects on the target, so they are not encrypted. */
export const BACKUP_ID = /^[a-z0-9][a-z0-9-]{0,63}$/;

/** Records the state of the guest's file systems. `running` is as after a power cut; `none` is a detached volume. */
export type BackupGuest = "frozen" | "running" | "stopped" | "none";

/** The creator of a backup supplies this description. */
export interface BackupDescription {
  readonly id: string;
  /** The cluster that wrote it. Retention never removes the backups of another cluster. */
  readonly clusterId: string;
  readonly project: string;
  readonly vmId: string;
  readonly vmName: string;
  /** Name of the policy. Empty: a user asked for it. */
  readonly policy: string;
  readonly policyId: string;
  /** The members of a group that had the same volumes share it. */
  readonly series?: string | undefined;
  /** A later backup has a higher number, whatever its time says. */
  readonly sequence: number;
  /** The moment that it shows. Unix time in ms. */
  readonly timeMs: number;
  readonly guest: BackupGuest;
}

export interface BackupPart {
  /** Unique in its backup. Disks have their names, such as `root`; files have a slash, such as `image/kernel`. */
  readonly name: string;
  /** `disk`: as the guest sees it, including what it reads from its image. */
  readonly kind: "disk" | "file";
  readonly sizeBytes: number;
}

export interface BackupSummary extends BackupDescription {
  readonly parts: readonly BackupPart[];
  /** Size of the chunks that are not zeros, before compression. A restore needs this much room. */
  readonly dataBytes: number;
  /** The backup read this many bytes, because they may have changed. */
  readonly readBytes: number;
  /** The backup added this many bytes to the target, after compression. */
  readonly addedBytes: number;
  readonly durationMs: number;
}

/** A disk that a server offers with the NBD protocol. */
export interface NbdAddress {
  readonly socketPath: string;
  readonly exportName: string;
}

export interface NbdSource extends NbdAddress {
  /** Marks what has changed since `ChangeHint.since`. */
  readonly bitmap?: string | undefined;
  /**
   * Another export, with what the guest has overwritten or freed since the moment. Its ranges with data count as those of
   * the disk, because QEMU 7.2.22 reports the holes that the disk has now, not those that it had at that moment.
   */
  readonly overwrittenExportName?: string | undefined;
}

export interface PartSource extends BackupPart {
  readonly from:
    | ({ readonly kind: "nbd" } & NbdSource)
    | {
        readonly kind: "file";
        readonly path: string;
        /** With the same one as in the last backup, it is not read. */ readonly sha256?: string | undefined;
      }
    | { readonly kind: "zeros" };
}

/** Lets a backup read only what has changed. Without it, everything is read, and the result is the same. */
export interface ChangeHint {
  /** Identifies the moment that is read. The backup keeps it. */
  readonly mark: string;
  /** The bitmaps begin at this backup. They count only if the target has it, with this mark. */
  readonly since: { readonly backupId: string; readonly mark: string } | undefined;
}

export interface PartDestination {
  readonly name: string;
  readonly to:
    /** `hasContent`: it does not begin as zeros, so it is compared, and only differences are written. */
    | ({ readonly kind: "nbd"; readonly hasContent: boolean } & NbdAddress)
    /** It is replaced when all of it was verified. */
    | { readonly kind: "file"; readonly path: string }
    /** Only verifies the chunks. */
    | { readonly kind: "nowhere" };
}

/** Returns whether the error is about one backup, so that the others in the target may still be read. */
export function isUnreadableBackup(error: unknown): boolean {
  return ["BACKUP_DAMAGED", "BACKUP_ARCHIVED", "BACKUP_TOO_NEW"].includes(toBlixardError(error).code);
}
