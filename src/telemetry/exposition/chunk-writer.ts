/** Writes byte strings and numbers into buffers of a fixed size. The caller takes the full ones. */
import { formatValue } from "./byte-text.ts";

const DIGIT_ZERO = 48;
const NEWLINE = 10;
/** Enough for any number and a newline. */
const NUMBER_BYTES = 32;

export class ChunkWriter {
  readonly #chunkBytes: number;
  #buffer: Buffer;
  #position = 0;
  readonly #full: Buffer[] = [];

  constructor(chunkBytes: number) {
    this.#chunkBytes = chunkBytes;
    this.#buffer = Buffer.allocUnsafeSlow(chunkBytes);
  }

  get hasFull(): boolean {
    return this.#full.length > 0;
  }

  /** Returns the full chunks. The writer does not use them again. */
  takeFull(): Buffer[] {
    return this.#full.splice(0);
  }

  /** Returns all remaining chunks. */
  takeAll(): Buffer[] {
    this.#next(0);
    return this.takeFull();
  }

  /** Writes a byte string. */
  text(bytes: string): void {
    if (this.#position + bytes.length > this.#buffer.length) this.#next(bytes.length);
    this.#position += this.#buffer.write(bytes, this.#position, "latin1");
  }

  /** Writes a value and a newline. */
  valueLine(value: number): void {
    this.value(value);
    this.#buffer[this.#position++] = NEWLINE;
  }

  /** Writes a value and leaves room for one more byte. */
  value(value: number): void {
    if (this.#position + NUMBER_BYTES > this.#buffer.length) this.#next(NUMBER_BYTES);
    if (value >= 0 && value < 1e9 && (value | 0) === value) this.#digits(value);
    else this.#position += this.#buffer.write(formatValue(value), this.#position, "latin1");
  }

  /** Writes an integer below 1e9, last digit first. */
  #digits(value: number): void {
    let length = 1;
    for (let bound = 10; value >= bound; bound *= 10) length++;
    let position = this.#position + length;
    this.#position = position;
    let rest = value;
    for (; length > 0; length--) {
      const tenth = (rest / 10) | 0;
      this.#buffer[--position] = DIGIT_ZERO + (rest - tenth * 10);
      rest = tenth;
    }
  }

  /** Completes the current chunk and starts one with at least `bytes` free. */
  #next(bytes: number): void {
    if (this.#position > 0) this.#full.push(this.#buffer.subarray(0, this.#position));
    this.#buffer = Buffer.allocUnsafeSlow(Math.max(this.#chunkBytes, bytes));
    this.#position = 0;
  }
}
