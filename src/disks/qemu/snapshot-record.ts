/** The file that lists the snapshots in a VM's disks. */
import { readFile } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { noSnapshots, type SnapshotRecord, withDiskTags } from "../rules/vm-snapshot.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import { inspectDisk, runQemuImg, type VmFiles } from "./confined-qemu-img.ts";
import { diskFileName } from "./vm-disks.ts";

/** @throws BlixardError DATA_DIRECTORY_CORRUPT: otherwise, a VM could start with disks of different moments */
export async function readSnapshotRecord({ snapshots: path }: Pick<VmDirectory, "snapshots">): Promise<SnapshotRecord> {
  try {
    return JSON.parse(await readFile(path, "utf8")) as SnapshotRecord;
  } catch (cause) {
    if (systemCodeOf(cause) === "ENOENT") return noSnapshots;
    throw new BlixardError("DATA_DIRECTORY_CORRUPT", `the record of the VM's snapshots cannot be read: ${path}`, {
      cause,
      hint: "Restore the file from a backup. Without it, the VM starts with the current content of its disks, and has no snapshots.",
    });
  }
}

/** Writes only changes, so a VM that never had a snapshot has no record. @returns the new one */
export async function changeSnapshotRecord(
  directory: VmDirectory,
  change: (record: SnapshotRecord) => SnapshotRecord,
): Promise<SnapshotRecord> {
  const before = await readSnapshotRecord(directory);
  const after = change(before);
  if (!isDeepStrictEqual(after, before)) await replaceDurableFile(directory.snapshots, JSON.stringify(after));
  return after;
}

/**
 * The VM gets a file that may have been one of its disks before, and that nobody uses. What it has of the VM's snapshots
 * belongs to them again. Other snapshots in it, of another VM or deleted since, only take space, and are removed.
 */
export async function adoptSnapshots(files: VmFiles, disk: string, storedAs = disk): Promise<void> {
  const tags = await readTags(files, storedAs);
  const { snapshots } = await changeSnapshotRecord(files.directory, (record) => withDiskTags(record, disk, tags));
  for (const tag of tags) {
    const isNeeded = snapshots.some((snapshot) => snapshot.tag === tag && snapshot.disks.includes(disk));
    if (!isNeeded) await runQemuImg(files, ["snapshot", "-d", tag], diskFileName(storedAs));
  }
}

/** Returns the snapshots of a disk that nobody uses. A damaged file has none, because it must still be able to leave. */
export async function readTags(files: VmFiles, disk: string): Promise<readonly string[]> {
  return (await inspectDisk(files, disk).catch(() => ({ tags: [] }))).tags;
}
