/**
 * A set that is always in order, for large tables that change item by item and are read page by page. It consists of
 * small blocks, so that a change moves few items.
 */
export interface SortedItems<T> {
  readonly size: number;
  /** Items in order, from the first that is not less than `start`. Ends the iteration before the next change. */
  from(start?: T): IteratorObject<T>;
}

export interface SortedSet<T> extends SortedItems<T> {
  /** Replaces an equal item. */
  add(item: T): void;
  delete(item: T): void;
}

const MAXIMUM_BLOCK_SIZE = 1024;

/** @param compare negative if `left` comes first, 0 if both are equal */
export function createSortedSet<T>(compare: (left: T, right: T) => number): SortedSet<T> {
  /** None is empty. */
  const blocks: T[][] = [];
  let size = 0;

  /** Index of the first element for which `isBefore` is false. */
  function search<E>(elements: readonly E[], isBefore: (element: E) => boolean): number {
    let low = 0;
    let high = elements.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isBefore(elements[middle] as E)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The first block with an item that is not less than `item`. */
  const blockOf = (item: T): number => search(blocks, (block) => compare(block.at(-1) as T, item) < 0);
  const placeIn = (block: readonly T[], item: T): number => search(block, (other) => compare(other, item) < 0);
  const isAt = (block: readonly T[], index: number, item: T): boolean =>
    index < block.length && compare(block[index] as T, item) === 0;

  return {
    get size() {
      return size;
    },
    add(item) {
      const blockIndex = Math.min(blockOf(item), Math.max(0, blocks.length - 1));
      const block = (blocks[blockIndex] ??= []);
      const index = placeIn(block, item);
      if (isAt(block, index, item)) {
        block[index] = item;
        return;
      }
      block.splice(index, 0, item);
      size++;
      if (block.length > MAXIMUM_BLOCK_SIZE) blocks.splice(blockIndex + 1, 0, block.splice(MAXIMUM_BLOCK_SIZE / 2));
    },
    delete(item) {
      const blockIndex = blockOf(item);
      const block = blocks[blockIndex];
      if (block === undefined) return;
      const index = placeIn(block, item);
      if (!isAt(block, index, item)) return;
      block.splice(index, 1);
      size--;
      if (block.length === 0) blocks.splice(blockIndex, 1);
    },
    *from(start) {
      let blockIndex = start === undefined ? 0 : blockOf(start);
      let index = start === undefined ? 0 : placeIn(blocks[blockIndex] ?? [], start);
      for (; blockIndex < blocks.length; blockIndex++, index = 0) {
        const block = blocks[blockIndex] ?? [];
        for (; index < block.length; index++) yield block[index] as T;
      }
    },
  };
}

/** Compares by code units, because the order must not depend on a locale. */
export function compareStrings(left: string, right: string): number {
  if (left === right) return 0;
  return left < right ? -1 : 1;
}
