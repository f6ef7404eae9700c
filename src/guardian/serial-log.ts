/**
 * Serial log of a VM on disk, in segments. A segment's name contains the offset of its first byte in the VM's whole
 * log (`serial-0.log`, `serial-8388608.log`). Readers need no index, and a gap between segments is output that was
 * rotated away or could not be written. The last segment is empty if the log ends with such a gap.
 *
 * The guardian writes, even without a daemon; the daemon reads. The log never exceeds `capacityBytes`.
 */
import { constants, type FileHandle, open, readdir, stat, unlink } from "node:fs/promises";
import { join } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import { type LogFrame, MAXIMUM_FRAME_BYTES, outputOf, parseFrames } from "#model/log/log-frames.ts";

export interface SerialLogLimits {
  /** Maximum size of all segments together. */
  readonly capacityBytes: number;
  /** Size at which a segment is closed. At most half of the capacity. */
  readonly segmentBytes: number;
}

/** A log has two segments. */
export function serialLogLimitsOf(capacityBytes: number): SerialLogLimits {
  return { capacityBytes, segmentBytes: Math.floor(capacityBytes / 2) };
}

export const serialLogLimits = serialLogLimitsOf(16 * 1024 * 1024);

export interface Segment {
  readonly path: string;
  readonly startOffset: number;
  readonly sizeBytes: number;
}

const SEGMENT_NAME = /^serial-(\d{1,15})\.log$/;
// Segments can be small after failed writes, so their number is limited too.
const MAXIMUM_SEGMENTS = 8;
const READ_BYTES = 64 * 1024;

/** Segments of a folder in order. Empty if it does not exist. */
export async function listSegments(dir: string): Promise<Segment[]> {
  const names = (await unlessMissing(readdir(dir))) ?? [];
  const segments: Segment[] = [];
  for (const name of names) {
    const match = SEGMENT_NAME.exec(name);
    if (match === null) continue;
    const path = join(dir, name);
    const found = await stat(path).catch(() => undefined);
    if (found !== undefined) segments.push({ path, startOffset: Number(match[1]), sizeBytes: found.size });
  }
  return segments.toSorted((left, right) => left.startOffset - right.startOffset);
}

/** Offset of the next byte. */
export function endOffsetOf(segments: readonly Segment[]): number {
  const last = segments.at(-1);
  return last === undefined ? 0 : last.startOffset + last.sizeBytes;
}

/**
 * Reads the stored bytes from `from` up to `to`. Offsets show gaps. Segments that are removed meanwhile are skipped.
 */
export async function* readSerialLog(
  dir: string,
  from: number,
  to: number,
): AsyncGenerator<{ readonly offset: number; readonly data: Buffer }> {
  for (const segment of await listSegments(dir)) {
    await using file = await open(segment.path, "r").catch(() => undefined);
    if (file === undefined) continue;
    let offset = Math.max(from, segment.startOffset);
    while (offset < to) {
      const wanted = Math.min(READ_BYTES, to - offset);
      const { bytesRead, buffer } = await file.read(Buffer.alloc(wanted), 0, wanted, offset - segment.startOffset);
      if (bytesRead === 0) break;
      yield { offset, data: buffer.subarray(0, bytesRead) };
      offset += bytesRead;
    }
  }
}

/** The newest comes first. Offsets are not exact before a gap. */
export async function* readFramesBackwards(dir: string): AsyncGenerator<LogFrame> {
  const segments = await listSegments(dir);
  const firstOffset = segments[0]?.startOffset ?? 0;
  for (let end = endOffsetOf(segments); end > firstOffset;) {
    const start = Math.max(firstOffset, end - 2 * MAXIMUM_FRAME_BYTES);
    const pieces = await Array.fromAsync(readSerialLog(dir, start, end));
    const frames = parseFrames(Buffer.concat(pieces.map(({ data }) => data)), start);
    yield* frames.toReversed();
    // The next block has the frame that this one has cut, and it skips a gap at once.
    const next = frames[0]?.offset ?? start + MAXIMUM_FRAME_BYTES;
    end = start === firstOffset ? start : endOfStored(segments, next);
  }
}

/** Returns where the stored bytes before this offset end. */
function endOfStored(segments: readonly Segment[], offset: number): number {
  return Math.min(offset, endOffsetOf(segments.filter(({ startOffset }) => startOffset < offset)));
}

const TAIL_BYTES = 4 * 1024;

/** The last stored output, at most 4 KiB. */
export async function readSerialTail(dir: string): Promise<string> {
  const end = endOffsetOf(await listSegments(dir));
  const pieces = await Array.fromAsync(readSerialLog(dir, Math.max(0, end - READ_BYTES), end));
  const frames = parseFrames(Buffer.concat(pieces.map(({ data }) => data)));
  return outputOf(frames).subarray(-TAIL_BYTES).toString("utf8");
}

export interface SerialLogWriter {
  /** Offset after the last received byte, whether it was written or not. */
  readonly endOffset: number;
  /** Output that cannot be written leaves a gap. Only one call at a time. */
  append(chunk: Buffer): Promise<void>;
  /** They apply from the next output on. */
  setLimits(limits: SerialLogLimits): void;
  close(): Promise<void>;
}

/**
 * Continues after the existing segments.
 * @param onLost gets the size of each piece that could not be written
 */
export async function openSerialLog(
  dir: string,
  firstLimits: SerialLogLimits,
  onLost?: (bytes: number) => void,
): Promise<SerialLogWriter> {
  let limits = firstLimits;
  const segments = await listSegments(dir);
  let endOffset = endOffsetOf(segments);
  const pathOf = (offset: number): string => join(dir, `serial-${offset}.log`);
  let file: FileHandle | undefined;
  const last = segments.at(-1);
  /** The current segment begins here. It is undefined if the last one was closed, or output was lost after it. */
  let startOffset = last?.startOffset;

  async function openSegment(): Promise<FileHandle> {
    // A segment that was removed meanwhile must not be created again, because its offsets would be wrong.
    if (startOffset !== undefined) return open(pathOf(startOffset), constants.O_WRONLY | constants.O_APPEND);
    await makeRoom();
    const created = await open(pathOf(endOffset), "a", 0o600);
    startOffset = endOffset;
    return created;
  }

  /** Before a new segment is started, there must be space for a full one. */
  async function makeRoom(): Promise<void> {
    const all = await listSegments(dir);
    // Each failed write leaves an empty segment. Those must not push the output out.
    for (const { path, sizeBytes } of all) if (sizeBytes === 0) await unlink(path);
    const segments = all.filter(({ sizeBytes }) => sizeBytes > 0);
    let kept = segments.reduce((sum, segment) => sum + segment.sizeBytes, 0);
    while (segments.length >= MAXIMUM_SEGMENTS || kept > limits.capacityBytes - limits.segmentBytes) {
      const oldest = segments.shift();
      if (oldest === undefined) return;
      kept -= oldest.sizeBytes;
      await unlink(oldest.path);
    }
  }

  async function closeSegment(): Promise<void> {
    const closing = file;
    file = undefined;
    await closing?.close().catch(() => {});
  }

  /** Writes as much as fits into the segment and returns the rest. */
  async function writeSome(rest: Buffer): Promise<Buffer> {
    if (endOffset - (startOffset ?? endOffset) >= limits.segmentBytes) {
      // An earlier guest has filled it, or the limit was lowered.
      startOffset = undefined;
      await closeSegment();
    }
    const roomBytes = limits.segmentBytes - (endOffset - (startOffset ?? endOffset));
    const piece = rest.subarray(0, roomBytes);
    let isLost = false;
    try {
      file ??= await openSegment();
      await file.writeFile(piece);
      if (piece.length === roomBytes) startOffset = undefined;
    } catch {
      // The disk is full or broken. Later output starts a new segment, so that offsets stay correct.
      isLost = true;
      onLost?.(piece.length);
      startOffset = undefined;
    }
    endOffset += piece.length;
    if (startOffset === undefined) await closeSegment();
    // A full disk usually still takes an empty file, whose name tells readers how much is lost.
    if (isLost) file = await openSegment().catch(() => undefined);
    return rest.subarray(piece.length);
  }

  return {
    get endOffset() {
      return endOffset;
    },
    async append(chunk) {
      let rest = chunk;
      while (rest.length > 0) rest = await writeSome(rest);
    },
    setLimits: (given) => void (limits = given),
    close: closeSegment,
  };
}
