/**
 * Makes the first file of a volume from a user's archive. A guest unpacks it, so the node reads none of its names, and
 * needs no root for its owners. The file gets the name that `stageVolume` takes only when it is complete.
 */
import { rename, rm } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { planUnpacking } from "#runtime/guest/plan-work.ts";
import type { OfferingHost } from "#runtime/qemu/machine/launch-host.ts";
import type { StagedArchive } from "../protocol/volumes.ts";
import type { VolumeDisk } from "../rules/vm-volumes.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { formatIfBlank } from "./file-system.ts";
import { diskFileName, ensureFile, exists, makeDisksDirectory } from "./vm-disks.ts";
import { attemptName, ensureEmptyDisk, pathOfDisk } from "./volume-files.ts";
import { runWorkGuest } from "./work-guest.ts";

const MEMORY_BYTES = 256 * 2 ** 20;

/** A repetition has no effect. @throws BlixardError DISK_NOT_MOUNTABLE, DISK_FULL, TOOL_*; the signal's reason */
export async function moveFilesIn(
  files: VmFiles,
  disk: VolumeDisk,
  { path: archivePath, signal }: StagedArchive,
  host: OfferingHost,
): Promise<void> {
  const { vmId, directory } = files;
  if (await exists(pathOfDisk(files, attemptName(disk)))) return;
  const partial = `${disk.name}.unpacking`;
  const path = pathOfDisk(files, partial);
  await makeDisksDirectory(directory.guest);
  await rm(path, { force: true });
  try {
    await ensureEmptyDisk(files, partial, disk.sizeBytes);
    await formatIfBlank(files, disk, partial, signal);
    const disks = [
      { driver: "raw", "read-only": true, file: { driver: "file", filename: archivePath } },
      { driver: "qcow2", file: { driver: "file", filename: path }, backing: null },
    ];
    const work = { vmId, steps: planUnpacking(), memoryBytes: MEMORY_BYTES, reads: [archivePath], writes: [path] };
    await runWorkGuest({ ...work, disks, refuse: (why) => notUnpacked(disk, why) }, host, signal);
    const place = { dir: directory.guest, user: host.confinement.userOf(vmId) };
    await ensureFile(place, diskFileName(attemptName(disk)), (target) => rename(path, target));
  } finally {
    await rm(path, { force: true });
  }
}

function notUnpacked({ name }: VolumeDisk, why: string): BlixardError {
  return new BlixardError("DISK_NOT_MOUNTABLE", `the files of its source cannot be unpacked: ${why}`, {
    hint: `If they do not fit, give volume ${name} a larger size.`,
  });
}
