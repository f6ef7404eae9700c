/**
 * Lets a new copy continue in the files of an idle set, because cloning them would read all their data.
 *
 * The idle set must stay as it is until the store gives it up. So each file first gets a snapshot, which is that set's
 * content from then on, and then a second name in the directory of the copy.
 */
import { link, readFile, rename, rm, stat } from "node:fs/promises";
import { basename } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import type { DiskSets } from "#runtime/runtime.ts";
import type { DiskFacts } from "../ports.ts";
import { forgetSizes } from "./check-copy.ts";
import { copyFile, isUsable, linkBase } from "./clone-disk.ts";
import { inspectDisk, qemuImgOnDisk, type VmFiles } from "./confined-qemu-img.ts";
import { adoptSnapshots, changeSnapshotRecord } from "./snapshot-record.ts";
import { diskFileName, exists, makeDisksDirectory, withStorageErrors } from "./vm-disks.ts";
import { pathOfDisk } from "./volume-files.ts";

export interface SharingHost {
  readonly filesOf: (vmId: string) => VmFiles;
  /** Does `work` in the VM's turn, while no server has this disk. */
  readonly whileUnserved: (vmId: string, disk: string, work: () => Promise<void>) => Promise<void>;
}

const TAG_PREFIX = "set-";

const tagOf = ({ directory }: VmFiles): string => TAG_PREFIX + basename(directory.root);

export function idleFilesOf(files: VmFiles, setId: string): VmFiles {
  return { ...files, directory: vmDirectoryOf(files.directory.older, setId) };
}

/** An idle set gets its content back before it is used, and frees its space when it is removed. */
export function withSharedDisks(sets: DiskSets, { filesOf, whileUnserved }: SharingHost): DiskSets {
  return {
    ...sets,
    async activate(vmId, setId) {
      await withStorageErrors(() => reclaimDisks(idleFilesOf(filesOf(vmId), setId)));
      await sets.activate(vmId, setId);
    },
    async remove(vmId, setId) {
      const active = filesOf(vmId);
      const idle = idleFilesOf(active, setId);
      for (const disk of await listShared(idle))
        if ((await countNames(idle, disk)) > 1)
          await succeeds(whileUnserved(vmId, disk, () => releaseDisk(active, idle, disk)));
      await sets.remove(vmId, setId);
    },
  };
}

/** Leaves out the snapshots that an idle set may still need. The sender would remove them. */
export async function inspectWithoutSetTags(copy: VmFiles, disk: string): Promise<DiskFacts> {
  const { sizeBytes, tags } = await inspectDisk(copy, disk);
  const isShared = (await countNames(copy, disk)) > 1;
  return { sizeBytes, tags: tags.filter((tag) => !(isShared && tag.startsWith(TAG_PREFIX))) };
}

/**
 * Implements `ReceiverFiles.share`. After an abandoned attempt, the file is taken as that has left it: it was changed only
 * in ranges that the sender's record still has.
 */
export async function shareDisk(copy: VmFiles, idle: VmFiles, disk: string): Promise<boolean> {
  // Under another name, the file may be the content of a set that has no snapshot of it.
  if ((await countNames(idle, disk)) !== 1 || (await exists(pathOfDisk(copy, disk)))) return false;
  if (!(await isUsable(idle, diskFileName(disk)))) return false;
  const shared = new Set([...(await listShared(idle)), disk]);
  await replaceDurableFile(idle.directory.sharedDisks, [...shared].join(" "));
  if (!(await hasTag(idle, disk))) await qemuImgOnDisk(idle, ["snapshot", "-c", tagOf(idle)], disk);
  await makeDisksDirectory(copy.directory.guest);
  await linkBase(copy.directory, idle.directory, disk);
  await link(pathOfDisk(idle, disk), pathOfDisk(copy, disk));
  await syncDirectory(copy.directory.guest);
  return true;
}

/** Nobody may write to the files meanwhile. */
async function reclaimDisks(idle: VmFiles): Promise<void> {
  const { directory } = idle;
  const shared = await listShared(idle);
  if (shared.length === 0) return;
  await forgetSizes(directory);
  for (const disk of shared) {
    if ((await countNames(idle, disk)) === 0) continue;
    if ((await countNames(idle, disk)) > 1) await replaceByClone(idle, disk);
    // A crash may have come before the snapshot, or after its removal.
    if (await hasTag(idle, disk)) await qemuImgOnDisk(idle, ["snapshot", "-a", tagOf(idle)], disk);
    // The copy may have got other snapshots than the set had. This also removes the set's own.
    await adoptSnapshots(idle, disk);
  }
  await rm(directory.sharedDisks);
}

async function replaceByClone(idle: VmFiles, disk: string): Promise<void> {
  const { directory } = idle;
  // The new file would count as damage.
  await rm(directory.copyFiles, { force: true });
  await syncDirectory(directory.root);
  const partial = `${pathOfDisk(idle, disk)}.partial`;
  try {
    await copyFile(idle, pathOfDisk(idle, disk), partial);
    await rename(partial, pathOfDisk(idle, disk));
    await syncDirectory(directory.guest);
  } finally {
    await rm(partial, { force: true });
  }
}

/** Frees the space of an idle set's snapshot, before that set is removed. */
async function releaseDisk(active: VmFiles, idle: VmFiles, disk: string): Promise<void> {
  const tag = tagOf(idle);
  try {
    await forgetSizes(active.directory);
    if (await hasTag(idle, disk)) await qemuImgOnDisk(idle, ["snapshot", "-d", tag], disk);
  } catch {
    // A guest has the file. Its next start or snapshot removes this one.
    await changeSnapshotRecord(active.directory, (record) => ({
      ...record,
      discarded: [...new Set([...record.discarded, tag])],
    }));
  }
}

async function listShared({ directory }: VmFiles): Promise<readonly string[]> {
  return (await unlessMissing(readFile(directory.sharedDisks, "utf8")))?.split(" ") ?? [];
}

async function hasTag(idle: VmFiles, disk: string): Promise<boolean> {
  return (await inspectDisk(idle, disk)).tags.includes(tagOf(idle));
}

async function countNames(files: VmFiles, disk: string): Promise<number> {
  return (await unlessMissing(stat(pathOfDisk(files, disk))))?.nlink ?? 0;
}
