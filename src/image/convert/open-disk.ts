/**
 * Turns a disk in any supported format into one that QEMU can start: decompresses it, finds it in an archive, and
 * converts it if necessary.
 */
import { isOciArchive } from "#model/image/oci-archive.ts";
import { BlixardError } from "#base/errors.ts";
import { type ByteReader, createByteReader } from "../formats/byte-reader.ts";
import { convertDisk, type ConvertOptions, FOREIGN_HEADER_BYTES, recognizeForeignDisk } from "./convert-disk.ts";
import { convertOciArchive } from "./convert-oci.ts";
import { decompress } from "./decompress.ts";
import { COMPRESSION_START_BYTES, recognizeCompression } from "../formats/compression.ts";
import { hasMagic } from "../formats/file-signatures.ts";
import { fillHoles, readTar } from "../formats/tar-reader.ts";

/**
 * Returns the reader itself if no conversion is necessary.
 * @throws BlixardError IMAGE_INVALID, DISK_FULL, TOOL_MISSING; also while the result is read
 */
export async function openDisk(
  sent: ByteReader,
  options: ConvertOptions,
  signal: AbortSignal,
  isArchived = false,
): Promise<ByteReader> {
  const compression = recognizeCompression(await sent.peek(COMPRESSION_START_BYTES));
  const disk = compression === undefined ? sent : createByteReader(decompress(compression, sent, options), signal);
  try {
    const start = await disk.peek(FOREIGN_HEADER_BYTES);
    if (isOciArchive(start)) return createByteReader(convertOciArchive(disk, options, signal), signal);
    if (isTarArchive(start) && !isArchived) {
      const archived = createByteReader(readArchivedDisk(disk, signal), signal);
      return await openDisk(archived, options, signal, true);
    }
    const format = recognizeForeignDisk(start);
    if (format === undefined) return disk;
    return createByteReader(convertDisk(format, disk, options, signal), signal);
  } catch (error) {
    disk[Symbol.dispose]();
    throw error;
  }
}

// --- Finds the disk in a tar archive. OVA files of VMware and VirtualBox are such archives, and some clouds use them.

const DISK_NAME = /\.(?:raw|img|qcow2|vmdk|vhdx?|vdi)(?:\.(?:gz|xz|zst))?$/i;

function isTarArchive(start: Buffer): boolean {
  return hasMagic(start, 257, "ustar");
}

/** @throws BlixardError IMAGE_INVALID if there is no disk, or more than one; what `archive` throws */
async function* readArchivedDisk(archive: ByteReader, signal: AbortSignal): AsyncGenerator<Uint8Array, void> {
  let found: string | undefined;
  let hasManifest = false;
  for await (const entry of readTar(archive)) {
    hasManifest ||= /^(?:\.\/)?(?:manifest|index)\.json$/.test(entry.name);
    if (!"07S".includes(entry.type) || !DISK_NAME.test(entry.name)) continue;
    if (found !== undefined) {
      throw new BlixardError("IMAGE_INVALID", `the archive has several disks, such as ${found} and ${entry.name}`, {
        hint: "Unpack it with `tar -xf FILE`, and import the disk that the machine starts from.",
      });
    }
    found = entry.name;
    yield* fillHoles(entry, signal);
  }
  if (found === undefined && hasManifest) {
    throw new BlixardError("IMAGE_INVALID", "the archive seems to be a container image, but begins with other files", {
      hint: "Pack it again, with manifest.json or index.json as its first file.",
    });
  }
  if (found === undefined) {
    const message = "the disk seems to be a tar archive, and no file in it is named as a disk";
    throw new BlixardError("IMAGE_INVALID", message, {
      hint: "Save a container image with `docker save` or `skopeo copy`, which keep its settings. Of another archive, import the disk inside.",
    });
  }
}
