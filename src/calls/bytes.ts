/** Reads numbers and texts in a buffer without allocating. Unlike Buffer's methods, these functions never throw. */

export const LINE_FEED = 0x0a;
export const CARRIAGE_RETURN = 0x0d;
export const SPACE = 0x20;

export function uint8(bytes: Buffer, at: number): number {
  return bytes[at] ?? 0;
}

export function uint16be(bytes: Buffer, at: number): number {
  return (uint8(bytes, at) << 8) | uint8(bytes, at + 1);
}

export function uint24be(bytes: Buffer, at: number): number {
  return (uint8(bytes, at) << 16) | uint16be(bytes, at + 1);
}

export function int32be(bytes: Buffer, at: number): number {
  return (uint16be(bytes, at) << 16) | uint16be(bytes, at + 2);
}

export function uint16le(bytes: Buffer, at: number): number {
  return uint8(bytes, at) | (uint8(bytes, at + 1) << 8);
}

export function uint24le(bytes: Buffer, at: number): number {
  return uint16le(bytes, at) | (uint8(bytes, at + 2) << 16);
}

export function int32le(bytes: Buffer, at: number): number {
  return uint16le(bytes, at) | (uint16le(bytes, at + 2) << 16);
}

/** Returns `end` if the byte is not found. Buffer's `indexOf` would search on in the packets that follow. */
export function find(bytes: Buffer, byte: number, start: number, end: number): number {
  let at = start;
  while (at < end && bytes[at] !== byte) at++;
  return Math.min(at, end);
}

export function startsWith(bytes: Buffer, start: number, end: number, text: string): boolean {
  if (end - start < text.length) return false;
  for (let index = 0; index < text.length; index++) if (bytes[start + index] !== text.charCodeAt(index)) return false;
  return true;
}

/** @param text has only small letters, digits, hyphens and colons */
export function startsWithAnyCase(bytes: Buffer, start: number, end: number, text: string): boolean {
  if (end - start < text.length) return false;
  for (let index = 0; index < text.length; index++)
    if ((uint8(bytes, start + index) | 0x20) !== text.charCodeAt(index)) return false;
  return true;
}

export function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

/** Returns -1 unless all bytes are digits, and the number is safe. */
export function decimal(bytes: Buffer, start: number, end: number): number {
  if (start >= end || end - start > 15) return -1;
  let value = 0;
  for (let at = start; at < end; at++) {
    const byte = uint8(bytes, at);
    if (!isDigit(byte)) return -1;
    value = value * 10 + byte - 0x30;
  }
  return value;
}

export function latin1(bytes: Buffer, start: number, end: number): string {
  return bytes.toString("latin1", start, end);
}

/** Buffer's own copies are slices of a pool, so a few bytes would keep the whole pool alive. */
export function copyOf(bytes: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafeSlow(end - start);
  bytes.copy(copy, 0, start, end);
  return copy;
}
