/**
 * The format of a VM's log. It is a sequence of frames, each with the time at which the node wrote it. Pure.
 *
 *   START kind time space content END      kind: `o` for whole lines of output, `r` for one OTLP record
 *
 * The two marks are escaped in the content. So a guest cannot forge a frame, and a reader can begin anywhere and go in
 * both directions without an index. A frame that has lost a part is ignored.
 *
 * A time begins with a zero if an earlier frame has a later time, as after a clock was set back. A search by time may
 * stop only at the other frames.
 */

export interface LogFrame {
  readonly kind: "output" | "record";
  readonly timeMs: number;
  /** An earlier frame has a later time. */
  readonly isSetBack: boolean;
  /** `contentOf` reads it. */
  readonly escaped: Buffer;
  readonly offset: number;
  readonly endOffset: number;
}

/** A longer line takes several frames, and a longer record is cut. */
export const MAXIMUM_CONTENT_BYTES = 16 * 1024;
export const MAXIMUM_FRAME_BYTES = 2 * MAXIMUM_CONTENT_BYTES + 32;
/** A page of a search has whole frames, so a frame must not have very many lines. */
const USUAL_CONTENT_BYTES = 2 * 1024;

const ESCAPE = 0x1d;
const START = 0x1e;
const END = 0x1f;
const ESCAPED_BIT = 0x40;
const NEWLINE = 0x0a;
const HEAD = /^([or])(\d{1,15}) /;
const HEAD_BYTES = 17;
const BEFORE_TIME = new RegExp(`${String.fromCodePoint(START)}[or]`, "g");

export function encodeFrame(kind: LogFrame["kind"], timeMs: number, content: Buffer): Buffer {
  const head = Buffer.from(`${String.fromCodePoint(START)}${kind[0]}${Math.max(0, Math.floor(timeMs))} `);
  return Buffer.concat([head, escape(content), Buffer.of(END)]);
}

/** Frames end at line breaks wherever that is possible. */
export function encodeOutput(timeMs: number, output: Buffer): Buffer {
  const frames: Buffer[] = [];
  for (let rest = output; rest.length > 0;) {
    const length = Math.min(rest.indexOf(NEWLINE, USUAL_CONTENT_BYTES) + 1 || rest.length, longestContentOf(rest));
    frames.push(encodeFrame("output", timeMs, rest.subarray(0, length)));
    rest = rest.subarray(length);
  }
  return Buffer.concat(frames);
}

function longestContentOf(output: Buffer): number {
  if (output.length <= MAXIMUM_CONTENT_BYTES) return output.length;
  return output.lastIndexOf(NEWLINE, MAXIMUM_CONTENT_BYTES - 1) + 1 || MAXIMUM_CONTENT_BYTES;
}

export function encodeRecords(timeMs: number, records: readonly string[]): Buffer {
  return Buffer.concat(records.map((record) => encodeFrame("record", timeMs, Buffer.from(record))));
}

/**
 * Returns a function through which all that is added to one log must pass. The frames of one call have the same time.
 * @param latestTimeMs of the frames that the log has already
 */
export function createSetBackMarker(latestTimeMs = 0): (frames: Buffer) => Buffer {
  return (frames) => {
    const timeMs = Number(headAt(frames, 0)[2] ?? latestTimeMs);
    if (timeMs < latestTimeMs) return Buffer.from(frames.toString("latin1").replace(BEFORE_TIME, "$&0"), "latin1");
    latestTimeMs = timeMs;
    return frames;
  };
}

/** Returns the latest time in a log, or 0. It usually needs only the newest frame. */
export async function findLatestTimeMs(newestFirst: AsyncIterable<LogFrame>): Promise<number> {
  let latestTimeMs = 0;
  for await (const { timeMs, isSetBack } of newestFirst) {
    latestTimeMs = Math.max(latestTimeMs, timeMs);
    if (!isSetBack) break;
  }
  return latestTimeMs;
}

/** Returns whether this frame and all before it are older than the time. */
export function isAllBefore(frame: LogFrame, timeMs: number): boolean {
  return frame.timeMs < timeMs && !frame.isSetBack;
}

function headAt(piece: Buffer, start: number): readonly string[] {
  return HEAD.exec(piece.toString("latin1", start + 1, start + 1 + HEAD_BYTES)) ?? [];
}

/** Returns the whole frames in a piece of a log that begins at `offset`. */
export function parseFrames(piece: Buffer, offset = 0): LogFrame[] {
  const frames: LogFrame[] = [];
  for (let first = piece.indexOf(START); first !== -1;) {
    const end = piece.indexOf(END, first);
    if (end === -1) break;
    const start = piece.lastIndexOf(START, end);
    const [head, kind, time = ""] = headAt(piece, start);
    if (head !== undefined) {
      frames.push({
        kind: kind === "o" ? "output" : "record",
        timeMs: Number(time),
        isSetBack: time.length > 1 && time.startsWith("0"),
        escaped: piece.subarray(start + 1 + head.length, end),
        offset: offset + start,
        endOffset: offset + end + 1,
      });
    }
    first = piece.indexOf(START, end);
  }
  return frames;
}

/** Returns exactly the bytes that the guest has written to its console. */
export function outputOf(frames: readonly LogFrame[]): Buffer {
  return Buffer.concat(frames.filter(({ kind }) => kind === "output").map(contentOf));
}

export function contentOf({ escaped }: LogFrame): Buffer {
  if (!escaped.includes(ESCAPE)) return escaped;
  const content = Buffer.alloc(escaped.length);
  let length = 0;
  for (let at = 0; at < escaped.length; at++) {
    const byte = escaped[at] ?? 0;
    content[length++] = byte === ESCAPE ? (escaped[++at] ?? 0) ^ ESCAPED_BIT : byte;
  }
  return content.subarray(0, length);
}

function escape(content: Buffer): Buffer {
  if (![ESCAPE, START, END].some((mark) => content.includes(mark))) return content;
  const escaped = Buffer.alloc(2 * content.length);
  let length = 0;
  for (const byte of content) {
    const isMark = byte >= ESCAPE && byte <= END;
    if (isMark) escaped[length++] = ESCAPE;
    escaped[length++] = isMark ? byte ^ ESCAPED_BIT : byte;
  }
  return escaped.subarray(0, length);
}
