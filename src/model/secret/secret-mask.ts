/**
 * Hides a guest's secrets and credentials in what it prints or sends. Each of their bytes becomes a star, so offsets and
 * the lengths in a protobuf message stay right. This guards against accidents: a program can always encode a value. Pure.
 */
import type { Steps } from "#base/turns.ts";
import { SHORTEST_DISTINCTIVE_LENGTH } from "./ordinary-words.ts";
import { PieceSearch } from "./piece-search.ts";
import type { SecretValues } from "./vm-secrets.ts";
import { MAXIMUM_WORDS_BYTES, WordSearch } from "./word-search.ts";

export const LONGEST_PIECE_BYTES = 200;
const MAXIMUM_PIECES_OF_VALUE = 512;
/** This limits the memory of a search. The first pieces of all secrets and credentials of a VM fit in. */
const MAXIMUM_PIECES_BYTES = 128 * 1024;
const STEP_BYTES = 64 * 1024;

export class SecretMask {
  #search: PieceSearch | undefined;
  #words: WordSearch | undefined;
  #known: { readonly pieces: readonly string[]; readonly words: readonly string[] } = { pieces: [], words: [] };

  /**
   * @param values are hidden wherever they appear
   * @param words are hidden only where they stand as a password
   */
  constructor(values: SecretValues = {}, words: readonly string[] = []) {
    this.add(values, words);
  }

  /** A program that is being replaced may still print the earlier ones. So those stay hidden, as far as there is room. */
  add(values: SecretValues, newWords: readonly string[] = []): void {
    // The first pieces of all values come first, so that a long file does not displace a password.
    const ranked = Object.values(values)
      .flatMap((value) => [...piecesOf(value).take(MAXIMUM_PIECES_OF_VALUE).toArray().entries()])
      .toSorted(([one], [other]) => one - other);
    const pieces = takeFirst([...ranked.map(([, piece]) => piece), ...this.#known.pieces], MAXIMUM_PIECES_BYTES);
    const asBytes = newWords.map((word) => Buffer.from(word).toString("latin1"));
    const words = takeFirst([...asBytes, ...this.#known.words], MAXIMUM_WORDS_BYTES);
    this.#known = { pieces, words };
    this.#words = words.length === 0 ? undefined : new WordSearch(words);
    this.#search =
      pieces.length === 0 ? undefined : new PieceSearch(pieces.map((piece) => Buffer.from(piece, "latin1")));
  }

  get isEmpty(): boolean {
    return this.#search === undefined && this.#words === undefined;
  }

  apply(data: Buffer): Buffer {
    return this.isEmpty ? data : this.#hide(data, Buffer.from(data));
  }

  /** Works like `apply`, for data that is too large for one turn. */
  *applyInSteps(data: Buffer): Steps<Buffer> {
    if (this.isEmpty) return data;
    const masked = Buffer.from(data);
    for (let at = 0; at < data.length; at += STEP_BYTES) {
      this.#hide(data.subarray(at, at + STEP_BYTES + LONGEST_PIECE_BYTES), masked.subarray(at));
      yield;
    }
    return masked;
  }

  applyToText(text: string): string {
    return this.apply(Buffer.from(text)).toString();
  }

  /** Returns how many bytes at the end of `data` may be the beginning of a secret. */
  unfinishedBytes(data: Buffer): number {
    const [search, end] = [this.#search, data.subarray(-LONGEST_PIECE_BYTES)];
    const ofPiece = search?.begunBytes[end.reduce((state, byte) => search.next(state, byte), 0)];
    return Math.max(ofPiece ?? 0, this.#words?.unfinishedBytes(end.toString("latin1")) ?? 0);
  }

  #hide(original: Buffer, masked: Buffer): Buffer {
    for (const [start, end] of this.#words?.find(original.toString("latin1")) ?? []) masked.fill("*", start, end);
    return this.#search === undefined ? masked : hide(this.#search, original, masked);
  }
}

/** Returns the first distinct texts that fit. Each character stands for one byte. */
function takeFirst(texts: readonly string[], maximumBytes: number): readonly string[] {
  let bytes = 0;
  return [...new Set(texts)].filter(({ length }) => (bytes += length) <= maximumBytes);
}

/** Each line is searched by itself, because terminals change line breaks, and loggers indent lines or escape the breaks. */
function* piecesOf(value: Uint8Array): Generator<string, undefined> {
  const text = Buffer.from(value).toString("latin1");
  const inJson = text.replaceAll(/["\\]/g, "\\$&");
  for (const [line] of `${text}\n${inJson}`.matchAll(/[^ \t\r\n](?:.*[^ \t\r\n])?/g)) {
    if (line.length < SHORTEST_DISTINCTIVE_LENGTH) continue;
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
