/** Inodes, extent trees and directories of ext4. Source: Documentation/filesystems/ext4 of Linux, whose names are used. */
import { BLOCK_BYTES, DATA_BLOCKS_PER_GROUP, placeOf } from "./disk-layout.ts";
import { writeAttributes } from "./ext4-attributes.ts";
import type { EntryType, FileFacts, Run } from "./layer-index.ts";

export interface Inode {
  readonly facts: FileFacts;
  readonly links: number;
  readonly sizeBytes: number;
  readonly runs: readonly Run[];
}

/** Stores a block, and returns its number as a data block. */
export type StoreBlock = (block: Buffer) => number;

/** The bits of each type in a mode, and its number in a directory. A hard link is no type of its own. */
const TYPES: Readonly<Record<EntryType, readonly [mode: number, number: number]>> = {
  file: [0o100_000, 1],
  hardlink: [0o100_000, 1],
  folder: [0o040_000, 2],
  character: [0o020_000, 3],
  block: [0o060_000, 4],
  pipe: [0o010_000, 5],
  symlink: [0o120_000, 7],
};
const I_BLOCK = 0x28;
/** A shorter target of a symbolic link is stored in place of the extents. */
export const I_BLOCK_BYTES = 60;
const OLD_INODE_BYTES = 128;
export const EXTRA_INODE_BYTES = 32;
const EXTENTS_FLAG = 0x8_0000;
const SECTORS_PER_BLOCK = BLOCK_BYTES / 512;
/** The seconds and the extra field of the times of access, change, modification and creation. */
const TIMES = [
  [0x08, 0x8c],
  [0x0c, 0x84],
  [0x10, 0x88],
  [0x90, 0x94],
] as const;

/** @param space has only zeros. @throws BlixardError IMAGE_INVALID */
export function writeInode(space: Buffer, { facts, links, sizeBytes, runs }: Inode, store: StoreBlock): void {
  const { type, mode, uid, gid, device, target } = facts;
  const [seconds, nanoseconds] = facts.modified;
  let blocks = runs.reduce((sum, [, , count]) => sum + count, 0);
  function storeOwn(block: Buffer): number {
    blocks++;
    return placeOf(store(block));
  }
  if (device !== undefined) {
    const [major, minor] = device;
    space.writeInt32LE((minor & 0xff) | ((major & 0xfff) << 8) | ((minor & ~0xff) << 12), I_BLOCK + 4);
  } else if (target !== undefined && target.length < I_BLOCK_BYTES) {
    space.write(target, I_BLOCK, "latin1");
  } else if (type !== "pipe") {
    space.writeUInt32LE(EXTENTS_FLAG, 0x20); // i_flags
    writeExtentTree(space.subarray(I_BLOCK, I_BLOCK + I_BLOCK_BYTES), runs, storeOwn);
  }
  const attributes = facts.attributes && writeAttributes(facts, space.subarray(OLD_INODE_BYTES + EXTRA_INODE_BYTES));
  if (attributes !== undefined) space.writeUInt32LE(storeOwn(attributes), 0x68); // i_file_acl_lo
  space.writeUInt16LE(TYPES[type][0] | mode, 0x00); // i_mode
  space.writeUInt16LE(uid & 0xffff, 0x02); // i_uid
  space.writeUInt16LE(uid >>> 16, 0x78); // l_i_uid_high
  space.writeUInt16LE(gid & 0xffff, 0x18); // i_gid
  space.writeUInt16LE(gid >>> 16, 0x7a); // l_i_gid_high
  space.writeUInt32LE(sizeBytes % 2 ** 32, 0x04); // i_size_lo
  space.writeUInt32LE(Math.floor(sizeBytes / 2 ** 32), 0x6c); // i_size_high
  space.writeUInt16LE(links, 0x1a); // i_links_count
  space.writeUInt32LE(blocks * SECTORS_PER_BLOCK, 0x1c); // i_blocks_lo
  space.writeUInt16LE(EXTRA_INODE_BYTES, 0x80); // i_extra_isize
  // The seconds have a sign, and the two lowest bits of the extra field extend them beyond 2038.
  const extra = nanoseconds * 4 + (seconds - (seconds | 0)) / 2 ** 32;
  for (const [secondsOffset, extraOffset] of TIMES) {
    space.writeInt32LE(seconds | 0, secondsOffset);
    space.writeUInt32LE(extra, extraOffset);
  }
}

/** In an index, `block` holds the node below, and there is no count. */
interface Extent {
  readonly fileBlock: number;
  readonly block: number;
  readonly count: number;
}

const EXTENT_BYTES = 12;
const EXTENT_MAGIC = 0xf30a;
const capacityOf = (bytes: number): number => Math.floor(bytes / EXTENT_BYTES) - 1;

/** @param store returns the place of the block on the disk */
function writeExtentTree(root: Buffer, runs: readonly Run[], store: (block: Buffer) => number): void {
  let extents: Extent[] = [];
  for (const [fileBlock, dataBlock, total] of runs) {
    // A run continues after the start of the next group.
    for (let done = 0; done < total;) {
      const count = Math.min(total - done, DATA_BLOCKS_PER_GROUP - ((dataBlock + done) % DATA_BLOCKS_PER_GROUP));
      extents.push({ fileBlock: fileBlock + done, block: placeOf(dataBlock + done), count });
      done += count;
    }
  }
  let depth = 0;
  for (; extents.length > capacityOf(root.length); depth++) {
    const above: Extent[] = [];
    for (let start = 0; start < extents.length; start += capacityOf(BLOCK_BYTES)) {
      const [node, part] = [Buffer.alloc(BLOCK_BYTES), extents.slice(start, start + capacityOf(BLOCK_BYTES))];
      writeExtentNode(node, part, depth);
      above.push({ fileBlock: part[0]?.fileBlock ?? 0, block: store(node), count: 0 });
    }
    extents = above;
  }
  writeExtentNode(root, extents, depth);
}

function writeExtentNode(node: Buffer, extents: readonly Extent[], depth: number): void {
  node.writeUInt16LE(EXTENT_MAGIC, 0);
  node.writeUInt16LE(extents.length, 2);
  node.writeUInt16LE(capacityOf(node.length), 4);
  node.writeUInt16LE(depth, 6);
  let start = 0;
  for (const { fileBlock, block, count } of extents) {
    start += EXTENT_BYTES;
    node.writeUInt32LE(fileBlock, start);
    if (depth === 0) node.writeUInt16LE(count, start + 4);
    node.writeUInt32LE(block, start + (depth === 0 ? 8 : 4));
  }
}

export interface DirectoryEntry {
  readonly name: string;
  readonly inode: number;
  readonly type: EntryType;
}

const DIRECTORY_ENTRY_BYTES = 8;
const directoryBlock = Buffer.alloc(BLOCK_BYTES);

/** Stores a directory as a plain list, as `mkfs.ext4 -d` does. Its blocks follow each other. */
export function storeDirectory(entries: readonly DirectoryEntry[], store: StoreBlock): Run {
  let [position, lastPosition, lastBlock, count] = [0, 0, 0, 0];
  function endBlock(): void {
    // The last entry reaches to the end of its block.
    directoryBlock.writeUInt16LE(BLOCK_BYTES - lastPosition, lastPosition + 4);
    lastBlock = store(directoryBlock);
    count++;
    directoryBlock.fill(0);
    position = 0;
  }
  for (const { name, inode, type } of entries) {
    const bytes = DIRECTORY_ENTRY_BYTES + Math.ceil(name.length / 4) * 4;
    if (position + bytes > BLOCK_BYTES) endBlock();
    directoryBlock.writeUInt32LE(inode, position);
    directoryBlock.writeUInt16LE(bytes, position + 4);
    directoryBlock.writeUInt8(name.length, position + 6);
    directoryBlock.writeUInt8(TYPES[type][1], position + 7);
    directoryBlock.write(name, position + DIRECTORY_ENTRY_BYTES, "latin1");
    lastPosition = position;
    position += bytes;
  }
  endBlock();
  return [0, lastBlock - count + 1, count];
}
