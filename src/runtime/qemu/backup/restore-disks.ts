/**
 * Creates the disks of a restored VM in a folder of their own. When all are complete, they move into place, and then the
 * VM gets its description. A VM that has this folder but no description is not restored, and does not start.
 */
import { chmod, chown, mkdir, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { PartDestination } from "#model/backup/archive.ts";
import { volumeDisksOf } from "#disks/rules/vm-volumes.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import { readSpace } from "#process/free-space.ts";
import type { DiskRestore, DiskRestoreRequest } from "../../disk-backups.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { descriptionOf, writeVmDescription } from "#disks/qemu/vm-description.ts";
import { ensureDisks, exists, OVERLAY_NAME, withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { requireVolume } from "#disks/qemu/volume-files.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import { UEFI_VARIABLES } from "../plan/qemu-plan.ts";
import { serveDisks } from "./storage-daemon.ts";
import { UEFI_PART } from "./scratch-space.ts";

/** Names come from the target, and become names of files. */
const DISK_NAME = /^[a-z0-9][a-z0-9-]{0,62}$/;

export async function beginRestore(
  files: VmFiles,
  request: DiskRestoreRequest,
  signal: AbortSignal,
): Promise<DiskRestore> {
  const { vmId, directory, host } = files;
  const { restore: folder } = directory;
  const { image, parts } = request;
  checkParts(request);
  if (await exists(directory.description)) {
    throw new BlixardError(
      "VM_STATE_CONFLICT",
      `VM ${request.vmName} has disks already, which a restore would overwrite`,
    );
  }
  await withStorageErrors(async () => {
    await mkdir(directory.root, { recursive: true, mode: 0o700 });
    await mkdir(folder, { recursive: true });
    await syncDirectory(directory.root);
    await discardRestore(directory);
  });
  // The empty file of a new volume would otherwise take the place of its restored disk at the first launch.
  for (const disk of volumeDisksOf(request.spec)) await requireVolume(files, disk);
  await requireRoom(`restoring VM ${request.vmName}`, request.dataBytes, folder);
  await using opening = new AsyncDisposableStack();
  opening.defer(async () => void (await succeeds(discardRestore(directory))));
  const disks = parts.filter(({ kind }) => kind === "disk");
  const place = { user: host.confinement.userOf(vmId), findQemuImg: () => findTool("qemu-img", host.tools), signal };
  const plan = { ...place, image, isRootPersistent: true, areMade: false };
  await ensureDisks({
    ...plan,
    dir: folder,
    rootSizeBytes: disks.find(({ name }) => name === OVERLAY_NAME)?.sizeBytes ?? 0,
    disks: disks
      .filter(({ name }) => name !== OVERLAY_NAME)
      .map(({ name, sizeBytes }) => ({ name, sizeBytes, kind: "persistent" })),
  });
  const names = disks.map(({ name }) => name);
  const server = opening.use(await serveDisks(files, { folder, names, base: image.disk, isWritable: true }));
  const destinations = parts.map(({ name, kind }): PartDestination => ({
    name,
    to:
      kind === "disk"
        ? { kind: "nbd", ...server.addressOf(name), hasContent: name === OVERLAY_NAME }
        : { kind: "file", path: join(folder, UEFI_VARIABLES) },
  }));
  const opened = opening.move();
  return {
    parts: destinations,
    async commit() {
      if (opened.disposed) throw new BlixardError("BACKUP_INTERRUPTED", "the restore has ended");
      await server[Symbol.asyncDispose]();
      await withStorageErrors(() => moveIntoPlace(files, request));
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

function checkParts({ parts, image }: DiskRestoreRequest): void {
  const unknown = parts.find(({ name, kind }) => (kind === "disk" ? !DISK_NAME.test(name) : name !== UEFI_PART));
  if (unknown !== undefined) {
    throw new BlixardError("BACKUP_TOO_NEW", `this release cannot restore the part ${JSON.stringify(unknown.name)}`, {
      hint: "Upgrade Blixard on this node.",
    });
  }
  if (parts.some(({ name }) => name === OVERLAY_NAME) !== (image.disk !== undefined)) {
    throw new BlixardError("BACKUP_DOES_NOT_FIT", "either the backup or the image of the new VM has no root disk", {
      hint: "Try again. If it fails again, somebody has changed the backup: restore an earlier one.",
    });
  }
}

/** Other guests would be halted if the work filled the file system. */
export async function requireRoom(work: string, dataBytes: number, folder: string): Promise<void> {
  const { freeBytes, reserveBytes } = await readSpace(folder);
  if (dataBytes === 0 || dataBytes + reserveBytes <= freeBytes) return;
  const [needed, free] = [dataBytes + reserveBytes, freeBytes].map((bytes) => Math.ceil(bytes / 2 ** 20));
  throw new BlixardError("DISK_FULL", `${work} needs ${needed} MiB of free space, and its node has ${free} MiB`, {
    hint: "Free some space on the node, or use another one.",
  });
}

async function moveIntoPlace({ vmId, directory, host }: VmFiles, request: DiskRestoreRequest): Promise<void> {
  const user = host.confinement.userOf(vmId);
  await mkdir(directory.guest, { recursive: true });
  await chmod(directory.guest, 0o711);
  // A start that was refused may have chosen a prepared guest.
  await rm(directory.base, { force: true });
  for (const name of await readdir(directory.restore)) {
    if (user !== undefined) await chown(join(directory.restore, name), user.uid, user.gid);
    await rename(join(directory.restore, name), join(directory.guest, name));
  }
  await syncDirectory(directory.guest);
  // The saved memory of a template does not match these disks.
  await replaceDurableFile(directory.continued, "");
  // A disk that was added to a stopped VM is only in its settings. The first start creates those that are not named here.
  const disks = request.spec.disks.filter(({ name }) => request.parts.some((part) => part.name === name));
  await writeVmDescription(directory.description, descriptionOf({ ...request, spec: { ...request.spec, disks } }));
  await rm(directory.restore, { recursive: true });
}

/** Frees the space. The folder stays, so that the VM does not start with empty disks. */
export async function discardRestore({ restore }: VmDirectory): Promise<void> {
  if (!(await exists(restore))) return;
  for (const name of await readdir(restore)) await rm(join(restore, name), { force: true });
}

/** @throws BlixardError DISK_MISSING */
export async function refuseHalfRestored({ restore, description }: VmDirectory, vmName: string): Promise<void> {
  if (!(await exists(restore)) || (await exists(description))) return;
  throw new BlixardError("DISK_MISSING", `VM ${vmName} was not restored completely`, {
    hint: "Delete it, and restore the backup again.",
  });
}
