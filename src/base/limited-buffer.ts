/** Keeps the first bytes of a stream. In one buffer, because a million pieces of one byte would need a hundred times their size. */
export class LimitedBuffer {
  /** More was added than it keeps. */
  isTruncated = false;
  readonly #maximumBytes: number;
  #buffer = Buffer.alloc(0);
  #length = 0;

  constructor(maximumBytes: number) {
    this.#maximumBytes = maximumBytes;
  }

  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  add(data: Uint8Array): void {
    const kept = data.subarray(0, this.#maximumBytes - this.#length);
    this.isTruncated ||= kept.length < data.length;
    const length = this.#length + kept.length;
    if (length > this.#buffer.length)
      this.#buffer = Buffer.concat([this.#buffer], Math.min(2 * length, this.#maximumBytes));
    this.#buffer.set(kept, this.#length);
    this.#length = length;
  }
}
