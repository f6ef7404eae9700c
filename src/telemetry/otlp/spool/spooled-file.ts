/**
 * The name of a file that contains one request. It says everything about the request, so that a folder is read without
 * opening its files:
 *
 *   0000000000000042-3-1700000000000-512-0f1e2d3c.request
 *   first item, items, time in ms, bytes, crc32; for a request of a guest, then the crc32 of its VM's ID
 *
 * Items are numbered consecutively in each folder. A gap therefore reveals lost items and their number. Pure.
 */
import { crc32 } from "node:zlib";

export interface SpooledFile {
  readonly name: string;
  /** Number of the first item. */
  readonly first: number;
  readonly items: number;
  /** Time at which the request was stored, Unix time in ms. */
  readonly timeMs: number;
  readonly bytes: number;
  readonly checksum: string;
  /** The same for all requests of one VM. */
  readonly owner?: string;
}

const NAME = /^(\d{16})-(\d{1,9})-(\d{1,15})-(\d{1,10})-([0-9a-f]{8})(?:-([0-9a-f]{8}))?\.request$/;
/** File systems allocate whole blocks. */
const BLOCK_BYTES = 4_096;

export function spooledFileOf(
  body: Uint8Array,
  first: number,
  items: number,
  timeMs: number,
  vmId?: string,
): SpooledFile {
  const checksum = checksumOf(body);
  const wholeMs = Math.round(timeMs);
  const name = `${String(first).padStart(16, "0")}-${items}-${wholeMs}-${body.length}-${checksum}`;
  const file = { name: `${name}.request`, first, items, timeMs: wholeMs, bytes: body.length, checksum };
  if (vmId === undefined) return file;
  const owner = checksumOf(vmId);
  return { ...file, name: `${name}-${owner}.request`, owner };
}

/** Undefined if the file is not a request. */
export function parseSpooledFile(name: string): SpooledFile | undefined {
  const [, first, items, timeMs, bytes, checksum = "", owner] = NAME.exec(name) ?? [];
  if (first === undefined) return undefined;
  const numbers = { first: Number(first), items: Number(items), timeMs: Number(timeMs), bytes: Number(bytes) };
  return { name, ...numbers, checksum, ...(owner === undefined ? {} : { owner }) };
}

export function isIntact(file: SpooledFile, body: Uint8Array): boolean {
  return body.length === file.bytes && checksumOf(body) === file.checksum;
}

/** Space that a file needs on disk. */
export function spaceOf(bytes: number): number {
  return Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES;
}

function checksumOf(body: Uint8Array | string): string {
  return crc32(body).toString(16).padStart(8, "0");
}
