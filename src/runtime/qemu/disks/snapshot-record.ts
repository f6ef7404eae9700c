/** The file that lists the snapshots in a VM's disks. */
import { readFile } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { noSnapshots, type SnapshotRecord } from "#model/vm/vm-snapshot.ts";
import type { VmDirectory } from "../host/vm-directory.ts";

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
