/**
 * Splits a byte stream into lines, for protocols between processes. Lines above the limit are dropped and counted, so
 * they need no memory and do not affect the lines after them.
 */
import type { Readable } from "node:stream";

export interface LineSplitterOptions {
  readonly maximumBytes: number;
  /** Gets each line without the newline. Empty lines are omitted. */
  readonly onLine: (line: string) => void;
  /** Called once for each dropped line. */
  readonly onTooLong?: () => void;
}

const LINE_FEED = 0x0a;

export function readLines(stream: Readable, maximumBytes: number, onLine: (line: string) => void): void {
  stream.on("data", createLineSplitter({ maximumBytes, onLine }).push);
}

export function createLineSplitter(options: LineSplitterOptions): { push(chunk: Buffer): void } {
  let parts: Buffer[] = [];
  let bytes = 0;
  let dropping = false;

  function keep(part: Buffer): void {
    if (dropping) return;
    bytes += part.length;
    if (bytes > options.maximumBytes) {
      dropping = true;
      parts = [];
      options.onTooLong?.();
    } else if (part.length > 0) {
      parts.push(part);
    }
  }

  function endLine(): void {
    const line = dropping ? "" : Buffer.concat(parts).toString("utf8");
    parts = [];
    bytes = 0;
    dropping = false;
    if (line !== "") options.onLine(line);
  }

  return {
    push(chunk) {
      let start = 0;
      for (;;) {
        const end = chunk.indexOf(LINE_FEED, start);
        keep(end === -1 ? chunk.subarray(start) : chunk.subarray(start, end));
        if (end === -1) return;
        endLine();
        start = end + 1;
      }
    },
  };
}
