/**
 * A folder for keys that must outlive the daemon, but must not reach a disk. Usually, the run directory is in memory. In
 * a container it often is not, and the folder is then a link to one in /dev/shm.
 */
import { lstatSync, mkdirSync, mkdtempSync, readlinkSync, rmSync, statfsSync, symlinkSync } from "node:fs";
import { dirname } from "node:path";
import { unlessThrown } from "#base/errors.ts";

const TMPFS_MAGIC = 0x01021994;

export function isInMemory(path: string): boolean {
  return statfsSync(path).type === TMPFS_MAGIC;
}

/** Returns its real path. After a reboot, another user could have made the folder to which an old link leads. */
export function findMemoryFolder(path: string): string | undefined {
  const target = unlessThrown(() => readlinkSync(path)) ?? path;
  const found = unlessThrown(() => lstatSync(target));
  return found?.isDirectory() && found.uid === process.getuid?.() ? target : undefined;
}

/** Returns its real path. */
export function ensureMemoryFolder(path: string): string {
  const found = findMemoryFolder(path);
  if (found !== undefined) return found;
  rmSync(path, { force: true });
  if (isInMemory(dirname(path))) {
    mkdirSync(path, { mode: 0o700 });
    return path;
  }
  const target = mkdtempSync("/dev/shm/blixard-");
  symlinkSync(target, path);
  return target;
}

export function removeMemoryFolder(path: string): void {
  for (const each of new Set([path, findMemoryFolder(path) ?? path])) rmSync(each, { recursive: true, force: true });
}
