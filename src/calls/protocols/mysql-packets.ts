/**
 * Reads single packets of MySQL and MariaDB. Sources: "Client/Server Protocol" in the documentation of each. The functions
 * get the range of a packet's payload, and tell the variants of a packet apart by their lengths and not by the
 * capabilities, which a connection that is joined later does not show.
 */
import { find, int32le, latin1, uint16le, uint24le, uint8 } from "../bytes.ts";
import { isSqlVerb } from "../shapes/fold-sql.ts";
import { maskName } from "../shapes/mask-names.ts";

export const HEADER_BYTES = 4;
/** A payload of this length goes on in the next packet. */
export const LONGEST_PAYLOAD_BYTES = 0xff_ff_ff;

export const commands = {
  quit: 0x01,
  useDatabase: 0x02,
  query: 0x03,
  listFields: 0x04,
  statistics: 0x09,
  ping: 0x0e,
  changeUser: 0x11,
  dumpLog: 0x12,
  prepare: 0x16,
  execute: 0x17,
  sendLongData: 0x18,
  closeStatement: 0x19,
  fetch: 0x1c,
  dumpLogByGtid: 0x1e,
  resetConnection: 0x1f,
  executeInBulk: 0xfa,
} as const;

export const markers = { ok: 0x00, localFile: 0xfb, end: 0xfe, error: 0xff } as const;
export const statusFlags = { moreResults: 0x0008, cursorExists: 0x0040, noBackslashEscapes: 0x0200 } as const;
export const capabilities = {
  withDatabase: 0x8,
  compression: 0x20 | 0x400_0000,
  protocol41: 0x200,
  tls: 0x800,
  longAuthentication: 0x20_0000,
} as const;

/** The old EOF packet has this length, and the OK packet that replaces it is longer. */
export const EOF_BYTES = 5;
/** A client that asks for TLS sends only this much of its login. */
export const LOGIN_HEADER_BYTES = 32;
const PROTOCOL_VERSION = 10;

/** A server that refuses a connection sends an error instead of its greeting. Needs the first 8 bytes. */
export function isMysqlGreeting(bytes: Buffer, start: number): boolean {
  if (uint24le(bytes, start) > 1_024 || bytes[start + 3] !== 0) return false;
  const [marker, code] = [bytes[start + 4], uint16le(bytes, start + 5)];
  if (marker === markers.error) return code >= 1_000 && code < 5_000;
  return marker === PROTOCOL_VERSION && /^\d+\./.test(latin1(bytes, start + 5, start + 8));
}

/** Returns whether a TCP segment begins with a command, and consists of packets. */
export function isMysqlCommand(bytes: Buffer, start: number, end: number): boolean {
  let at = start;
  for (; at + HEADER_BYTES < end; at += HEADER_BYTES + uint24le(bytes, at)) if (bytes[at + 3] !== 0) return false;
  const length = uint24le(bytes, start);
  const payload = start + HEADER_BYTES;
  if (at === start || length === 0) return false;
  switch (bytes[payload]) {
    case commands.query:
    case commands.prepare: {
      const stop = Math.min(end, payload + length);
      const textStart = startOfStatement(bytes, payload, stop);
      const text = latin1(bytes, textStart, Math.min(stop, textStart + 64));
      return at >= end && (/^\s*\/\*/.test(text) || isSqlVerb(/^[\s(]*([a-z]+)/i.exec(text)?.[1] ?? ""));
    }
    case commands.execute:
      return at >= end && length >= 10 && end - payload >= 10 && int32le(bytes, payload + 6) === 1;
    case commands.closeStatement:
      return at === end && length === 5;
    case commands.ping:
      return at === end && length === 1;
    default:
      return false;
  }
}

/** The size of a number with a variable length, from its first byte. */
export function sizeOfNumber(bytes: Buffer, at: number): number {
  const first = uint8(bytes, at);
  if (first < 0xfc) return 1;
  return first === 0xfe ? 9 : first - 0xfc + 3;
}

export function numberAt(bytes: Buffer, at: number): number {
  const size = sizeOfNumber(bytes, at);
  if (size === 1) return uint8(bytes, at);
  if (size === 3) return uint16le(bytes, at + 1);
  return size === 4 ? uint24le(bytes, at + 1) : Infinity;
}

/** Reads the status of an OK or EOF packet. */
export function statusOf(bytes: Buffer, start: number, end: number): number {
  let at = start + 3;
  if (bytes[start] === markers.ok || end - start !== EOF_BYTES) {
    at = start + 1 + sizeOfNumber(bytes, start + 1);
    at += sizeOfNumber(bytes, at);
  }
  return at + 2 <= end ? uint16le(bytes, at) : 0;
}

/** These types of parameters have a fixed size. All others, also dates, begin with their length. */
const SIZES_OF_TYPES: ReadonlyMap<number, number> = new Map([
  [0x01, 1],
  [0x02, 2],
  [0x03, 4],
  [0x04, 4],
  [0x05, 8],
  [0x06, 0],
  [0x08, 8],
  [0x09, 4],
  [0x0d, 2],
]);

/**
 * MySQL 8 puts attributes in front of a query: their number, and then the byte 1, which no statement has in that place.
 * Returns `end` if the statement begins beyond it.
 */
export function startOfStatement(bytes: Buffer, start: number, end: number): number {
  let at = start + 1;
  const sets = at + sizeOfNumber(bytes, at);
  if (bytes[start] !== commands.query || sets >= end || bytes[sets] !== 1) return at;
  const count = numberAt(bytes, at);
  const nulls = sets + 1;
  if (count === 0) return nulls;
  at = nulls + Math.ceil(count / 8) + 1;
  const types: number[] = [];
  for (; types.length < count && at < end; at += 2 + sizeOfNumber(bytes, at + 2) + numberAt(bytes, at + 2))
    types.push(uint8(bytes, at));
  for (const [index, type] of types.entries()) {
    const isNull = (uint8(bytes, nulls + (index >> 3)) & (1 << (index & 7))) !== 0;
    if (!isNull && at < end) at += SIZES_OF_TYPES.get(type) ?? sizeOfNumber(bytes, at) + numberAt(bytes, at);
  }
  return Math.min(at, end);
}

/** The name of the database follows the name of the user and the proof of the password. */
export function databaseOfLogin(bytes: Buffer, start: number, end: number): string | undefined {
  const flags = int32le(bytes, start);
  if ((flags & capabilities.withDatabase) === 0) return undefined;
  const proof = find(bytes, 0, start + LOGIN_HEADER_BYTES, end) + 1;
  const isLong = (flags & capabilities.longAuthentication) !== 0;
  const name = isLong ? proof + sizeOfNumber(bytes, proof) + numberAt(bytes, proof) : proof + 1 + uint8(bytes, proof);
  return databaseAt(bytes, name, end);
}

export function databaseAt(bytes: Buffer, start: number, end: number): string | undefined {
  const nameEnd = find(bytes, 0, start, end);
  return nameEnd <= start ? undefined : maskName(bytes.toString("utf8", start, nameEnd));
}
