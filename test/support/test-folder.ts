/** Temporary folders for tests. */
import { rmSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

const folders: string[] = [];

process.once("exit", () => {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true });
});

/**
 * The folder is removed when the process ends. An `after` hook would be too early: hooks run in the order in which they
 * were added, so whatever was started later still writes to the folder. If the removal fails, no later hook runs.
 */
export async function createTestFolder(prefix: string): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), prefix));
  folders.push(folder);
  return folder;
}
