/**
 * Additional disks of a VM's spec, and the volumes that it names.
 *
 * A VM's own disk is a volume without an object. It has the same states, steps and device as any volume. An object
 * would need a name in the project, and would go to the trash apart from the VM's other disks. The price is that a
 * guest needs the drivers for SCSI for every disk but its root.
 */
import { formatSize } from "#base/quantity.ts";
import { describe, invalid } from "../names.ts";
import { parseChoice, parseSizeWithin } from "./vm-field-kinds.ts";

export interface VmDisk {
  readonly name: string;
  readonly sizeBytes: number;
  readonly kind: "ephemeral" | "persistent";
  /** A container image mounts the disk at this path. */
  readonly path?: string | undefined;
  /**
   * A volume has this if it is mounted with options or several times: `/data:ro /cache:subpath=tmp`. The first has `path`.
   * See `mountsOfDisk`.
   */
  readonly mounts?: string | undefined;
  /** Every disk of an effective spec has this, and no other. See `vm-volumes.ts`. */
  readonly volume?: DiskVolume | undefined;
}

export const diskVolumeStates = ["waiting", "arriving", "attached", "leaving", "released"] as const;

export interface DiskVolume {
  /** It is empty for an own disk, which has no object. */
  readonly id: string;
  /** Its SCSI target, which stays the same while other volumes come and go. */
  readonly slot: number;
  readonly copies: number;
  readonly state: (typeof diskVolumeStates)[number];
  /** The VM has taken it from this disk set. The ID is empty if the volume had no data. */
  readonly sourceSetId: string;
  /** Instead of empty, it arrives with the files of the archive with this digest. */
  readonly archive?: string | undefined;
  /** It leaves as this disk set. Each attempt to arrive or to leave has a new ID. */
  readonly nextSetId: string;
  /** It began to arrive or to leave at this time. */
  readonly timeMs: number;
  /** The store was recovered while it left. So a file with `nextSetId` may exist, although the VM has had the disk again. */
  readonly isRecovered?: boolean | undefined;
  /** It is released, but the VM's present disks have no usable file of it. The VM keeps it for its older disks. */
  readonly isMissing?: boolean | undefined;
}

/** A name in `spec.volumes` meant this volume when the user gave it. */
export interface WantedVolume
  extends Pick<VmDisk, "name" | "path" | "mounts" | "sizeBytes">, Pick<DiskVolume, "id" | "copies"> {}

/** A node says what it has done about one state of a volume. */
export interface VolumeReport extends Pick<DiskVolume, "id" | "nextSetId" | "state">, Pick<VmDisk, "sizeBytes"> {
  /** The machine has the disk as it should, although its guest may have failed to mount it. */
  readonly isDone: boolean;
  /** It is empty if nothing has failed. The node tries again. */
  readonly problem: string;
  /** The problem ends by itself, as when a server restarts. */
  readonly isPassing: boolean;
}

export interface VmDiskInput {
  readonly name?: string | undefined;
  readonly sizeBytes?: number | bigint | undefined;
  /** "ephemeral" (default) or "persistent". */
  readonly kind?: string | undefined;
  readonly path?: string | undefined;
}

/** Volumes count as disks here. */
export const MAXIMUM_DISKS = 8;
/** A VM or a program may mount a volume several times, usually with different subpaths. */
export const MAXIMUM_VOLUME_MOUNTS = 32;
export const diskSizeLimits = { minimum: 1024 ** 2, maximum: 16 * 1024 ** 4, multipleOf: 1024 ** 2 } as const;

// The name is also the disk's serial number, from which guests derive the name of its device. That has room for 20 bytes.
export const MAXIMUM_DISK_NAME_LENGTH = 20;
const DISK_NAME = new RegExp(`^[a-z][a-z0-9-]{0,${MAXIMUM_DISK_NAME_LENGTH - 1}}$`);
/** Serial numbers of the image's disk and of the data for cloud-init. */
const TAKEN_NAMES: ReadonlySet<string> = new Set(["root", "cidata"]);
/** The guest gets paths in a list of words, and through an option of QEMU. */
const MOUNT_PATH = /^(?=.{1,200}$)(?:\/(?!\.\.?(?:\/|$))[\w.@+-]+)+$/;
export const SYSTEM_PATH =
  /^\/(?:(?:proc|sys|dev|run\/blixard|\.blixard)(?:\/|$)|(?:run|etc(?:\/(?:hosts|hostname|resolv\.conf))?)$)/;
/** On a smaller disk, the journal of ext4 would take much of the space, or be missing. Growth does not add one. */
export const MINIMUM_MOUNTED_BYTES = 64 * 1024 ** 2;
const DISK_KINDS = ["ephemeral", "persistent"] as const satisfies readonly VmDisk["kind"][];

/** @throws BlixardError INVALID_ARGUMENT */
export function parseVmDisks(value: unknown, field: string): readonly VmDisk[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw invalid(field, `${describe(value)} is not a list`, "Give a list of disks.");
  const disks = value.map((disk: unknown, index) => parseDisk(disk, `${field}[${index}]`));
  if (disks.length > MAXIMUM_DISKS) {
    throw invalid(field, `${disks.length} disks are too many`, `Use at most ${MAXIMUM_DISKS}.`);
  }
  const names = new Set<string>();
  for (const [index, disk] of disks.entries()) {
    if (names.has(disk.name)) {
      throw invalid(`${field}[${index}].name`, `two disks are named "${disk.name}"`, "Give every disk its own name.");
    }
    names.add(disk.name);
  }
  return disks;
}

function parseDisk(value: unknown, field: string): VmDisk {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw invalid(field, `${describe(value)} is not a disk`, "Give its name and size.");
  }
  const disk: { readonly [Name in keyof VmDiskInput]?: unknown } = value;
  return {
    name: parseDiskName(disk.name, `${field}.name`),
    sizeBytes: parseSizeWithin(disk.sizeBytes, diskSizeLimits, `${field}.sizeBytes`),
    kind: parseChoice(disk.kind, DISK_KINDS, `${field}.kind`) ?? "ephemeral",
    ...(disk.path !== undefined && disk.path !== "" && { path: parseMountPath(disk.path, `${field}.path`) }),
  };
}

export function isDiskName(name: string): boolean {
  return DISK_NAME.test(name) && !TAKEN_NAMES.has(name);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseDiskName(name: unknown, field: string): string {
  if (typeof name !== "string" || !DISK_NAME.test(name)) {
    throw invalid(
      field,
      `${describe(name)} is not a disk name`,
      "Use 1 to 20 lower-case letters, digits and '-', starting with a letter.",
    );
  }
  if (TAKEN_NAMES.has(name)) throw invalid(field, `the VM has another disk named "${name}"`, "Choose another name.");
  return name;
}

/** Returns the path without a slash at its end. @throws BlixardError INVALID_ARGUMENT */
function parseMountPath(value: unknown, field: string): string {
  const path = typeof value === "string" ? value.replace(/(?<=.)\/$/, "") : "";
  if (!MOUNT_PATH.test(path)) {
    const hint =
      "Use an absolute path such as /var/lib/data, with at most 200 letters, digits and characters of /_.@+-.";
    throw invalid(field, `${describe(value)} is not a path for a disk`, hint);
  }
  if (SYSTEM_PATH.test(path)) throw invalid(field, `the guest itself needs ${path}`, "Choose another path.");
  return path;
}

/** @throws BlixardError INVALID_ARGUMENT if it has a path, and is too small for a file system */
export function requireMountableSize(
  kind: "disk" | "volume",
  { name, path, sizeBytes }: Pick<VmDisk, "name" | "path" | "sizeBytes">,
): void {
  if (path === undefined || sizeBytes >= MINIMUM_MOUNTED_BYTES) return;
  const minimum = formatSize(MINIMUM_MOUNTED_BYTES);
  throw invalid(
    `spec.${kind}s`,
    `${kind} ${name} has ${formatSize(sizeBytes)}, and needs at least ${minimum} to be mounted at ${path}`,
    kind === "disk" ? "Make it larger." : `Make it larger: \`blixard volume update ${name} --size ${minimum}\`.`,
  );
}

export interface VolumeMount extends Pick<VmDisk, "name" | "path"> {
  /** The program cannot write to it. Other programs may. */
  readonly isReadOnly?: true;
  /** The program gets only this folder or file of the volume. */
  readonly subpath?: string;
}

export type MountedDisk = Pick<VmDisk, "name" | "path" | "mounts">;

const SUBPATH_OPTION = "subpath=";

/** `NAME`, `NAME:/path` or `NAME:/path:ro,subpath=FOLDER`, as `parseVmVolumes` returns it. */
export function splitVolume(text: string): VolumeMount {
  const [name = "", path, list = ""] = text.split(":");
  if (path === undefined) return { name };
  const options = list.split(",");
  const subpath = options.find((option) => option.startsWith(SUBPATH_OPTION))?.slice(SUBPATH_OPTION.length);
  return { name, path, ...(options.includes("ro") && { isReadOnly: true }), ...(subpath && { subpath }) };
}

export function joinVolume({ name, path, isReadOnly, subpath }: VolumeMount): string {
  const options = [isReadOnly && "ro", subpath && `${SUBPATH_OPTION}${subpath}`].filter(Boolean).join();
  return [name, path, options].filter(Boolean).join(":");
}

/** Returns each volume that the texts name once, with all its mounts. */
export function namedVolumes(texts: readonly string[]): readonly MountedDisk[] {
  return Array.from(
    Map.groupBy(texts, (text) => splitVolume(text).name),
    ([name, own]) => {
      const { path } = splitVolume(own[0] ?? name);
      const mounts = own.map((text) => text.slice(name.length + 1)).join(" ");
      return { name, path, ...(path !== undefined && mounts !== path && { mounts }) };
    },
  );
}

/** A disk without a path has one entry, which lacks it too. */
export function mountsOfDisk({ name, path, mounts = path }: MountedDisk): readonly VolumeMount[] {
  return mounts === undefined ? [{ name }] : mounts.split(" ").map((text) => splitVolume(`${name}:${text}`));
}

export function isMountedAlike(one: Omit<MountedDisk, "name">, other: Omit<MountedDisk, "name">): boolean {
  return one.path === other.path && one.mounts === other.mounts;
}

/** For example "at /data:ro". */
export function describeMounts({ path, mounts = path }: Omit<MountedDisk, "name">): string {
  return mounts === undefined ? "without a path" : `at ${mounts.replaceAll(" ", " and ")}`;
}

/** Sorts them by name, and then by path. @throws BlixardError INVALID_ARGUMENT */
export function parseVmVolumes(value: unknown, field: string): readonly string[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw invalid(field, `${describe(value)} is not a list`, "Give a list of volumes.");
  if (value.length > MAXIMUM_VOLUME_MOUNTS)
    throw invalid(field, `${value.length} mounts of volumes are too many`, `Use at most ${MAXIMUM_VOLUME_MOUNTS}.`);
  const mounts: VolumeMount[] = [];
  for (const [index, text] of (value as readonly unknown[]).entries()) {
    const mount = parseVolumeMount(text, `${field}[${index}]`);
    const { name, path } = mount;
    if (mounts.some((other) => other.name === name && (other.path === path || !other.path || !path)))
      throw invalid(`${field}[${index}]`, `volume ${name} is given twice`, "Give each of its mounts another path.");
    mounts.push(mount);
  }
  const count = new Set(mounts.map(({ name }) => name)).size;
  if (count > MAXIMUM_DISKS) throw invalid(field, `${count} volumes are too many`, `Use at most ${MAXIMUM_DISKS}.`);
  const keyOf = ({ name, path }: VolumeMount): string => `${name} ${path}`;
  return mounts.toSorted((left, right) => (keyOf(left) < keyOf(right) ? -1 : 1)).map(joinVolume);
}

function parseVolumeMount(text: unknown, field: string): VolumeMount {
  const [name, path, list] = typeof text === "string" ? text.split(/:([^:]*)(?::(.*))?/s) : [text];
  let mount: VolumeMount = { name: parseDiskName(name, field) };
  if (path !== undefined) mount = { ...mount, path: parseMountPath(path, field) };
  const options = typeof list === "string" ? list.split(",") : [];
  const hint = "Write options after the path, such as data:/srv:ro or data:/srv:ro,subpath=public.";
  for (const option of options) {
    if (option === "ro" && !options.includes("rw")) mount = { ...mount, isReadOnly: true };
    else if (option.startsWith(SUBPATH_OPTION) && mount.subpath === undefined)
      mount = { ...mount, subpath: parseSubpath(option.slice(SUBPATH_OPTION.length), field) };
    else if (option !== "rw") throw invalid(field, `the mount of ${mount.name} cannot have ${describe(option)}`, hint);
  }
  return mount;
}

/** Returns it without empty parts and single dots. It is empty for the top of the volume. */
function parseSubpath(text: string, field: string): string {
  const subpath = text
    .split("/")
    .filter((part) => part !== "" && part !== ".")
    .join("/");
  if (!text.startsWith("/") && (subpath === "" || MOUNT_PATH.test(`/${subpath}`))) return subpath;
  const hint = "Use a path inside the volume, such as public/images, with letters, digits and characters of /_.@+-.";
  throw invalid(field, `${describe(text)} is not a subpath`, hint);
}
