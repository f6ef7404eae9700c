/** Reads and restores volumes that no VM has. Each job gets a temporary folder, and a jail like that of a VM. */
import { randomUUID } from "node:crypto";
import { constants, copyFile, mkdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { VolumeFile } from "#disks/rules/vm-volumes.ts";
import { findTool } from "#process/find-tool.ts";
import type { DiskRestore, VolumeRestoreRequest } from "../../disk-backups.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import {
  createDisk,
  diskFileName,
  makeDisksDirectory,
  readVirtualSize,
  replaceFile,
  withStorageErrors,
} from "#disks/qemu/vm-disks.ts";
import { findVolumeFile, moveToVolumeFile } from "#disks/qemu/volume-files.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";
import { requireRoom } from "./restore-disks.ts";
import { serveDisks } from "./storage-daemon.ts";

interface Place {
  readonly vmsDir: string;
  readonly host: VmFiles["host"];
}

const FOLDER = ".volume-jobs";
const DISK = "volume";

/** It reads a copy, because a guest that gets the volume writes to the file itself. */
export async function readVolume(place: Place, file: VolumeFile, name: string) {
  const source = await findVolumeFile(place.vmsDir, file);
  const before = await stat(source);
  await requireRoom(`a backup of volume ${name}`, before.size, place.vmsDir);
  const sizeBytes = await readVirtualSize(source, "qcow2");
  const disk = await serveTemporaryDisk(place, { isWritable: false }, async (path) => {
    await copyFile(source, path, constants.COPYFILE_FICLONE);
    if ((await stat(source)).mtimeMs !== before.mtimeMs)
      throw new BlixardError("BACKUP_INTERRUPTED", `a guest has written to volume ${name}`);
  });
  const part = { name, kind: "disk", sizeBytes, from: { kind: "nbd", ...disk.server.addressOf(DISK) } } as const;
  return { parts: [part], [Symbol.asyncDispose]: disk.remove };
}

export async function restoreVolume(
  place: Place,
  request: VolumeRestoreRequest,
  signal: AbortSignal,
): Promise<DiskRestore> {
  const { file, part, dataBytes } = request;
  await requireRoom(`restoring volume ${part.name}`, dataBytes, place.vmsDir);
  const tool = { findQemuImg: () => findTool("qemu-img", place.host.tools), signal };
  const disk = await serveTemporaryDisk(place, { isWritable: true }, (path) =>
    createDisk(tool, path, [], part.sizeBytes),
  );
  return {
    parts: [{ name: part.name, to: { kind: "nbd", ...disk.server.addressOf(DISK), hasContent: false } }],
    async commit() {
      await disk.server[Symbol.asyncDispose]();
      await moveToVolumeFile(place.vmsDir, file, disk.path);
    },
    [Symbol.asyncDispose]: disk.remove,
  };
}

export async function removeTemporaryDisks(vmsDir: string): Promise<void> {
  await rm(join(vmsDir, FOLDER), { recursive: true, force: true });
}

async function serveTemporaryDisk(
  { vmsDir, host }: Place,
  access: { readonly isWritable: boolean },
  create: (path: string) => Promise<void>,
) {
  const id = randomUUID();
  const files = { vmId: join(FOLDER, id), directory: vmDirectoryOf(join(vmsDir, FOLDER), id), host };
  const { root, guest: folder } = files.directory;
  await using opening = new AsyncDisposableStack();
  opening.defer(() => rm(root, { recursive: true, force: true }));
  await withStorageErrors(async () => {
    await mkdir(root, { recursive: true, mode: 0o700 });
  });
  await makeDisksDirectory(folder);
  await replaceFile({ dir: folder, user: host.confinement.userOf(files.vmId) }, diskFileName(DISK), create);
  const server = opening.use(await serveDisks(files, { ...access, folder, names: [DISK], base: undefined }));
  const opened = opening.move();
  return { server, path: join(folder, diskFileName(DISK)), remove: () => opened.disposeAsync() };
}
