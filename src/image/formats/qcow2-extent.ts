/**
 * Determines the minimum size of a qcow2 file: the end of the last used cluster. A shorter file is incomplete, for
 * example because of an interrupted download. The refcounts contain all used clusters, including snapshots and bitmaps,
 * and need only a few reads. Source: QEMU docs/interop/qcow2, "Host cluster management".
 */

/** Reads bytes of the file. Fewer at its end. */
export type ReadFileAt = (offset: number, length: number) => Promise<Buffer>;

const OFFSET_MASK = ~0x1ffn;
const VERSION_2_REFCOUNT_ORDER = 4;

/**
 * Start of the last used cluster, or of a table beyond the end of the file. A complete file is longer than this; its
 * last cluster may be incomplete.
 * @param header first bytes of the file, already checked
 */
export async function findLastCluster(header: Buffer, sizeBytes: number, readAt: ReadFileAt): Promise<number> {
  const clusterBytes = 2 ** header.readUInt32BE(20);
  const refcountOrder = header.readUInt32BE(4) === 2 ? VERSION_2_REFCOUNT_ORDER : header.readUInt32BE(96);
  const tableOffset = Number(header.readBigUInt64BE(48));
  const tableBytes = header.readUInt32BE(56) * clusterBytes;
  if (tableOffset + tableBytes > sizeBytes) return tableOffset + tableBytes - 1;
  const blocks = parseBlockOffsets(await readAt(tableOffset, tableBytes));
  const beyond = blocks.find(({ offset }) => offset + clusterBytes > sizeBytes);
  if (beyond !== undefined) return beyond.offset + clusterBytes - 1;
  const clustersInBlock = (clusterBytes * 8) / 2 ** refcountOrder;
  for (const { index, offset } of blocks.toReversed()) {
    const last = lastUsedEntry(await readAt(offset, clusterBytes), refcountOrder);
    if (last !== undefined) return (index * clustersInBlock + last) * clusterBytes;
  }
  return 0;
}

function parseBlockOffsets(table: Buffer): readonly { readonly index: number; readonly offset: number }[] {
  const blocks: { index: number; offset: number }[] = [];
  for (let position = 0; position + 8 <= table.length; position += 8) {
    const offset = Number(table.readBigUInt64BE(position) & OFFSET_MASK);
    if (offset !== 0) blocks.push({ index: position / 8, offset });
  }
  return blocks;
}

/** Refcounts have 2^order bits. If they are smaller than a byte, the first one has the lowest bits. */
function lastUsedEntry(block: Buffer, order: number): number | undefined {
  const byte = block.findLastIndex((value) => value !== 0);
  if (byte < 0) return undefined;
  const bits = 2 ** order;
  if (bits >= 8) return Math.floor((byte * 8) / bits);
  const highestBit = 31 - Math.clz32(block[byte] ?? 0);
  return (byte * 8) / bits + Math.floor(highestBit / bits);
}
