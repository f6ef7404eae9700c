/** Reads a file or a folder of the user, which a guest gets at a path. */
import { lstatSync, readdirSync, readFileSync, readlinkSync, type Stats, statSync } from "node:fs";
import { join, posix, resolve } from "node:path";
import { BlixardError, messageOf } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import {
  costOfEntry,
  type FileMount,
  MAXIMUM_MOUNTED_BYTES,
  type MountedEntry,
  PERMISSION_BITS,
  TOO_MUCH_HINT,
} from "#model/vm/vm-files.ts";
import { permissionsOf } from "../local-files.ts";
import { usageError } from "../usage-error.ts";

export const MOUNT_FORM = "SOURCE:PATH[:ro]";

/**
 * The path may begin with the name of a further program and a colon. Links inside a folder stay links, so nothing outside
 * of it is sent.
 * @throws BlixardError USAGE
 */
export function readMount(text: string, directory = "."): FileMount {
  const [, source = "", path = "", access] =
    /^(.+?):((?:[a-z][a-z0-9-]*:)?\/[^:]*)(?::(ro|rw))?$/s.exec(text) ??
    usageError(`"${text}" is not ${MOUNT_FORM}`, "Write it like nginx.conf:/etc/nginx/nginx.conf.");
  const root = resolve(directory, source);
  const entries: MountedEntry[] = [];
  let leftBytes = MAXIMUM_MOUNTED_BYTES;

  function add(name: string, facts: Stats): void {
    const refuseSize = (): never => usageError(`${source} is too large`, TOO_MUCH_HINT);
    if (facts.isFile() && facts.size > leftBytes) refuseSize();
    const entry = readEntry(join(root, name), name, facts);
    if (entry === undefined) usageError(`${join(source, name)} is neither a file nor a folder`, "Leave it out.");
    leftBytes -= costOfEntry(entry);
    if (leftBytes < 0) refuseSize();
    entries.push(entry);
    for (const inner of facts.isDirectory() ? readdirSync(join(root, name)) : []) {
      add(posix.join(name, inner), lstatSync(join(root, name, inner)));
    }
  }

  try {
    add("", statSync(root));
  } catch (error) {
    if (error instanceof BlixardError) throw error;
    if (systemCodeOf(error) === "ENOENT" && entries.length === 0)
      usageError(`there is no file or folder ${source}`, "Check the path. For data, use a volume.");
    usageError(`${source} cannot be read: ${messageOf(error)}`, "Check its permissions.");
  }
  return { path, readOnly: access === "ro", entries };
}

function readEntry(path: string, name: string, facts: Stats): MountedEntry | undefined {
  const mode = permissionsOf(facts);
  if (facts.isDirectory()) return { name, kind: "folder", mode, content: "" };
  if (facts.isFile()) return { name, kind: "file", mode, content: readFileSync(path, "base64") };
  if (!facts.isSymbolicLink()) return undefined;
  return { name, kind: "link", mode: PERMISSION_BITS, content: readlinkSync(path, "buffer").toString("base64") };
}
