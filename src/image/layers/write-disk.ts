/**
 * Writes the disk of a container image: an ext4 file system whose files point to data blocks in the layer files below
 * it. The disk itself has only inodes, directories and bitmaps. mkfs.ext4 cannot do that, because it copies the data to
 * places of its own choice, so every version would be stored and sent whole.
 */
import type { BlockRange } from "#model/image/layer-files.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import {
  BLOCK_BYTES,
  BLOCKS_PER_GROUP,
  INODE_BYTES,
  INODE_TABLE,
  INODES_PER_BLOCK,
  INODES_PER_GROUP,
  placeOf,
  planGroupCount,
} from "./disk-layout.ts";
import {
  createGroupUsage,
  FIRST_INODE,
  formatJournalHeader,
  type GroupUsage,
  isUsed,
  JOURNAL_INODE,
  markUsed,
  ROOT_INODE,
  writeGroups,
} from "./ext4-groups.ts";
import { type DirectoryEntry, I_BLOCK_BYTES, type Inode, storeDirectory, writeInode } from "./ext4-inode.ts";
import { type Folder, IMPLIED_FOLDER, isFolder, type TreeNode } from "./file-tree.ts";
import type { FileFacts, Run } from "./layer-index.ts";
import type { Qcow2Writer } from "./qcow2-writer.ts";
import { MAXIMUM_FILES, tooManyFiles } from "./read-layer.ts";

/** As mkfs.ext4 chooses for a disk of 1 GiB. */
const JOURNAL_BLOCKS = 8192;
const MAXIMUM_LINKS = 65_000;
/** Those that ext4 reserves, and those of `/lost+found`, `/.blixard` and at most two files in it, do not count as files of the image. */
const OWN_INODES = FIRST_INODE - 1 + 4;

interface NumberedInode {
  readonly facts: FileFacts;
  links: number;
  /** Only a folder has entries. */
  readonly entries?: DirectoryEntry[];
}

/** @param below the data blocks of the layer files. @throws BlixardError IMAGE_INVALID */
export function writeDisk(root: Folder, below: readonly BlockRange[], uuid: Buffer, disk: Qcow2Writer): void {
  // Each block asks for its group twice. With a map, that takes half of the time for a small change of an image.
  const used: GroupUsage[] = [];
  const usageOf = (group: number): GroupUsage => (used[group] ??= createGroupUsage());
  const groupOf = (place: number): GroupUsage => usageOf(Math.floor(place / BLOCKS_PER_GROUP));
  const write = (place: number, block: Buffer): void => disk.map(place, disk.append(block));
  const claim = (place: number): void => markUsed(groupOf(place), place % BLOCKS_PER_GROUP);
  function claimAll(runs: readonly Run[]): void {
    for (const [, first, count] of runs) for (let block = first; block < first + count; block++) claim(placeOf(block));
  }
  let endBlock = Math.max(0, ...below.map(({ firstBlock, blockCount }) => firstBlock + blockCount));
  function store(block: Buffer): number {
    write(placeOf(endBlock), block);
    claim(placeOf(endBlock));
    return endBlock++;
  }

  const journal: Run = [0, endBlock, JOURNAL_BLOCKS];
  write(placeOf(endBlock), formatJournalHeader(JOURNAL_BLOCKS, uuid));
  endBlock += JOURNAL_BLOCKS;
  const inodes = numberInodes(root);
  const facts = { ...IMPLIED_FOLDER, type: "file", mode: 0o600, sizeBytes: JOURNAL_BLOCKS * BLOCK_BYTES } as const;
  inodes[JOURNAL_INODE - 1] = { facts: { ...facts, runs: [journal] }, links: 1 };

  const table = Buffer.alloc(BLOCK_BYTES);
  for (const [index, inode] of inodes.entries()) {
    const [group, inGroup] = [Math.floor(index / INODES_PER_GROUP), index % INODES_PER_GROUP];
    const slot = index % INODES_PER_BLOCK;
    usageOf(group).inodes++;
    if (inode !== undefined) {
      if (inode.entries !== undefined) usageOf(group).folders++;
      claimAll(inode.facts.runs ?? []);
      writeInode(table.subarray(slot * INODE_BYTES, (slot + 1) * INODE_BYTES), storeContent(inode, store), store);
    }
    if (slot < INODES_PER_BLOCK - 1 && index < inodes.length - 1) continue;
    write(group * BLOCKS_PER_GROUP + INODE_TABLE + Math.floor(inGroup / INODES_PER_BLOCK), table);
    table.fill(0);
  }

  // What a later layer has deleted, such as a key that the build needed, must not be readable from the guest's device.
  for (const { firstBlock, blockCount } of below) {
    for (let block = firstBlock; block < firstBlock + blockCount; block++) {
      const place = placeOf(block);
      if (!isUsed(groupOf(place), place % BLOCKS_PER_GROUP)) disk.hide(place);
    }
  }
  const usedBlocks = used.reduce((sum, { blocks }) => sum + blocks, 0);
  const length = planGroupCount({ usedBlocks, endBlock, inodes: inodes.length });
  const groups = Array.from({ length }, (_, group) => usageOf(group));
  writeGroups(groups, uuid, write);
  disk.finish(length * BLOCKS_PER_GROUP);
}

/** Returns the inodes from number 1 on. Those that ext4 reserves are undefined. */
function numberInodes(root: Folder): (NumberedInode | undefined)[] {
  const inodes: (NumberedInode | undefined)[] = Array.from({ length: FIRST_INODE - 1 }, () => undefined);
  const numbers = new Map<FileFacts, number>();
  const pending = [{ folder: root, number: ROOT_INODE, parent: ROOT_INODE }];
  function numberOf(node: TreeNode, parent: number): number {
    if (inodes.length >= MAXIMUM_FILES + OWN_INODES) throw tooManyFiles();
    if (isFolder(node)) {
      pending.push({ folder: node, number: inodes.push(undefined), parent });
      return inodes.length;
    }
    const number = numbers.get(node.facts) ?? inodes.push({ facts: node.facts, links: 0 });
    numbers.set(node.facts, number);
    const inode = inodes[number - 1];
    if (inode !== undefined && ++inode.links > MAXIMUM_LINKS) throw invalidOciImage("a file has too many hard links");
    return number;
  }
  // The loop also visits the folders that it adds.
  for (const { folder, number, parent } of pending) {
    const entries: DirectoryEntry[] = [
      { name: ".", inode: number, type: "folder" },
      { name: "..", inode: parent, type: "folder" },
    ];
    for (const [name, node] of folder.children)
      entries.push({ name, inode: numberOf(node, number), type: node.facts.type });
    const links = entries.filter(({ type }) => type === "folder").length;
    // One link means that there are too many to count.
    inodes[number - 1] = { facts: folder.facts, links: links > MAXIMUM_LINKS ? 1 : links, entries };
  }
  return inodes;
}

/** Stores what no layer file has. */
function storeContent({ facts, links, entries }: NumberedInode, store: (block: Buffer) => number): Inode {
  const { runs, sizeBytes = 0, target, text = target ?? "" } = facts;
  if (runs !== undefined) return { facts, links, sizeBytes, runs };
  if (entries !== undefined) {
    const run = storeDirectory(entries, store);
    return { facts, links, sizeBytes: run[2] * BLOCK_BYTES, runs: [run] };
  }
  const isInInode = target !== undefined && target.length < I_BLOCK_BYTES;
  const own = Array.from({ length: isInInode ? 0 : Math.ceil(text.length / BLOCK_BYTES) }, (_, index): Run => {
    const block = Buffer.alloc(BLOCK_BYTES);
    block.write(text.slice(index * BLOCK_BYTES, (index + 1) * BLOCK_BYTES), "latin1");
    return [index, store(block), 1];
  });
  return { facts, links, sizeBytes: text.length, runs: own };
}
