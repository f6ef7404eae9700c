/**
 * Writes protobuf into one reusable buffer, without objects between a value and its bytes. The length of a nested
 * message is filled in when the message is closed.
 */
import { BinaryWriter } from "@bufbuild/protobuf/wire";

const INITIAL_BYTES = 64 * 1024;
const MAXIMUM_VARINT_BYTES = 10;
const MAXIMUM_COPIED_LENGTH = 64;

export class ProtobufWriter {
  #buffer: Buffer = Buffer.allocUnsafe(INITIAL_BYTES);
  #view = new DataView(this.#buffer.buffer, this.#buffer.byteOffset, this.#buffer.length);
  #length = 0;

  /** Number of written bytes. */
  get length(): number {
    return this.#length;
  }

  /** Discards everything after `length`. */
  truncate(length: number): void {
    this.#length = Math.min(length, this.#length);
  }

  /** Returns a copy of the written bytes, and begins again. */
  take(): Buffer {
    const bytes = Buffer.copyBytesFrom(this.#buffer, 0, this.#length);
    this.#length = 0;
    return bytes;
  }

  /** Returns the written bytes as text, one character per byte. */
  toByteText(): string {
    return this.#buffer.toString("latin1", 0, this.#length);
  }

  /** Opens a nested message. Close it with `end(mark)`. */
  begin(field: number): number {
    this.#reserve(2 * MAXIMUM_VARINT_BYTES);
    this.#tag(field, 2);
    // Reserves one byte for the length, which is usually enough. `end` makes space for more.
    return ++this.#length;
  }

  end(mark: number): void {
    const size = this.#length - mark;
    if (size < 0x80) {
      this.#buffer[mark - 1] = size;
      return;
    }
    const extra = varintSize(size) - 1;
    this.#reserve(extra);
    this.#buffer.copyWithin(mark + extra, mark, this.#length);
    const end = this.#length + extra;
    this.#length = mark - 1;
    this.#varint(size);
    this.#length = end;
  }

  /** An unsigned integer up to 2^53. Zero is the default and is not written. */
  uint(field: number, value: number): void {
    if (value === 0) return;
    this.#reserve(2 * MAXIMUM_VARINT_BYTES);
    this.#tag(field, 0);
    this.#varint(value);
  }

  bool(field: number, value: boolean): void {
    this.#reserve(MAXIMUM_VARINT_BYTES + 1);
    this.#tag(field, 0);
    this.#buffer[this.#length++] = value ? 1 : 0;
  }

  /** A signed 64-bit integer. Zero is written too, because members of a oneof always are. */
  int64(field: number, value: number | bigint): void {
    this.#reserve(2 * MAXIMUM_VARINT_BYTES);
    this.#tag(field, 0);
    if (typeof value === "number" && value >= 0) {
      this.#varint(value);
      return;
    }
    let rest = BigInt.asUintN(64, BigInt(value));
    while (rest > 0x7fn) {
      this.#buffer[this.#length++] = Number(rest & 0x7fn) | 0x80;
      rest >>= 7n;
    }
    this.#buffer[this.#length++] = Number(rest);
  }

  fixed32(field: number, value: number): void {
    this.#reserve(MAXIMUM_VARINT_BYTES + 4);
    this.#tag(field, 5);
    this.#view.setUint32(this.#length, value, true);
    this.#length += 4;
  }

  fixed64(field: number, value: bigint): void {
    this.#reserve(MAXIMUM_VARINT_BYTES + 8);
    this.#tag(field, 1);
    this.#view.setBigUint64(this.#length, value, true);
    this.#length += 8;
  }

  /** A signed integer below 2^53 as sfixed64, or an unsigned one as fixed64. */
  integer64(field: number, value: number): void {
    const high = Math.floor(value / 2 ** 32);
    this.#reserve(MAXIMUM_VARINT_BYTES + 8);
    this.#tag(field, 1);
    this.#view.setUint32(this.#length, value - high * 2 ** 32, true);
    this.#view.setInt32(this.#length + 4, high, true);
    this.#length += 8;
  }

  double(field: number, value: number): void {
    this.#reserve(MAXIMUM_VARINT_BYTES + 8);
    this.#tag(field, 1);
    this.#view.setFloat64(this.#length, value, true);
    this.#length += 8;
  }

  /** Packed repeated fixed64 of counts, each below 2^53. */
  packedFixed64(field: number, values: readonly number[]): void {
    this.#packed(field, values.length);
    for (const value of values) {
      const high = Math.floor(value / 2 ** 32);
      this.#view.setUint32(this.#length, value - high * 2 ** 32, true);
      this.#view.setUint32(this.#length + 4, high, true);
      this.#length += 8;
    }
  }

  packedDouble(field: number, values: readonly number[]): void {
    this.#packed(field, values.length);
    for (const value of values) {
      this.#view.setFloat64(this.#length, value, true);
      this.#length += 8;
    }
  }

  /** A signed 32-bit integer, zigzag-encoded. */
  sint32(field: number, value: number): void {
    this.uint(field, value < 0 ? -2 * value - 1 : 2 * value);
  }

  /** Packed repeated uint64 as varints, each below 2^53. */
  packedVarint(field: number, values: readonly number[]): void {
    this.#reserve(MAXIMUM_VARINT_BYTES * (values.length + 1));
    const mark = this.begin(field);
    for (const value of values) this.#varint(value);
    this.end(mark);
  }

  /** Lone surrogates become U+FFFD, because protobuf requires valid UTF-8. */
  string(field: number, value: string): void {
    this.#reserve(2 * MAXIMUM_VARINT_BYTES + 3 * value.length);
    const mark = this.begin(field);
    this.#length += this.#writeShortAscii(value) ? value.length : this.#buffer.write(value, this.#length, "utf8");
    this.end(mark);
  }

  /** For most names and values, calling `Buffer.write` takes longer than copying the characters here. */
  #writeShortAscii(value: string): boolean {
    const { length } = value;
    if (length > MAXIMUM_COPIED_LENGTH) return false;
    const buffer = this.#buffer;
    const start = this.#length;
    for (let index = 0; index < length; index++) {
      const code = value.charCodeAt(index);
      if (code > 0x7f) return false;
      buffer[start + index] = code;
    }
    return true;
  }

  /** Bytes from lower-case hexadecimal text, for IDs. */
  hex(field: number, value: string): void {
    this.#reserve(2 * MAXIMUM_VARINT_BYTES + value.length / 2);
    const mark = this.begin(field);
    this.#length += this.#buffer.write(value, this.#length, "hex");
    this.end(mark);
  }

  /** Encoded fields including tags. */
  copy(source: Buffer, start: number, end: number): void {
    this.#reserve(end - start);
    const buffer = this.#buffer;
    const offset = this.#length - start;
    if (end - start > MAXIMUM_COPIED_LENGTH) source.copy(buffer, this.#length, start, end);
    else for (let at = start; at < end; at++) buffer[offset + at] = source[at] ?? 0;
    this.#length = offset + end;
  }

  /** Encoded fields including tags, one character per byte. */
  raw(byteText: string): void {
    this.#reserve(byteText.length);
    this.#length += this.#buffer.write(byteText, this.#length, "latin1");
  }

  #packed(field: number, count: number): void {
    this.#reserve(2 * MAXIMUM_VARINT_BYTES + 8 * count);
    this.#tag(field, 2);
    this.#varint(8 * count);
  }

  #tag(field: number, wireType: number): void {
    this.#varint(field * 8 + wireType);
  }

  #varint(value: number): void {
    let rest = value;
    while (rest > 0x7f) {
      this.#buffer[this.#length++] = (rest % 0x80) | 0x80;
      rest = Math.floor(rest / 0x80);
    }
    this.#buffer[this.#length++] = rest;
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(Math.max(2 * this.#buffer.length, this.#length + bytes));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
    this.#view = new DataView(larger.buffer, larger.byteOffset, larger.length);
  }
}

/** @param value below 2^32 */
export function varintOf(value: number): Buffer {
  return Buffer.from(new BinaryWriter().uint32(value).finish());
}

function varintSize(value: number): number {
  let size = 1;
  for (let rest = value; rest > 0x7f; rest = Math.floor(rest / 0x80)) size++;
  return size;
}
