/**
 * Hides the values of a guest's secrets in what it prints or sends. Each of their bytes becomes a star, so offsets and
 * the lengths in a protobuf message stay right. This guards against accidents: a program can always encode a value. Pure.
 */
import type { Steps } from "#base/turns.ts";
import type { SecretValues } from "./vm-secrets.ts";

/** Shorter texts also occur by chance. */
const SHORTEST_PIECE_BYTES = 6;
/** These two limit the time of a search. */
export const LONGEST_PIECE_BYTES = 200;
const MAXIMUM_PIECES = 256;

export class SecretMask {
  readonly #pieces: readonly Buffer[];

  constructor(values: SecretValues = {}) {
    // The first pieces of all values come first, so that a long file does not displace a password.
    const ranked = Object.values(values)
      .flatMap((value) => [...piecesOf(value).take(MAXIMUM_PIECES).toArray().entries()])
      .toSorted(([one], [other]) => one - other);
    const distinct = [...new Set(ranked.map(([, piece]) => piece))];
    this.#pieces = distinct.slice(0, MAXIMUM_PIECES).map((piece) => Buffer.from(piece, "latin1"));
  }

  /** Returns `data` itself if it contains no secret. */
  apply(data: Buffer): Buffer {
    return this.#pieces.reduce((masked, piece) => hide(piece, data, masked), data);
  }

  /** Works like `apply`, for data that is too large for one turn. */
  *applyInSteps(data: Buffer): Steps<Buffer> {
    let masked = data;
    for (const piece of this.#pieces) {
      masked = hide(piece, data, masked);
      yield;
    }
    return masked;
  }

  applyToText(text: string): string {
    return this.apply(Buffer.from(text)).toString();
  }

  /** Returns how many bytes at the end of `data` may be the beginning of a secret. */
  unfinishedBytes(data: Buffer): number {
    for (let length = Math.min(data.length, LONGEST_PIECE_BYTES - 1); length > 0; length--) {
      const at = data.length - length;
      const isBegun = (piece: Buffer): boolean =>
        piece[0] === data[at] && piece.length > length && data.compare(piece, 0, length, at) === 0;
      if (this.#pieces.some(isBegun)) return length;
    }
    return 0;
  }
}

/** Each line is searched by itself, because terminals change line breaks, and loggers indent lines or escape the breaks. */
function* piecesOf(value: Uint8Array): Generator<string, undefined> {
  const text = Buffer.from(value).toString("latin1");
  for (const [line] of text.matchAll(/[^ \t\r\n](?:.*[^ \t\r\n])?/g)) {
    if (line.length < SHORTEST_PIECE_BYTES) continue;
    for (let end = LONGEST_PIECE_BYTES; end < line.length; end += LONGEST_PIECE_BYTES) {
      yield line.slice(end - LONGEST_PIECE_BYTES, end);
    }
    yield line.slice(-LONGEST_PIECE_BYTES);
  }
}

/** It searches the original, because pieces may overlap. The first match copies it. */
function hide(piece: Buffer, original: Buffer, soFar: Buffer): Buffer {
  let masked = soFar;
  for (let at = original.indexOf(piece); at >= 0; at = original.indexOf(piece, at + piece.length)) {
    if (masked === original) masked = Buffer.from(original);
    masked.fill("*", at, at + piece.length);
  }
  return masked;
}
