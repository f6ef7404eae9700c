/**
 * Splits a stream into the announced files and their chunks, and stores them:
 *
 *   bytes ─► one file (size, checksums) ─► decompressed ─► converted ─► inspected ─► chunks
 */
import { createHash, hash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import type { ImageFile, ImageFileRole } from "#model/image/image.ts";
import { approximateSize } from "#base/quantity.ts";
import { borrowUser } from "#process/jail/user-ids.ts";
import { createByteReader, type ByteReader } from "./formats/byte-reader.ts";
import { readAnnounced } from "./convert/announced-bytes.ts";
import { allocateChunkSpace, type ChunkStore } from "./chunk-store.ts";
import type { Hold } from "./garbage-collector.ts";
import { TooMuchData } from "./convert/too-much-data.ts";
import type { FileStore } from "./file-store.ts";
import { type AnnouncedFile, MAXIMUM_FILE_BYTES } from "./image-header.ts";
import { createGuestReader } from "./formats/guest-reader.ts";
import { inspectBoot } from "./formats/inspect-boot.ts";
import { type FileFacts, incompleteDisk, inspectFile } from "./formats/inspect-file.ts";
import { CHUNK_SIZE_BYTES } from "./manifest.ts";
import { openDisk } from "./convert/open-disk.ts";
import type { ConvertOptions } from "./convert/convert-disk.ts";
import { findLastCluster, type ReadFileAt } from "./formats/qcow2-extent.ts";

export interface Reception {
  /** Gets every chunk. */
  readonly hold: Hold;
  /** See `ImageHeaderInput`. */
  readonly roomBytes?: number | undefined;
  readonly signal: AbortSignal;
}

export interface ImageReceiver {
  /** @throws BlixardError IMAGE_INVALID, QUOTA_EXCEEDED, DISK_FULL, CANCELLED */
  receive(
    announced: readonly AnnouncedFile[],
    data: AsyncIterable<Uint8Array>,
    reception: Reception,
  ): Promise<ImageFile[]>;
}

export interface ImageReceiverOptions extends Omit<ConvertOptions, "maximumBytes" | "user"> {
  readonly isRoot: boolean;
  readonly chunks: ChunkStore;
  readonly files: FileStore;
}

export function createImageReceiver(options: ImageReceiverOptions): ImageReceiver {
  /** @param startsAlone the image has no kernel, so its disk must have a boot program */
  async function receiveFile(
    announced: AnnouncedFile,
    startsAlone: boolean,
    reader: ByteReader,
    reception: Reception,
  ): Promise<ImageFile> {
    const { roomBytes = Number.POSITIVE_INFINITY, signal } = reception;
    const maximumBytes = Math.min(roomBytes, MAXIMUM_FILE_BYTES[announced.role]);
    const sent = createByteReader(readAnnounced(reader, announced), signal);
    let content = sent;
    using user = options.isRoot ? borrowUser("converters") : undefined;
    try {
      const { role, isSaved = false, containerImage } = announced;
      if (role === "disk" && !isSaved)
        content = await openDisk(sent, { ...options, user, containerImage, maximumBytes }, signal);
      const sizeBytes = content === sent ? announced.sizeBytes : undefined;
      return await storeFile(options, announced, startsAlone, content, sizeBytes, reception);
    } catch (error) {
      throw error instanceof TooMuchData && maximumBytes === roomBytes ? noRoom(announced.role, roomBytes) : error;
    } finally {
      content.close();
      sent.close();
    }
  }

  return {
    async receive(announced, data, { hold, roomBytes = Number.POSITIVE_INFINITY, signal }) {
      const reader = createByteReader(data, signal);
      const received: ImageFile[] = [];
      try {
        const startsAlone = !announced.some(({ role }) => role === "kernel");
        for (const file of announced) {
          const leftBytes = received.reduce((left, { sizeBytes }) => left - sizeBytes, roomBytes);
          received.push(await receiveFile(file, startsAlone, reader, { hold, roomBytes: leftBytes, signal }));
        }
        if ((await reader.read(1)) === undefined) return received;
      } catch (error) {
        throw signal.aborted ? new BlixardError("CANCELLED", "the import was cancelled", { cause: error }) : error;
      } finally {
        reader.close();
      }
      throw new BlixardError("IMAGE_INVALID", "more bytes came than the header announced", {
        hint: "Announce each file's exact size, and do not change the files while they are sent.",
      });
    },
  };
}

/** @param sizeBytes undefined: known at the end */
async function storeFile(
  { chunks, files }: ImageReceiverOptions,
  { role, firmware, isSaved = false }: AnnouncedFile,
  startsAlone: boolean,
  content: ByteReader,
  sizeBytes: number | undefined,
  { hold, roomBytes = Number.POSITIVE_INFINITY }: Reception,
): Promise<ImageFile> {
  using first = allocateChunkSpace();
  using later = allocateChunkSpace();
  const sum = createHash("sha256");
  const chunkSha256: string[] = [];
  let start: Buffer = Buffer.alloc(0);
  let storedBytes = 0;
  let replaced = false;
  for (;;) {
    const buffer = storedBytes === 0 ? first : later;
    const chunk = buffer.subarray(0, await fill(buffer, content));
    if (chunk.length === 0) break;
    if (storedBytes === 0) {
      start = chunk;
      // Checked before anything is stored. Without a size, only the file type is checked.
      if (!isSaved) inspectFile(role, start, sizeBytes ?? Number.POSITIVE_INFINITY);
    }
    storedBytes += chunk.length;
    requireAllowedSize(role, storedBytes);
    if (storedBytes > roomBytes) throw noRoom(role, roomBytes);
    sum.update(chunk);
    const sha256 = hash("sha256", chunk, "hex");
    await hold.add([sha256]);
    if ((await chunks.put(sha256, chunk)) === "replaced") replaced = true;
    chunkSha256.push(sha256);
  }
  const facts = isSaved ? savedFacts(role, storedBytes) : inspectFile(role, start, storedBytes);
  if (facts.diskFormat === "qcow2") await requireWholeQcow2(chunks, start, storedBytes, chunkSha256);
  const isDisk = facts.diskFormat !== undefined;
  const readAt = createChunkReader(chunks, chunkSha256);
  const needed =
    isDisk && !isSaved
      ? await inspectBoot(
          createGuestReader(facts.diskFormat === "qcow2" ? start : undefined, readAt),
          startsAlone && firmware === undefined,
        )
      : undefined;
  await chunks.sync();
  const sha256 = sum.digest("hex");
  // A chunk was damaged, so files that contain it may be damaged too. They are created again when needed.
  if (replaced) await files.discard(sha256);
  return {
    role,
    sizeBytes: storedBytes,
    sha256,
    diskFormat: facts.diskFormat,
    firmware: isDisk ? (firmware ?? needed) : undefined,
    virtualSizeBytes: facts.virtualSizeBytes,
    chunkSizeBytes: CHUNK_SIZE_BYTES,
    chunkSha256,
  };
}

/** Distinguishes a complete qcow2 image from a truncated one, which has the same header. */
async function requireWholeQcow2(
  chunks: ChunkStore,
  header: Buffer,
  sizeBytes: number,
  sums: readonly string[],
): Promise<void> {
  const lastCluster = await findLastCluster(header, sizeBytes, createChunkReader(chunks, sums));
  if (lastCluster < sizeBytes) return;
  throw incompleteDisk(
    `its data reaches beyond ${approximateSize(lastCluster)}, but the file has only ${approximateSize(sizeBytes)}`,
  );
}

function savedFacts(role: ImageFileRole, sizeBytes: number): FileFacts {
  return role === "disk"
    ? { diskFormat: "raw", virtualSizeBytes: sizeBytes }
    : { diskFormat: undefined, virtualSizeBytes: undefined };
}

/** Reads a file from its stored chunks. Consecutive reads use the same chunk. */
function createChunkReader(chunks: ChunkStore, sums: readonly string[]): ReadFileAt {
  let loadedIndex = -1;
  let loaded: Buffer = Buffer.alloc(0);
  return async (offset, length) => {
    const pieces: Buffer[] = [];
    for (let position = offset; position < offset + length;) {
      const index = Math.floor(position / CHUNK_SIZE_BYTES);
      const sha256 = sums[index];
      if (sha256 === undefined) break;
      if (index !== loadedIndex) loaded = await chunks.read(sha256);
      loadedIndex = index;
      const begin = position - index * CHUNK_SIZE_BYTES;
      const piece = loaded.subarray(begin, begin + offset + length - position);
      if (piece.length === 0) break;
      pieces.push(piece);
      position += piece.length;
    }
    return Buffer.concat(pieces);
  };
}

/** @returns the number of bytes; fewer than requested at the end */
async function fill(buffer: Buffer, reader: ByteReader): Promise<number> {
  let filled = 0;
  while (filled < buffer.length) {
    const piece = await reader.read(buffer.length - filled);
    if (piece === undefined) break;
    buffer.set(piece, filled);
    filled += piece.length;
  }
  return filled;
}

/** Decompressed data may be much larger. */
function requireAllowedSize(role: ImageFileRole, sizeBytes: number): void {
  if (sizeBytes <= MAXIMUM_FILE_BYTES[role]) return;
  throw new BlixardError(
    "IMAGE_INVALID",
    `the ${role} has more than ${approximateSize(MAXIMUM_FILE_BYTES[role])} when it is decompressed`,
    { hint: "Convert it to qcow2 first, and give the VM a disk of its own for data." },
  );
}

function noRoom(role: ImageFileRole, roomBytes: number): BlixardError {
  return new BlixardError(
    "QUOTA_EXCEEDED",
    `the ${role} unpacks to more than the ${approximateSize(roomBytes)} that the project's quota for disk space leaves`,
    { hint: "Delete something, or ask an admin to raise the quota. `blixard project list` shows it." },
  );
}
