/**
 * Prepares the layers of a container image for umoci: decompresses them, and refuses layers that would become too
 * large, because umoci has no limits. It also hides the attributes at which umoci would fail in the jail.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { invalidOciImage } from "#model/image/oci-image.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { createByteReader, remainingOf } from "../formats/byte-reader.ts";
import type { Confined } from "./jail-converter.ts";
import { COMPRESSION_START_BYTES, decompress, recognizeCompression } from "./decompress.ts";
import { TooMuchData } from "./too-much-data.ts";
import { readTar, type TarEntry } from "../formats/tar-reader.ts";

export interface LayerOptions extends Confined {
  /** Limit for all files of all layers, unpacked. */
  readonly maximumBytes: number;
}

export interface PreparedLayer {
  /** Checksum of the uncompressed archive, which is its name in the directory. */
  readonly sha256: string;
  /** The checksum that it had before its attributes were hidden. */
  readonly originalSha256: string;
  readonly sizeBytes: number;
  /** It includes the directories. */
  readonly fileCount: number;
  readonly hiddenAttributeCount: number;
}

/** Limit for files and directories of all layers. The largest public images have a few hundred thousand. */
const MAXIMUM_FILES = 2_000_000;
/** The time that umoci needs grows with the square of the depth. */
const MAXIMUM_DEPTH = 200;
/** A directory or a small file takes this much of the disk. */
const BLOCK_BYTES = 4_096;
/** Setting these needs CAP_SYS_ADMIN. They describe the machine that built the image, not the program. */
const PRIVILEGED_ATTRIBUTE = /^SCHILY\.xattr\.(?:trusted\.|security\.(?!capability$))/;

/**
 * @param names of the layers in the directory; a layer may occur several times
 * @throws BlixardError IMAGE_INVALID, DISK_FULL; errors of `decompress`; the signal's reason
 */
export async function prepareLayers(
  directory: string,
  names: readonly string[],
  options: LayerOptions,
  signal: AbortSignal,
): Promise<readonly PreparedLayer[]> {
  const budget = { bytes: options.maximumBytes, files: MAXIMUM_FILES };
  const prepared = new Map<string, PreparedLayer>();
  for (const name of new Set(names)) {
    const path = join(directory, name);
    await using file = await open(path, "r");
    const packed = createByteReader(file.createReadStream({ autoClose: false }) as AsyncIterable<Buffer>, signal);
    const compression = recognizeCompression(await packed.peek(COMPRESSION_START_BYTES));
    const unpacked = compression === undefined ? remainingOf(packed) : decompress(compression, packed, options);
    const filesBefore = budget.files;
    const stored = await storeChecked(unpacked, `${path}.tar`, budget, signal);
    const { sha256 } = stored;
    if (sha256 !== name) await rm(path);
    await rename(`${path}.tar`, join(directory, sha256));
    const { size: sizeBytes } = await stat(join(directory, sha256));
    prepared.set(name, { ...stored, sizeBytes, fileCount: filesBefore - budget.files });
  }
  return names.flatMap((name) => prepared.get(name) ?? []);
}

interface Budget {
  bytes: number;
  files: number;
}

async function storeChecked(
  layer: AsyncIterable<Uint8Array>,
  path: string,
  budget: Budget,
  signal: AbortSignal,
): Promise<Omit<PreparedLayer, "sizeBytes" | "fileCount">> {
  await using file = await open(path, "wx", 0o600);
  const hash = createHash("sha256");
  let remainingBytes = budget.bytes;
  async function* copied(): AsyncGenerator<Uint8Array, void> {
    for await (const piece of layer) {
      remainingBytes -= piece.length;
      if (remainingBytes < 0) throw new TooMuchData("container image");
      hash.update(piece);
      await file.writeFile(piece).catch(throwStorageError);
      yield piece;
    }
  }
  let hiddenCount = 0;
  async function hideAttribute(key: string, position: number): Promise<void> {
    if (!PRIVILEGED_ATTRIBUTE.test(key)) return;
    // Readers ignore a key that they do not know.
    await file.write("X", position).catch(throwStorageError);
    hiddenCount++;
  }
  using reader = createByteReader(copied(), signal);
  await requireBounded(readTar(reader, hideAttribute), budget);
  const originalSha256 = hash.digest("hex");
  return {
    originalSha256,
    hiddenAttributeCount: hiddenCount,
    sha256: hiddenCount === 0 ? originalSha256 : await sumOf(path, signal),
  };
}

async function sumOf(path: string, signal: AbortSignal): Promise<string> {
  const hash = createHash("sha256");
  for await (const piece of createReadStream(path, { signal })) hash.update(piece as Buffer);
  return hash.digest("hex");
}

async function requireBounded(entries: AsyncIterable<TarEntry>, budget: Budget): Promise<void> {
  let previous: readonly string[] = [];
  for await (const { name, unpackedBytes } of entries) {
    const path = name.split("/");
    if (path.length > MAXIMUM_DEPTH) throw invalidOciImage(`a layer has a path with ${path.length} parts`);
    // A single entry may create many directories.
    const shared = path.findIndex((part, index) => part !== previous[index]);
    const files = Math.max(1, path.length - Math.max(0, shared));
    budget.files -= files;
    budget.bytes -= Math.max(unpackedBytes, files * BLOCK_BYTES);
    if (budget.bytes < 0) throw new TooMuchData("container image");
    if (budget.files < 0) {
      throw new BlixardError("IMAGE_INVALID", `the container image has more than ${MAXIMUM_FILES} files`, {
        hint: "Remove the files that the program does not need.",
      });
    }
    previous = path;
  }
}
