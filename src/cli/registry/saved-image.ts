/** A container image that was saved to a file, also if it was compressed afterwards. */
import { type FileHandle, mkdir, open, rm } from "node:fs/promises";
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import type { ByteReader } from "#image/formats/byte-reader.ts";
import { decodeInProcess, recognizeCompression } from "#image/formats/compression.ts";
import { readContainerArchive } from "#image/formats/container-archive.ts";
import { isOciArchive, OCI_ARCHIVE_BYTES } from "#model/image/oci-archive.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import { type OciConfig, parseContainerConfig } from "#model/image/oci-image.ts";
import type { CliIo } from "../io.ts";
import {
  type ContainerArchive,
  createContainerArchive,
  describeBlob,
  type FindStoredLayers,
  readRange,
} from "./container-archive.ts";

/** A block of zstd has up to 128 KiB. */
const START_BYTES = 256 * 1024;
/** The headers of an archive are read without the files between them. */
const HEADER_PIECE_BYTES = 16 * 1024;
const MAXIMUM_ARCHIVE_BYTES = 64 * 2 ** 30;

/** False if the file cannot be read: the import then says why. */
export async function startsLikeContainerImage(path: string): Promise<boolean> {
  const start = new LimitedBuffer(OCI_ARCHIVE_BYTES);
  try {
    await using file = await open(path, "r");
    for await (const piece of (await decode(file)) ?? [await readAt(file, 0, OCI_ARCHIVE_BYTES)]) {
      start.add(piece);
      if (start.isTruncated) break;
    }
  } catch {
    // The start may be enough to recognize a damaged file.
  }
  return isOciArchive(start.bytes);
}

export interface SavedImage {
  /** The image's ID, which is the digest of its config. */
  readonly digest: string;
  readonly config: OciConfig;
  /** It lacks the layers that the cluster has. Undefined: the cluster has none, so the file itself is sent. */
  readonly rest: ContainerArchive | undefined;
  close(): Promise<void>;
}

export interface SavedImageOptions {
  readonly io: Pick<CliIo, "environment">;
  readonly signal: AbortSignal;
  readonly findStoredLayers?: FindStoredLayers | undefined;
}

/** @param name selects one of several images. @throws BlixardError IMAGE_INVALID; errors of the file system */
export async function openSavedImage(
  path: string,
  name: string | undefined,
  options: SavedImageOptions,
): Promise<SavedImage> {
  await using opening = new AsyncDisposableStack();
  const original = opening.use(await open(path, "r"));
  const decoded = await decode(original);
  const file = decoded === undefined ? original : opening.use(await storeNameless(decoded, options));
  const { size } = await file.stat();
  const reader = createFileReader(file);
  const archived = await readContainerArchive<{ readonly start: number; readonly sizeBytes: number }>(
    reader,
    {
      async keep({ unpackedBytes: sizeBytes }) {
        if (reader.position + sizeBytes > size) throw invalidOciImage("its end is missing");
        return { start: reader.position, sizeBytes };
      },
      read: ({ start, sizeBytes }) => readAt(file, start, sizeBytes),
    },
    name,
  );
  const { config, layers } = archived;
  const { diffIds, config: parsed } = parseContainerConfig(String(config), layers.length);
  const { digest } = describeBlob(config);
  const stored = (await options.findStoredLayers?.({ digest, diffIds })) ?? new Set<string>();
  if (stored.size === 0) return { digest, config: parsed, rest: undefined, close: () => Promise.resolve() };
  // The node checks a layer against the config, so its name need not be the checksum of its compressed bytes.
  const parts = diffIds.map((diffId, index) => {
    const found = stored.has(diffId) ? undefined : layers[index];
    const descriptor = { digest: `sha256:${diffId}`, size: found?.sizeBytes ?? 0 };
    return { descriptor, read: found && (() => readRange(file, found.start, found.sizeBytes)) };
  });
  const opened = opening.move();
  return { digest, config: parsed, rest: createContainerArchive(config, parts), close: () => opened.disposeAsync() };
}

/** Returns undefined if the file is not compressed with gzip or zstd. */
async function decode(file: FileHandle): Promise<AsyncIterable<Uint8Array> | undefined> {
  const compression = recognizeCompression(await readAt(file, 0, START_BYTES));
  if (compression !== "gzip" && compression !== "zstd") return undefined;
  return decodeInProcess(compression, readRange(file, 0, (await file.stat()).size));
}

/** The file disappears when it is closed, or when the command ends. */
async function storeNameless(
  content: AsyncIterable<Uint8Array>,
  { io, signal }: SavedImageOptions,
): Promise<FileHandle> {
  const folder = findCacheDir(io.environment);
  await mkdir(folder, { recursive: true });
  const path = join(folder, `archive-${randomUUID()}`);
  await using opening = new AsyncDisposableStack();
  const file = opening.use(await open(path, "wx+", 0o600));
  await rm(path);
  let sizeBytes = 0;
  for await (const piece of content) {
    signal.throwIfAborted();
    sizeBytes += piece.length;
    if (sizeBytes > MAXIMUM_ARCHIVE_BYTES) throw invalidOciImage("it has more data than an image may have");
    await file.writeFile(piece);
  }
  opening.move();
  return file;
}

async function readAt(file: FileHandle, position: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, position);
  return buffer.subarray(0, bytesRead);
}

function createFileReader(file: FileHandle): ByteReader {
  let position = 0;
  return {
    get position() {
      return position;
    },
    async read(maximumBytes) {
      const piece = await readAt(file, position, Math.min(maximumBytes, HEADER_PIECE_BYTES));
      position += piece.length;
      return piece.length === 0 ? undefined : piece;
    },
    peek: (bytes) => readAt(file, position, bytes),
    skipTo: (later) => void (position = later),
    [Symbol.dispose]: () => undefined,
  };
}
