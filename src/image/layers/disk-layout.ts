/**
 * Where things are on the disk of a container image. Pure.
 *
 * Every block group of its ext4 begins with the same number of blocks for the file system itself, and the remaining
 * *data blocks* are numbered across the groups. So a data block has the same place on a disk of any size, and a layer
 * file that holds some of them fits under the disk of every version. Stored layer files depend on these numbers.
 *
 *   group:  superblock · descriptors · block bitmap · inode bitmap · inode table · data blocks
 */

export const BLOCK_BYTES = 4096;
export const BLOCKS_PER_GROUP = 8 * BLOCK_BYTES;
export const INODE_BYTES = 256;
/** This is one for 16 KiB, as mkfs.ext4 chooses. */
export const INODES_PER_GROUP = 8192;
export const INODES_PER_BLOCK = BLOCK_BYTES / INODE_BYTES;

/** These count from the start of a group. Most groups leave the two blocks before them free. */
export const BLOCK_BITMAP = 2;
export const INODE_BITMAP = 3;
export const INODE_TABLE = 4;
export const FIRST_DATA_BLOCK = INODE_TABLE + INODES_PER_GROUP / INODES_PER_BLOCK;
export const DATA_BLOCKS_PER_GROUP = BLOCKS_PER_GROUP - FIRST_DATA_BLOCK;

/** Returns its number on the disk. */
export function placeOf(dataBlock: number): number {
  return dataBlock + (Math.floor(dataBlock / DATA_BLOCKS_PER_GROUP) + 1) * FIRST_DATA_BLOCK;
}

const MINIMUM_DISK_BYTES = 2 ** 30;
/** A disk is only larger if its content needs that. */
const LARGE_DISK_BYTES = 65 * 2 ** 30;

export interface DiskContent {
  readonly usedBlocks: number;
  /** The data block after the last one in use. Layer files of earlier versions can leave gaps before it. */
  readonly endBlock: number;
  readonly inodes: number;
}

/** Half of the blocks and of the inodes remain free for the files of the program. */
export function planGroupCount({ usedBlocks, endBlock, inodes }: DiskContent): number {
  const wantedBytes = Math.min(Math.max(MINIMUM_DISK_BYTES, 2 * usedBlocks * BLOCK_BYTES), LARGE_DISK_BYTES);
  const forBytes = wantedBytes / BLOCK_BYTES / BLOCKS_PER_GROUP;
  return Math.ceil(Math.max(forBytes, endBlock / DATA_BLOCKS_PER_GROUP, (2 * inodes) / INODES_PER_GROUP));
}
