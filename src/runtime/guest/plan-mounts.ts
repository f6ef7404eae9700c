/** Makes the steps for what a user mounts into a program: volumes, tmpfs and files. Pure. */
import { hash } from "node:crypto";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { parseTmpfs } from "#model/vm/container-options.ts";
import { ROOT_OWNER } from "#model/vm/file-listing.ts";
import { FOREIGN_VOLUMES, isWithin } from "#model/vm/program-data.ts";
import type { VmDisk, VolumeMount } from "#model/vm/vm-disk.ts";
import { type FileMount, UNKNOWN_SENDER } from "#model/vm/vm-files.ts";
import { mountsOfProgram, type VmProgram } from "#model/vm/vm-programs.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import {
  deviceOf,
  deviceOfVolume,
  FILES_IN_MEMORY,
  FILES_ON_DISK,
  folderOfDisk,
  type GuestDisk,
  ROOT_DISK,
  rootOf,
} from "./guest-layout.ts";
import { inOrder, type RootStep, unless } from "./root-steps.ts";

/** The kernel's numbers for the options of `mount` that are not those of a file system. */
export const MOUNT_FLAGS = {
  ...{ ro: 1, nosuid: 2, nodev: 4, noexec: 8, sync: 16, mand: 64, dirsync: 128 },
  ...{ noatime: 1024, nodiratime: 2048, relatime: 2 ** 21, strictatime: 2 ** 24 },
} as const;
const OPPOSITES: Readonly<Record<string, string>> = { rw: "ro", async: "sync" };
/** A guest starts with these even if its root disk is full, and their passwords never reach that disk. */
const LARGEST_MOUNT_IN_MEMORY_BYTES = 2 ** 20;
const KEY_DIGITS = 32;

/** An outer mount must come before an inner one, or it would hide it. At the same depth, the order stays. */
export function outerFirst(steps: readonly RootStep[]): readonly RootStep[] {
  const depthOf = ([, , path = ""]: RootStep): number => path.split("/").length;
  return steps.toSorted((left, right) => depthOf(left) - depthOf(right));
}

export function planTmpfs(text: string): RootStep {
  const { path, options } = parseTmpfs(text);
  const flags = new Map<string, number>(Object.entries(MOUNT_FLAGS));
  const { values = [], words = [] } = Object.groupBy(options.split(","), (each) =>
    each.includes("=") ? "values" : "words",
  );
  const sum = words.reduce((set, word) => {
    const opposite = OPPOSITES[word] ?? (word.startsWith("no") ? word.slice(2) : `no${word}`);
    return (set & ~(flags.get(opposite) ?? 0)) | (flags.get(word) ?? 0);
  }, 0);
  return inOrder(["mount-new", path, "tmpfs", "tmpfs", String(sum), values.join()]);
}

// --- Volumes

type Mounter = Pick<VmProgram, "name" | "volumes">;

/** The main program names no volumes, because it mounts those of its VM. */
function mountersOf({ programs }: Pick<VmSpec, "programs">): readonly Mounter[] {
  return [{ name: MAIN_PROGRAM, volumes: [] }, ...programs];
}

export function planVolume(program: Mounter, mount: VolumeMount, time: "boot" | "running") {
  const { name, path = "", subpath = "", isReadOnly } = mount;
  // As in Docker, a volume that is still empty gets the files of the next image. Only a program that names it may need them.
  const fillsEmpty = program.volumes.length > 0 || subpath !== "";
  const fills = isWithin(path, FOREIGN_VOLUMES) ? "held" : fillsEmpty ? "empty" : "new";
  const failure = `the files of ${path} cannot be copied to ${name}`;
  return ["mount-volume", path, folderOfDisk(name), subpath, isReadOnly ? "ro" : "rw", fills, time, failure] as const;
}

export function findDisks(disks: readonly GuestDisk[]): readonly RootStep[] {
  const words = disks.flatMap(({ serial, slot }) => (slot === undefined ? [] : `${serial}:${slot}`));
  return words.length === 0 ? [] : [["tool", "sh", "/bin/blixard-disks", "add", ...words]];
}

/** A disk that cannot grow stays usable. The node asks again when the guest is ready, and reports it then. */
export function mountDisk({ name }: Pick<VmDisk, "name">): readonly RootStep[] {
  const [folder, device] = [folderOfDisk(name), deviceOfVolume(name)];
  return [
    ...unless("mounted", folder, [["mount-new", folder, device, "ext4", "0", "discard"]]),
    ["grow-disk", folder, device, ""],
  ];
}

/** Gives a running guest a volume, or lets its file system grow. @param disk has a path */
export function planAttach(spec: VmSpec, disk: VmDisk, slot: number): readonly RootStep[] {
  const later = "It is mounted when you restart the VM";
  const inRoots = mountsByProgram(spec, disk).flatMap(({ program, own, others }): RootStep[] => [
    ["use-root", rootOf(program.name)],
    ...own.flatMap(({ path = "" }) =>
      others.map(({ name, path: other = "" }): RootStep => {
        const ifInside = `at ${path}, it would hide ${name} at ${other}. ${later}`;
        const ifSame = `${path} is the same folder as that of ${name} at ${other}. Choose another path`;
        return ["forbid-hiding", path, folderOfDisk(disk.name), "attach", other, ifInside, ifSame];
      }),
    ),
    ...outerFirst(own.map((mount) => inOrder(planVolume(program, mount, "running")))),
  ]);
  const { name, sizeBytes } = disk;
  const failure = `the file system of ${name} cannot grow to ${sizeBytes / 2 ** 20} MiB`;
  return [
    ...findDisks([{ serial: name, slot }]),
    ...mountDisk(disk),
    ...inRoots,
    ["use-root", ""],
    ["grow-disk", folderOfDisk(name), deviceOfVolume(name), failure],
  ];
}

/** A guest of Blixard 0.2.0 knows neither options nor several mounts. */
export function hasPlainMounts(spec: VmSpec, disk: VmDisk): boolean {
  const isPlain = ({ isReadOnly, subpath }: VolumeMount): boolean => !isReadOnly && subpath === undefined;
  return mountsByProgram(spec, disk).every(({ own }) => own.length <= 1 && own.every(isPlain));
}

/** Takes a volume from a running guest, unless one of its programs uses it. */
export function planDetach(spec: VmSpec, disk: VmDisk, slot: number): readonly RootStep[] {
  const checks = mountsByProgram(spec, disk).flatMap(({ program, own, others }): RootStep[] => [
    ["use-root", rootOf(program.name)],
    ...own.flatMap(({ path = "" }) =>
      others.map(({ name, path: other = "" }): RootStep => {
        const refusal = `${name} at ${other} is inside ${path}. Detach that first, or stop the VM`;
        return ["forbid-hiding", path, folderOfDisk(disk.name), "detach", other, refusal, refusal];
      }),
    ),
  ]);
  return [
    ...checks,
    ["tool", "sh", "/bin/mounts", "unmount", folderOfDisk(disk.name)],
    ["tool", "sh", "/bin/blixard-disks", "remove", `${disk.name}:${slot}`],
  ];
}

/** The guest may not have the disk yet, or the VM may no longer want it. */
function mountsByProgram(spec: VmSpec, disk: VmDisk) {
  const disks = [...spec.disks.filter(({ name }) => name !== disk.name), disk];
  return mountersOf(spec).map((program) => {
    const mounts = mountsOfProgram(program, disks);
    const { own = [], others = [] } = Object.groupBy(mounts, ({ name }) => (name === disk.name ? "own" : "others"));
    return { program, own, others };
  });
}

// --- Files

/** The archive of a mount, on the disk that has one after the other. */
export interface PackedFiles {
  readonly mount: FileMount;
  readonly offsetBytes: number;
  readonly sizeBytes: number;
}

/** Equal files are not unpacked again for a later plan. @param context has all that decides about their owners */
export function folderOfFiles({ mount, sizeBytes }: PackedFiles, context: readonly string[]): string {
  const { path, readOnly, sender, archive, entries } = mount;
  const content =
    archive?.digest ?? entries.map(({ name, kind, mode, owner, content }) => [name, kind, mode, owner, content]);
  const key = hash("sha256", JSON.stringify([path, readOnly, sender, content, context])).slice(0, KEY_DIGITS);
  return `${sizeBytes > LARGEST_MOUNT_IN_MEMORY_BYTES ? `${ROOT_DISK}${FILES_ON_DISK}` : FILES_IN_MEMORY}/${key}`;
}

/** The files get the present time, so that web servers see a change even if a size stays the same. */
export function unpackFiles({ offsetBytes }: PackedFiles, folder: string, disk: GuestDisk): readonly RootStep[] {
  const partial = `${folder}.partial`;
  return unless("exists", folder, [
    ["make-folder", partial],
    ["unpack", partial, deviceOf(disk), String(offsetBytes), "now"],
    ["tool", "mv", partial, folder],
  ]);
}

/**
 * A database starts as root, and continues as the owner of its data. So that user gets files whose owner is unknown.
 * @param dataFolder is the first `VOLUME` of the image
 */
export function planFiles(
  { readOnly, sender = ROOT_OWNER }: FileMount,
  path: string,
  folder: string,
  dataFolder = "",
): RootStep {
  const owners = sender === UNKNOWN_SENDER ? (["", dataFolder] as const) : ([sender, ""] as const);
  return inOrder(["mount-files", path, `${folder}/mount`, readOnly ? "ro" : "rw", ...owners]);
}
