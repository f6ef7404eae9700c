/** Finds out whether the drive below the disks of VMs takes writes. */
import { constants, readFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { isDiskFull, systemCodeOf } from "#base/system-error.ts";
import type { DriveError, Runtime } from "#runtime/runtime.ts";
import { findDriveStatistics, parseWriteCount } from "./drive-statistics.ts";
import { hasRoom } from "./vm-disks.ts";

/** The file stays, and is overwritten in place. So its sync need not wait for the journal of the file system. */
export const PROBE_FILE_NAME = ".probe";

const BLOCK = Buffer.alloc(4096, "probe ");
const NO_SPACE: DriveError = { reason: "disk_full", message: "No space left on device" };
/** These errors say nothing about the drive. */
const UNRELATED: ReadonlySet<string> = new Set(["EMFILE", "ENFILE", "ENOMEM", "EAGAIN", "ENOENT"]);
/** QEMU and the kernel's log use these words, so users search for them. Those of Node.js differ. */
const MESSAGES: Readonly<Record<string, string>> = {
  EIO: "Input/output error",
  EROFS: "Read-only file system",
  EPERM: "Operation not permitted",
  EACCES: "Permission denied",
};

export function createDriveProbe(vmsDir: string): Pick<Runtime, "probeDrive" | "countDriveWrites"> {
  let statisticsPath: string | undefined;
  let isLookedUp = false;
  return {
    async probeDrive() {
      // The lookup may need the drive, so only a probe can do it.
      if (!isLookedUp) statisticsPath = await findDriveStatistics(vmsDir);
      isLookedUp = true;
      return probeDrive(vmsDir);
    },
    countDriveWrites() {
      try {
        // The kernel answers from its memory, while all threads for files may be waiting for the drive.
        return statisticsPath === undefined ? 0 : parseWriteCount(readFileSync(statisticsPath, "utf8"));
      } catch {
        // The device has been removed.
        return 0;
      }
    },
  };
}

async function probeDrive(vmsDir: string): Promise<DriveError | undefined> {
  try {
    await using file = await open(join(vmsDir, PROBE_FILE_NAME), constants.O_WRONLY | constants.O_CREAT, 0o600);
    await file.write(BLOCK, 0, BLOCK.length, 0);
    await file.datasync();
  } catch (error) {
    return driveErrorOf(error);
  }
  return (await hasRoom(vmsDir)) ? undefined : NO_SPACE;
}

/** Returns undefined if the error says nothing about the drive. */
export function driveErrorOf(error: unknown): DriveError | undefined {
  if (isDiskFull(error)) return NO_SPACE;
  const code = systemCodeOf(error);
  if (code === undefined || UNRELATED.has(code)) return undefined;
  return { reason: "disk_error", message: MESSAGES[code] ?? code };
}
