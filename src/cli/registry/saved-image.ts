/** Recognizes a container image that was saved to a file, also if it was compressed afterwards. */
import { open } from "node:fs/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { isOciArchive, OCI_ARCHIVE_BYTES } from "#model/image/oci-archive.ts";

/** A block of zstd has up to 128 KiB. */
const START_BYTES = 256 * 1024;

/** False if the file cannot be read: the import then says why. */
export async function startsLikeContainerImage(path: string): Promise<boolean> {
  try {
    await using file = await open(path, "r");
    const { buffer, bytesRead } = await file.read(Buffer.alloc(START_BYTES), 0, START_BYTES, 0);
    return isOciArchive(await decompressStart(buffer.subarray(0, bytesRead)));
  } catch {
    return false;
  }
}

async function decompressStart(start: Buffer): Promise<Buffer> {
  const magic = start.toString("latin1", 0, 4);
  const isGzip = magic.startsWith("\x1f\x8b");
  if (!isGzip && magic !== "\x28\xb5\x2f\xfd") return start;
  const decoder = isGzip ? createGunzip() : createZstdDecompress();
  decoder.end(start);
  const content = new LimitedBuffer(OCI_ARCHIVE_BYTES);
  try {
    for await (const piece of decoder as AsyncIterable<Buffer>) {
      content.add(piece);
      if (content.isTruncated) break;
    }
  } catch {
    // The end is missing, of course.
  }
  return content.bytes;
}
