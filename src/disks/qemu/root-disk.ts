/**
 * Replaces a VM's root disk when a user has asked for that. The old one is kept until the guest has served with the new
 * one. If the VM gets its earlier settings again before that, it continues from the old disk. The VM's snapshots keep
 * their other disks, and have the old one for as long as the VM uses it. The volumes of a container image follow the VM
 * in both directions (`carry-volumes.ts`).
 *
 * Kept disks are hard links, and the VM's description changes last. So every step can be repeated after a crash.
 *
 * Only containers and the VMs of groups and jobs get a fresh ephemeral root disk at every boot. Other systems reboot to
 * finish an update or their first boot, and would repeat that forever. A copy covers all disks together, so such a VM
 * has one copy after each boot, until the second has got the new root disk.
 *
 * A disk is replaced only if the assignment has a later time of request than the disk, never because the image differs:
 * a restored store may name an older image.
 */
import { createHash } from "node:crypto";
import { link, mkdir, readdir, rename, rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import { type DiskBase, isContainerImage } from "#model/image/image.ts";
import type { VmDescription } from "#model/vm/vm.ts";
import { vmFieldEntries } from "#model/vm/vm-fields.ts";
import { withDiskTags, withoutRoot } from "../rules/vm-snapshot.ts";
import { syncDirectory } from "#process/durable-file.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import { UEFI_VARIABLES } from "#runtime/qemu/plan/qemu-plan.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { adoptSnapshots, changeSnapshotRecord } from "./snapshot-record.ts";
import { descriptionOf, readLastDescription } from "./vm-description.ts";
import { diskFileName, exists, OVERLAY_NAME, withStorageErrors } from "./vm-disks.ts";

/** The first was the last with which the guest was ready. The others have the newest data. */
const MAXIMUM_KEPT_ROOTS = 3;
const PARTIAL = "partial";

/**
 * Returns whether the root disk may be missing now, and has to be created.
 * @throws BlixardError VM_STATE_CONFLICT if the disk belongs to another image, and nobody has asked for a new one
 */
export async function replaceRootDisk(
  files: VmFiles,
  request: LaunchRequest,
  beforeReplacing: () => Promise<void>,
): Promise<boolean> {
  const { directory } = files;
  const before = request.arriving === undefined ? await readLastDescription(directory) : undefined;
  if (before === undefined) return false;
  const wanted = descriptionOf(request);
  const hasRoot = await exists(join(directory.guest, diskFileName(OVERLAY_NAME)));
  if ((wanted.rootResetTimeMs ?? 0) <= (before.rootResetTimeMs ?? 0)) {
    if (hasRoot && before.imageDigest !== wanted.imageDigest) throw belongsToOtherImage(before, wanted);
    return false;
  }
  const kept = await listKeptRoots(directory);
  const keptFor = (description: VmDescription) => kept.find((name) => name.endsWith(identityOf(description)));
  const returning = keptFor(wanted);
  if (returning === undefined && identityOf(before) === identityOf(wanted)) return false;
  await beforeReplacing();
  await withStorageErrors(async () => {
    if (hasRoot && keptFor(before) === undefined) await keepRoot(directory, before);
    await changeSnapshotRecord(directory, (record) => withoutRoot(record, before.spec.image));
    for (const path of rootFiles(directory)) await rm(path, { force: true });
    if (returning !== undefined) {
      await restoreRoot(directory, returning);
      await adoptSnapshots(files, OVERLAY_NAME);
    }
    const isNeeded = (name: string): boolean => name === returning || name === keptFor(before);
    const surplus = kept.length < MAXIMUM_KEPT_ROOTS ? undefined : kept.slice(1).find((name) => !isNeeded(name));
    if (surplus !== undefined) await deleteKept(directory, join(directory.previousRoots, surplus));
    await syncDirectory(directory.root);
  });
  return true;
}

export interface RootFiles {
  readonly overlayPath: string;
  readonly base: DiskBase;
  /** Its image declares these folders with `VOLUME`. */
  readonly volumes: readonly string[];
}

export interface VolumeCarriage {
  readonly former: RootFiles;
  readonly next: RootFiles;
  /** The VM had the next disk before, and goes back to it. */
  readonly returns: boolean;
}

/**
 * Call it when `replaceRootDisk` has replaced the disk that `before` describes. Returns undefined if that one has no
 * volumes of a container image, or if the new one could not take them.
 */
export async function findVolumeCarriage(
  directory: VmDirectory,
  before: VmDescription,
  request: LaunchRequest,
): Promise<VolumeCarriage | undefined> {
  const { image, spec, findFormerImage } = request;
  const [formerId, nextId] = [identityOf(before), identityOf(descriptionOf(request))];
  if (formerId === nextId || spec.rootDisk !== "persistent" || !isContainerImage(image)) return undefined;
  const kept = await listKeptRoots(directory);
  const name = kept.find((each) => each.endsWith(formerId));
  const { disk: formerDisk, config } = (name === undefined ? undefined : await findFormerImage?.(before)) ?? {};
  if (name === undefined || formerDisk === undefined || image.disk === undefined) return undefined;
  const overlayName = diskFileName(OVERLAY_NAME);
  const ownBase = join(directory.previousRoots, name, basename(directory.base));
  const base = (await exists(ownBase)) ? ({ path: ownBase, format: "raw" } as const) : formerDisk;
  return {
    former: { overlayPath: join(directory.previousRoots, name, overlayName), base, volumes: config?.volumes ?? [] },
    next: { overlayPath: join(directory.guest, overlayName), base: image.disk, volumes: image.config?.volumes ?? [] },
    returns: kept.some((each) => each.endsWith(nextId)),
  };
}

/**
 * Returns whether a boot begins with the image's files, as a new container does. Other guests reboot to finish an update
 * or their first boot.
 */
export function bootsFromFreshRoot({ spec, image, arriving, startsFresh = false }: LaunchRequest): boolean {
  return spec.rootDisk === "ephemeral" && (startsFresh || isContainerImage(image)) && arriving === undefined;
}

/** The VM must have no saved memory of its own. Its snapshots keep their other disks. */
export async function discardRootDisk(directory: VmDirectory): Promise<void> {
  const overlay = join(directory.guest, diskFileName(OVERLAY_NAME));
  if (!(await exists(overlay))) return;
  await withStorageErrors(async () => {
    await changeSnapshotRecord(directory, (record) => withDiskTags(record, OVERLAY_NAME, []));
    await rm(overlay);
    // The disk of a prepared guest has the files of a program that ran.
    await rm(directory.base, { force: true });
  });
}

/** Call it after `discardRootDisk`. The template's memory then matches the disks again, unless the VM has more of them. */
export async function allowTemplateAgain(directory: VmDirectory, { spec }: LaunchRequest): Promise<void> {
  if (spec.disks.length === 0) await withStorageErrors(() => rm(directory.continued, { force: true }));
}

/** Call it when the guest has shown that its root disk is good. */
export function deletePreviousRoots(directory: VmDirectory): Promise<void> {
  return deleteKept(directory, directory.previousRoots);
}

/** The folder first loses its name, durably. Otherwise, a crash could leave a disk or a part of one to return to. */
async function deleteKept({ root, deletedRoots }: VmDirectory, folder: string): Promise<void> {
  await rm(deletedRoots, { recursive: true, force: true });
  await unlessMissing(rename(folder, deletedRoots).then(() => syncDirectory(root)));
  await rm(deletedRoots, { recursive: true, force: true });
}

/** The root disk of a VM that continued from a prepared guest is an overlay over that guest's disk. */
export async function onOwnBase({ base }: VmDirectory, request: LaunchRequest): Promise<LaunchRequest> {
  const { image } = request;
  if (image.disk === undefined || image.disk.path === base) return request;
  if (!(await exists(base))) return request;
  const disk = { path: base, format: "raw", firmware: image.disk.firmware } as const;
  return { ...request, image: { ...image, disk, guest: undefined } };
}

/** Stands for everything that a root disk is made from. The name of the image does not count. */
export function identityOf({ imageDigest, spec }: VmDescription): string {
  const values = vmFieldEntries.flatMap(([name, { change }]) =>
    change === "new-root-disk" && name !== "image" ? [spec[name]] : [],
  );
  return createHash("sha256")
    .update(JSON.stringify([imageDigest, values]))
    .digest("hex");
}

/** The firmware's variables name the boot loader on the root disk. */
function rootFiles({ guest, base }: VmDirectory): readonly string[] {
  return [join(guest, diskFileName(OVERLAY_NAME)), join(guest, UEFI_VARIABLES), base];
}

/** Names of their folders, oldest first. */
async function listKeptRoots({ previousRoots }: VmDirectory): Promise<readonly string[]> {
  const names = (await exists(previousRoots)) ? await readdir(previousRoots) : [];
  return names.filter((name) => name !== PARTIAL).toSorted((left, right) => parseInt(left, 10) - parseInt(right, 10));
}

async function keepRoot(directory: VmDirectory, description: VmDescription): Promise<void> {
  const { previousRoots, root } = directory;
  const partial = join(previousRoots, PARTIAL);
  await rm(partial, { recursive: true, force: true });
  await mkdir(partial, { recursive: true, mode: 0o700 });
  for (const path of rootFiles(directory)) if (await exists(path)) await link(path, join(partial, basename(path)));
  await syncDirectory(partial);
  await rename(partial, join(previousRoots, `${description.rootResetTimeMs ?? 0}-${identityOf(description)}`));
  await Promise.all([syncDirectory(previousRoots), syncDirectory(root)]);
}

async function restoreRoot(directory: VmDirectory, name: string): Promise<void> {
  for (const path of rootFiles(directory)) {
    const kept = join(directory.previousRoots, name, basename(path));
    if (await exists(kept)) await link(kept, path);
  }
  await syncDirectory(directory.guest);
}

/** The store was restored from before the VM got its present image. Over another image, the disk would be corrupt. */
function belongsToOtherImage(before: VmDescription, { vmName, spec }: VmDescription): BlixardError {
  const message = `the root disk of VM ${vmName} was made from image ${before.spec.image} (${before.imageDigest}), not from ${spec.image}`;
  return new BlixardError("VM_STATE_CONFLICT", message, {
    hint: `Give the VM that image again: \`blixard vm update ${vmName} --image ${before.spec.image} --replace-root-disk\`. With the settings that the disk was made for, it keeps the disk.`,
  });
}
