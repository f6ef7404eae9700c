/** Converts file system errors to errors with a hint. */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { isDiskFull, systemCodeOf } from "#base/system-error.ts";

const UNUSABLE: ReadonlySet<string> = new Set([
  "EACCES",
  "EPERM",
  "EROFS",
  "EIO",
  "ENOENT",
  "ENOTDIR",
  "EISDIR",
  "EEXIST",
  "ELOOP",
  "ENAMETOOLONG",
]);

/**
 * Converts file system errors to DISK_FULL or DATA_DIRECTORY_UNUSABLE. Other errors are returned unchanged.
 * @param what the object of the error: a path, or "the VM's disks"
 */
export function toStorageError(error: unknown, what = "the data directory"): BlixardError {
  if (isDiskFull(error)) {
    return new BlixardError("DISK_FULL", `there is no space left for ${what}`, {
      cause: error,
      hint: "Delete images or VMs that you no longer need, or enlarge the disk.",
    });
  }
  if (UNUSABLE.has(systemCodeOf(error) ?? "")) {
    return new BlixardError("DATA_DIRECTORY_UNUSABLE", `${what} cannot be used`, {
      cause: error,
      hint: "Check the disk, and that the node's user owns the data directory.",
    });
  }
  return toBlixardError(error);
}

export function throwStorageError(error: unknown): never {
  throw toStorageError(error);
}
