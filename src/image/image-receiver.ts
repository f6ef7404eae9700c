/**
 * Splits a stream into the announced files and their chunks, and stores them:
 *
 *   bytes ─► one file (size, checksums) ─► decompressed ─► converted ─► inspected ─► chunks
 */
import { createHash, hash } from "node:crypto";
import { rm } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import type { ImageFile, ImageFileRole } from "#model/image/image.ts";
import { approximateSize } from "#base/quantity.ts";
import { syncDirectory } from "#process/durable-file.ts";
import { borrowUser } from "#process/jail/user-ids.ts";
import { type ByteReader, createByteReader, fill } from "./formats/byte-reader.ts";
import { readAnnounced } from "./convert/announced-bytes.ts";
import { allocateChunkSpace, putChunk, readChunk } from "./chunk-store.ts";
import type { Hold } from "./garbage-collector.ts";
import { TooMuchData } from "./formats/too-much-data.ts";
import { type ImageFolder, pathIn } from "./image-folder.ts";
import { type AnnouncedFile, MAXIMUM_FILE_BYTES } from "./image-header.ts";
import { createGuestReader } from "./formats/guest-reader.ts";
import { inspectBoot } from "./formats/inspect-boot.ts";
import { type FileFacts, incompleteDisk, inspectFile } from "./formats/inspect-file.ts";
import { CHUNK_SIZE_BYTES } from "./manifest.ts";
import { requireChunks } from "./image-assembler.ts";
import type { ConvertOptions, LayerFiles } from "./convert/convert-disk.ts";
import { openDisk } from "./convert/open-disk.ts";
import { findLastCluster, type ReadFileAt } from "./formats/qcow2-extent.ts";

interface Reception
  extends ImageFolder, Pick<ConvertOptions, "onDroppedAttributes" | "onContainerConfig" | "hasKernel"> {
  /** Says after the conversion whether the disk needs a boot program. Default: it does not. */
  readonly startsAlone?: () => boolean;
  /** Gets every chunk. */
  readonly hold: Hold;
  /** See `ImageHeaderInput`. */
  readonly roomBytes: number;
  readonly signal: AbortSignal;
}

/** @throws BlixardError IMAGE_INVALID, QUOTA_EXCEEDED, DISK_FULL, CANCELLED */
export async function receiveFiles(
  reception: Reception,
  announced: readonly AnnouncedFile[],
  data: AsyncIterable<Uint8Array>,
): Promise<ImageFile[]> {
  const { signal } = reception;
  using reader = createByteReader(data, signal);
  const received: ImageFile[] = [];
  try {
    const withRoom = (): Reception => {
      const added = received.filter((file) => !announced.some(({ stored }) => stored === file));
      return { ...reception, roomBytes: added.reduce((left, { sizeBytes }) => left - sizeBytes, reception.roomBytes) };
    };
    for (const file of announced) {
      if (file.stored === undefined) {
        const layerFiles = collectLayerFiles(withRoom, received);
        const stored = await receiveFile(withRoom, file, reader, layerFiles);
        received.push({
          ...stored,
          ...(await inspectStored(reception, file, stored, reception.startsAlone?.() ?? false)),
        });
      } else {
        await reception.hold.add([file.stored.sha256, ...file.stored.chunkSha256]);
        await requireChunks(reception, file.stored, signal);
        received.push(file.stored);
      }
    }
    if ((await reader.read(1)) === undefined) return withOrderedLayers(received);
  } catch (error) {
    throw signal.aborted ? new BlixardError("CANCELLED", "the import was cancelled", { cause: error }) : error;
  }
  throw new BlixardError("IMAGE_INVALID", "more bytes came than the header announced", {
    hint: "Announce each file's exact size, and do not change the files while they are sent.",
  });
}

type StoredFile = Omit<ImageFile, keyof FileFacts | "firmware">;

/** @param received gets the new layer files */
function collectLayerFiles(withRoom: () => Reception, received: ImageFile[]): LayerFiles {
  return {
    stored: received.flatMap(({ layers, chunkSha256, sizeBytes }) => {
      if (layers === undefined) return [];
      const { indexBytes } = layers;
      return {
        layers,
        readIndex: () => createChunkReader(withRoom(), chunkSha256)(sizeBytes - indexBytes, indexBytes),
      };
    }),
    async add(content, layers) {
      const reception = withRoom();
      const file = { role: "layers", sizeBytes: Infinity, sums: [], firmware: undefined } as const;
      using reader = createByteReader(content, reception.signal);
      const stored = await storeFile(reception, file, reader);
      received.push({ ...stored, ...(await inspectStored(reception, file, stored, false)), layers });
    },
  };
}

/** QEMU reads nothing beyond the end of a backing file, so each layer file must lie on those that end before it. */
function withOrderedLayers(files: readonly ImageFile[]): ImageFile[] {
  const layers = files.filter(({ role }) => role === "layers");
  const ordered = layers.toSorted((a, b) => (a.virtualSizeBytes ?? 0) - (b.virtualSizeBytes ?? 0));
  return files.map((file) => ordered[layers.indexOf(file)] ?? file);
}

/** @param withRoom returns the reception with the room that is left */
async function receiveFile(
  withRoom: () => Reception,
  announced: AnnouncedFile,
  reader: ByteReader,
  layerFiles: LayerFiles,
): Promise<StoredFile> {
  const reception = withRoom();
  const { roomBytes, signal } = reception;
  const { role, isSaved = false, containerImage } = announced;
  const maximumBytes = Math.min(roomBytes, MAXIMUM_FILE_BYTES[role]);
  using user = reception.isRoot ? borrowUser("converters") : undefined;
  using sent = createByteReader(readAnnounced(reader, announced), signal);
  try {
    const conversion = { ...reception, user, containerImage, maximumBytes, layerFiles };
    using content = role === "disk" && !isSaved ? await openDisk(sent, conversion, signal) : sent;
    // The layer files of a container image are stored before the first byte of its disk comes.
    await content.peek(1);
    // The size of a converted disk is only known at its end.
    return await storeFile(withRoom(), content === sent ? announced : { ...announced, sizeBytes: Infinity }, content);
  } catch (error) {
    throw error instanceof TooMuchData && maximumBytes === roomBytes ? noRoom(role, roomBytes) : error;
  }
}

async function storeFile(reception: Reception, announced: AnnouncedFile, content: ByteReader): Promise<StoredFile> {
  const { role, isSaved = false } = announced;
  using space = allocateChunkSpace();
  const sum = createHash("sha256");
  const chunkSha256: string[] = [];
  let sizeBytes = 0;
  let replaced = false;
  for (;;) {
    const chunk = space.subarray(0, await fill(space, content));
    if (chunk.length === 0) break;
    // A file of the wrong type is refused before anything is stored.
    if (sizeBytes === 0 && !isSaved) inspectFile(role, chunk, announced.sizeBytes);
    sizeBytes += chunk.length;
    requireAllowedSize(role, sizeBytes);
    if (sizeBytes > reception.roomBytes) throw noRoom(role, reception.roomBytes);
    sum.update(chunk);
    const sha256 = hash("sha256", chunk);
    await reception.hold.add([sha256]);
    // The empty parts of a disk are long runs of one chunk.
    if (sha256 !== chunkSha256.at(-1) && (await putChunk(reception, sha256, chunk)) === "replaced") replaced = true;
    chunkSha256.push(sha256);
  }
  await syncDirectory(pathIn(reception, "chunks"));
  const sha256 = sum.digest("hex");
  // A chunk was damaged, so files that contain it may be damaged too. They are created again when needed.
  if (replaced) await rm(pathIn(reception, "files", sha256), { force: true });
  return { role, sizeBytes, sha256, chunkSizeBytes: CHUNK_SIZE_BYTES, chunkSha256 };
}

/** @param startsAlone the image has no kernel, so its disk must have a boot program */
async function inspectStored(
  folder: ImageFolder,
  { role, firmware, isSaved = false }: AnnouncedFile,
  { sizeBytes, chunkSha256 }: StoredFile,
  startsAlone: boolean,
): Promise<Omit<ImageFile, keyof StoredFile>> {
  if (role !== "disk" && role !== "layers")
    return { diskFormat: undefined, virtualSizeBytes: undefined, firmware: undefined };
  if (isSaved) return { diskFormat: "raw", virtualSizeBytes: sizeBytes, firmware };
  const readAt = createChunkReader(folder, chunkSha256);
  const start = await readAt(0, CHUNK_SIZE_BYTES);
  const facts = inspectFile(role, start, sizeBytes);
  const qcow2Header = facts.diskFormat === "qcow2" ? start : undefined;
  // A truncated qcow2 image has the same header as a complete one.
  const lastCluster = qcow2Header && (await findLastCluster(qcow2Header, sizeBytes, readAt));
  if (lastCluster !== undefined && !(lastCluster < sizeBytes)) {
    throw incompleteDisk(
      `its data reaches beyond ${approximateSize(lastCluster)}, but the file has only ${approximateSize(sizeBytes)}`,
    );
  }
  if (role === "layers") return { ...facts, firmware: undefined };
  const needed = await inspectBoot(createGuestReader(qcow2Header, readAt), startsAlone && firmware === undefined);
  return { ...facts, firmware: firmware ?? needed };
}

/** Each read of a qcow2 disk goes to two tables and the data, which may all be in different chunks. */
const KEPT_CHUNKS = 3;

/** Reads a file from its stored chunks. */
function createChunkReader(folder: ImageFolder, sums: readonly string[]): ReadFileAt {
  let kept: readonly { readonly sha256: string; readonly data: Buffer }[] = [];
  async function load(sha256: string): Promise<Buffer> {
    const chunk = kept.find((each) => each.sha256 === sha256) ?? { sha256, data: await readChunk(folder, sha256) };
    kept = [chunk, ...kept.filter((each) => each !== chunk)].slice(0, KEPT_CHUNKS);
    return chunk.data;
  }
  return async (offset, length) => {
    const pieces: Buffer[] = [];
    for (let position = offset; position < offset + length;) {
      const index = Math.floor(position / CHUNK_SIZE_BYTES);
      const sha256 = sums[index];
      if (sha256 === undefined) break;
      const loaded = await load(sha256);
      const begin = position - index * CHUNK_SIZE_BYTES;
      const piece = loaded.subarray(begin, begin + offset + length - position);
      if (piece.length === 0) break;
      pieces.push(piece);
      position += piece.length;
    }
    return Buffer.concat(pieces);
  };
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
    `the ${role === "layers" ? "container image" : role} unpacks to more than the ${approximateSize(roomBytes)} that the project's quota for disk space leaves`,
    { hint: "Delete something, or ask an admin to raise the quota. `blixard project list` shows it." },
  );
}
