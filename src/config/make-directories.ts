/**
 * Creates a directory that a user has chosen, with its parents. Node's recursive `mkdir` never ends where no directory
 * can be created, as in /proc or below the folder of an automounter.
 */
import { existsSync, mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { systemCodeOf } from "#base/system-error.ts";

/** Existing directories stay as they are. @throws the system's error */
export function makeDirectories(path: string): void {
  if (existsSync(path)) return;
  makeDirectories(dirname(path));
  try {
    mkdirSync(path);
  } catch (error) {
    // Another process has just created it, or we may not see it.
    if (systemCodeOf(error) !== "EEXIST") throw error;
  }
}
