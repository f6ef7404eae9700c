/**
 * What a program must know, as a map in a file. The daemon appends one line for each change, so a change costs the same
 * in a large network as in a small one. A program that starts again reads the file, and needs neither the daemon nor
 * the store. The file is not synced, because no program survives a reboot.
 */
import {
  appendFileSync,
  chmodSync,
  closeSync,
  fstatSync,
  openSync,
  readSync,
  renameSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { createLineSplitter } from "#process/line-splitter.ts";

export interface Journal<Value> {
  get(key: string): Value | undefined;
  keys(): readonly string[];
  /** Undefined deletes the key. */
  set(key: string, value: Value | undefined): void;
  /** Writes what has changed, and returns whether anything has. @throws errors of the file system; call it again */
  flush(): boolean;
}

export interface JournalReader {
  /** Reports what was written since the last call. False: the file was deleted. */
  read(): boolean;
}

const SPARE_LINES = 100;
const MAXIMUM_LINE_BYTES = 1 << 20;

/** Continues the file, if it exists. */
export function openJournal<Value>(path: string): Journal<Value> {
  const values = new Map<string, Value>();
  followJournal<Value>(path, (key, value) => put(values, key, value), { isOnce: true }).read();
  const changed = new Set<string>();
  // Undefined: the last line may be incomplete, so the file must be written again.
  let lineCount: number | undefined;
  const linesOf = (keys: Iterable<string>): string =>
    Array.from(keys, (key) => `${JSON.stringify([key, values.get(key) ?? null])}\n`).join("");

  return {
    get: (key) => values.get(key),
    keys: () => [...values.keys()],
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
        writeFileSync(`${path}.new`, linesOf(values.keys()));
        // Only the programs of its network can reach the directory.
        chmodSync(`${path}.new`, 0o644);
        renameSync(`${path}.new`, path);
        lineCount = values.size;
      }
      changed.clear();
      return true;
    },
  };
}

/** Only the daemon can write the file, so its content is trusted. */
export function followJournal<Value>(
  path: string,
  onChange: (key: string, value: Value | undefined) => void,
  { isOnce = false } = {},
): JournalReader {
  const keys = new Set<string>();
  let missingKeys = new Set<string>();
  // It stays open, so that the next file cannot get the same inode number.
  let file: { readonly descriptor: number; readonly inode: number; position: number } | undefined;
  const newSplitter = () => createLineSplitter({ maximumBytes: MAXIMUM_LINE_BYTES, onLine });
  let splitter = newSplitter();

  function onLine(line: string): void {
    const [key, value] = JSON.parse(line) as [string, Value | null];
    missingKeys.delete(key);
    report(key, value ?? undefined);
  }

  function report(key: string, value: Value | undefined): void {
    if (value === undefined) keys.delete(key);
    else keys.add(key);
    onChange(key, value);
  }

  return {
    read() {
      const found = statSync(path, { throwIfNoEntry: false });
      if (found === undefined) return false;
      if (file?.inode !== found.ino) {
        const descriptor = openSync(path, "r");
        if (file !== undefined) closeSync(file.descriptor);
        file = { descriptor, inode: fstatSync(descriptor).ino, position: 0 };
        splitter = newSplitter();
        missingKeys = new Set(keys);
      }
      const added = Buffer.alloc(fstatSync(file.descriptor).size - file.position);
      const length = readSync(file.descriptor, added, 0, added.length, file.position);
      file.position += length;
      splitter.push(added.subarray(0, length));
      for (const key of missingKeys) report(key, undefined);
      missingKeys.clear();
      if (isOnce) closeSync(file.descriptor);
      return true;
    },
  };
}

function put<Value>(values: Map<string, Value>, key: string, value: Value | undefined): void {
  if (value === undefined) values.delete(key);
  else values.set(key, value);
}
