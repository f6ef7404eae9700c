/** Says how full a file system is. Pure. */

export interface FileSpace {
  readonly sizeBytes: number;
  readonly usedBytes: number;
  readonly freeBytes?: number | undefined;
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

export function isNearlyFull(space: FileSpace): boolean {
  return usedPercent(space) >= NEARLY_FULL_PERCENT;
}
