/**
 * Files of volumes. A detached one is `vms/.volumes/<id>-<ID of the disk set>.qcow2`, on the file system of the VMs' disks, so that
 * attaching and detaching it copies nothing.
 */
import { link, lstat, mkdir, open, readdir, readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { unlessMissing } from "#base/system-error.ts";
import { isDiskSetId } from "../rules/disk-set.ts";
import { isObjectId } from "#model/names.ts";
import { withDiskTags } from "../rules/vm-snapshot.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import {
  diskNamesOf,
  isOwn,
  type VolumeDisk,
  volumeDisksOf,
  type VolumeFile,
  type VolumeOwner,
} from "../rules/vm-volumes.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import type { VolumeFiles } from "../protocol/volumes.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { formatIfBlank } from "./file-system.ts";
import { adoptSnapshots, changeSnapshotRecord } from "./snapshot-record.ts";
import { describeDisk, readLastDescription } from "./vm-description.ts";
import {
  createDisk,
  diskFileName,
  diskMissing,
  diskNameOf,
  ensureFile,
  exists,
  makeDisksDirectory,
  replaceFile,
  withStorageErrors,
} from "./vm-disks.ts";
import { dropFromBaseline } from "./baseline-file.ts";

const REPLACED = ".replaced";
const OWNER = ".owner";
const ownerSchema = z.object({ name: z.string(), project: z.string(), projectId: z.string() });

function fileNameOf({ volumeId, diskSetId }: VolumeFile): string {
  if (isObjectId(volumeId) && isDiskSetId(diskSetId)) return `${volumeId}-${diskSetId}.qcow2`;
  throw new BlixardError("INVALID_ARGUMENT", "this is not the ID of a volume's file");
}

const folderOf = (vmsDir: string): string => join(vmsDir, ".volumes");
const pathOf = (vmsDir: string, file: VolumeFile): string => join(folderOf(vmsDir), fileNameOf(file));
/** Snapshots and guests leave a file with this name alone, because the volume may still go to another VM. */
export const stagedName = (volume: string): string => `${volume}.arriving`;
export const attemptName = ({ name, volume }: VolumeDisk): string => `${name}.${volume.nextSetId}`;
export const isStagedFile = (fileName: string): boolean => fileName.endsWith(`${stagedName("")}.qcow2`);
export const pathOfDisk = ({ directory }: Pick<VmFiles, "directory">, name: string): string =>
  join(directory.guest, diskFileName(name));

async function makeFolder(vmsDir: string): Promise<void> {
  if ((await mkdir(folderOf(vmsDir), { recursive: true, mode: 0o700 })) !== undefined) await syncDirectory(vmsDir);
}

/** Nothing may write to the file. @throws BlixardError DISK_MISSING */
export async function findVolumeFile(vmsDir: string, file: VolumeFile): Promise<string> {
  const path = pathOf(vmsDir, file);
  if (await exists(path)) return path;
  throw new BlixardError("DISK_MISSING", `the file of a volume is missing: ${path}`);
}

/** Makes a complete disk on the same file system the file of a volume. */
export async function moveToVolumeFile(vmsDir: string, file: VolumeFile, source: string): Promise<void> {
  await makeFolder(vmsDir);
  await replaceFile({ dir: folderOf(vmsDir), user: undefined }, fileNameOf(file), (path) => rename(source, path));
}

export function createVolumeFiles(vmsDir: string): Omit<VolumeFiles, "send" | "receive"> {
  return {
    async list() {
      const names = (await unlessMissing(readdir(folderOf(vmsDir)))) ?? [];
      return names.flatMap((name) => {
        const [, volumeId, diskSetId] = /^(.+)-(\w+)\.qcow2$/.exec(name) ?? [];
        return volumeId && diskSetId ? { volumeId, diskSetId } : [];
      });
    },
    has: async (file) => exists(pathOf(vmsDir, file)),
    async sizeOf(file) {
      await using handle = await unlessMissing(open(pathOf(vmsDir, file)));
      const header = await handle?.read(Buffer.alloc(8), { position: QCOW2_SIZE_OFFSET });
      const sizeBytes = Number(header?.buffer.readBigUInt64BE() ?? 0);
      return Number.isSafeInteger(sizeBytes) ? sizeBytes : 0;
    },
    async readOwner(file) {
      const text = await unlessMissing(readFile(pathOf(vmsDir, file) + OWNER, "utf8"));
      return text === undefined ? undefined : matchJson(ownerSchema, text);
    },
    async writeOwner(file, owner) {
      await withStorageErrors(() => writeOwner(vmsDir, file, owner));
      // An attach may have taken the file meanwhile.
      if (!(await exists(pathOf(vmsDir, file)))) await removeFiles(vmsDir, file, [OWNER]);
    },
    remove: (file) => removeFiles(vmsDir, file, [...PARTIAL_SUFFIXES, "", OWNER]),
    removePartial: (file) => removeFiles(vmsDir, file, PARTIAL_SUFFIXES),
  };
}

function writeOwner(vmsDir: string, file: VolumeFile, owner: VolumeOwner): Promise<void> {
  return replaceDurableFile(pathOf(vmsDir, file) + OWNER, `${JSON.stringify(owner)}\n`);
}

const QCOW2_SIZE_OFFSET = 24;
const PARTIAL_SUFFIXES = [".incoming", ".partial"];

async function removeFiles(vmsDir: string, file: VolumeFile, suffixes: readonly string[]): Promise<void> {
  for (const suffix of suffixes) await rm(pathOf(vmsDir, file) + suffix, { force: true });
  // The cluster forgets the file next. If a power loss brought it back, nobody would remove it.
  if (await exists(folderOf(vmsDir))) await syncDirectory(folderOf(vmsDir));
}

/** Returns the path of a file that arrives. What an interrupted transfer has left there need not be sent again. */
export async function prepareIncoming(vmsDir: string, file: VolumeFile): Promise<string> {
  await makeFolder(vmsDir);
  // A crash in `moveToVolumeFile` leaves a whole file, and the disk may have no room for a second one.
  await rm(`${pathOf(vmsDir, file)}.partial`, { force: true });
  return `${pathOf(vmsDir, file)}.incoming`;
}

/**
 * A repetition stages the same file, because the VM may have taken the volume already, and its copy may have this file
 * system. So the file has a second name, which contains the attempt.
 */
export async function stageVolume(files: VmFiles, disk: VolumeDisk, signal: AbortSignal): Promise<void> {
  const { vmId, directory, host } = files;
  const { id: volumeId, sourceSetId: diskSetId } = disk.volume;
  const place = { dir: directory.guest, user: host.confinement.userOf(vmId) };
  const staged = stagedName(disk.name);
  const attempt = attemptName(disk);
  await makeDisksDirectory(directory.guest);
  const earlier = pathOfDisk(files, disk.name);
  const linkTo = (source: () => Promise<string>) =>
    ensureFile(place, diskFileName(attempt), async (path) => link(await source(), path));
  if (diskSetId !== "") await linkTo(() => findVolumeFile(dirname(directory.root), { volumeId, diskSetId }));
  // An own disk that a recovered store has forgotten keeps its data.
  else if (isOwn(disk) && (await exists(earlier))) await linkTo(async () => earlier);
  else if (disk.volume.archive === undefined) await ensureEmptyDisk(files, attempt, disk.sizeBytes);
  if (disk.path !== undefined) await formatIfBlank(files, disk, attempt, signal);
  await replaceFile(place, diskFileName(staged), (path) => link(pathOfDisk(files, attempt), path));
  // Renaming a link over the same file does nothing.
  await rm(`${pathOfDisk(files, staged)}.partial`, { force: true });
  await removeArrivals(files, (volume, name) => volume === disk.name && name !== staged && name !== attempt);
  await syncDirectory(directory.root);
}

/** Implements `Volumes.unstage`. */
export async function unstageVolume(files: VmFiles, { name }: VolumeDisk): Promise<void> {
  if (!(await exists(pathOfDisk(files, name)))) return;
  await removeArrivals(files, (volume) => volume === name);
  await syncDirectory(files.directory.guest);
}

/** It has no effect if the file exists. */
export function ensureEmptyDisk({ vmId, directory, host }: VmFiles, name: string, sizeBytes: number): Promise<void> {
  const place = { dir: directory.guest, user: host.confinement.userOf(vmId) };
  const tool = { findQemuImg: () => findTool("qemu-img", host.tools), signal: new AbortController().signal };
  return ensureFile(place, diskFileName(name), (path) => createDisk(tool, path, [], sizeBytes));
}

/** Removes files that were made for the arrival of volumes. None of them is a disk. */
export async function removeArrivals(files: VmFiles, isOver: (volume: string, name: string) => boolean): Promise<void> {
  for (const fileName of (await unlessMissing(readdir(files.directory.guest))) ?? []) {
    const [, name, volume = ""] = /^disk-(([^.]+)\.\w+)\.qcow2$/.exec(fileName) ?? [];
    if (name !== undefined && isOver(volume, name)) await rm(pathOfDisk(files, name), { force: true });
  }
}

/** Makes a staged file the VM's disk. Call it only when the store says that the VM has the volume. */
export async function adoptStaged(files: VmFiles, disk: VolumeDisk): Promise<void> {
  const { guest } = files.directory;
  const staged = pathOfDisk(files, stagedName(disk.name));
  const path = pathOfDisk(files, disk.name);
  if (!(await exists(staged))) return;
  // This file may have been the VM's disk before, and another VM may have changed it since.
  await dropFromBaseline(files.directory, disk.name);
  const { id: volumeId, sourceSetId: diskSetId } = disk.volume;
  if (diskSetId !== "") {
    await adoptSnapshots(files, disk.name, stagedName(disk.name));
    // The staged file has the same content. On the VM's node, it is even the same file.
    await createVolumeFiles(dirname(files.directory.root)).remove({ volumeId, diskSetId });
  }
  await removeArrivals(files, (volume, name) => volume === disk.name && name !== stagedName(volume));
  // It is outdated, unless the store was restored from before the VM got it.
  await keepAsReplaced(path);
  await rename(staged, path);
  await syncDirectory(guest);
}

/** An earlier file of that name stays, and this one gets a number. It has no effect if the disk is missing. */
async function keepAsReplaced(path: string): Promise<void> {
  let target = path + REPLACED;
  for (let number = 2; await exists(target); number++) target = `${path}.${number}${REPLACED}`;
  await unlessMissing(rename(path, target).then(() => syncDirectory(dirname(path))));
}

/** Returns `NAME.replaced` if this file is a disk that a volume has replaced. */
export function replacedNameOf(fileName: string): string | undefined {
  const [, diskFile = ""] = /^(.+?)(?:\.\d+)?\.replaced$/.exec(fileName) ?? [];
  const name = diskNameOf(diskFile);
  return name && name + REPLACED;
}

/** Implements `Volumes.releaseReplaced`. */
export async function releaseReplacedFiles(
  files: VmFiles,
  project: Omit<VolumeOwner, "name">,
  newFile: () => VolumeFile,
): Promise<void> {
  const { guest, root } = files.directory;
  const vmsDir = dirname(root);
  for (const fileName of (await unlessMissing(readdir(guest))) ?? []) {
    const name = replacedNameOf(fileName)?.slice(0, -REPLACED.length);
    if (name === undefined) continue;
    const path = join(guest, fileName);
    const facts = await lstat(path);
    // The file of a volume must never change, and this one may be another name of a disk in use.
    if (!facts.isFile() || facts.nlink > 1) continue;
    const file = newFile();
    await makeFolder(vmsDir);
    await writeOwner(vmsDir, file, { ...project, name });
    await rename(path, pathOf(vmsDir, file));
    await Promise.all([syncDirectory(folderOf(vmsDir)), syncDirectory(guest)]);
  }
}

/** A volume is never replaced by an empty disk. For own disks, `ensureDisks` decides. @throws BlixardError DISK_MISSING */
export async function requireVolume(files: VmFiles, disk: VolumeDisk): Promise<void> {
  await withStorageErrors(() => adoptStaged(files, disk));
  const path = pathOfDisk(files, disk.name);
  if (!isOwn(disk) && !(await exists(path))) throw diskMissing(disk.name, path);
}

/** Makes all staged volumes of the VM its disks, and resolves with their names. @throws as `requireVolume` */
export async function adoptVolumes(files: VmFiles, spec: VmSpec): Promise<readonly string[]> {
  const adopted: string[] = [];
  for (const disk of volumeDisksOf(spec)) {
    if (await exists(pathOfDisk(files, stagedName(disk.name)))) adopted.push(disk.name);
    await requireVolume(files, disk);
  }
  return adopted;
}

/** Implements `Volumes.release`. The file keeps its part of the VM's snapshots, in case it returns. */
export async function releaseVolume(files: VmFiles, disk: VolumeDisk): Promise<boolean> {
  const { directory } = files;
  const { name, volume } = disk;
  const vmsDir = dirname(directory.root);
  const source = pathOfDisk(files, name);
  const target = pathOf(vmsDir, { volumeId: volume.id, diskSetId: volume.nextSetId });
  await withStorageErrors(async () => {
    await adoptStaged(files, disk);
    await changeSnapshotRecord(directory, (record) => withDiskTags(record, name, []));
    if (await exists(source)) {
      await makeFolder(vmsDir);
      await rename(source, target);
      await Promise.all([syncDirectory(folderOf(vmsDir)), syncDirectory(directory.guest)]);
    }
    await describeDisk(directory, name, undefined);
  });
  return exists(target);
}

/** Returns the names of the disks that the VM's directory has or describes, although the VM has given them up. */
export async function findOtherDisks({ directory }: VmFiles, spec: Pick<VmSpec, "disks">): Promise<Set<string>> {
  const fileNames = (await unlessMissing(readdir(directory.guest))) ?? [];
  const described = (await readLastDescription(directory))?.spec.disks ?? [];
  const names = [...fileNames.flatMap((fileName) => diskNameOf(fileName) ?? []), ...described.map(({ name }) => name)];
  return new Set(names).difference(new Set(diskNamesOf(spec)));
}

export async function setDiskAside(files: VmFiles, name: string): Promise<void> {
  await changeSnapshotRecord(files.directory, (record) => withDiskTags(record, name, []));
  await keepAsReplaced(pathOfDisk(files, name));
  await describeDisk(files.directory, name, undefined);
}
