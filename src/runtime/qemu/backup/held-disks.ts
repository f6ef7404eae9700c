/** The disks of a VM, held at one moment by its QEMU or by a server of their own. */
import { BlixardError } from "#base/errors.ts";
import type { DiskReading } from "../../disk-backups.ts";

/** Disposing of it may be repeated. */
export interface HeldDisks
  extends Pick<DiskReading, "timeMs" | "guest" | "parts" | "hint" | "commit">, AsyncDisposable {
  /** Returns why the disks were taken away, or undefined if they were not. */
  readonly lost: () => BlixardError | undefined;
}

/** @param reason for example "a snapshot" */
export function gaveWayTo(reason: string): BlixardError {
  return new BlixardError("BACKUP_INTERRUPTED", `reading the VM's disks gave way to ${reason}`, { hint: "Try again." });
}
