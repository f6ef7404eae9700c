/**
 * Reads folders of a FAT file system, such as the partition with the boot programs of UEFI. Every name there has a short
 * form with eleven characters and without a dot. Source: UEFI 2.10, 13.3; "FAT: General Overview of On-Disk Format".
 */
import type { ReadFileAt } from "./qcow2-extent.ts";

/** Short names of the folder's entries. Empty if there is no such folder. */
export type ListFolder = (path: readonly string[]) => Promise<readonly string[]>;

const ENTRY_BYTES = 32;
/** A folder has at most 65,536 entries. */
const MAXIMUM_FOLDER_BYTES = 65_536 * ENTRY_BYTES;
const FOLDER = 0x10;
/** Marks parts of a long name. */
const LONG_NAME = 0x0f;
const DELETED = 0xe5;

interface Entry {
  readonly name: string;
  readonly isFolder: boolean;
  readonly cluster: number;
}

/** @param read content of the partition. Undefined if it has another file system */
export async function openFat(read: ReadFileAt): Promise<ListFolder | undefined> {
  const boot = await read(0, 512);
  if (boot.length < 512 || boot.readUInt16LE(510) !== 0xaa55) return undefined;
  const sectorBytes = boot.readUInt16LE(11);
  const clusterBytes = (boot[13] ?? 0) * sectorBytes;
  if (![512, 1024, 2048, 4096].includes(sectorBytes) || clusterBytes === 0) return undefined;
  const sectors = boot.readUInt16LE(19) || boot.readUInt32LE(32);
  const tableOffset = boot.readUInt16LE(14) * sectorBytes;
  const tableBytes = (boot.readUInt16LE(22) || boot.readUInt32LE(36)) * sectorBytes;
  const rootOffset = tableOffset + (boot[16] ?? 0) * tableBytes;
  const rootBytes = boot.readUInt16LE(17) * ENTRY_BYTES;
  const dataOffset = rootOffset + Math.ceil(rootBytes / sectorBytes) * sectorBytes;
  const clusters = Math.floor((sectors * sectorBytes - dataOffset) / clusterBytes);
  // The number of clusters alone decides the size of the table's entries.
  const bits = clusters < 4085 ? 12 : clusters < 65_525 ? 16 : 32;

  async function nextCluster(cluster: number): Promise<number> {
    const entry = await read(tableOffset + Math.floor((cluster * bits) / 8), 4);
    if (entry.length < 4) return 0;
    if (bits === 12) return (entry.readUInt16LE(0) >> (cluster % 2 === 0 ? 0 : 4)) & 0xfff;
    return bits === 16 ? entry.readUInt16LE(0) : entry.readUInt32LE(0) & 0x0fff_ffff;
  }

  async function readClusters(first: number): Promise<Buffer> {
    const pieces: Buffer[] = [];
    for (let cluster = first; cluster >= 2 && cluster < clusters + 2; cluster = await nextCluster(cluster)) {
      pieces.push(await read(dataOffset + (cluster - 2) * clusterBytes, clusterBytes));
      if (pieces.length * clusterBytes >= MAXIMUM_FOLDER_BYTES) break;
    }
    return Buffer.concat(pieces);
  }

  return async (path) => {
    let folder = parseFolder(
      bits === 32 ? await readClusters(boot.readUInt32LE(44)) : await read(rootOffset, rootBytes),
    );
    for (const name of path) {
      const next = folder.find((entry) => entry.isFolder && entry.name === name);
      folder = next === undefined ? [] : parseFolder(await readClusters(next.cluster));
    }
    return folder.map(({ name }) => name);
  };
}

function parseFolder(content: Buffer): readonly Entry[] {
  const entries: Entry[] = [];
  for (let offset = 0; offset + ENTRY_BYTES <= content.length && content[offset] !== 0; offset += ENTRY_BYTES) {
    const attributes = content[offset + 11] ?? 0;
    if (content[offset] === DELETED || (attributes & LONG_NAME) === LONG_NAME) continue;
    entries.push({
      name: content.toString("latin1", offset, offset + 11).trimEnd(),
      isFolder: (attributes & FOLDER) !== 0,
      cluster: content.readUInt16LE(offset + 20) * 65_536 + content.readUInt16LE(offset + 26),
    });
  }
  return entries;
}
