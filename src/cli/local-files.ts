/** Hides how the user's system treats files. Guests always have Linux, but the command also runs on macOS and Windows. */
import type { Stats } from "node:fs";
import { ForeignFolder } from "#process/foreign-folder.ts";
import { type CheckedFolder, PathFolder } from "#process/path-folder.ts";

const PERMISSIONS = 0o777;
/** Docker gives this mode to the files of Windows too, so that folders can be entered and scripts can run. */
const MODE_ON_WINDOWS = 0o755;

/** No link inside this folder is followed. */
export function openLocalFolder(root: string): Promise<CheckedFolder> {
  return process.platform === "linux" ? ForeignFolder.open(root) : PathFolder.open(root);
}

/** Returns the permissions that a copy in a guest gets. */
export function permissionsOf({ mode }: Stats): number {
  return process.platform === "win32" ? MODE_ON_WINDOWS : mode & PERMISSIONS;
}

/** Returns a local path with slashes between its parts, as a guest writes them. */
export function withSlashes(path: string): string {
  return process.platform === "win32" ? path.replaceAll("\\", "/") : path;
}
