/** Creates the disks of a VM, and replaces its root disk, as in `disks/qemu/` and `qemu/launch/launch.ts`. */
import { BlixardError } from "#base/errors.ts";
import { withDiskTags, withoutRoot } from "../rules/vm-snapshot.ts";
import { volumeDisksOf } from "../rules/vm-volumes.ts";
import { bootsFromFreshRoot, identityOf } from "../qemu/root-disk.ts";
import { descriptionOf } from "../qemu/vm-description.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";
import type { OpenDisk } from "#runtime/simulated/guest.ts";
import { lastDescriptionOf, ROOT, type VmDirectory } from "./host-files.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import { diskMissing, type Host } from "#runtime/simulated/host-state.ts";
import { adoptSnapshots } from "./snapshots.ts";
import { requireVolume } from "./volumes.ts";

type DisksRequest = Pick<LaunchRequest, "vmId" | "spec" | "image" | "hasDisks">;
export type PlannedDisk = Omit<OpenDisk, "file" | "content"> & { readonly sizeBytes: number };

const PREVIOUS = "previous-roots/";
const MAXIMUM_KEPT_ROOTS = 3;

export function planDisks({ spec, image }: DisksRequest): PlannedDisk[] {
  const isPersistent = spec.rootDisk === "persistent";
  const root = { name: ROOT, volumeId: undefined, isPersistent, sizeBytes: spec.diskSizeBytes };
  const others = spec.disks.map(({ name, sizeBytes, kind, volume }) => ({
    name,
    sizeBytes,
    volumeId: volume?.id || undefined,
    isPersistent: kind === "persistent",
  }));
  return image.disk === undefined ? others : [root, ...others];
}

/** @param isNeeded says whether a missing disk was lost, if the VM has had disks here */
export async function ensureDisks(
  daemon: Daemon,
  request: DisksRequest,
  isNeeded: (disk: PlannedDisk) => boolean,
  signal: AbortSignal,
): Promise<void> {
  const { files, endsWithDaemon = false } = daemon.host;
  const directory = files.directoryOf(request.vmId);
  for (const disk of planDisks(request)) {
    if (directory.files.has(disk.name)) continue;
    if (request.hasDisks && isNeeded(disk) && !endsWithDaemon) throw diskMissing(disk.name);
    await daemon.beforeGrowth(signal);
    directory.files.set(disk.name, files.createFile(disk.sizeBytes));
  }
}

/** Implements `Runtime.checkDisks`. */
export function checkDisks(
  { files, endsWithDaemon }: Host,
  vmId: string,
  disks: readonly string[],
): string | undefined {
  for (const name of disks) {
    const file = files.vms.get(vmId)?.files.get(name);
    if (file === undefined && endsWithDaemon !== true) return `the file of disk ${name} is missing`;
    if (file?.isCorrupt === true) return `the file of disk ${name} is corrupt`;
  }
  return undefined;
}

/** Prepares the files for a launch. */
export async function makeDisks(daemon: Daemon, request: LaunchRequest, signal: AbortSignal): Promise<void> {
  const { vmId, spec, arriving } = request;
  const { files } = daemon.host;
  const hasNewRoot = arriving === undefined && (await replaceRootDisk(daemon, request));
  if (bootsFromFreshRoot(request)) await discardRootDisk(daemon, vmId);
  const before = lastDescriptionOf(files.vms.get(vmId));
  async function describe(): Promise<void> {
    await daemon.beforeChange();
    files.directoryOf(vmId).description = descriptionOf(request);
  }
  if (before === undefined) await describe();
  if (arriving === undefined) for (const disk of volumeDisksOf(spec)) await requireVolume(daemon, vmId, disk);
  const isAdded = (name: string): boolean =>
    name === ROOT ? hasNewRoot : before !== undefined && !before.spec.disks.some((disk) => disk.name === name);
  await ensureDisks(daemon, request, ({ name, isPersistent }) => isPersistent && !isAdded(name), signal);
  await describe();
}

export async function forgetSuspension(daemon: Daemon, directory: VmDirectory | undefined): Promise<void> {
  if (directory?.isSuspended !== true) return;
  await daemon.beforeChange();
  directory.isSuspended = false;
}

async function discardRootDisk(daemon: Daemon, vmId: string): Promise<void> {
  const { files, onEvent } = daemon.host;
  const directory = files.vms.get(vmId);
  if (directory?.files.has(ROOT) !== true || directory.isSuspended === true) return;
  await daemon.beforeChange();
  directory.record = withDiskTags(directory.record, ROOT, []);
  await daemon.wait("file");
  if (files.unlink(directory.files, ROOT)) onEvent({ kind: "erased", what: `vms/${vmId}/${ROOT}` });
}

/** Resolves with whether the root disk may be missing now, and has to be created. */
async function replaceRootDisk(daemon: Daemon, request: LaunchRequest): Promise<boolean> {
  const { files, onEvent } = daemon.host;
  const directory = files.vms.get(request.vmId);
  const before = lastDescriptionOf(directory);
  if (directory === undefined || before === undefined) return false;
  const wanted = descriptionOf(request);
  const root = directory.files.get(ROOT);
  if ((wanted.rootResetTimeMs ?? 0) <= (before.rootResetTimeMs ?? 0)) {
    if (root === undefined || before.imageDigest === wanted.imageDigest) return false;
    throw new BlixardError("VM_STATE_CONFLICT", `the root disk of VM ${request.vmName} was made from another image`);
  }
  const kept = [...directory.files.keys()].filter((name) => name.startsWith(PREVIOUS));
  const returning = kept.find((name) => name.endsWith(identityOf(wanted)));
  if (returning === undefined && identityOf(before) === identityOf(wanted)) return false;
  async function remove(folder: VmDirectory["files"], name: string): Promise<void> {
    await daemon.wait("file");
    if (files.unlink(folder, name)) onEvent({ kind: "erased", what: `vms/${request.vmId}/${name}` });
  }
  await forgetSuspension(daemon, directory);
  if (root !== undefined && !kept.some((name) => name.endsWith(identityOf(before)))) {
    await daemon.beforeChange();
    directory.files.set(`${PREVIOUS}${identityOf(before)}`, root);
  }
  await daemon.beforeChange();
  directory.record = withoutRoot(directory.record, before.spec.image);
  await remove(directory.files, ROOT);
  const returned = returning === undefined ? undefined : directory.files.get(returning);
  if (returned !== undefined) {
    await daemon.beforeChange();
    directory.files.set(ROOT, returned);
    await adoptSnapshots(daemon, directory, ROOT, returned);
  }
  const surplus = kept.length < MAXIMUM_KEPT_ROOTS ? undefined : kept.slice(1).find((name) => name !== returning);
  if (surplus !== undefined) await remove(directory.files, surplus);
  return true;
}
