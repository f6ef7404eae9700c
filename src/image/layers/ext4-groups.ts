/**
 * The superblock, the group descriptors and the bitmaps of ext4. With `meta_bg`, the descriptors are spread over the
 * groups, so their number moves no data, and the guest can grow the file system while it is mounted.
 * Source: Documentation/filesystems/ext4 of Linux, whose names are used.
 */
import {
  BLOCK_BITMAP,
  BLOCK_BYTES,
  BLOCKS_PER_GROUP,
  FIRST_DATA_BLOCK,
  INODE_BITMAP,
  INODE_BYTES,
  INODE_TABLE,
  INODES_PER_GROUP,
} from "./disk-layout.ts";
import { EXTRA_INODE_BYTES } from "./ext4-inode.ts";

/** What the files have taken of a group. */
export interface GroupUsage {
  readonly blockBitmap: Buffer;
  blocks: number;
  /** They are the first ones of the group. */
  inodes: number;
  folders: number;
}

export const ROOT_INODE = 2;
export const JOURNAL_INODE = 8;
export const FIRST_INODE = 11;

const COMPATIBLE = { has_journal: 0x4, ext_attr: 0x8, dir_index: 0x20 };
const INCOMPATIBLE = { filetype: 0x2, meta_bg: 0x10, extent: 0x40, "64bit": 0x80, flex_bg: 0x200 };
/** With `uninit_bg`, the guest adds groups without writing their inode tables first. */
const READ_ONLY = { sparse_super: 1, large_file: 2, huge_file: 8, uninit_bg: 0x10, dir_nlink: 0x20, extra_isize: 0x40 };
const DESCRIPTOR_BYTES = 64;
const DESCRIPTORS_PER_BLOCK = BLOCK_BYTES / DESCRIPTOR_BYTES;
const CHECKSUM_OFFSET = 0x1e;
const INODE_TABLE_IS_ZEROED = 4;
const SUPERBLOCK_BYTES = 1024;

export function createGroupUsage(): GroupUsage {
  return { blockBitmap: Buffer.alloc(BLOCK_BYTES), blocks: 0, inodes: 0, folders: 0 };
}

/** @param block counts from the start of the group */
export function markUsed(usage: GroupUsage, block: number): void {
  usage.blockBitmap[block >> 3] = (usage.blockBitmap[block >> 3] ?? 0) | (1 << (block & 7));
  usage.blocks++;
}

export function isUsed({ blockBitmap }: GroupUsage, block: number): boolean {
  return ((blockBitmap[block >> 3] ?? 0) & (1 << (block & 7))) !== 0;
}

/** @param write gets the place of a block on the disk */
export function writeGroups(
  groups: readonly GroupUsage[],
  uuid: Buffer,
  write: (place: number, block: Buffer) => void,
) {
  const descriptors = Buffer.alloc(Math.ceil(groups.length / DESCRIPTORS_PER_BLOCK) * BLOCK_BYTES);
  for (const [group, usage] of groups.entries()) {
    const leading = Number(hasSuperblock(group)) + Number(hasDescriptors(group));
    for (let block = 0; block < FIRST_DATA_BLOCK; block++) {
      if (block < leading || block >= BLOCK_BITMAP) markUsed(usage, block);
    }
    writeDescriptor(descriptors.subarray(group * DESCRIPTOR_BYTES, (group + 1) * DESCRIPTOR_BYTES), group, usage, uuid);
  }
  for (const [group, usage] of groups.entries()) {
    const start = group * BLOCKS_PER_GROUP;
    const own = Math.floor(group / DESCRIPTORS_PER_BLOCK) * BLOCK_BYTES;
    if (hasSuperblock(group)) write(start, formatSuperblock(groups, group, uuid));
    if (hasDescriptors(group))
      write(start + Number(hasSuperblock(group)), descriptors.subarray(own, own + BLOCK_BYTES));
    write(start + BLOCK_BITMAP, usage.blockBitmap);
    write(start + INODE_BITMAP, formatInodeBitmap(usage));
  }
}

/** The first group has it, and those that are a power of 3, 5 or 7 have a copy. */
function hasSuperblock(group: number): boolean {
  const isPowerOf = (base: number): boolean => base ** Math.round(Math.log(group) / Math.log(base)) === group;
  return group === 0 || [3, 5, 7].some(isPowerOf);
}

/** A block of descriptors is in the first, the second and the last of the groups that it describes. */
function hasDescriptors(group: number): boolean {
  return [0, 1, DESCRIPTORS_PER_BLOCK - 1].includes(group % DESCRIPTORS_PER_BLOCK);
}

function formatInodeBitmap({ inodes }: GroupUsage): Buffer {
  // The bits after the group's last inode are set.
  const bitmap = Buffer.alloc(BLOCK_BYTES, 0xff).fill(0, inodes >> 3, INODES_PER_GROUP / 8);
  if (inodes % 8 > 0) bitmap[inodes >> 3] = (1 << (inodes % 8)) - 1;
  return bitmap;
}

function writeDescriptor(descriptor: Buffer, group: number, usage: GroupUsage, uuid: Buffer): void {
  const start = group * BLOCKS_PER_GROUP;
  descriptor.writeUInt32LE(start + BLOCK_BITMAP, 0x00); // bg_block_bitmap_lo
  descriptor.writeUInt32LE(start + INODE_BITMAP, 0x04); // bg_inode_bitmap_lo
  descriptor.writeUInt32LE(start + INODE_TABLE, 0x08); // bg_inode_table_lo
  descriptor.writeUInt16LE(BLOCKS_PER_GROUP - usage.blocks, 0x0c); // bg_free_blocks_count_lo
  descriptor.writeUInt16LE(INODES_PER_GROUP - usage.inodes, 0x0e); // bg_free_inodes_count_lo
  descriptor.writeUInt16LE(usage.folders, 0x10); // bg_used_dirs_count_lo
  descriptor.writeUInt16LE(INODE_TABLE_IS_ZEROED, 0x12); // bg_flags
  const number = Buffer.alloc(4);
  number.writeUInt32LE(group);
  const covered = [uuid, number, descriptor.subarray(0, CHECKSUM_OFFSET), descriptor.subarray(CHECKSUM_OFFSET + 2)];
  descriptor.writeUInt16LE(crc16(Buffer.concat(covered)), CHECKSUM_OFFSET);
}

function crc16(bytes: Buffer): number {
  let crc = 0xffff;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ ((crc & 1) === 1 ? 0xa001 : 0);
  }
  return crc;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);

function formatSuperblock(groups: readonly GroupUsage[], group: number, uuid: Buffer): Buffer {
  const block = Buffer.alloc(BLOCK_BYTES);
  // The start of the disk is left for a boot loader.
  const fields = block.subarray(group === 0 ? SUPERBLOCK_BYTES : 0);
  fields.writeUInt32LE(groups.length * INODES_PER_GROUP, 0x00); // s_inodes_count
  fields.writeUInt32LE(groups.length * BLOCKS_PER_GROUP, 0x04); // s_blocks_count_lo
  fields.writeUInt32LE(sum(groups.map(({ blocks }) => BLOCKS_PER_GROUP - blocks)), 0x0c); // s_free_blocks_count_lo
  fields.writeUInt32LE(sum(groups.map(({ inodes }) => INODES_PER_GROUP - inodes)), 0x10); // s_free_inodes_count
  fields.writeUInt32LE(Math.log2(BLOCK_BYTES / 1024), 0x18); // s_log_block_size
  fields.writeUInt32LE(Math.log2(BLOCK_BYTES / 1024), 0x1c); // s_log_cluster_size
  fields.writeUInt32LE(BLOCKS_PER_GROUP, 0x20); // s_blocks_per_group
  fields.writeUInt32LE(BLOCKS_PER_GROUP, 0x24); // s_clusters_per_group
  fields.writeUInt32LE(INODES_PER_GROUP, 0x28); // s_inodes_per_group
  fields.writeInt16LE(-1, 0x36); // s_max_mnt_count
  fields.writeUInt16LE(0xef53, 0x38); // s_magic
  fields.writeUInt16LE(1, 0x3a); // s_state: clean
  fields.writeUInt16LE(1, 0x3c); // s_errors: continue
  fields.writeUInt32LE(1, 0x4c); // s_rev_level
  fields.writeUInt32LE(FIRST_INODE, 0x54); // s_first_ino
  fields.writeUInt16LE(INODE_BYTES, 0x58); // s_inode_size
  fields.writeUInt16LE(group, 0x5a); // s_block_group_nr
  fields.writeUInt32LE(sum(Object.values(COMPATIBLE)), 0x5c); // s_feature_compat
  fields.writeUInt32LE(sum(Object.values(INCOMPATIBLE)), 0x60); // s_feature_incompat
  fields.writeUInt32LE(sum(Object.values(READ_ONLY)), 0x64); // s_feature_ro_compat
  uuid.copy(fields, 0x68); // s_uuid
  fields.writeUInt32LE(JOURNAL_INODE, 0xe0); // s_journal_inum
  uuid.copy(fields, 0xec); // s_hash_seed
  fields.writeUInt8(1, 0xfc); // s_def_hash_version: half MD4
  fields.writeUInt16LE(DESCRIPTOR_BYTES, 0xfe); // s_desc_size
  fields.writeUInt32LE(0xc, 0x100); // s_default_mount_opts: user_xattr and acl
  fields.writeUInt16LE(EXTRA_INODE_BYTES, 0x15c); // s_min_extra_isize
  fields.writeUInt16LE(EXTRA_INODE_BYTES, 0x15e); // s_want_extra_isize
  fields.writeUInt32LE(1, 0x160); // s_flags: the hashes of directories use signed characters
  fields.writeUInt8(4, 0x174); // s_log_groups_per_flex
  return block;
}

/** The first block of an empty journal. */
export function formatJournalHeader(blocks: number, uuid: Buffer): Buffer {
  const block = Buffer.alloc(BLOCK_BYTES);
  block.writeUInt32BE(0xc03b_3998, 0x00); // h_magic
  block.writeUInt32BE(4, 0x04); // h_blocktype: superblock of version 2
  block.writeUInt32BE(BLOCK_BYTES, 0x0c); // s_blocksize
  block.writeUInt32BE(blocks, 0x10); // s_maxlen
  block.writeUInt32BE(1, 0x14); // s_first
  block.writeUInt32BE(1, 0x18); // s_sequence
  uuid.copy(block, 0x30); // s_uuid
  block.writeUInt32BE(1, 0x40); // s_nr_users
  return block;
}
