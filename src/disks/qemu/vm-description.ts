/**
 * Describes the VMs whose data a node has, without the store. `vm.json` next to the disks says which VM they belong to.
 * It is written before the first disk is created.
 */
import { readdir, readFile, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import type { KeptVm, VmDescription, VmSpec } from "#model/vm/vm.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { isOwn } from "../rules/vm-volumes.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import { isVmId, OLDER_SUFFIX, type VmDirectory, vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";

const SCHEMA_VERSION = 1;

export function descriptionOf({
  project,
  vmName,
  spec,
  image,
  rootResetTimeMs,
}: Pick<CopyRequest, "project" | "vmName" | "spec" | "image" | "rootResetTimeMs">): VmDescription {
  const mainImageDigest = image.programImages?.get("")?.digest ?? image.digest;
  const images = { imageDigest: image.digest, ...(mainImageDigest !== image.digest && { mainImageDigest }) };
  return { project, vmName, spec: withoutVolumes(spec), ...images, rootResetTimeMs };
}

/** If the store is lost, so are the records of volumes. The VM that is adopted then has them as its own disks. */
export function withoutVolumes(spec: VmSpec): VmSpec {
  const disks = spec.disks.map((disk) => ({ ...disk, volume: undefined }));
  if (spec.volumes.length === 0 && spec.disks.every(isOwn)) return { ...spec, disks };
  return { ...spec, disks, volumes: [], diskCopies: 1, onNodeLoss: "hold" };
}

/** A running guest has got other programs. Its disks change by their own steps. */
export function withProgramsOf(before: VmDescription, request: Parameters<typeof descriptionOf>[0]): VmDescription {
  const next = descriptionOf(request);
  const { disks, volumes, diskCopies, onNodeLoss } = before.spec;
  return { ...next, spec: { ...next.spec, disks, volumes, diskCopies, onNodeLoss } };
}

/** Records a volume that comes or goes between two launches. @param disk undefined: it has gone */
export async function describeDisk(directory: VmDirectory, name: string, disk: VmDisk | undefined): Promise<void> {
  // A VM that has failed over has only the description of its copy until it starts.
  for (const path of [directory.description, directory.copyDescription]) {
    const before = await readVmDescription(path);
    if (before !== undefined) await writeVmDescription(path, withDescribedDisk(before, name, disk));
  }
}

export function withDescribedDisk(before: VmDescription, name: string, disk: VmDisk | undefined): VmDescription {
  const others = before.spec.disks.filter((each) => each.name !== name);
  const disks = disk === undefined ? others : [...others, disk];
  const onNodeLoss = disk?.kind === "persistent" && !before.spec.acceptDiskLoss ? "hold" : before.spec.onNodeLoss;
  return { ...before, spec: withoutVolumes({ ...before.spec, disks, onNodeLoss }) };
}

/** Describes the guest that last used the disks, here or on the node that they were copied from. */
export async function readLastDescription(directory: VmDirectory): Promise<VmDescription | undefined> {
  return (await readVmDescription(directory.description)) ?? readVmDescription(directory.copyDescription);
}

/**
 * Writes only changes, so restarts of a guest need not wait for the disk. @throws BlixardError DISK_FULL,
 * DATA_DIRECTORY_UNUSABLE
 */
export async function writeVmDescription(path: string, description: VmDescription): Promise<void> {
  const { project, vmName, spec, imageDigest, mainImageDigest, rootResetTimeMs } = description;
  const text = `${JSON.stringify({ schemaVersion: SCHEMA_VERSION, project, vmName, imageDigest, mainImageDigest, rootResetTimeMs, spec }, null, 2)}\n`;
  const current = await readFile(path, "utf8").catch(() => undefined);
  if (current !== text) await replaceDurableFile(path, text);
}

/** Undefined if the node has no data of the VM. */
export async function readKeptVm(directory: VmDirectory): Promise<KeptVm | undefined> {
  const older = (await readdir(directory.older).catch(() => [])).map((name) => join(directory.older, name, "guest"));
  if (older.length === 0 && (await stat(directory.root, { throwIfNoEntry: false })) === undefined) return undefined;
  const sizes = await Promise.all([directory.guest, ...older].map(usedBytes));
  return {
    description: await readVmDescription(directory.description),
    diskBytes: sizes.reduce((sum, bytes) => sum + bytes),
  };
}

/** Undefined if it is missing or damaged. */
export async function readVmDescription(path: string): Promise<VmDescription | undefined> {
  const text = await readFile(path, "utf8").catch(() => undefined);
  return text === undefined ? undefined : parseVmDescription(text);
}

export async function listKeptVmIds(vmsDir: string): Promise<readonly string[]> {
  const entries = await readdir(vmsDir, { withFileTypes: true });
  const names = entries.filter((entry) => entry.isDirectory()).map(({ name }) => basename(name, OLDER_SUFFIX));
  return [...new Set(names.filter(isVmId))];
}

/** Lists the images that the persistent root disks on this node are made from. */
export async function listRootImageDigests(vmsDir: string): Promise<ReadonlySet<string>> {
  const digests = new Set<string>();
  for (const vmId of (await unlessMissing(listKeptVmIds(vmsDir))) ?? []) {
    const description = await readLastDescription(vmDirectoryOf(vmsDir, vmId));
    if (description?.spec.rootDisk === "persistent") digests.add(description.imageDigest);
  }
  return digests;
}

function parseVmDescription(text: string): VmDescription | undefined {
  try {
    const { project, vmName, imageDigest, mainImageDigest, spec, rootResetTimeMs } = JSON.parse(text) as Readonly<
      Record<string, unknown>
    >;
    if (typeof project !== "string" || typeof vmName !== "string" || typeof imageDigest !== "string") return undefined;
    const reset = typeof rootResetTimeMs === "number" && { rootResetTimeMs };
    const main = typeof mainImageDigest === "string" && { mainImageDigest };
    return { project, vmName, imageDigest, ...main, spec: parseVmSpec(spec as VmSpecInput), ...reset };
  } catch {
    return undefined;
  }
}

async function usedBytes(directory: string): Promise<number> {
  let blocks = 0;
  for (const name of await readdir(directory).catch(() => [])) {
    blocks += (await stat(join(directory, name), { throwIfNoEntry: false }))?.blocks ?? 0;
  }
  return blocks * 512;
}
