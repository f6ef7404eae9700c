/** QEMU's block nodes and devices for the disks of a VM, and their names. Pure. */
import type { DiskBase, SavedMachine } from "#model/image/image.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { programDiskName } from "#model/vm/vm-programs.ts";
import { baseNode } from "./base-node.ts";
import { SCSI_CONTROLLER } from "./guest-devices.ts";
import { openedFile, type QemuDisk, type QemuPlan } from "./qemu-plan.ts";
import { FIRST_IMAGE_SLOT, type ImageDisk, planImageDevice } from "./image-disks.ts";

/** No name of a disk contains a dot. The name of a node has at most 31 characters. */
const VOLUME_SUFFIX = ".v";
export const ROOT_NODE = "disk0";

/**
 * Keeps the tables of a qcow2 disk of up to 1 TiB in memory. Otherwise, QEMU would write them thousands of times for a
 * snapshot: with 500 GB of data, the guest would wait for 36 s instead of 2 s. Smaller disks take less memory.
 */
export const diskTables = { "l2-cache-size": 128 * 2 ** 20 } as const;

function blockNode(plan: QemuPlan, disk: QemuDisk, id: string) {
  const { isDirect = false, aio = "threads" } = plan.diskAccess ?? {};
  return {
    driver: disk.format,
    "node-name": id,
    discard: "unmap",
    file: { driver: "file", filename: disk.fileName, aio, cache: { direct: isDirect } },
    // Never use the backing file that the header of the disk names.
    ...(disk.format === "raw"
      ? {}
      : { ...diskTables, backing: disk.base === undefined ? null : baseNode(disk.base, openedFile(plan, "disk")) }),
  };
}

/**
 * A SCSI controller takes disks while the guest runs, on every machine. PCI would need a bridge for that, and the ACPI
 * tables of a microvm do not describe one.
 */
export function planVolumeDevice(
  plan: QemuPlan,
  { name, fileName, slot }: Pick<QemuDisk, "name" | "fileName" | "slot">,
) {
  const id = nodeOfDisk(name);
  const address = { bus: `${SCSI_CONTROLLER}.0`, "scsi-id": slot, lun: 0 };
  return {
    node: blockNode(plan, { name, fileName, format: "qcow2", base: undefined }, id),
    device: { driver: "scsi-hd", id, drive: id, ...address, serial: name, werror: "stop" },
  };
}

export function slotsOf(disks: readonly Pick<QemuDisk, "name" | "slot">[]): Pick<SavedMachine, "diskSlots"> {
  const diskSlots = namesBySlot(disks);
  return diskSlots.length === 0 ? {} : { diskSlots };
}

export function imageSlotsOf(disks: readonly Omit<ImageDisk, "base">[] = []): Pick<SavedMachine, "imageSlots"> {
  const imageSlots = namesBySlot(disks.map(({ serial, slot }) => ({ name: serial, slot: slot - FIRST_IMAGE_SLOT })));
  return imageSlots.length === 0 ? {} : { imageSlots };
}

function namesBySlot(disks: readonly Pick<QemuDisk, "name" | "slot">[]): readonly string[] {
  const length = Math.max(0, ...disks.map(({ slot = -1 }) => slot + 1));
  return Array.from({ length }, (_, index) => disks.find(({ slot }) => slot === index)?.name ?? "");
}

export function volumeArguments(plan: QemuPlan, disk: QemuDisk): string[] {
  return scsiArguments(planVolumeDevice(plan, disk));
}

export function imageDiskArguments(disk: ImageDisk): string[] {
  return scsiArguments(planImageDevice(disk));
}

function scsiArguments({ node, device }: { readonly node: object; readonly device: object }): string[] {
  const properties = Object.entries(device).map(([key, value]) => `${key}=${value}`);
  return ["-blockdev", JSON.stringify(node), "-device", properties.join()];
}

/** `NAME:SLOT:PATH`, as `guest/boot/disks` reads it. */
export function guestDiskWord({ name, path }: VmDisk, slot: number): string {
  return [name, slot, path].join(":");
}

export function rootDiskArguments(plan: QemuPlan, disk: QemuDisk): string[] {
  const node = blockNode(plan, disk, ROOT_NODE);
  const boot = plan.kernel === undefined ? ",bootindex=0" : "";
  return [
    "-blockdev",
    JSON.stringify(node),
    "-device",
    // After a failed write, the guest is halted until the write can be repeated; see guest-pause.ts.
    `virtio-blk-pci,drive=${ROOT_NODE},id=${ROOT_NODE},serial=${disk.name},werror=stop${boot}`,
  ];
}

/** The runtime of 0.2.0 finds the images of its programs only as such disks. */
export function programDiskArguments(disk: DiskBase, index: number): string[] {
  const name = programDiskName(index);
  const node = { ...baseNode(disk, disk.path), "node-name": name };
  return ["-blockdev", JSON.stringify(node), "-device", `virtio-blk-pci,drive=${name},id=${name},serial=${name}`];
}

/** Volumes come and go, so their nodes have their names. */
export function nodeOfDisk(name: string): string {
  return name === "root" ? ROOT_NODE : `${name}${VOLUME_SUFFIX}`;
}

/** Name of the volume whose node this is. */
export function volumeOfNode(node: string): string | undefined {
  return node.endsWith(VOLUME_SUFFIX) ? node.slice(0, -VOLUME_SUFFIX.length) : undefined;
}

/** Node above a disk's own, and above that of its copy, while a backup reads it. QEMU then reports this one. */
export function backupFilterNode(node: string): string {
  return `${node}-backup`;
}

/** Node directly above a disk's own while it has a copy. */
export function copyFilterNode(node: string): string {
  return `${node}-copied`;
}

/** One of these nodes is above that of the copy while the guest's writes are logged. */
export function logFilterNodes(node: string): readonly [string, string] {
  return [`${node}-logged0`, `${node}-logged1`];
}

/** Says whether QEMU reports this disk, or a filter above it. */
export function isDiskNode(node: unknown, name: string): boolean {
  const own = nodeOfDisk(name);
  return [own, copyFilterNode(own), ...logFilterNodes(own), backupFilterNode(own)].some((each) => each === node);
}
