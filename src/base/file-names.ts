/**
 * Names of files are bytes, and need not be UTF-8. As in Python, a text keeps each byte of such a name above 127 as a lone
 * surrogate, so that no two names become one. Messages and system calls need `bytesOfName`.
 */

const FIRST_SURROGATE = 0xdc00;

/** Each part of a path is converted by itself, so a folder has the same text in all paths. */
export function nameOfBytes(bytes: Uint8Array): string {
  const parts = Buffer.from(bytes).toString("latin1").split("/");
  return parts.map(partOf).join("/");
}

function partOf(latin1: string): string {
  const text = Buffer.from(latin1, "latin1").toString();
  if (Buffer.from(text).toString("latin1") === latin1) return text;
  return latin1.replaceAll(/[\x80-\xFF]/g, (byte) =>
    String.fromCodePoint(FIRST_SURROGATE + (byte.codePointAt(0) ?? 0)),
  );
}

export function bytesOfName(name: string): Buffer {
  const pieces = name.split(/([\uDC80-\uDCFF])/u);
  return Buffer.concat(
    pieces.map((piece, index) =>
      index % 2 === 0 ? Buffer.from(piece) : Buffer.of((piece.codePointAt(0) ?? 0) - FIRST_SURROGATE),
    ),
  );
}
