/** Measures what a directory takes on the disk. */
import { lstat } from "node:fs/promises";
import { forEachConcurrently } from "#base/concurrency.ts";
import { ForeignFolder } from "./foreign-folder.ts";

const BLOCK_BYTES = 512;
const CONCURRENT_CALLS = 64;
/** Each level holds a descriptor. */
const MAXIMUM_DEPTH = 256;

/** Does not follow links. Ignores what disappears meanwhile. */
export async function measureDiskUsage(directory: string): Promise<{ readonly bytes: number }> {
  let blocks = 0;

  async function measure(opening: Promise<ForeignFolder>, depth: number): Promise<void> {
    await using folder = await opening.catch(() => undefined);
    if (folder === undefined) return;
    const names = await folder.list().catch(() => []);
    const below = new Set<string>();
    await forEachConcurrently(names, CONCURRENT_CALLS, async (name) => {
      const facts = await folder.at(name, (path) => lstat(path)).catch(() => undefined);
      blocks += facts?.blocks ?? 0;
      if (facts?.isDirectory() === true) below.add(name);
    });
    for (const name of depth < MAXIMUM_DEPTH ? below : []) await measure(folder.openFolder(name), depth + 1);
  }

  await measure(ForeignFolder.open(directory), 0);
  return { bytes: blocks * BLOCK_BYTES };
}
