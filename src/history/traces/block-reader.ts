/**
 * Reads blocks for one question, and keeps the last few. The traces of a list are mostly neighbours, and unpacking their
 * block for each of them would take most of its time.
 */
import type { HeadFinder } from "./block.ts";
import type { BlockRow, DayFile } from "./day-file.ts";
import type { Entry } from "./entry.ts";

type ReadBlock<Block, T> = (file: DayFile, block: Block) => T;

export interface BlockReader {
  readonly openHeads: ReadBlock<BlockRow, HeadFinder>;
  readonly readEntries: ReadBlock<BlockRow, readonly Entry[]>;
}

const KEPT_BLOCKS = 8;

export function createBlockReader(): BlockReader {
  return {
    openHeads: keepLast((file, { id }) => file.openHeads(id)),
    readEntries: keepLast((file, row) => file.readEntries(row)),
  };
}

export function keepLast<Block extends { readonly id: number }, T>(read: ReadBlock<Block, T>): ReadBlock<Block, T> {
  const kept = new Map<string, T>();
  return (file, block) => {
    const value = kept.getOrInsertComputed(`${file.database.name} ${block.id}`, () => read(file, block));
    for (const key of kept.keys()) if (kept.size > KEPT_BLOCKS) kept.delete(key);
    return value;
  };
}
