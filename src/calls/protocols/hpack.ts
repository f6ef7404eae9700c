/**
 * Reads the few headers that a call needs from HTTP/2's compressed blocks. Source: RFC 7541.
 *
 * A library for HPACK fails on a connection that is joined in the middle, because it lacks the earlier entries of the
 * table. But an index counts from the newest entry, so all entries that were seen since are right, and only the older ones
 * are unknown. For the same reason, this table need not follow the evictions of the real one. It keeps the newest entries,
 * and the values of other headers, such as cookies, are never decoded.
 */
import { latin1, uint8 } from "../bytes.ts";
import type { MemoryBudget } from "../memory-budget.ts";
import { LONGEST_TARGET_BYTES } from "../shapes/mask-path.ts";

const NAMES = [
  ":authority",
  ":method",
  ":path",
  ":status",
  "content-type",
  "grpc-status",
  "traceparent",
  "user-agent",
] as const;
export type HeaderName = (typeof NAMES)[number];
export type Headers = Partial<Record<HeaderName, string>>;

interface Entry {
  readonly name: HeaderName;
  readonly value: string;
}

const STATIC_ENTRIES = 61;
const STATIC_TABLE: ReadonlyMap<number, Entry> = new Map<number, Entry>([
  [1, { name: ":authority", value: "" }],
  [2, { name: ":method", value: "GET" }],
  [3, { name: ":method", value: "POST" }],
  [4, { name: ":path", value: "/" }],
  [5, { name: ":path", value: "/index.html" }],
  ...["200", "204", "206", "304", "400", "404", "500"].map(
    (value, index) => [8 + index, { name: ":status", value }] as const,
  ),
  [31, { name: "content-type", value: "" }],
  [58, { name: "user-agent", value: "" }],
]);

/** A table of the usual 4 KiB has at most 128 entries. */
const MOST_ENTRIES = 512;
const SLOT_BYTES = 16;
const ENTRY_BYTES = 64;

/**
 * The Huffman code is canonical, so the symbols for each length of code define it. Longer codes stand for the backslash
 * and for bytes beyond ASCII, which none of the values above needs.
 */
const SYMBOLS_BY_LENGTH: readonly string[] = [
  ...["", "", "", "", "", "012aceiost", " %-./3456789=A_bdfghlmnpru", ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"],
  ...["&*,;XZ", "", '!"()?', "'+|", "#>", "\0$@[]~", "^}", "<`{"],
];
const decoded = Buffer.alloc(LONGEST_TARGET_BYTES);

function decodeHuffman(bytes: Buffer, start: number, end: number): string {
  let count = 0;
  let length = 0;
  // This is the code so far, minus the first code of its length.
  let rank = 0;
  for (let bit = 8 * start; bit < 8 * end && count < decoded.length; bit++) {
    rank = 2 * rank + ((uint8(bytes, bit >> 3) >> (7 - (bit & 7))) & 1);
    const symbols = SYMBOLS_BY_LENGTH[++length];
    // The percent sign makes the masking hide the segment that is incomplete.
    if (symbols === undefined) return `${latin1(decoded, 0, count)}%`;
    if (rank >= symbols.length) {
      rank -= symbols.length;
    } else {
      decoded[count++] = symbols.charCodeAt(rank);
      length = rank = 0;
    }
  }
  return latin1(decoded, 0, count);
}

export class HeaderTable {
  readonly #budget: MemoryBudget;
  /** The newest entry is the last. The entry of a header that is not read is undefined. */
  #entries: (Entry | undefined)[] = [];
  #at = 0;

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
  }

  /** Returns undefined if the block is malformed. */
  decode(bytes: Buffer, start: number, end: number): Headers | undefined {
    const headers: Headers = {};
    for (this.#at = start; this.#at < end;) {
      const first = uint8(bytes, this.#at);
      let entry: Entry | undefined;
      if (first >= 0x80) entry = this.#find(this.#integer(bytes, 7, end));
      else if (first >= 0x40) entry = this.#add(this.#literal(bytes, 6, end));
      else if (first >= 0x20) this.#integer(bytes, 5, end);
      else entry = this.#literal(bytes, 4, end);
      if (entry !== undefined) headers[entry.name] = entry.value;
    }
    return this.#at === end ? headers : undefined;
  }

  #find(index: number): Entry | undefined {
    if (index <= STATIC_ENTRIES) return STATIC_TABLE.get(index);
    const age = index - STATIC_ENTRIES;
    return age > this.#entries.length ? undefined : this.#entries[this.#entries.length - age];
  }

  #literal(bytes: Buffer, prefixBits: number, end: number): Entry | undefined {
    const index = this.#integer(bytes, prefixBits, end);
    const text = index === 0 ? this.#string(bytes, end, true) : undefined;
    const name = index === 0 ? NAMES.find((each) => each === text) : this.#find(index)?.name;
    const value = this.#string(bytes, end, name !== undefined);
    return name === undefined ? undefined : { name, value };
  }

  #string(bytes: Buffer, end: number, isWanted: boolean): string {
    const isHuffman = uint8(bytes, this.#at) >= 0x80;
    const length = this.#integer(bytes, 7, end);
    const start = this.#at;
    this.#at += length;
    if (!isWanted || this.#at > end) return "";
    return isHuffman
      ? decodeHuffman(bytes, start, this.#at)
      : latin1(bytes, start, start + Math.min(length, LONGEST_TARGET_BYTES));
  }

  /** A number that is cut or absurd moves the position beyond the end. */
  #integer(bytes: Buffer, prefixBits: number, end: number): number {
    const largest = (1 << prefixBits) - 1;
    let value = uint8(bytes, this.#at++) & largest;
    if (value < largest) return value;
    for (let shift = 0; shift <= 21 && this.#at < end; shift += 7) {
      const byte = uint8(bytes, this.#at++);
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    this.#at = end + 1;
    return 0;
  }

  /** Without room, the earlier entries become unknown. */
  #add(entry: Entry | undefined): Entry | undefined {
    if (this.#entries.length === MOST_ENTRIES) this.#budget.release(bytesOf(this.#entries.shift()));
    if (this.#budget.take(bytesOf(entry))) this.#entries.push(entry);
    else this.clear();
    return entry;
  }

  clear(): void {
    for (const entry of this.#entries) this.#budget.release(bytesOf(entry));
    this.#entries = [];
  }
}

function bytesOf(entry: Entry | undefined): number {
  return SLOT_BYTES + (entry === undefined ? 0 : ENTRY_BYTES + entry.value.length);
}
