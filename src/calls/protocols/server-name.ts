/** Reads what TLS leaves in the clear. Sources: RFC 8446, sections 4.1.2 and 5.1, and RFC 6066, section 3. */
import { latin1, uint16be, uint8 } from "../bytes.ts";
import { maskHostName } from "../shapes/mask-names.ts";

export const recordTypes = { changeCipher: 20, alert: 21, handshake: 22, data: 23 } as const;
export const RECORD_HEADER_BYTES = 5;
const LONGEST_RECORD_BYTES = 16_384 + 2_048;
const CLIENT_HELLO = 1;
const SERVER_NAME = 0;

export function isTlsRecord(bytes: Buffer, start: number, end: number): boolean {
  const type = uint8(bytes, start);
  if (end - start < RECORD_HEADER_BYTES || type < recordTypes.changeCipher || type > recordTypes.data) return false;
  return bytes[start + 1] === 3 && uint8(bytes, start + 2) <= 4 && uint16be(bytes, start + 3) <= LONGEST_RECORD_BYTES;
}

/** Returns undefined if the client's first record names no server, or if it is cut before the name. */
export function serverNameOf(record: Buffer): string | undefined {
  if (record[RECORD_HEADER_BYTES] !== CLIENT_HELLO) return undefined;
  // The type, the length, the version and the random number come first.
  let at = RECORD_HEADER_BYTES + 4 + 2 + 32;
  // The session's ID, the ciphers, the methods of compression, and the length of the extensions follow.
  at += 1 + uint8(record, at);
  at += 2 + uint16be(record, at);
  at += 1 + uint8(record, at) + 2;
  while (at + 4 <= record.length && uint16be(record, at) !== SERVER_NAME) at += 4 + uint16be(record, at + 2);
  const end = at + 9 + uint16be(record, at + 7);
  return end > record.length ? undefined : maskHostName(latin1(record, at + 9, end));
}
