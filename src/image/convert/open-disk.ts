/**
 * Turns a disk in any supported format into one that QEMU can start: decompresses it, finds it in an archive, and
 * converts it if necessary.
 */
import { isTarArchive, readArchivedDisk } from "./archived-disk.ts";
import { type ByteReader, createByteReader } from "../formats/byte-reader.ts";
import { convertDisk, type ConvertOptions, FOREIGN_HEADER_BYTES, recognizeForeignDisk } from "./convert-disk.ts";
import { isOciArchive } from "#model/image/oci-archive.ts";
import { convertOciArchive } from "./convert-oci.ts";
import { COMPRESSION_START_BYTES, decompress, recognizeCompression } from "./decompress.ts";
import { MAXIMUM_FILE_BYTES } from "../image-header.ts";

export type OpenDiskOptions = Omit<ConvertOptions, "maximumBytes">;

/**
 * Returns the reader itself if no conversion is necessary.
 * @throws BlixardError IMAGE_INVALID, DISK_FULL, TOOL_MISSING; also while the result is read
 */
export async function openDisk(
  sent: ByteReader,
  options: OpenDiskOptions,
  signal: AbortSignal,
  isArchived = false,
): Promise<ByteReader> {
  const compression = recognizeCompression(await sent.peek(COMPRESSION_START_BYTES));
  const disk = compression === undefined ? sent : createByteReader(decompress(compression, sent, options), signal);
  try {
    const start = await disk.peek(FOREIGN_HEADER_BYTES);
    const convertOptions = { ...options, maximumBytes: MAXIMUM_FILE_BYTES.disk };
    if (isOciArchive(start)) return createByteReader(convertOciArchive(disk, convertOptions, signal), signal);
    if (isTarArchive(start) && !isArchived) {
      const archived = createByteReader(readArchivedDisk(disk, signal), signal);
      return await openDisk(archived, options, signal, true);
    }
    const format = recognizeForeignDisk(start);
    if (format === undefined) return disk;
    return createByteReader(convertDisk(format, disk, convertOptions, signal), signal);
  } catch (error) {
    disk.close();
    throw error;
  }
}
