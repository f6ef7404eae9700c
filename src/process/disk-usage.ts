/** Measures what a directory takes on the disk. */
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { forEachConcurrently } from "#base/concurrency.ts";

export interface DiskUsage {
  readonly bytes: number;
  /** Files, directories and links. */
  readonly entries: number;
}

const BLOCK_BYTES = 512;
const CONCURRENT_CALLS = 64;

/**
 * Does not follow links: Node's own recursive `readdir` does, also out of the directory and in circles. Ignores what
 * disappears meanwhile.
 */
export async function measureDiskUsage(directory: string): Promise<DiskUsage> {
  const waiting = [directory];
  let [blocks, entries] = [0, 0];
  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    const parent = next;
    const found = await readdir(parent, { withFileTypes: true }).catch(() => []);
    await forEachConcurrently(found, CONCURRENT_CALLS, async ({ name }) => {
      const facts = await lstat(join(parent, name)).catch(() => undefined);
      blocks += facts?.blocks ?? 0;
    });
    entries += found.length;
    for (const entry of found) if (entry.isDirectory()) waiting.push(join(parent, entry.name));
  }
  return { bytes: blocks * BLOCK_BYTES, entries };
}
