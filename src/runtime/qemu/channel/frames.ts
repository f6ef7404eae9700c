/**
 * The bytes on the agent's port. guest/agent/protocol.md describes them, and guest/agent/port.c is the other end.
 * Pure.
 *
 *   frame = type:u16 lane:u16 stream:u32 length:u32 payload trailer:u32     (little-endian)
 */
import { bytesOfName } from "#base/file-names.ts";

export const frameTypes = ["open", "started", "data", "end", "credit", "signal", "resize", "result", "close"] as const;

export interface Frame {
  readonly type: (typeof frameTypes)[number];
  readonly stream: number;
  /** For `data`, `end` and `credit`: 0 is the stream's input, 1 and 2 are its outputs. */
  readonly lane: number;
  readonly payload: Buffer;
}

/** The bytes of a lane that may be on their way. */
export const WINDOW_BYTES = 128 * 1024;
/** The agent widens the window of an input to this size for the content of a file. */
export const WIDE_WINDOW_BYTES = 4 * WINDOW_BYTES;
export const MAXIMUM_DATA_BYTES = 32 * 1024 - 16;
export const MAXIMUM_REQUEST_BYTES = 128 * 1024;
export const MAXIMUM_WORDS = 16 * 1024;
const HEADER_BYTES = 12;
const TRAILER_BYTES = 4;

/** It never appears in a frame of the node, so the guest finds a line at any byte. */
export const LINE_START = '\u001e{"blixard":';

/**
 * The ID begins with 8, so the trailers of the first billion frames end with a byte that no line has. Otherwise, the
 * start of a hello could complete a frame that was cut, and the guest would never answer that hello.
 * @param random 16 bytes
 */
export function sessionIdOf(random: Buffer): string {
  return `8${random.toString("hex").slice(1)}`;
}

/** @param session 32 hexadecimal digits */
export function helloLine(session: string): string {
  return `${LINE_START}1,"type":"hello","id":"${session}"}\n`;
}

/** Works without a session, so the guardian can send it. It has no line break yet. */
export const POWER_OFF_LINE = `${LINE_START}1,"type":"poweroff","id":"node"}`;

/** The trailer of the first frame in each direction. Each further one is higher by 1. */
export function firstTrailerOf(session: string): number {
  return Number.parseInt(session.slice(0, 8), 16);
}

export function encodeFrame({ type, stream, lane, payload }: Frame, trailer: number): Buffer {
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + payload.length + TRAILER_BYTES);
  bytes.writeUInt16LE(frameTypes.indexOf(type) + 1, 0);
  bytes.writeUInt16LE(lane, 2);
  bytes.writeUInt32LE(stream, 4);
  bytes.writeUInt32LE(payload.length, 8);
  payload.copy(bytes, HEADER_BYTES);
  bytes.writeUInt32LE(trailer >>> 0, HEADER_BYTES + payload.length);
  return bytes;
}

/** The frame of the guest that begins the bytes. Its payload shares their memory. */
export function decodeFrame(
  bytes: Buffer,
  trailer: number,
): { readonly frame: Frame; readonly sizeBytes: number } | "incomplete" | "invalid" {
  if (bytes.length < HEADER_BYTES) return "incomplete";
  const type = frameTypes[bytes.readUInt16LE(0) - 1];
  const end = HEADER_BYTES + bytes.readUInt32LE(8);
  if (type === undefined || end > HEADER_BYTES + MAXIMUM_DATA_BYTES) return "invalid";
  if (bytes.length < end + TRAILER_BYTES) return "incomplete";
  if (bytes.readUInt32LE(end) !== trailer >>> 0) return "invalid";
  const payload = bytes.subarray(HEADER_BYTES, end);
  const frame = { type, lane: bytes.readUInt16LE(2), stream: bytes.readUInt32LE(4), payload };
  return { frame, sizeBytes: end + TRAILER_BYTES };
}

/** Returns as much of the data as one frame may carry: at least one byte, and never the start of a line. */
export function firstPieceOf(data: Buffer, maximumBytes: number): Buffer {
  const piece = data.subarray(0, Math.min(maximumBytes, MAXIMUM_DATA_BYTES));
  const line = piece.indexOf(LINE_START);
  return line === -1 ? piece : piece.subarray(0, line + 1);
}

export function encodeNumber(number: number): Buffer {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32LE(number);
  return bytes;
}

/** Each word ends with a zero byte. */
export function encodeWords(words: readonly string[]): Buffer {
  return bytesOfName(`${words.join("\0")}\0`);
}

export function decodeWords(payload: Buffer): readonly string[] {
  return payload.toString().split("\0").slice(0, -1);
}
