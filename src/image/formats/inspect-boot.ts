/**
 * Determines whether a disk boots with BIOS, or only with UEFI. Refuses disks for other architectures. Source: UEFI
 * 2.10, 3.5 (names of boot programs), 5.3 (GPT); the Discoverable Partitions Specification.
 */
import { BlixardError } from "#base/errors.ts";
import type { DiskFirmware } from "#model/image/image.ts";
import { openFat } from "./fat-folders.ts";
import type { ReadFileAt } from "./qcow2-extent.ts";
import { findBareFileSystem } from "./raw-disk.ts";

const SECTOR_BYTES = 512;
const LARGE_SECTOR_BYTES = 4096;
const MAXIMUM_PARTITIONS = 256;
/** Contains the headers of all file systems. */
const START_BYTES = 128 * 1024;

const EFI_SYSTEM = guid("c12a7328-f81f-11d2-ba4b-00a0c93ec93b");
const BIOS_BOOT = guid("21686148-6449-6e6f-744e-656564454649");
const ARM64_ROOT = guid("b921b045-1df0-41c3-af44-4c6f280d3fae");
const LEGACY_BOOTABLE = 1n << 2n;
const MBR_EFI_SYSTEM = 0xef;

interface Partition {
  readonly type: string;
  readonly offset: number;
  readonly sizeBytes: number;
  readonly isLegacyBootable: boolean;
}

/**
 * @param read content of the disk as the guest sees it
 * @param needsProgram the disk must start by itself, with the firmware that is found here
 * @throws BlixardError IMAGE_INVALID
 */
export async function inspectBoot(read: ReadFileAt, needsProgram = true): Promise<DiskFirmware> {
  const start = await read(0, START_BYTES);
  const bare = needsProgram ? findBareFileSystem(start) : undefined;
  if (bare !== undefined) throw needsKernel(bare);
  const isGptAt = (offset: number): boolean => start.toString("latin1", offset, offset + 8) === "EFI PART";
  if (isGptAt(LARGE_SECTOR_BYTES) && !isGptAt(SECTOR_BYTES)) throw hasLargeSectors();
  const partitions = isGptAt(SECTOR_BYTES) ? await readGpt(read, start) : readMbr(start);
  const system = partitions.find(({ type }) => type === EFI_SYSTEM);
  const list = system === undefined ? undefined : await openFat(readerOf(read, system));
  const programs = (await list?.(["EFI", "BOOT"])) ?? [];
  const startsPc = programs.includes("BOOTX64 EFI");
  const startsArm = programs.includes("BOOTAA64EFI") || partitions.some(({ type }) => type === ARM64_ROOT);
  if (startsArm && !startsPc) {
    throw new BlixardError("IMAGE_INVALID", "the disk is for arm64 machines, and guests are x86-64 machines", {
      hint: "Import the variant for x86-64, which many sites call amd64.",
    });
  }
  if (partitions.some(({ type, isLegacyBootable }) => type === BIOS_BOOT || isLegacyBootable)) return "bios";
  if (startsPc) return "uefi";
  const others = ((await list?.(["EFI"])) ?? []).filter((name) => !/^(?:\.|BOOT$)/.test(name));
  if (needsProgram && others.length > 0) throw needsBootEntry();
  return "bios";
}

function hasLargeSectors(): BlixardError {
  return new BlixardError("IMAGE_INVALID", "the disk has sectors of 4096 bytes, and guests get sectors of 512 bytes", {
    hint: "Its partition table and file systems do not work with other sectors. Copy its files to a new disk.",
  });
}

/** The file itself is as it should be, as that of a Firecracker VM is. */
function needsKernel(what: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", `the disk is only ${what} without a boot loader, so it needs a kernel`, {
    hint: 'Give the kernel, too: `blixard image import NAME --kernel vmlinux --disk FILE --cmdline "root=/dev/vda rw console=ttyS0"`.',
  });
}

/** Installers store the path of their boot program in the machine's firmware, and a new VM does not have it. */
function needsBootEntry(): BlixardError {
  const message = "the disk has no boot program at EFI/BOOT/BOOTX64.EFI, where a new VM looks";
  return new BlixardError("IMAGE_INVALID", message, {
    hint: "Start it where it was installed, run `grub-install --force-extra-removable` or copy its boot program there, and import it again.",
  });
}

function readerOf(read: ReadFileAt, { offset, sizeBytes }: Partition): ReadFileAt {
  return async (position, length) => {
    const available = Math.min(length, sizeBytes - position);
    return available > 0 ? read(offset + position, available) : Buffer.alloc(0);
  };
}

async function readGpt(read: ReadFileAt, start: Buffer): Promise<readonly Partition[]> {
  const tableOffset = Number(start.readBigUInt64LE(SECTOR_BYTES + 72)) * SECTOR_BYTES;
  const count = Math.min(start.readUInt32LE(SECTOR_BYTES + 80), MAXIMUM_PARTITIONS);
  const entryBytes = start.readUInt32LE(SECTOR_BYTES + 84);
  if (entryBytes < 128 || entryBytes > 4096 || !Number.isSafeInteger(tableOffset)) return [];
  const table = await read(tableOffset, count * entryBytes);
  const partitions: Partition[] = [];
  for (let position = 0; position + 128 <= table.length; position += entryBytes) {
    const first = Number(table.readBigUInt64LE(position + 32));
    const last = Number(table.readBigUInt64LE(position + 40));
    if (last < first || !Number.isSafeInteger(last * SECTOR_BYTES)) continue;
    partitions.push({
      type: table.toString("hex", position, position + 16),
      offset: first * SECTOR_BYTES,
      sizeBytes: (last - first + 1) * SECTOR_BYTES,
      isLegacyBootable: (table.readBigUInt64LE(position + 48) & LEGACY_BOOTABLE) !== 0n,
    });
  }
  return partitions;
}

/** The boot code for BIOS starts the active partition, or itself. */
function readMbr(start: Buffer): readonly Partition[] {
  if (start.length < SECTOR_BYTES || start.readUInt16LE(510) !== 0xaa55) return [];
  const hasCode = start.subarray(0, 440).some((byte) => byte !== 0);
  return [446, 462, 478, 494].map((position) => ({
    type: start[position + 4] === MBR_EFI_SYSTEM ? EFI_SYSTEM : "",
    offset: start.readUInt32LE(position + 8) * SECTOR_BYTES,
    sizeBytes: start.readUInt32LE(position + 12) * SECTOR_BYTES,
    isLegacyBootable: hasCode,
  }));
}

/** Returns the GUID in hex, as on a disk: the bytes of the first three parts are reversed. */
function guid(text: string): string {
  const [first = "", second = "", third = "", ...others] = text.split("-");
  const reversed = [first, second, third].map((part) => Buffer.from(part, "hex").reverse().toString("hex"));
  return [...reversed, ...others].join("");
}
