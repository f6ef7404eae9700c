/**
 * The data of a simulated disk is a few blocks, so that the real comparison and the real relay can work on it. Its content
 * is one number, which stands for the guest's last write. Each write changes one block, and puts a checksum of all blocks
 * into it. So a disk that lacks an earlier write, or that mixes two histories, has the content `GARBAGE`.
 */
import { type Block, EMPTY, GARBAGE } from "#runtime/simulated/simulated-host.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";

export interface DiskData {
  readonly blocks: readonly Block[];
  readonly content: number;
}

export interface BlockWrite {
  readonly index: number;
  readonly block: Block;
}

export const BLOCK_BYTES = 4096;
/** Guests write to all blocks but the last one, so no write heals what has rotted there. */
const WRITTEN_BLOCKS = 31;
export const BLOCK_COUNT = WRITTEN_BLOCKS + 1;

const BLANK: Block = { serial: 0, content: EMPTY, checksum: 0 };
export const EMPTY_DATA: DiskData = { blocks: Array.from({ length: BLOCK_COUNT }, () => BLANK), content: EMPTY };

/** Returns the write that gives the disk this content. Garbage stays garbage. */
export function planWrite(data: DiskData, wanted: number): BlockWrite {
  const index = wanted % WRITTEN_BLOCKS;
  const content = data.content === GARBAGE ? GARBAGE : wanted;
  const block = { serial: newestOf(data.blocks).serial + 1, content, checksum: 0 };
  return { index, block: { ...block, checksum: checksumOf(data.blocks.with(index, block)) } };
}

export function withWrite({ blocks: before }: DiskData, { index, block }: BlockWrite): DiskData {
  const blocks = before.with(index, block);
  const newest = newestOf(blocks);
  return { blocks, content: newest.checksum === checksumOf(blocks) ? newest.content : GARBAGE };
}

/** Returns the data after it has changed by itself. */
export function rotted(data: DiskData): DiskData {
  const serial = newestOf(data.blocks).serial;
  return withWrite(data, { index: WRITTEN_BLOCKS, block: { serial, content: GARBAGE, checksum: 0 } });
}

export function dataWith(content: number): DiskData {
  if (content === GARBAGE) return rotted(EMPTY_DATA);
  return content === EMPTY ? EMPTY_DATA : withWrite(EMPTY_DATA, planWrite(EMPTY_DATA, content));
}

export function rangeOfBlock(index: number): ByteRange {
  return { offset: index * BLOCK_BYTES, length: BLOCK_BYTES };
}

export function encodeBlocks(blocks: readonly Block[]): Buffer {
  const bytes = Buffer.alloc(blocks.length * BLOCK_BYTES);
  for (const [index, { serial, content, checksum }] of blocks.entries()) {
    for (const [field, value] of [serial, content, checksum].entries())
      bytes.writeInt32BE(value, index * BLOCK_BYTES + field * 4);
  }
  return bytes;
}

export function decodeBlocks(bytes: Uint8Array): Block[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: bytes.length / BLOCK_BYTES }, (_, index) => {
    const at = index * BLOCK_BYTES;
    return { serial: view.getInt32(at), content: view.getInt32(at + 4), checksum: view.getInt32(at + 8) };
  });
}

function newestOf(blocks: readonly Block[]): Block {
  return blocks.reduce((newest, block) => (block.serial > newest.serial ? block : newest), BLANK);
}

/** Blank blocks have the checksum 0. The factor is the prime of FNV. */
function checksumOf(blocks: readonly Block[]): number {
  const mix = (sum: number, value: number): number => Math.imul(sum ^ value, 0x01000193);
  return blocks.reduce((sum, { serial, content }) => mix(mix(sum, serial), content), 0);
}
