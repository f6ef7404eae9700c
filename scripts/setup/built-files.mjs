import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

/**
 * No build writes an empty file, but a power failure soon after it can leave one.
 * @param {string} folder
 */
export function hasEmptyFile(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true }).some(
    (entry) => entry.isFile() && statSync(join(entry.parentPath, entry.name)).size === 0,
  );
}
