/** Log of a member: a file that is rotated once at its limit, and its last lines in memory for error messages. */
import type { Readable } from "node:stream";
import { openLogFile } from "#process/log-file.ts";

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
  const file = openLogFile(path, maximumBytes);
  let lines: string[] = [];
  let partial = "";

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
        file.append(chunk);
        keep(chunk);
      });
      stream.on("error", () => undefined);
    },
    /** Returns the last lines of the current run, oldest first. */
    lastLines: (): readonly string[] => (partial === "" ? lines : [...lines, partial]),
    flushed: () => file.flushed(),
  };
}
