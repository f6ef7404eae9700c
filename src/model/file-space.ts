/** Says how full a file system is. Pure. */

export interface FileSpace {
  readonly sizeBytes: number;
  readonly usedBytes: number;
  readonly freeBytes?: number | undefined;
  /** Each file and folder takes an inode. Undefined: their number is not limited, or not known. */
  readonly inodes?: number | undefined;
  readonly freeInodes?: number | undefined;
}

export type DiskSpace = FileSpace & { readonly freeBytes: number };

/** The alerts BlixardVmFileSystemFilling and BlixardNodeDiskFilling have the same limit. */
const NEARLY_FULL_PERCENT = 90;

/** The field is optional in the API. */
export function freeBytesOf({ freeBytes, sizeBytes, usedBytes }: FileSpace): number {
  return freeBytes ?? sizeBytes - usedBytes;
}

/** As in `df`, the file system's reserve does not count, so 100 means that programs can write nothing. */
export function usedPercent(space: FileSpace): number {
  return Math.floor((100 * space.usedBytes) / (space.usedBytes + freeBytesOf(space))) || 0;
}

export function usedInodesPercent({ inodes = 0, freeInodes = 0 }: FileSpace): number {
  return Math.floor((100 * (inodes - freeInodes)) / inodes) || 0;
}

/** Many small files use up the inodes while most bytes are still free. */
export function isShortOfInodes(space: FileSpace): boolean {
  return usedInodesPercent(space) >= NEARLY_FULL_PERCENT;
}

export function isNearlyFull(space: FileSpace): boolean {
  return usedPercent(space) >= NEARLY_FULL_PERCENT || isShortOfInodes(space);
}

/** Programs cannot write, or cannot create files. */
export function isFull(space: FileSpace): boolean {
  return freeBytesOf(space) === 0 || usedInodesPercent(space) === 100;
}
