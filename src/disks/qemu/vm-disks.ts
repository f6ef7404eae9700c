/**
 * Creates the disks of a VM as files: an overlay over the image's disk, and empty disks.
 *
 * Existing disks are kept, so a guest finds its data after a restart on the same node. Ephemeral disks are deleted with
 * the VM's directory when the VM leaves the node. All are qcow2, which can contain snapshots (snapshot-disks.ts).
 */
import { chmod, chown, copyFile, mkdir, open, rename, rm, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { syncDirectory, syncFile } from "#process/durable-file.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { toStorageError } from "#process/storage-error.ts";
import type { GuestUser } from "#runtime/qemu/host/confinement.ts";
import { type QemuDisk, UEFI_VARIABLES } from "#runtime/qemu/plan/qemu-plan.ts";

export interface EnsureDisksOptions {
  /** Working directory of the hypervisor. */
  readonly dir: string;
  readonly image: Pick<MaterializedImage, "disk">;
  /** Size of the copy of the image's disk. 0 or a smaller value: the size in the image. */
  readonly rootSizeBytes: number;
  readonly isRootPersistent: boolean;
  readonly disks: readonly VmDisk[];
  /** A guest has used the disks. A persistent one that is missing was lost, and must not be replaced by an empty one. */
  readonly areMade: boolean;
  /** Names of disks that the VM has got since. */
  readonly added?: readonly string[];
  /** Owner of the files. Undefined: the user of the node. */
  readonly user: GuestUser | undefined;
  /** This is called only if a disk is created. */
  readonly findQemuImg: () => string;
  readonly signal: AbortSignal;
}

const QEMU_IMG_TIMEOUT_MS = 60_000;
export const OVERLAY_NAME = "root";

/** The name is relative to the working directory. */
export function diskFileName(name: string): string {
  return name === OVERLAY_NAME ? "root.qcow2" : `disk-${name}.qcow2`;
}

/** Returns undefined for other files, also for those of volumes that still arrive, whose names contain a dot. */
export function diskNameOf(fileName: string): string | undefined {
  const [, name] = /^(?:disk-)?([^.]+)\.qcow2$/.exec(fileName) ?? [];
  return name !== undefined && diskFileName(name) === fileName ? name : undefined;
}

/** @throws BlixardError DISK_FULL, DISK_MISSING, TOOL_MISSING, IMAGE_INVALID, DATA_DIRECTORY_UNUSABLE */
export async function ensureDisks(options: EnsureDisksOptions): Promise<readonly QemuDisk[]> {
  const { dir, image, disks, areMade, added = [], isRootPersistent } = options;
  await makeDisksDirectory(dir);
  const ensured: QemuDisk[] = [];
  if (image.disk !== undefined) {
    const fileName = diskFileName(OVERLAY_NAME);
    const { path, format, layerPaths } = image.disk;
    await ensureFile(options, fileName, (target) => {
      if (areMade && isRootPersistent && !added.includes(OVERLAY_NAME))
        throw diskMissing(OVERLAY_NAME, join(dir, fileName));
      return createOverlay(options, target, path, format);
    });
    const growth = await planGrowth(join(dir, fileName), options.rootSizeBytes);
    const base = { format, ...(layerPaths && { layerPaths }) };
    ensured.push({ name: OVERLAY_NAME, fileName, format: "qcow2", base, ...growth });
  }
  for (const [index, { name, sizeBytes, kind, volume }] of disks.entries()) {
    const fileName = diskFileName(name);
    await ensureFile(options, fileName, (target) => {
      if (areMade && kind === "persistent" && !added.includes(name)) throw diskMissing(name, join(dir, fileName));
      return createDisk(options, target, [], sizeBytes);
    });
    const growth = await planGrowth(join(dir, fileName), sizeBytes);
    ensured.push({ name, fileName, format: "qcow2", base: undefined, ...growth, slot: volume?.slot ?? index });
  }
  return ensured;
}

/** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function ensureUefiVariables(
  options: Pick<EnsureDisksOptions, "dir" | "user">,
  originalPath: string,
): Promise<void> {
  await ensureFile(options, UEFI_VARIABLES, (target) => copyFile(originalPath, target));
}

export async function makeDisksDirectory(dir: string): Promise<void> {
  await withStorageErrors(async () => {
    await mkdir(dir, { recursive: true });
    // Others may traverse it, only we may list or write.
    await chmod(dir, 0o711);
  });
}

export const ensureFile: typeof replaceFile = (place, name, create) =>
  withStorageErrors(async () => {
    if (!(await exists(join(place.dir, name)))) await replaceFile(place, name, create);
  });

/** Existing files are complete, because they are renamed after they were written. */
export async function replaceFile(
  { dir, user }: Pick<EnsureDisksOptions, "dir" | "user">,
  name: string,
  create: (path: string) => Promise<void>,
): Promise<void> {
  const path = join(dir, name);
  const partial = `${path}.partial`;
  await withStorageErrors(async () => {
    await rm(partial, { force: true });
    try {
      await create(partial);
      await chmod(partial, 0o600);
      // Otherwise, it may be empty after a power failure, and the VM could never start.
      await syncFile(partial);
      if (user !== undefined) await chown(partial, user.uid, user.gid);
      await rename(partial, path);
      // Otherwise, the disk may be missing after a power failure, although the cluster knows that the VM has it.
      await syncDirectory(dir);
    } catch (error) {
      await rm(partial, { force: true });
      throw error;
    }
  });
}

/** A file that cannot be read exists, and must not be replaced. */
export async function exists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return false;
    throw error;
  }
}

export function diskMissing(name: string, path: string): BlixardError {
  return new BlixardError("DISK_MISSING", `disk ${name} of this VM is missing: ${path}`, {
    hint: "Restore the file, or mount its file system again; the VM then starts by itself. `blixard vm get` shows whether a node has older disks of this VM, from which it can continue.",
  });
}

/** The disk may have been made larger since its last guest, or may be back at a snapshot of a smaller one. */
async function planGrowth(path: string, wantedBytes: number): Promise<Pick<QemuDisk, "growToBytes">> {
  return wantedBytes > (await readVirtualSize(path, "qcow2")) ? { growToBytes: wantedBytes } : {};
}

/** "Unsafe", because qemu-img must not open the image below. Only the confined hypervisor does. */
async function createOverlay(
  options: EnsureDisksOptions,
  path: string,
  basePath: string,
  baseFormat: "raw" | "qcow2",
): Promise<void> {
  const sizeBytes = Math.max(await readVirtualSize(basePath, baseFormat), options.rootSizeBytes);
  await createDisk(options, path, ["-u", "-b", basePath, "-F", baseFormat], sizeBytes);
}

export async function createDisk(
  { findQemuImg, signal }: Pick<EnsureDisksOptions, "findQemuImg" | "signal">,
  path: string,
  base: readonly string[],
  sizeBytes: number,
): Promise<void> {
  await runCommandOrThrow({
    command: findQemuImg(),
    args: ["create", "-q", "-f", "qcow2", ...base, path, String(sizeBytes)],
    timeoutMs: QEMU_IMG_TIMEOUT_MS,
    signal,
  });
}

// A qcow2 header begins with the magic number "QFI\xfb", and has the disk's size at byte 24, big-endian.
export const QCOW2_MAGIC = 0x514649fb;

export async function readVirtualSize(path: string, format: "raw" | "qcow2"): Promise<number> {
  const file = await open(path, "r");
  try {
    if (format === "raw") return (await file.stat()).size;
    const { buffer, bytesRead } = await file.read(Buffer.alloc(32), 0, 32, 0);
    if (bytesRead < 32 || buffer.readUInt32BE(0) !== QCOW2_MAGIC) {
      throw new BlixardError("IMAGE_INVALID", `${path} is not a qcow2 disk`);
    }
    return Number(buffer.readBigUInt64BE(24));
  } finally {
    await file.close();
  }
}

/** `stat` counts in this unit on every file system. */
const STAT_BLOCK_BYTES = 512;

/** Returns the space that a sparse file takes. */
export function usedBytesOf({ blocks }: { readonly blocks: number }): number {
  return blocks * STAT_BLOCK_BYTES;
}

/** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE; other errors of `work` */
export async function withStorageErrors(work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    throw toStorageError(error, "the VM's disks");
  }
}

// With less free space, a guest would soon be halted again.
const MINIMUM_ROOM_BYTES = 16 * 1024 * 1024;

/** @param dir folder on the file system of the disks */
export async function hasRoom(dir: string, bytes = MINIMUM_ROOM_BYTES): Promise<boolean> {
  // If the free space is unknown, only the next write can show it.
  const found = await statfs(dir).catch(() => undefined);
  return found === undefined || found.bavail * found.bsize >= bytes;
}
