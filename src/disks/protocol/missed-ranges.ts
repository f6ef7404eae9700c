/** Collects the ranges of one disk that a copy has missed, in bounded memory. This file loads no packages. */
import type { ByteRange } from "#nbd/nbd-client.ts";

export interface MissedRanges {
  add(range: ByteRange): void;
  /** Returns ranges that cover all those that were added, and forgets them. The last one may reach beyond the disk. */
  take(): readonly ByteRange[];
}

const SMALLEST_REGION_BYTES = 2 ** 16;
/** Beyond that, the regions become larger. */
export const MAXIMUM_REGIONS = 4096;

export function createMissedRanges(): MissedRanges {
  let regionBytes = SMALLEST_REGION_BYTES;
  let regions = new Set<number>();
  return {
    add({ offset, length }) {
      while (regions.size + length / regionBytes + 2 > MAXIMUM_REGIONS) {
        regionBytes *= 2;
        regions = new Set(regions.values().map((region) => Math.floor(region / 2)));
      }
      for (let region = Math.floor(offset / regionBytes); region * regionBytes < offset + length; region++)
        regions.add(region);
    },
    take() {
      const ranges = Array.from(regions, (region) => ({ offset: region * regionBytes, length: regionBytes }));
      [regionBytes, regions] = [SMALLEST_REGION_BYTES, new Set()];
      return ranges;
    },
  };
}
