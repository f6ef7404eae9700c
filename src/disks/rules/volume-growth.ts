/**
 * Decides to which size a volume grows. Pure.
 *
 * The rule compares what is in use with the size that the store has, and not with that of the file system. So a reading
 * from before the last growth does not cause another one.
 */
import { diskSizeLimits } from "#model/vm/vm-disk.ts";

/** A guest reports this about the file system on one of its disks. */
export interface DiskUse {
  readonly name: string;
  readonly usedBytes: number;
  readonly usedInodes: number;
}

export interface GrowthLimits {
  readonly sizeBytes: number;
  readonly maximumBytes: number;
  /** The quota and the nodes allow this much more. */
  readonly roomBytes: number;
}

/** The rest must last until the guest has the new space. The file system itself takes up to an eighth. */
const FULL_SHARE = 0.7;
/** A file system has one inode for this many bytes, so many small files fill it early. */
export const BYTES_PER_INODE = 16 * 1024;
/** Less room than this is not worth sharing. */
const SMALL_ROOM_BYTES = 128 * 2 ** 20;

function neededBytesOf({ usedBytes, usedInodes }: DiskUse): number {
  return Math.max(usedBytes, usedInodes * BYTES_PER_INODE);
}

export function isFilling(use: DiskUse, sizeBytes: number): boolean {
  return neededBytesOf(use) >= FULL_SHARE * sizeBytes;
}

/**
 * The size doubles. But a volume cannot shrink again, and releases and other volumes need room too, so one step takes at
 * most half of that.
 */
export function planGrownSize({ sizeBytes, maximumBytes, roomBytes }: GrowthLimits): number {
  const shareBytes = roomBytes <= SMALL_ROOM_BYTES ? roomBytes : roomBytes / 2;
  const growthBytes = Math.max(0, Math.min(sizeBytes, maximumBytes - sizeBytes, shareBytes));
  return sizeBytes + growthBytes - (growthBytes % diskSizeLimits.multipleOf);
}
