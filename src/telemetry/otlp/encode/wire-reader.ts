/** Walks over the fields of one protobuf message without decoding them. Source: protobuf.dev, "Encoding". */

export const wireTypes = { varint: 0, fixed64: 1, delimited: 2, fixed32: 5 } as const;

/** The bytes are not the message that they should be. */
export class MalformedError extends Error {}

const MAXIMUM_VARINT_BYTES = 10;
/** Tags and lengths have 32 bits. */
const MAXIMUM_PREFIX_BYTES = 5;

export class WireReader {
  readonly bytes: Buffer;
  /** Number of the current field. */
  field = 0;
  wireType = 0;
  /** The current field begins at this offset, with its tag. */
  tagStart = 0;
  /** The value of the current field, without its length. */
  start = 0;
  end: number;
  readonly #limit: number;

  constructor(bytes: Buffer, start = 0, limit = bytes.length) {
    this.bytes = bytes;
    this.end = start;
    this.#limit = limit;
  }

  /** Goes to the next field. Returns false after the last one. @throws MalformedError */
  next(): boolean {
    if (this.end >= this.#limit) return false;
    this.tagStart = this.end;
    const tag = this.#prefix();
    this.field = tag >>> 3;
    this.wireType = tag & 7;
    if (this.field === 0 || tag > 0xffff_ffff) throw new MalformedError("a field has no valid number");
    const length = this.#valueLength();
    this.start = this.end;
    this.end += length;
    if (this.end > this.#limit) throw new MalformedError("a field is longer than its message");
    return true;
  }

  /** Goes to the next field with this number. Returns false if there is none. */
  find(field: number): boolean {
    while (this.next()) if (this.field === field) return true;
    return false;
  }

  /** A reader for the current field's message. */
  message(): WireReader {
    return new WireReader(this.bytes, this.start, this.end);
  }

  /** The current value, without a copy. */
  value(): Buffer {
    return this.bytes.subarray(this.start, this.end);
  }

  text(encoding: "utf8" | "latin1" | "hex" = "utf8"): string {
    return this.bytes.toString(encoding, this.start, this.end);
  }

  /** The current fixed64 of nanoseconds, in ms. */
  timeMs(): number {
    return (this.bytes.readUInt32LE(this.start + 4) * 2 ** 32 + this.bytes.readUInt32LE(this.start)) / 1e6;
  }

  #valueLength(): number {
    switch (this.wireType) {
      case wireTypes.delimited:
        return this.#prefix();
      case wireTypes.varint:
        return varintEnd(this.bytes, this.end, this.#limit) - this.end;
      case wireTypes.fixed64:
        return 8;
      case wireTypes.fixed32:
        return 4;
      default:
        throw new MalformedError("a field has an unknown wire type");
    }
  }

  #prefix(): number {
    let value = 0;
    for (let count = 0, scale = 1; count < MAXIMUM_PREFIX_BYTES && this.end < this.#limit; count++, scale *= 0x80) {
      const byte = this.bytes[this.end++] ?? 0;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    throw new MalformedError("a tag or a length is not complete");
  }
}

/** Returns the end of the varint at `start`. @throws MalformedError if it is cut off, or has more than 64 bits */
export function varintEnd(bytes: Buffer, start: number, limit: number): number {
  for (let at = start; at < limit; at++) {
    const byte = bytes[at] ?? 0;
    if (at - start === MAXIMUM_VARINT_BYTES - 1 && byte > 1) break;
    if (byte < 0x80) return at + 1;
  }
  throw new MalformedError("a number is not complete");
}
