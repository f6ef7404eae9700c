/** The temporary files of a reading. They share a file system with the disks of guests, and must never fill it. */
import { chmod, chown, copyFile, mkdir, open, readdir, rm, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { PartSource } from "#model/backup/archive.ts";
import { exists, withStorageErrors } from "../disks/vm-disks.ts";
import type { QemuDirectory } from "../monitor/qemu-socket.ts";
import { UEFI_VARIABLES } from "../plan/qemu-plan.ts";

/** In QEMU's working directory. It exists from before a reading changes anything until all of it is undone. */
export const SCRATCH_FOLDER = "backup";
export const UEFI_PART = "firmware/uefi-variables";

const MAXIMUM_RESERVE_BYTES = 2 ** 30;
const RESERVE_SHARE = 0.05;

export async function makeScratchFolder(directory: string): Promise<void> {
  await removeScratchFolder(directory);
  await withStorageErrors(async () => {
    await mkdir(join(directory, SCRATCH_FOLDER));
    await chmod(join(directory, SCRATCH_FOLDER), 0o711);
  });
}

export async function removeScratchFolder(directory: string): Promise<void> {
  await rm(join(directory, SCRATCH_FOLDER), { recursive: true, force: true });
}

/** A sparse file for QEMU's user. */
export async function createScratchFile(
  { directory, user }: QemuDirectory,
  name: string,
  sizeBytes: number,
): Promise<void> {
  await withStorageErrors(async () => {
    await using file = await open(join(directory, SCRATCH_FOLDER, name), "w", 0o600);
    await file.truncate(sizeBytes);
    if (user !== undefined) await chown(join(directory, SCRATCH_FOLDER, name), user.uid, user.gid);
  });
}

/** What the guest has written besides its disks. */
export async function copyFirmwareVariables(directory: string): Promise<readonly PartSource[]> {
  if (!(await exists(join(directory, UEFI_VARIABLES)))) return [];
  const path = join(directory, SCRATCH_FOLDER, UEFI_VARIABLES);
  await withStorageErrors(() => copyFile(join(directory, UEFI_VARIABLES), path));
  return [{ name: UEFI_PART, kind: "file", sizeBytes: (await stat(path)).size, from: { kind: "file", path } }];
}

/** `reserveBytes` of the free space are for guests alone. */
export async function readSpace(
  directory: string,
): Promise<{ readonly freeBytes: number; readonly reserveBytes: number }> {
  const { bavail, blocks, bsize } = await statfs(directory);
  return { freeBytes: bavail * bsize, reserveBytes: Math.min(MAXIMUM_RESERVE_BYTES, blocks * bsize * RESERVE_SHARE) };
}

/** Undefined: the reading may go on. A nearly full node can still be backed up, as long as that takes little. */
export async function findLackOfSpace(directory: string): Promise<BlixardError | undefined> {
  const { freeBytes, reserveBytes } = await readSpace(directory);
  if (freeBytes >= reserveBytes) return undefined;
  const folder = join(directory, SCRATCH_FOLDER);
  const files = await Promise.all((await readdir(folder)).map((name) => stat(join(folder, name))));
  const usedBytes = files.reduce((sum, { blocks }) => sum + blocks * 512, 0);
  if (usedBytes < freeBytes / 4) return undefined;
  return new BlixardError("DISK_FULL", "the node has no room for the temporary files of a backup or an export", {
    hint: "Free some space on the node. A backup needs room for what the guest overwrites meanwhile, and an export for the whole disk.",
  });
}
