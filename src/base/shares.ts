/**
 * The two rules by which projects, users and addresses share something. Neither needs to know how many holders there
 * are, and neither needs a setting for each of them.
 *
 * - What cannot be taken back, such as a slot: `isWithinShare`.
 * - What can be taken back, such as a connection or a trace: the largest holder gives way.
 *
 * A fixed share of a half would let two holders take everything, and a smaller one would waste slots in a cluster with
 * one project.
 */

/**
 * A holder gets one more only while it holds less than is free. So the first one gets half, the next one half of the
 * rest, and the last free one goes to a holder that has none.
 */
export function isWithinShare(held: number, free: number): boolean {
  return held < free;
}

/** Counts who holds how many of a fixed number of slots. */
export interface Shares {
  /**
   * Dispose of the result to release the slot. Undefined: the holder has its share already.
   * @param holders none: it may take every free slot. A group and its member, such as a project and a user: the mean
   * of both counts, so a member leaves room for the others, and the group gets at most two thirds
   */
  take(...holders: readonly string[]): Disposable | undefined;
}

/** @param maximumEach is needed where one project can have many holders, such as VMs */
export function createShares(total: number, maximumEach = total): Shares {
  const counts = new Map<string, number>();
  let free = total;

  function add(holders: readonly string[], change: 1 | -1): void {
    free -= change;
    for (const holder of holders) {
      const count = (counts.get(holder) ?? 0) + change;
      if (count === 0) counts.delete(holder);
      else counts.set(holder, count);
    }
  }

  return {
    take(...holders) {
      const held = holders.reduce((sum, holder) => sum + (counts.get(holder) ?? 0) / holders.length, 0);
      if (held >= maximumEach || !isWithinShare(held, free)) return undefined;
      add(holders, 1);
      let isHeld = true;
      return {
        [Symbol.dispose]() {
          if (isHeld) add(holders, -1);
          isHeld = false;
        },
      };
    },
  };
}

/** The first of those with the largest size. */
export function largestOf<T>(holders: Iterable<T>, sizeOf: (holder: T) => number): T | undefined {
  let largest: T | undefined;
  let largestSize = Number.NEGATIVE_INFINITY;
  for (const holder of holders) {
    const size = sizeOf(holder);
    if (size > largestSize) {
      largest = holder;
      largestSize = size;
    }
  }
  return largest;
}

/** The items of the holder that has most, in their order. */
export function itemsOfLargestHolder<T>(
  items: Iterable<T>,
  holderOf: (item: T) => string,
  sizeOf: (item: T) => number = () => 1,
): readonly T[] {
  const groups = Map.groupBy(items, holderOf).values();
  return largestOf(groups, (group) => group.reduce((sum, item) => sum + sizeOf(item), 0)) ?? [];
}

/** One machine can use every address of an IPv6 network, so the first 64 bits count as one holder. */
export function holderOfAddress(address = ""): string {
  if (!address.includes(":") || address.includes(".")) return address;
  const [head = [], tail = []] = address.split("::").map((part) => (part === "" ? [] : part.split(":")));
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => "0");
  return `${[...head, ...zeros, ...tail].slice(0, 4).join(":")}::/64`;
}
