/**
 * Keeps a program's data as a map in a file. The daemon appends one line for each change, so a change costs the same in
 * a large network as in a small one. A program that starts again reads the file, and needs neither the daemon nor the
 * store. The file is not synced, because no program survives a reboot.
 */
import { appendFileSync, closeSync, existsSync, fstatSync, openSync, readFileSync, readSync, statSync } from "node:fs";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { createLineSplitter } from "#process/line-splitter.ts";

export interface Journal<Value> {
  /** They include what an earlier daemon has written. */
  readonly entries: ReadonlyMap<string, Value>;
  /** Undefined deletes the key. */
  set(key: string, value: Value | undefined): void;
  /** Writes what has changed, and returns whether anything has. @throws errors of the file system; call it again */
  flush(): boolean;
}

const SPARE_LINES = 100;
const MAXIMUM_LINE_BYTES = 2 ** 20;

/** Continues the file, if it exists. */
export function openJournal<Value>(path: string): Journal<Value> {
  const values = new Map<string, Value>();
  const written = existsSync(path) ? readFileSync(path) : Buffer.alloc(0);
  for (const [key, value] of parseLines<Value>(written)) put(values, key, value ?? undefined);
  const changed = new Set<string>();
  // Undefined: the last line may be incomplete, so the file must be written again.
  let lineCount: number | undefined;
  const linesOf = (keys: Iterable<string>): string =>
    Array.from(keys, (key) => `${JSON.stringify([key, values.get(key) ?? null])}\n`).join("");

  return {
    entries: values,
    set(key, value) {
      if (JSON.stringify(value) === JSON.stringify(values.get(key))) return;
      put(values, key, value);
      changed.add(key);
    },
    flush() {
      if (changed.size === 0 && lineCount !== undefined) return false;
      const appendedCount = (lineCount ?? Infinity) + changed.size;
      lineCount = undefined;
      if (appendedCount <= 2 * values.size + SPARE_LINES) {
        appendFileSync(path, linesOf(changed));
        lineCount = appendedCount;
      } else {
        // Only the programs of its network can reach the directory.
        replaceVolatileFileSync(path, linesOf(values.keys()), 0o644);
        lineCount = values.size;
      }
      changed.clear();
      return true;
    },
  };
}

/**
 * Only the daemon can write the file, so its content is trusted. `read` reports what was written since its last call,
 * and returns false if the file was deleted.
 */
export function followJournal<Value>(path: string, onChange: (key: string, value: Value | undefined) => void) {
  let keys = new Set<string>();
  // It stays open, so that the next file cannot get the same inode number.
  let file: { readonly descriptor: number; readonly inode: number; position: number } | undefined;

  function read(): boolean {
    const found = statSync(path, { throwIfNoEntry: false });
    if (found === undefined) return false;
    let formerKeys = new Set<string>();
    if (file?.inode !== found.ino) {
      const descriptor = openSync(path, "r");
      if (file !== undefined) closeSync(file.descriptor);
      file = { descriptor, inode: fstatSync(descriptor).ino, position: 0 };
      formerKeys = keys;
      keys = new Set();
    }
    const added = Buffer.alloc(fstatSync(file.descriptor).size - file.position);
    readSync(file.descriptor, added, 0, added.length, file.position);
    file.position += added.lastIndexOf("\n") + 1;
    for (const [key, value] of parseLines<Value>(added)) {
      if (value === null) keys.delete(key);
      else keys.add(key);
      onChange(key, value ?? undefined);
    }
    for (const key of formerKeys.difference(keys)) onChange(key, undefined);
    return true;
  }

  return { read };
}

/** Leaves out lines that are too long, and a last one that is incomplete. Null deletes the key. */
function parseLines<Value>(bytes: Buffer): readonly [key: string, value: Value | null][] {
  const lines: string[] = [];
  createLineSplitter({ maximumBytes: MAXIMUM_LINE_BYTES, onLine: (line) => lines.push(line) }).push(bytes);
  return lines.map((line) => JSON.parse(line) as [string, Value | null]);
}

function put<Value>(values: Map<string, Value>, key: string, value: Value | undefined): void {
  if (value === undefined) values.delete(key);
  else values.set(key, value);
}
