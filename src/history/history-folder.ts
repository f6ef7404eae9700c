/** Where the history has its files: in a folder, or in memory for the simulator and for tests. */
import { existsSync, mkdirSync, readdirSync, rmSync, statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { reserveOf } from "#process/free-space.ts";

export interface HistoryFolder {
  list(): readonly string[];
  /** Ask only for a file that was listed or opened. */
  has(name: string): boolean;
  /** Returns the location at which SQLite opens this file. */
  locate(name: string): string;
  remove(name: string): void;
  sizeBytes(): number;
  /** `reserveBytes` of the free space are for guests and the store. */
  space(): { readonly freeBytes: number; readonly reserveBytes: number };
}

const UNLIMITED = { freeBytes: Infinity, reserveBytes: 0 };

export const memoryFolder: HistoryFolder = {
  list: () => [],
  has: () => true,
  locate: () => ":memory:",
  remove: () => undefined,
  sizeBytes: () => 0,
  space: () => UNLIMITED,
};

export function createDiskFolder(path: string): HistoryFolder {
  /** An operator who needs room may delete the folder at any time. */
  function ensure(): string {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    return path;
  }

  return {
    list: () => readdirSync(ensure()),
    has: (name) => existsSync(join(path, name)),
    locate: (name) => join(ensure(), name),
    remove(name) {
      // SQLite would apply a log that is left over to the next file with this name.
      for (const suffix of ["-wal", "-journal", ""]) rmSync(join(path, name + suffix), { force: true });
    },
    sizeBytes: () =>
      readdirSync(ensure()).reduce(
        (sum, name) => sum + (statSync(join(path, name), { throwIfNoEntry: false })?.size ?? 0),
        0,
      ),
    space() {
      const { bavail, blocks, bsize } = statfsSync(ensure());
      // Some file systems report no size.
      return blocks === 0 ? UNLIMITED : { freeBytes: bavail * bsize, reserveBytes: reserveOf(blocks * bsize) };
    },
  };
}
