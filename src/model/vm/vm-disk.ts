/** Additional disks of a VM's spec. */
import { describe, invalid } from "../names.ts";
import { parseChoice, parseSizeWithin } from "./vm-field-kinds.ts";

export interface VmDisk {
  readonly name: string;
  readonly sizeBytes: number;
  readonly kind: "ephemeral" | "persistent";
}

export interface VmDiskInput {
  readonly name?: string | undefined;
  readonly sizeBytes?: number | bigint | undefined;
  /** "ephemeral" (default) or "persistent". */
  readonly kind?: string | undefined;
}

export const MAXIMUM_DISKS = 8;
export const diskSizeLimits = { minimum: 1024 ** 2, maximum: 16 * 1024 ** 4, multipleOf: 1024 ** 2 } as const;

// The name is also the disk's serial number in the guest, which virtio-blk limits to 20 bytes.
const DISK_NAME = /^[a-z][a-z0-9-]{0,19}$/;
/** Serial numbers of the image's disk and of the data for cloud-init. */
const TAKEN_NAMES: ReadonlySet<string> = new Set(["root", "cidata"]);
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
  if (typeof disk.name !== "string" || !DISK_NAME.test(disk.name)) {
    throw invalid(
      `${field}.name`,
      `${describe(disk.name)} is not a disk name`,
      "Use 1 to 20 lower-case letters, digits and '-', starting with a letter.",
    );
  }
  if (TAKEN_NAMES.has(disk.name)) {
    throw invalid(`${field}.name`, `the VM has another disk named "${disk.name}"`, "Choose another name.");
  }
  return {
    name: disk.name,
    sizeBytes: parseSizeWithin(disk.sizeBytes, diskSizeLimits, `${field}.sizeBytes`),
    kind: parseChoice(disk.kind, DISK_KINDS, `${field}.kind`) ?? "ephemeral",
  };
}
