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
  /** Time of the last change. Default 0, so that equal content gives equal archives. */
  readonly timeMs?: number;
}

const OCTAL_SIZE_LIMIT = 8 ** 11;

export function formatTarHeader(entry: TarHeader): Buffer {
  const { name, sizeBytes, type = "0", linkName = "", mode = 0o644, timeMs = 0 } = entry;
  const header = Buffer.alloc(TAR_BLOCK_BYTES);
  const octal = (value: number, digits: number): string => value.toString(8).padStart(digits, "0");
  header.write(name, 0, 100);
  header.write(octal(mode, 7), 100);
  header.write(octal(0, 7), 108);
  header.write(octal(0, 7), 116);
  if (sizeBytes < OCTAL_SIZE_LIMIT) header.write(octal(sizeBytes, 11), 124);
  else header.writeBigUInt64BE(BigInt(sizeBytes), 128);
  if (sizeBytes >= OCTAL_SIZE_LIMIT) header[124] = 0x80;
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
