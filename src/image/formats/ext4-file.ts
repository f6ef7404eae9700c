/**
 * Reads one small file of an ext4 file system, without mounting it. The disk may come from a stranger, so every count has
 * a limit, and nonsense only gives a wrong answer. Source: Documentation/filesystems/ext4 of Linux.
 */
import type { ReadFileAt } from "./qcow2-extent.ts";

const SUPERBLOCK_OFFSET = 1024;
const SUPERBLOCK_MAGIC = 0xef53;
const EXTENT_MAGIC = 0xf30a;
/** Every disk of a container image has this size of blocks. */
const BLOCK_BYTES = 4096;
const ROOT_INODE = 2;
const WIDE_DESCRIPTORS = 0x80;
const EXTENT_BYTES = 12;
/** A longer extent is allocated, but has no data yet. */
const MAXIMUM_EXTENT_BLOCKS = 32_768;
/** Two levels below the inode hold 460,000 extents. */
const MAXIMUM_DEPTH = 2;
/** This limits the reads for the extent tree of one file. */
const MAXIMUM_TREE_BLOCKS = 64;

interface Extent {
  readonly fileBlock: number;
  readonly diskBlock: number;
  readonly blockCount: number;
}

/** Undefined: the file is missing, or it or one of its folders is larger than `maximumBytes` or damaged. */
export type ReadExt4File = (names: readonly string[]) => Promise<Buffer | undefined>;

/** Undefined: the disk has no such file system. */
export async function openExt4(readDisk: ReadFileAt, maximumBytes: number): Promise<ReadExt4File | undefined> {
  const read = async (offset: number, length: number): Promise<Buffer> =>
    Buffer.concat([await readDisk(offset, length)], length);
  const superblock = await read(SUPERBLOCK_OFFSET, 1024);
  const inodesPerGroup = superblock.readUInt32LE(0x28);
  const hasUsualBlocks = 1024 * 2 ** superblock.readUInt32LE(0x18) === BLOCK_BYTES;
  if (superblock.readUInt16LE(0x38) !== SUPERBLOCK_MAGIC || !hasUsualBlocks || inodesPerGroup === 0) return undefined;
  const inodeBytes = superblock.readUInt16LE(0x58);
  const descriptorBytes = (superblock.readUInt32LE(0x60) & WIDE_DESCRIPTORS) === 0 ? 32 : superblock.readUInt16LE(0xfe);

  async function readContent(inodeNumber: number): Promise<Buffer | undefined> {
    const group = Math.floor((inodeNumber - 1) / inodesPerGroup);
    const table = (await read(BLOCK_BYTES + group * descriptorBytes, 32)).readUInt32LE(0x8);
    const inode = await read(table * BLOCK_BYTES + ((inodeNumber - 1) % inodesPerGroup) * inodeBytes, 128);
    const sizeBytes = inode.readUInt32LE(0x4);
    if (sizeBytes > maximumBytes) return undefined;
    const extents = await listExtents(inode.subarray(0x28, 0x28 + 60), read);
    if (extents === undefined) return undefined;
    const content = Buffer.alloc(sizeBytes);
    let endBytes = 0;
    for (const { fileBlock, diskBlock, blockCount } of extents) {
      const start = fileBlock * BLOCK_BYTES;
      if (start >= sizeBytes) break;
      // Extents that overlap could make it read the same bytes very often.
      if (start < endBytes || blockCount === 0) return undefined;
      endBytes = Math.min(sizeBytes, start + blockCount * BLOCK_BYTES);
      (await read(diskBlock * BLOCK_BYTES, endBytes - start)).copy(content, start);
    }
    return content;
  }

  return async (names) => {
    let content = await readContent(ROOT_INODE);
    for (const name of names) {
      const inodeNumber = content && findEntry(content, name);
      content = inodeNumber === undefined ? undefined : await readContent(inodeNumber);
    }
    return content;
  };
}

/** Returns them in the order of the file. Undefined: the tree is damaged. */
async function listExtents(root: Buffer, read: ReadFileAt): Promise<readonly Extent[] | undefined> {
  const depth = root.readUInt16LE(6);
  if (depth > MAXIMUM_DEPTH) return undefined;
  let entries = entriesOf(root);
  for (let level = 0; level < depth; level++) {
    if (entries.length > MAXIMUM_TREE_BLOCKS) return undefined;
    const nodes = await Array.fromAsync(entries, (entry) => read(entry.readUInt32LE(4) * BLOCK_BYTES, BLOCK_BYTES));
    entries = nodes.flatMap(entriesOf);
  }
  if (root.readUInt16LE(0) !== EXTENT_MAGIC) return undefined;
  return entries
    .map((entry) => ({
      fileBlock: entry.readUInt32LE(0),
      blockCount: entry.readUInt16LE(4),
      diskBlock: entry.readUInt32LE(8),
    }))
    .filter(({ blockCount }) => blockCount <= MAXIMUM_EXTENT_BLOCKS);
}

/** The header of a node is as long as an entry. */
function entriesOf(node: Buffer): readonly Buffer[] {
  const length = Math.min(node.readUInt16LE(2), Math.floor(node.length / EXTENT_BYTES) - 1);
  return Array.from({ length }, (_, index) => node.subarray((index + 1) * EXTENT_BYTES, (index + 2) * EXTENT_BYTES));
}

/** The index of a large folder hides in entries without an inode, so reading all entries works for it too. */
function findEntry(folder: Buffer, name: string): number | undefined {
  const HEADER_BYTES = 8;
  for (let at = 0; at + HEADER_BYTES <= folder.length;) {
    const inodeNumber = folder.readUInt32LE(at);
    const nameStart = at + HEADER_BYTES;
    if (inodeNumber !== 0 && folder.toString("latin1", nameStart, nameStart + folder.readUInt8(at + 6)) === name) {
      return inodeNumber;
    }
    at += Math.max(HEADER_BYTES, folder.readUInt16LE(at + 4));
  }
  return undefined;
}
