/** Reads the frames of one part of a VM's log, in either direction. A frame may lie in several files, but in no gap. */
import { joinFrames } from "#model/log/log-entries.ts";
import { isAllBefore, type LogFrame, MAXIMUM_FRAME_BYTES, parseFrames } from "#model/log/log-frames.ts";
import type { LogFile } from "#model/vm/vm-log.ts";
import type { LogFiles } from "#runtime/log-files.ts";

export interface StoredPart {
  readonly logFiles: LogFiles;
  readonly vmId: string;
  /** They have the same epoch, and are in order. */
  readonly files: readonly LogFile[];
}

const BLOCK_BYTES = 2 * MAXIMUM_FRAME_BYTES;

async function* framesAfter(part: StoredPart, offset: number): AsyncGenerator<LogFrame, undefined> {
  for (const range of rangesOf(part)) {
    for (let start = Math.max(offset, range.start); start < range.end;) {
      const end = Math.min(start + BLOCK_BYTES, range.end);
      const frames = await framesIn(part, start, end);
      yield* frames;
      start = end === range.end ? end : (frames.at(-1)?.endOffset ?? end - MAXIMUM_FRAME_BYTES);
    }
  }
}

/** The newest comes first. */
export async function* framesBefore(part: StoredPart, offset: number): AsyncGenerator<LogFrame, undefined> {
  for (const range of rangesOf(part).toReversed()) {
    for (let end = Math.min(offset, range.end); end > range.start;) {
      const start = Math.max(end - BLOCK_BYTES, range.start);
      const frames = await framesIn(part, start, end);
      yield* frames.toReversed();
      end = start === range.start ? start : (frames[0]?.offset ?? start + MAXIMUM_FRAME_BYTES);
    }
  }
}

/** Reads from the offset in one direction, and joins the frames that have the pieces of one line. */
export async function* wholeLines(part: StoredPart, offset: number, isBackward: boolean): AsyncGenerator<LogFrame> {
  let held: LogFrame | undefined;
  for await (const frame of (isBackward ? framesBefore : framesAfter)(part, offset)) {
    const joined = held && (isBackward ? joinFrames(frame, held) : joinFrames(held, frame));
    if (held !== undefined && joined === undefined) yield held;
    held = joined ?? frame;
  }
  if (held !== undefined) yield held;
}

/** Returns an offset before which all frames are older than this time. It is the last one, unless a clock was set back. */
export async function findTime(part: StoredPart, timeMs: number): Promise<number> {
  let low = 0;
  for (let high = lengthOf(part); high - low > BLOCK_BYTES;) {
    const middle = Math.floor((low + high) / 2);
    const { value: frame } = await framesAfter(part, middle).next();
    if (frame !== undefined && isAllBefore(frame, timeMs)) low = frame.endOffset;
    else high = middle;
  }
  for await (const frame of framesAfter(part, low)) {
    if (!isAllBefore(frame, timeMs)) break;
    low = frame.endOffset;
  }
  return low;
}

export function lengthOf(part: StoredPart): number {
  return rangesOf(part).at(-1)?.end ?? 0;
}

/** Returns the stretches without a gap. */
function rangesOf({ files }: StoredPart) {
  const ranges: { readonly start: number; end: number }[] = [];
  for (const { offset, sizeBytes } of files) {
    const last = ranges.at(-1);
    if (last !== undefined && offset <= last.end) last.end = Math.max(last.end, offset + sizeBytes);
    else ranges.push({ start: offset, end: offset + sizeBytes });
  }
  return ranges;
}

/** A file that was rotated away meanwhile leaves zeros, in which no frame begins. */
async function framesIn({ logFiles, vmId, files }: StoredPart, start: number, end: number): Promise<LogFrame[]> {
  const block = Buffer.alloc(end - start);
  for (const { name, offset, sizeBytes } of files) {
    const from = Math.max(start, offset);
    const length = Math.min(end, offset + sizeBytes) - from;
    if (length > 0) block.set(await logFiles.read(vmId, name, from - offset, length), from - start);
  }
  return parseFrames(block, start);
}
