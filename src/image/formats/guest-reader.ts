/**
 * Reads the content of a disk as the guest will see it: a raw disk directly, a qcow2 disk through its tables. Source:
 * QEMU docs/interop/qcow2.
 */
import type { Transform } from "node:stream";
import { createInflateRaw, createZstdDecompress } from "node:zlib";
import { BlixardError } from "#base/errors.ts";
import type { ReadFileAt } from "./qcow2-extent.ts";

const OFFSET_MASK = 0x00ff_ffff_ffff_fe00n;
const COMPRESSED = 1n << 62n;
const READS_AS_ZEROS = 1n;
const EXTENDED_L2 = 1n << 4n;
const COMPRESSION_TYPE_OFFSET = 104;

/**
 * @param header of a checked qcow2 file; undefined: the disk is raw
 * @returns a reader that returns up to the requested bytes; missing regions are zeros
 */
export function createGuestReader(header: Buffer | undefined, readAt: ReadFileAt): ReadFileAt {
  if (header === undefined) return readAt;
  const clusterBits = header.readUInt32BE(20);
  const clusterBytes = 2 ** clusterBits;
  const tableOffset = Number(header.readBigUInt64BE(40));
  const isVersion3 = header.readUInt32BE(4) >= 3;
  const entryBytes = isVersion3 && (header.readBigUInt64BE(72) & EXTENDED_L2) !== 0n ? 16 : 8;
  const usesZstd =
    isVersion3 && header.readUInt32BE(100) > COMPRESSION_TYPE_OFFSET && header[COMPRESSION_TYPE_OFFSET] === 1;
  const entriesInTable = clusterBytes / entryBytes;

  let table: { readonly offset: number; readonly bytes: Buffer } = { offset: 0, bytes: Buffer.alloc(0) };

  async function readCluster(index: number): Promise<Buffer> {
    const entry = await findEntry(index);
    if ((entry & COMPRESSED) !== 0n) return unpack(entry);
    const offset = Number(entry & OFFSET_MASK);
    if (offset === 0 || (entry & READS_AS_ZEROS) !== 0n) return Buffer.alloc(clusterBytes);
    return padded(await readAt(offset, clusterBytes));
  }

  /** 0 if the cluster does not exist. Neighbouring clusters have the same table. */
  async function findEntry(index: number): Promise<bigint> {
    const offsets = await readAt(tableOffset + Math.floor(index / entriesInTable) * 8, 8);
    const offset = offsets.length < 8 ? 0 : Number(offsets.readBigUInt64BE(0) & OFFSET_MASK);
    if (offset === 0) return 0n;
    if (offset !== table.offset) table = { offset, bytes: await readAt(offset, clusterBytes) };
    const position = (index % entriesInTable) * entryBytes;
    return position + 8 > table.bytes.length ? 0n : table.bytes.readBigUInt64BE(position);
  }

  async function unpack(entry: bigint): Promise<Buffer> {
    // The larger the clusters, the fewer bits are left for the offset.
    const offsetBits = BigInt(62 - (clusterBits - 8));
    const offset = Number(entry & ((1n << offsetBits) - 1n));
    const sectors = Number((entry & (COMPRESSED - 1n)) >> offsetBits) + 1;
    const packed = await readAt(offset, sectors * 512 - (offset % 512));
    return padded(await decodeStart(usesZstd ? createZstdDecompress() : createInflateRaw(), packed, clusterBytes));
  }

  function padded(data: Buffer): Buffer {
    return data.length === clusterBytes ? data : Buffer.concat([data], clusterBytes);
  }

  return async (offset, length) => {
    const first = Math.floor(offset / clusterBytes);
    const last = Math.floor((offset + length - 1) / clusterBytes);
    const clusters: Buffer[] = [];
    for (let index = first; index <= last; index++) clusters.push(await readCluster(index));
    return Buffer.concat(clusters).subarray(offset - first * clusterBytes, offset - first * clusterBytes + length);
  };
}

/** Decompresses only the first bytes. What follows may belong to other clusters or contain no data. */
async function decodeStart(decoder: Transform, packed: Buffer, bytes: number): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let length = 0;
  decoder.end(packed);
  try {
    for await (const piece of decoder as AsyncIterable<Buffer>) {
      pieces.push(piece);
      length += piece.length;
      if (length >= bytes) break;
    }
  } catch (error) {
    if (length > 0) return Buffer.concat(pieces).subarray(0, bytes);
    throw new BlixardError("IMAGE_INVALID", "the disk is a qcow2 image with damaged data", {
      cause: error,
      hint: "Download or copy it again. `qemu-img check FILE` says whether it is whole.",
    });
  }
  return Buffer.concat(pieces).subarray(0, bytes);
}
