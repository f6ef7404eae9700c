/** Limits how much of a file system a backup, a restore or an export may take. Guests may have their disks on it. */
import { statfs } from "node:fs/promises";

const MAXIMUM_RESERVE_BYTES = 2 ** 30;
const RESERVE_SHARE = 0.05;

/** `reserveBytes` of the free space are for guests alone. Both are 0 if the file system does not report its size. */
export async function readSpace(
  directory: string,
): Promise<{ readonly freeBytes: number; readonly reserveBytes: number }> {
  const { bavail, blocks, bsize } = await statfs(directory);
  return { freeBytes: bavail * bsize, reserveBytes: reserveOf(blocks * bsize) };
}

export function reserveOf(totalBytes: number): number {
  return Math.min(MAXIMUM_RESERVE_BYTES, totalBytes * RESERVE_SHARE);
}
