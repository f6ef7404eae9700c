/**
 * Hides the values of a guest's secrets in what it prints or sends. Each of their bytes becomes a star, so offsets and
 * the lengths in a protobuf message stay right. This guards against accidents: a program can always encode a value. Pure.
 */
import type { Steps } from "#base/turns.ts";
import { PieceSearch } from "./piece-search.ts";
import type { SecretValues } from "./vm-secrets.ts";

/** Shorter texts also occur by chance. */
const SHORTEST_PIECE_BYTES = 6;
/** These two limit the memory of a search. */
export const LONGEST_PIECE_BYTES = 200;
const MAXIMUM_PIECES = 256;
const STEP_BYTES = 64 * 1024;

export class SecretMask {
  readonly #search: PieceSearch | undefined;

  constructor(values: SecretValues = {}) {
    // The first pieces of all values come first, so that a long file does not displace a password.
    const ranked = Object.values(values)
      .flatMap((value) => [...piecesOf(value).take(MAXIMUM_PIECES).toArray().entries()])
      .toSorted(([one], [other]) => one - other);
    const distinct = [...new Set(ranked.map(([, piece]) => piece))];
    const pieces = distinct.slice(0, MAXIMUM_PIECES).map((piece) => Buffer.from(piece, "latin1"));
    this.#search = pieces.length === 0 ? undefined : new PieceSearch(pieces);
  }

  apply(data: Buffer): Buffer {
    return this.#search === undefined ? data : hide(this.#search, data, Buffer.from(data));
  }

  /** Works like `apply`, for data that is too large for one turn. */
  *applyInSteps(data: Buffer): Steps<Buffer> {
    if (this.#search === undefined) return data;
    const masked = Buffer.from(data);
    for (let at = 0; at < data.length; at += STEP_BYTES) {
      hide(this.#search, data.subarray(at, at + STEP_BYTES + LONGEST_PIECE_BYTES), masked.subarray(at));
      yield;
    }
    return masked;
  }

  applyToText(text: string): string {
    return this.apply(Buffer.from(text)).toString();
  }

  /** Returns how many bytes at the end of `data` may be the beginning of a secret. */
  unfinishedBytes(data: Buffer): number {
    const search = this.#search;
    if (search === undefined) return 0;
    const last = data.subarray(-LONGEST_PIECE_BYTES).reduce((state, byte) => search.next(state, byte), 0);
    return search.begunBytes[last] ?? 0;
  }
}

/** Each line is searched by itself, because terminals change line breaks, and loggers indent lines or escape the breaks. */
function* piecesOf(value: Uint8Array): Generator<string, undefined> {
  const text = Buffer.from(value).toString("latin1");
  const inJson = text.replaceAll(/["\\]/g, "\\$&");
  for (const [line] of `${text}\n${inJson}`.matchAll(/[^ \t\r\n](?:.*[^ \t\r\n])?/g)) {
    if (line.length < SHORTEST_PIECE_BYTES) continue;
    for (let end = LONGEST_PIECE_BYTES; end < line.length; end += LONGEST_PIECE_BYTES) {
      yield line.slice(end - LONGEST_PIECE_BYTES, end);
    }
    yield line.slice(-LONGEST_PIECE_BYTES);
  }
}

/** Pieces that overlap become one stretch, so that a byte is not filled for each of them. */
function hide(search: PieceSearch, original: Buffer, masked: Buffer): Buffer {
  let [state, start, end] = [0, 0, 0];
  for (let at = 1; at <= original.length; at++) {
    state = search.next(state, original[at - 1] ?? 0);
    const from = at - (search.endedBytes[state] ?? 0);
    if (from === at) continue;
    if (from > end) masked.fill("*", start, end);
    start = from > end ? from : Math.min(start, from);
    end = at;
  }
  return masked.fill("*", start, end);
}
