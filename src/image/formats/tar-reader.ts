/**
 * Reads the entries of a tar archive: ustar, with the extensions of POSIX (PAX) and GNU for long names, large files and
 * sparse files. Source: POSIX.1-2024 pax, GNU tar manual.
 */
import { nameOfBytes } from "#base/file-names.ts";
import { BlixardError } from "#base/errors.ts";
import { TAR_BLOCK_BYTES, tarPaddingBytes } from "#base/tar-header.ts";
import { type ByteReader, createByteReader, fill } from "./byte-reader.ts";

export interface TarEntry {
  readonly name: string;
  readonly linkName: string;
  /** The type flag: `0` is a file, `1` a hard link, `2` a symbolic link, `5` a directory. */
  readonly type: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** Only devices have these numbers. */
  readonly device: readonly [major: number, minor: number];
  /** The records of its extended header. */
  readonly extensions: ReadonlyMap<string, string>;
  /** Unix time. */
  readonly modifiedSeconds: number;
  /** Size of the unpacked file. Larger than its content in the archive if the file is sparse. */
  readonly unpackedBytes: number;
  /** The content fills these regions of a sparse file. Undefined: the content is the whole file. */
  readonly regions: readonly Region[] | undefined;
  /** The content in the archive. What is not read is skipped. */
  readonly content: AsyncIterable<Uint8Array>;
}

export interface Region {
  readonly offset: number;
  readonly bytes: number;
}

/** Names and attributes of one file. */
const MAXIMUM_EXTENSION_BYTES = 2 ** 20;
/** Links, devices, directories and pipes have no content, whatever their size says. */
const WITHOUT_CONTENT = "123456";
const END_BLOCK = Buffer.alloc(TAR_BLOCK_BYTES);
const [SPACE, DIGIT_ZERO] = [0x20, 0x30];

/** @throws BlixardError IMAGE_INVALID if the archive is damaged or incomplete; what `reader` throws */
export async function* readTar(reader: ByteReader): AsyncGenerator<TarEntry, void> {
  let extensions = new Map<string, string>();
  for (;;) {
    const header = await readBlock(reader);
    // Two blocks of zeros mark the end; some archives have only one, or none.
    if (header === undefined || header.equals(END_BLOCK)) {
      // Padding follows. The checksum of the whole file is only known at its end.
      while ((await reader.read(MAXIMUM_EXTENSION_BYTES)) !== undefined);
      return;
    }
    requireHeader(header);
    const type = header.toString("latin1", 156, 157).replace("\0", "0");
    const size = Number(extensions.get("size") ?? readNumber(header, 124, 12));
    if (!Number.isSafeInteger(size) || size < 0) throw damagedTar("a file has no valid size");
    if ("xgLK".includes(type)) {
      const bytes = await readExtension(reader, size);
      for (const { key, value } of type === "x" ? parsePax(bytes) : []) extensions.set(key, value);
      if (type === "L") extensions.set("path", readText(bytes, 0, size));
      if (type === "K") extensions.set("linkpath", readText(bytes, 0, size));
      continue;
    }
    const sparse = await readSparse(reader, { header, type, extensions, size });
    const contentBytes = WITHOUT_CONTENT.includes(type) ? 0 : size - sparse.mapBytes;
    const content = readContent(reader, contentBytes);
    const contentEnd = reader.position + contentBytes;
    yield {
      name: extensions.get("GNU.sparse.name") ?? extensions.get("path") ?? readName(header),
      linkName: extensions.get("linkpath") ?? readText(header, 157, 100),
      type,
      mode: readNumber(header, 100, 8),
      uid: Number(extensions.get("uid") ?? readNumber(header, 108, 8)),
      gid: Number(extensions.get("gid") ?? readNumber(header, 116, 8)),
      device: [readNumber(header, 329, 8), readNumber(header, 337, 8)],
      extensions,
      modifiedSeconds: readNumber(header, 136, 12),
      unpackedBytes: WITHOUT_CONTENT.includes(type) ? 0 : sparse.bytes,
      regions: sparse.regions,
      content,
    };
    if (reader.skipTo !== undefined) reader.skipTo(contentEnd);
    else if (reader.position < contentEnd) for await (const _rest of content);
    await skipPadding(reader, contentBytes);
    extensions = new Map();
  }
}

async function readBlock(reader: ByteReader): Promise<Buffer | undefined> {
  // It comes from a pool, and is only returned when all of it was overwritten.
  const block = Buffer.allocUnsafe(TAR_BLOCK_BYTES);
  const length = await fill(block, reader);
  if (length > 0 && length < TAR_BLOCK_BYTES) throw damagedTar("its end is missing");
  return length === 0 ? undefined : block;
}

/** Can be read again after a reader stopped early, and then continues. */
function readContent(reader: ByteReader, bytes: number): AsyncIterable<Uint8Array> {
  let remaining = bytes;
  async function* read(): AsyncGenerator<Uint8Array, void> {
    while (remaining > 0) {
      const piece = await reader.read(remaining);
      if (piece === undefined) throw damagedTar("its end is missing");
      remaining -= piece.length;
      yield piece;
    }
  }
  return { [Symbol.asyncIterator]: read };
}

async function skipPadding(reader: ByteReader, contentBytes: number): Promise<void> {
  await fill(Buffer.allocUnsafe(tarPaddingBytes(contentBytes)), reader);
}

async function readExtension(reader: ByteReader, bytes: number): Promise<Buffer> {
  if (bytes > MAXIMUM_EXTENSION_BYTES) throw damagedTar("the names and attributes of a file are too long");
  const pieces = await Array.fromAsync(readContent(reader, bytes));
  await skipPadding(reader, bytes);
  return Buffer.concat(pieces);
}

// --- Headers

function requireHeader(header: Buffer): void {
  const expected = readNumber(header, 148, 8);
  // The checksum counts itself as spaces.
  let sum = 0;
  for (let index = 0; index < TAR_BLOCK_BYTES; index++)
    sum += index >= 148 && index < 156 ? SPACE : (header[index] ?? 0);
  if (sum !== expected) throw damagedTar("one of its headers has a wrong checksum");
}

function readName(header: Buffer): string {
  const prefix = header.toString("latin1", 257, 263) === "ustar\0" ? readText(header, 345, 155) : "";
  return prefix === "" ? readText(header, 0, 100) : `${prefix}/${readText(header, 0, 100)}`;
}

function readText(header: Buffer, offset: number, length: number): string {
  let [end, isAscii] = [offset, true];
  for (; end < offset + length && header[end] !== 0; end++) isAscii &&= (header[end] ?? 0) < 0x80;
  return isAscii ? header.toString("latin1", offset, end) : nameOfBytes(header.subarray(offset, end));
}

/** Octal digits, or binary if the first bit is set. */
function readNumber(header: Buffer, offset: number, length: number): number {
  const end = offset + length;
  if (((header[offset] ?? 0) & 0x80) !== 0)
    return header
      .subarray(offset, end)
      .reduce((value, byte, index) => value * 256 + (index === 0 ? byte & 0x7f : byte), 0);
  // An archive may have millions of headers, so this makes no text of the digits.
  let [value, position] = [0, offset];
  while (position < end && (header[position] === SPACE || header[position] === 0)) position++;
  for (; position < end; position++) {
    const digit = (header[position] ?? 0) - DIGIT_ZERO;
    if (digit < 0 || digit > 7) break;
    value = value * 8 + digit;
  }
  return value;
}

/** Records of the form `LENGTH KEY=VALUE\n`, where the length is in bytes. A value need not be text. */
function* parsePax(bytes: Buffer): Generator<{ key: string; value: string }, void> {
  for (let offset = 0; offset < bytes.length;) {
    const length = Number.parseInt(bytes.toString("latin1", offset, offset + 20), 10);
    if (!(length > 0)) break;
    const record = nameOfBytes(bytes.subarray(offset, offset + length - 1));
    const [, key, value] = /^\d+ ([^=]+)=(.*)$/s.exec(record) ?? [];
    if (key !== undefined && value !== undefined) yield { key, value };
    offset += length;
  }
}

// --- Sparse files

interface SparseFile {
  readonly bytes: number;
  readonly regions: readonly Region[] | undefined;
  /** Size of the part of the content that is the map, which was read. */
  readonly mapBytes: number;
}

interface SparseSource {
  readonly header: Buffer;
  readonly type: string;
  readonly extensions: ReadonlyMap<string, string>;
  readonly size: number;
}

const ZEROS = Buffer.alloc(2 ** 16);
const MAXIMUM_REGIONS = 1_000_000;

async function readSparse(reader: ByteReader, { header, type, extensions, size }: SparseSource): Promise<SparseFile> {
  if (type === "S")
    return { bytes: readNumber(header, 483, 12), regions: await readOldMap(reader, header), mapBytes: 0 };
  const bytes = Number(extensions.get("GNU.sparse.realsize") ?? extensions.get("GNU.sparse.size") ?? size);
  if (!Number.isFinite(bytes)) throw damagedTar("a file has no valid size");
  if (extensions.get("GNU.sparse.major") !== "1") return { bytes, regions: undefined, mapBytes: 0 };
  return { bytes, ...(await readMap(reader, size)) };
}

/** GNU's older format has four regions in the header, and others in further blocks. */
async function readOldMap(reader: ByteReader, header: Buffer): Promise<readonly Region[]> {
  const regions: Region[] = [];
  const addFrom = (block: Buffer, start: number, count: number): void => {
    for (let position = start; position < start + count * 24 && block[position] !== 0; position += 24)
      regions.push({ offset: readNumber(block, position, 12), bytes: readNumber(block, position + 12, 12) });
  };
  addFrom(header, 386, 4);
  for (let isExtended = header[482] !== 0; isExtended;) {
    const block = await readBlock(reader);
    if (block === undefined || regions.length > MAXIMUM_REGIONS) throw damagedMap();
    addFrom(block, 0, 21);
    isExtended = block[504] === 1;
  }
  return regions;
}

/** In the newer format, the content begins with lines: the number of regions, then offset and size of each. */
async function readMap(reader: ByteReader, size: number): Promise<Pick<SparseFile, "regions" | "mapBytes">> {
  const numbers: number[] = [];
  let mapBytes = 0;
  for (let line = ""; numbers.length < 1 + 2 * (numbers[0] ?? 0); mapBytes += TAR_BLOCK_BYTES) {
    const block = mapBytes < size ? await readBlock(reader) : undefined;
    const lines = `${line}${block?.toString("latin1")}`.split("\n");
    line = lines.pop() ?? "";
    numbers.push(...lines.map(Number));
    const isValid = block !== undefined && lines.length > 0 && lines.every((text) => /^\d{1,15}$/.test(text));
    if (!isValid || numbers.length > 2 * MAXIMUM_REGIONS) throw damagedMap();
  }
  const [, ...places] = numbers;
  const regions = places.flatMap((offset, index) =>
    index % 2 === 0 ? [{ offset, bytes: places[index + 1] ?? 0 }] : [],
  );
  return { regions, mapBytes };
}

/** Archives leave out the zeros of a sparse file. */
export function fillHoles(entry: TarEntry, signal: AbortSignal): AsyncIterable<Uint8Array> {
  return entry.regions === undefined ? entry.content : withZeros(entry, signal);
}

async function* withZeros({ content, regions = [], unpackedBytes }: TarEntry, signal: AbortSignal) {
  const stored = createByteReader(content, signal);
  let position = 0;
  for (const { offset, bytes } of [...regions, { offset: unpackedBytes, bytes: 0 }]) {
    if (offset < position || offset + bytes > unpackedBytes) throw damagedMap();
    for (; position < offset; position += Math.min(ZEROS.length, offset - position))
      yield ZEROS.subarray(0, offset - position);
    yield* readContent(stored, bytes);
    position += bytes;
  }
}

function damagedMap(): BlixardError {
  return damagedTar("a sparse file has an invalid map");
}

export function damagedTar(why: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", `the tar archive of the image is damaged: ${why}`, {
    hint: "Save the image again, and compare its checksum with that of its source.",
  });
}
