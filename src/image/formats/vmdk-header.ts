/**
 * Checks the header of a VMDK disk. It may name other files of the host, which QEMU would read as parts of the disk, so
 * only disks in one file are accepted. Pure. Source: VMware's "Virtual Disk Format 5.0"; QEMU's block/vmdk.c.
 */
const SECTOR_BYTES = 512;
const NO_PARENT = "ffffffff";

export interface DiskRefusal {
  readonly message: string;
  readonly hint: string;
}

const standalone = (format: string): string =>
  `Make it stand alone where its other files are: \`qemu-img convert -f ${format} -O qcow2 OLD NEW\`.`;

/** @param format as qemu-img calls it */
export function needsParent(format: string): DiskRefusal {
  return { message: "it only has the changes to another disk, its parent", hint: standalone(format) };
}

/** @param start the file's first bytes: 64 KiB, unless it is shorter */
export function refuseVmdk(start: Buffer): DiskRefusal | undefined {
  if (start.length < SECTOR_BYTES) return { message: "its header is cut off", hint: "Download or copy it again." };
  const capacity = start.readBigUInt64LE(12);
  const descriptorOffset = Number(start.readBigUInt64LE(28)) * SECTOR_BYTES;
  const descriptorBytes = Number(start.readBigUInt64LE(36)) * SECTOR_BYTES;
  // QEMU would then take the disk's parts from the descriptor.
  if (capacity === 0n) return { message: "it names other files for its data", hint: standalone("vmdk") };
  const descriptor = start.toString("latin1", descriptorOffset, descriptorOffset + descriptorBytes);
  // The first file of such a disk has the descriptor for all.
  if (!/createType/i.test(descriptor))
    return { message: "it is one of several files of a disk", hint: standalone("vmdk") };
  const parent = /^\s*parentCID\s*=\s*([0-9a-f]+)/im.exec(descriptor)?.[1] ?? NO_PARENT;
  return parent.toLowerCase() === NO_PARENT ? undefined : needsParent("vmdk");
}
