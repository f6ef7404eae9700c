/** Writes headers of tar archives (ustar). Pure. */

export const TAR_BLOCK_BYTES = 512;

export interface TarHeader {
  /** The name has at most 100 bytes. */
  readonly name: string;
  readonly sizeBytes: number;
  /** Type flag. Default `0`, a file. */
  readonly type?: string;
  readonly linkName?: string;
  readonly mode?: number;
  /** Both default to root. */
  readonly uid?: number;
  readonly gid?: number;
  /** Time of the last change. Default 0, so that equal content gives equal archives. */
  readonly timeMs?: number;
}

const BINARY_BYTES = 6;

export function formatTarHeader(entry: TarHeader): Buffer {
  const { name, sizeBytes, type = "0", linkName = "", mode = 0o644, uid = 0, gid = 0, timeMs = 0 } = entry;
  const header = Buffer.alloc(TAR_BLOCK_BYTES);
  const octal = (value: number, digits: number): string => value.toString(8).padStart(digits, "0");
  /** GNU's format has numbers that are too large for octal digits in binary. */
  function writeNumber(value: number, offset: number, digits: number): void {
    if (value < 8 ** digits) return void header.write(octal(value, digits), offset);
    header.writeUIntBE(value, offset + digits + 1 - BINARY_BYTES, BINARY_BYTES);
    header[offset] = 0x80;
  }
  header.write(name, 0, 100);
  header.write(octal(mode, 7), 100);
  writeNumber(uid, 108, 7);
  writeNumber(gid, 116, 7);
  writeNumber(sizeBytes, 124, 11);
  header.write(octal(Math.floor(timeMs / 1000), 11), 136);
  header.write(`        ${type}`, 148);
  header.write(linkName, 157, 100);
  header.write("ustar\x0000", 257);
  const sum = header.reduce((total, byte) => total + byte, 0);
  header.write(`${octal(sum, 6)}\0 `, 148);
  return header;
}

/** Zeros between a file of this size and the next header. */
export function tarPaddingBytes(sizeBytes: number): number {
  return (TAR_BLOCK_BYTES - (sizeBytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES;
}
