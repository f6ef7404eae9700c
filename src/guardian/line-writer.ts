/**
 * Collects a guest's output into lines, and gives them their time. A serial port delivers a line in pieces, and readers
 * of the log cannot join them across records and gaps.
 */
import { encodeFrame, encodeOutput, MAXIMUM_CONTENT_BYTES } from "#model/log/log-frames.ts";

export interface LineWriter {
  write(block: Buffer): void;
  /** The guest has ended. Readers must not join its last line with the output of the next guest. */
  end(): void;
}

/** A prompt has no line break. It is written when the guest has been silent for this long. */
const SILENCE_MS = 1_000;
/** A progress bar has none either, and is never silent. */
const LONGEST_LINE_MS = 5_000;

export function createLineWriter(append: (frames: Buffer) => void): LineWriter {
  let pending: Buffer = Buffer.alloc(0);
  let firstTimeMs = 0;
  let lastTimeMs = 0;
  let isWithinLine = false;
  let timer: NodeJS.Timeout | undefined;

  function writeFirst(length: number): void {
    clearTimeout(timer);
    if (length === 0) return;
    append(encodeOutput(lastTimeMs, pending.subarray(0, length)));
    // A copy does not keep the whole block in memory.
    pending = Buffer.from(pending.subarray(length));
    firstTimeMs = lastTimeMs;
  }

  const flush = (): void => writeFirst(pending.length);

  return {
    write(block) {
      lastTimeMs = Date.now();
      if (pending.length === 0) firstTimeMs = lastTimeMs;
      pending = Buffer.concat([pending, block]);
      isWithinLine = pending.lastIndexOf("\n") < pending.length - 1;
      writeFirst(pending.lastIndexOf("\n") + 1);
      if (pending.length >= MAXIMUM_CONTENT_BYTES || lastTimeMs - firstTimeMs > LONGEST_LINE_MS) flush();
      if (pending.length > 0) timer = setTimeout(flush, SILENCE_MS).unref();
    },
    end() {
      flush();
      if (isWithinLine) append(encodeFrame("output", lastTimeMs, Buffer.alloc(0)));
      isWithinLine = false;
    },
  };
}
