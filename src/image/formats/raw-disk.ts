/**
 * A raw disk has no header. It is recognized by its partition table, boot sector or file system. These also contain the
 * size of the disk, so a truncated disk is detected. Pure.
 *
 * Sources: UEFI 2.10, 5.3 (GPT); the Linux kernel's block/partitions and the headers of the file systems.
 */
import { hasMagic } from "./file-signatures.ts";

export interface RawDiskContent {
  /** "a GPT partition table" */
  readonly what: string;
  /** Minimum size of the disk. 0: unknown. */
  readonly sizeBytes: number;
}

/** @param start the first 128 KiB, or the whole disk if it is shorter */
export function recognizeRawDisk(start: Buffer): RawDiskContent | undefined {
  // Boot loaders use the space where file systems have their headers, and file systems may have a boot sector.
  return recognizeGpt(start) ?? recognizePartitions(start) ?? recognizeFileSystem(start) ?? recognizeBootSector(start);
}

/** "a file system (ext4)", if no firmware can start the disk because it has no boot sector. */
export function findBareFileSystem(start: Buffer): string | undefined {
  return hasBootSignature(start) ? undefined : recognizeFileSystem(start)?.what;
}

/** An empty data disk. A file system may also begin later. */
export function isBlank(start: Buffer): boolean {
  return start.length >= SECTOR_BYTES && start.every((byte) => byte === 0);
}

const SECTOR_BYTES = 512;

function recognizeGpt(start: Buffer): RawDiskContent | undefined {
  const sectorBytes = [SECTOR_BYTES, 4096].find((size) => hasMagic(start, size, "EFI PART"));
  if (sectorBytes === undefined || start.length < sectorBytes + 92) return undefined;
  // The second header is in the last sector of the disk.
  const lastSector = start.readBigUInt64LE(sectorBytes + 32);
  return { what: "a GPT partition table", sizeBytes: (Number(lastSector) + 1) * sectorBytes };
}

interface FileSystem {
  readonly name: string;
  readonly offset: number;
  readonly magic: string;
  /** Number of bytes that `sizeOf` needs. */
  readonly headerBytes?: number;
  sizeOf?(start: Buffer): number;
}

const EXT_SUPERBLOCK = 1024;
const BTRFS_SUPERBLOCK = 65_536;
const EXT_FEATURE_64BIT = 0x80;

/** File systems whose header is in the boot sector. */
const VOLUMES: readonly FileSystem[] = [
  ...[54, 82].map((offset) => ({ name: "FAT", offset, magic: "FAT", headerBytes: SECTOR_BYTES, sizeOf: sizeOfFat })),
  {
    name: "NTFS",
    offset: 3,
    magic: "NTFS    ",
    headerBytes: SECTOR_BYTES,
    sizeOf: (start) => Number(start.readBigUInt64LE(40)) * start.readUInt16LE(11),
  },
  {
    name: "exFAT",
    offset: 3,
    magic: "EXFAT   ",
    headerBytes: SECTOR_BYTES,
    sizeOf: (start) => Number(start.readBigUInt64LE(72)) * 2 ** start.readUInt8(108),
  },
];

function sizeOfFat(start: Buffer): number {
  return (start.readUInt16LE(19) || start.readUInt32LE(32)) * start.readUInt16LE(11);
}

const FILE_SYSTEMS: readonly FileSystem[] = [
  {
    name: "ext4",
    offset: EXT_SUPERBLOCK + 0x38,
    magic: "\x53\xef",
    headerBytes: EXT_SUPERBLOCK + 0x154,
    sizeOf(start) {
      const has64Bits = (start.readUInt32LE(EXT_SUPERBLOCK + 0x60) & EXT_FEATURE_64BIT) !== 0;
      const high = has64Bits ? start.readUInt32LE(EXT_SUPERBLOCK + 0x150) : 0;
      const blocks = high * 2 ** 32 + start.readUInt32LE(EXT_SUPERBLOCK + 0x04);
      return blocks * 1024 * 2 ** start.readUInt32LE(EXT_SUPERBLOCK + 0x18);
    },
  },
  {
    name: "XFS",
    offset: 0,
    magic: "XFSB",
    headerBytes: 16,
    sizeOf: (start) => start.readUInt32BE(4) * Number(start.readBigUInt64BE(8)),
  },
  {
    name: "Btrfs",
    offset: BTRFS_SUPERBLOCK + 0x40,
    magic: "_BHRfS_M",
    headerBytes: BTRFS_SUPERBLOCK + 0xd9,
    // Size of this device, which may be one of several.
    sizeOf: (start) => Number(start.readBigUInt64LE(BTRFS_SUPERBLOCK + 0xd1)),
  },
  {
    name: "SquashFS",
    offset: 0,
    magic: "hsqs",
    headerBytes: 48,
    sizeOf: (start) => Number(start.readBigUInt64LE(40)),
  },
  {
    name: "EROFS",
    offset: 1024,
    magic: "\xe2\xe1\xf5\xe0",
    headerBytes: 1024 + 40,
    sizeOf: (start) => start.readUInt32LE(1024 + 36) * 2 ** start.readUInt8(1024 + 12),
  },
  {
    name: "F2FS",
    offset: 1024,
    magic: "\x10\x20\xf5\xf2",
    headerBytes: 1024 + 44,
    sizeOf: (start) => Number(start.readBigUInt64LE(1024 + 36)) * 2 ** start.readUInt32LE(1024 + 16),
  },
  ...VOLUMES,
  { name: "JFS", offset: 32_768, magic: "JFS1" },
  { name: "ReiserFS", offset: 65_536 + 52, magic: "ReIsEr" },
  { name: "NILFS2", offset: 1024 + 6, magic: "\x34\x34" },
  { name: "HFS+", offset: 1024, magic: "H+\0\x04" },
  { name: "HFSX", offset: 1024, magic: "HX\0\x05" },
  { name: "bcachefs", offset: 4096 + 24, magic: "\xc6\x85\x73\xf6\x66\xce\x90\xa9" },
  { name: "LVM", offset: 512, magic: "LABELONE" },
  { name: "Linux RAID", offset: 4096, magic: "\xfc\x4e\x2b\xa9" },
  { name: "swap", offset: 4086, magic: "SWAPSPACE2" },
];

function recognizeFileSystem(start: Buffer): RawDiskContent | undefined {
  const found = FILE_SYSTEMS.find(({ offset, magic }) => hasMagic(start, offset, magic));
  if (found === undefined || start.length < (found.headerBytes ?? 0)) return undefined;
  return { what: `a file system (${found.name})`, sizeBytes: found.sizeOf?.(start) ?? 0 };
}

// All boot sectors end with the same two bytes.

const PARTITION_TABLE_OFFSET = 446;
const PARTITION_ENTRY_BYTES = 16;
/** Indicates a GPT. Its size is often a placeholder. */
const PROTECTIVE_PARTITION = 0xee;

function recognizePartitions(start: Buffer): RawDiskContent | undefined {
  if (!hasBootSignature(start) || isVolume(start)) return undefined;
  const entries = [0, 1, 2, 3].map((index) => {
    const offset = PARTITION_TABLE_OFFSET + index * PARTITION_ENTRY_BYTES;
    return start.subarray(offset, offset + PARTITION_ENTRY_BYTES);
  });
  const used = entries.filter((entry) => entry[4] !== 0);
  const isTable = entries.every((entry) => entry[0] === 0 || entry[0] === 0x80);
  if (!isTable || used.length === 0) return undefined;
  const ends = used.map((entry) =>
    entry[4] === PROTECTIVE_PARTITION ? 0 : entry.readUInt32LE(8) + entry.readUInt32LE(12),
  );
  return { what: "an MBR partition table", sizeBytes: Math.max(...ends) * SECTOR_BYTES };
}

/** Boot sectors of other operating systems, or without partitions. */
function recognizeBootSector(start: Buffer): RawDiskContent | undefined {
  return hasBootSignature(start) ? { what: "a boot sector", sizeBytes: 0 } : undefined;
}

function hasBootSignature(start: Buffer): boolean {
  return start.length >= SECTOR_BYTES && hasMagic(start, 510, "\x55\xaa");
}

/** This boot sector has other data in place of partitions. */
function isVolume(start: Buffer): boolean {
  return VOLUMES.some(({ offset, magic }) => hasMagic(start, offset, magic));
}
