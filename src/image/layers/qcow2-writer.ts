/**
 * Writes a qcow2 file in one pass: the header, the data, and then the tables. Its clusters are as small as the blocks
 * of the file system, so a file holds exactly its own blocks and lets all others through to its backing file.
 * Source: docs/interop/qcow2 of QEMU.
 */
import { closeSync, openSync, writeFileSync, writeSync } from "node:fs";
import { BLOCK_BYTES } from "./disk-layout.ts";

export interface Qcow2Writer {
  /** Stores one block, and returns the number of its cluster. The first is 1. */
  append(data: Uint8Array): number;
  /** The guest reads this cluster at the block. */
  map(block: number, cluster: number): void;
  /** The guest reads zeros at the block, whatever the backing file has there. */
  hide(block: number): void;
  /** @param trailer follows the last cluster. QEMU ignores it */
  finish(blockCount: number, trailer?: Uint8Array): void;
}

const ENTRY_BYTES = 8;
const ENTRIES_PER_TABLE = BLOCK_BYTES / ENTRY_BYTES;
const COUNTS_PER_BLOCK = BLOCK_BYTES / 2;
/** In the upper half of an entry: the cluster has only this reference. */
const IS_ONLY_REFERENCE = 0x8000_0000;
const READS_AS_ZEROS = 1;
const BUFFER_BYTES = 2 ** 20;

export function createQcow2Writer(path: string): Qcow2Writer {
  const descriptor = openSync(path, "w", 0o600);
  const buffer = Buffer.alloc(BUFFER_BYTES);
  const tables = new Map<number, Buffer>();
  // The first cluster is for the header.
  let filledBytes = BLOCK_BYTES;
  let clusterCount = 1;

  function flush(): void {
    writeFileSync(descriptor, buffer.subarray(0, filledBytes));
    filledBytes = 0;
  }
  function append(data: Uint8Array): number {
    if (filledBytes === BUFFER_BYTES) flush();
    buffer.set(data, filledBytes);
    filledBytes += BLOCK_BYTES;
    return clusterCount++;
  }
  /** Returns the first cluster. */
  function appendAll(data: Buffer): number {
    const first = clusterCount;
    for (let start = 0; start < data.length; start += BLOCK_BYTES) append(data.subarray(start, start + BLOCK_BYTES));
    return first;
  }
  const tableOf = (block: number): Buffer =>
    tables.getOrInsertComputed(Math.floor(block / ENTRIES_PER_TABLE), () => Buffer.alloc(BLOCK_BYTES));

  /** Every cluster has one reference, also those that hold the counts. Returns the table of these. */
  function appendReferenceCounts(): Span {
    let blocks = 1;
    while (blocks * COUNTS_PER_BLOCK < clusterCount + blocks + Math.ceil(blocks / ENTRIES_PER_TABLE)) blocks++;
    const table = allocateTable(blocks);
    const length = table.length / BLOCK_BYTES;
    const counts = Buffer.alloc(blocks * BLOCK_BYTES).fill(Buffer.of(0, 1), 0, 2 * (clusterCount + blocks + length));
    const first = appendAll(counts);
    for (let index = 0; index < blocks; index++) writeEntry(table, index, first + index, 0);
    return { cluster: appendAll(table), length };
  }

  return {
    append,
    map: (block, cluster) => writeEntry(tableOf(block), block % ENTRIES_PER_TABLE, cluster, IS_ONLY_REFERENCE),
    hide: (block) => void tableOf(block).writeUInt32BE(READS_AS_ZEROS, (block % ENTRIES_PER_TABLE) * ENTRY_BYTES + 4),
    finish(blockCount, trailer = new Uint8Array()) {
      const length = Math.ceil(blockCount / ENTRIES_PER_TABLE);
      const top = allocateTable(length);
      for (const [index, table] of tables) writeEntry(top, index, append(table), IS_ONLY_REFERENCE);
      const header = formatHeader(blockCount, { cluster: appendAll(top), length }, appendReferenceCounts());
      flush();
      writeFileSync(descriptor, trailer);
      writeSync(descriptor, header, 0, header.length, 0);
      closeSync(descriptor);
    },
  };
}

interface Span {
  readonly cluster: number;
  readonly length: number;
}

function allocateTable(entries: number): Buffer {
  return Buffer.alloc(Math.ceil(entries / ENTRIES_PER_TABLE) * BLOCK_BYTES);
}

function writeEntry(table: Buffer, index: number, cluster: number, flags: number): void {
  const offset = cluster * BLOCK_BYTES;
  table.writeUInt32BE(flags + Math.floor(offset / 2 ** 32), index * ENTRY_BYTES);
  table.writeUInt32BE(offset % 2 ** 32, index * ENTRY_BYTES + 4);
}

function formatHeader(blockCount: number, topTable: Span, countTable: Span): Buffer {
  const header = Buffer.alloc(104);
  header.write("QFI\xfb", "latin1");
  header.writeUInt32BE(3, 4); // version
  header.writeUInt32BE(Math.log2(BLOCK_BYTES), 20); // cluster_bits
  header.writeBigUInt64BE(BigInt(blockCount * BLOCK_BYTES), 24); // size
  header.writeUInt32BE(topTable.length, 36); // l1_size
  header.writeBigUInt64BE(BigInt(topTable.cluster * BLOCK_BYTES), 40); // l1_table_offset
  header.writeBigUInt64BE(BigInt(countTable.cluster * BLOCK_BYTES), 48); // refcount_table_offset
  header.writeUInt32BE(countTable.length, 56); // refcount_table_clusters
  header.writeUInt32BE(4, 96); // refcount_order
  header.writeUInt32BE(header.length, 100); // header_length
  return header;
}
