/**
 * A block has the counts of one project in one step. Its numbers are varints, so a series takes about 25 bytes. Pure.
 *
 *   checksum · for each series: link · operation · calls · failures · sum in µs · longest in µs · buckets
 *   buckets:   their number · for each that is not empty: its position · its count
 */
import { crc32 } from "node:zlib";
import { addCalls, type CallSum, noCalls } from "#model/calls/call-counts.ts";

/** This ID stands for all operations that had no room. */
export const OTHER_OPERATIONS = 0;

const CHECKSUM_BYTES = 4;

/** The sums by the IDs of their link and their operation. */
export class SeriesSums {
  readonly #links = new Map<number, Map<number, CallSum>>();
  readonly #maximum: number;
  #size = 0;

  /** @param maximum further operations count as the other ones of their link */
  constructor(maximum: number) {
    this.#maximum = maximum;
  }

  sumOf(link: number, operation: number): CallSum {
    const operations = this.#links.getOrInsertComputed(link, () => new Map());
    return (
      operations.get(operation) ?? this.#add(operations, this.#size < this.#maximum ? operation : OTHER_OPERATIONS)
    );
  }

  /** Returns so many series with the highest rank, the best first, and then the sum of the rest for each link. */
  best(count: number, rankOf: (sum: CallSum) => number): Series[] {
    const all = [...this.#links].flatMap(([link, operations]) =>
      Array.from(operations, ([operation, sum]) => ({ link, operation, sum, rank: rankOf(sum) })),
    );
    const [best, others]: [Series[], Map<number, CallSum>] = [[], new Map()];
    for (const series of all.sort((one, other) => other.rank - one.rank)) {
      if (series.operation !== OTHER_OPERATIONS && best.length < count) best.push(series);
      else addCalls(others.getOrInsertComputed(series.link, noCalls), series.sum);
    }
    return [...best, ...Array.from(others, ([link, sum]) => ({ link, operation: OTHER_OPERATIONS, sum }))];
  }

  #add(operations: Map<number, CallSum>, operation: number): CallSum {
    return operations.getOrInsertComputed(operation, () => (this.#size++, noCalls()));
  }
}

export interface Series {
  readonly link: number;
  readonly operation: number;
  readonly sum: CallSum;
}

export function encodeBlock(series: readonly Series[]): Uint8Array {
  if (series.length === 0) return new Uint8Array();
  const bytes: number[] = Array.from({ length: CHECKSUM_BYTES }, () => 0);
  function write(value: number): void {
    let rest = Number.isFinite(value) ? Math.min(Math.max(0, Math.round(value)), Number.MAX_SAFE_INTEGER) : 0;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes.push(0x80 | (rest % 0x80));
    bytes.push(rest);
  }
  for (const { link, operation, sum } of series) {
    const buckets = [...sum.durations.keys()].filter((index) => (sum.durations[index] ?? 0) > 0);
    const figures = [sum.calls, sum.failures, sum.durationSumMs * 1000, sum.longestMs * 1000];
    for (const value of [link, operation, ...figures, buckets.length]) write(value);
    for (const index of buckets) {
      write(index);
      write(sum.durations[index] ?? 0);
    }
  }
  const block = Buffer.from(bytes);
  block.writeUInt32LE(crc32(block.subarray(CHECKSUM_BYTES)));
  return block;
}

/** Steps through the series of a block. It makes no object for each, because a question reads up to a million. */
export class BlockCursor {
  link = 0;
  operation = 0;
  readonly #bytes: Uint8Array;
  #at = CHECKSUM_BYTES;
  readonly #figures = { calls: 0, failures: 0, sumUs: 0, longestUs: 0 };
  /** Positions and counts alternate. */
  readonly #buckets: number[] = [];
  #bucketNumbers = 0;

  /** @throws if the bytes are damaged */
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    if (bytes.length === 0) return;
    const checksum = new DataView(bytes.buffer, bytes.byteOffset, bytes.length).getUint32(0, true);
    if (checksum !== crc32(bytes.subarray(CHECKSUM_BYTES))) throw new Error("a block has a wrong checksum");
  }

  next(): boolean {
    if (this.#at >= this.#bytes.length) return false;
    this.link = this.#read();
    this.operation = this.#read();
    this.#figures.calls = this.#read();
    this.#figures.failures = this.#read();
    this.#figures.sumUs = this.#read();
    this.#figures.longestUs = this.#read();
    this.#bucketNumbers = 2 * this.#read();
    for (let index = 0; index < this.#bucketNumbers; index++) this.#buckets[index] = this.#read();
    return true;
  }

  addTo(sum: CallSum): void {
    sum.calls += this.#figures.calls;
    sum.failures += this.#figures.failures;
    sum.durationSumMs += this.#figures.sumUs / 1000;
    sum.longestMs = Math.max(sum.longestMs, this.#figures.longestUs / 1000);
    const { durations } = sum;
    for (let index = 0; index < this.#bucketNumbers; index += 2) {
      const position = this.#buckets[index] ?? 0;
      while (durations.length <= position) durations.push(0);
      durations[position] = (durations[position] ?? 0) + (this.#buckets[index + 1] ?? 0);
    }
  }

  #read(): number {
    for (let value = 0, factor = 1; ; factor *= 0x80) {
      const byte = this.#bytes[this.#at++] ?? 0;
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
    }
  }
}
