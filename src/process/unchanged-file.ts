/**
 * Detects writes to a file that is too large to be read before each use, such as the memory of a saved guest. A guest
 * that continued with damaged memory would hang, or compute wrong results.
 */
import type { Stats } from "node:fs";
import type { FileHandle } from "node:fs/promises";

/** Every write replaces this modification time with the current time. */
const UNCHANGED_TIME_MS = 0;

/** Call it after the last write, and sync the file afterwards. */
export async function markUnchanged(file: FileHandle): Promise<void> {
  await file.utimes((await file.stat()).atime, new Date(UNCHANGED_TIME_MS));
}

/** Returns whether nothing has written to the file since `markUnchanged`. */
export function isUnchanged({ mtimeMs }: Stats): boolean {
  return mtimeMs === UNCHANGED_TIME_MS;
}
