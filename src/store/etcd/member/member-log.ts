/** Log of a member: a file that is rotated once at its limit, and its last lines in memory for error messages. */
import { closeSync, existsSync, fstatSync, openSync, renameSync, writeSync } from "node:fs";
import type { Readable } from "node:stream";
import { unlessThrown } from "#base/errors.ts";

export interface MemberLogOptions {
  readonly path: string;
  /** Maximum size of the file and of its predecessor (`path.1`). Default 4 MiB. */
  readonly maximumBytes?: number;
}

const DEFAULT_MAXIMUM_BYTES = 4 * 1024 * 1024;
/** The stack trace of a panic is long, and its first line is the important one. */
const KEPT_LINES = 400;
const MAXIMUM_LINE_LENGTH = 4096;

/** If the log cannot be written, the store still runs, and lines are kept only in memory. */
export function openMemberLog({ path, maximumBytes = DEFAULT_MAXIMUM_BYTES }: MemberLogOptions) {
  let descriptor = openLog(path);
  let size = descriptor === undefined ? 0 : fstatSync(descriptor).size;
  let lines: string[] = [];
  let partial = "";

  function write(chunk: Buffer): void {
    if (descriptor === undefined) return;
    try {
      if (size + chunk.length > maximumBytes) rotate();
      if (descriptor !== undefined) size += writeSync(descriptor, chunk);
    } catch {
      // If the disk is full, the lines in memory show it.
    }
  }

  function rotate(): void {
    close();
    // Somebody may have deleted it.
    if (existsSync(path)) renameSync(path, `${path}.1`);
    descriptor = openLog(path);
    size = 0;
  }

  /** Its number may belong to another file afterwards. */
  function close(): void {
    const closed = descriptor;
    descriptor = undefined;
    if (closed !== undefined) closeSync(closed);
  }

  function keep(chunk: Buffer): void {
    const complete = (partial + chunk.toString("utf8")).split("\n");
    partial = (complete.pop() ?? "").slice(-MAXIMUM_LINE_LENGTH);
    lines = [...lines, ...complete.map((line) => line.slice(0, MAXIMUM_LINE_LENGTH))].slice(-KEPT_LINES);
  }

  return {
    follow(stream: Readable): void {
      lines = [];
      partial = "";
      stream.on("data", (chunk: Buffer) => {
        write(chunk);
        keep(chunk);
      });
      stream.on("error", () => undefined);
    },
    /** Returns the last lines of the current run, oldest first. */
    lastLines: (): readonly string[] => (partial === "" ? lines : [...lines, partial]),
    close,
  };
}

function openLog(path: string): number | undefined {
  return unlessThrown(() => openSync(path, "a", 0o600));
}
