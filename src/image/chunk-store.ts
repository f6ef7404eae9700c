/**
 * Stores chunks as `chunks/<sha256>`. Files get their names only when they are complete (see process/durable-file.ts).
 */
import { hash } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { createSharedFile } from "#process/durable-file.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { type ImageFolder, pathIn } from "./image-folder.ts";
import { CHUNK_SIZE_BYTES, isSha256 } from "./manifest.ts";

/**
 * Memory for one chunk at a time. Disposing of it frees it at once: a quiet node would keep it for minutes, until its
 * next full garbage collection.
 */
export function allocateChunkSpace(): Buffer & Disposable {
  const memory = new ArrayBuffer(CHUNK_SIZE_BYTES);
  return Object.assign(Buffer.from(memory), { [Symbol.dispose]: () => void memory.transfer(0) });
}

/**
 * Stores a chunk. An existing chunk is checked: `kept` if it is intact, `replaced` if it was corrupt.
 * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE
 */
export async function putChunk(folder: ImageFolder, sha256: string, data: Uint8Array) {
  const path = pathIn(folder, "chunks", sha256);
  const found = await readIfPresent(path);
  if (found !== undefined && hash("sha256", found) === sha256) return "kept";
  await createSharedFile(folder, path, (file) => file.writeFile(data));
  return found === undefined ? "added" : "replaced";
}

/** Checks its size, but not its content. */
export async function hasChunk(folder: ImageFolder, sha256: string, sizeBytes: number): Promise<boolean> {
  if (!isSha256(sha256)) return false;
  const facts = await unlessMissing(stat(pathIn(folder, "chunks", sha256))).catch(throwStorageError);
  return facts?.isFile() === true && facts.size === sizeBytes;
}

/**
 * Reads a chunk and checks its checksum, and its size if given.
 * @param space holds the result, if the chunk fits
 * @throws BlixardError IMAGE_CORRUPT if it is missing or damaged
 */
export async function readChunk(folder: ImageFolder, sha256: string, expectedBytes?: number, space?: Buffer) {
  const data = isSha256(sha256) ? await readIfPresent(pathIn(folder, "chunks", sha256), space) : undefined;
  if (data === undefined) throw corrupt(`chunk ${sha256} is missing or unreadable`);
  if (hash("sha256", data) !== sha256) throw corrupt(`the bytes of chunk ${sha256} are not those of its name`);
  if (expectedBytes === undefined || data.length === expectedBytes) return data;
  throw corrupt(`chunk ${sha256} has ${data.length} bytes where the manifest says ${expectedBytes}`);
}

function readIfPresent(path: string, space?: Buffer): Promise<Buffer | undefined> {
  const buffer = (size: number): Buffer => (space !== undefined && size <= space.length ? space : Buffer.alloc(size));
  // Bad sectors give EIO, and so do wrong checksums in Btrfs and ZFS. Such a chunk is replaced like a missing one.
  return unlessMissing(readFile(path, { buffer })).catch((error: unknown) =>
    systemCodeOf(error) === "EIO" ? undefined : throwStorageError(error),
  );
}

function corrupt(message: string): BlixardError {
  return new BlixardError("IMAGE_CORRUPT", message, {
    hint: "Import the same files again: chunks that are broken or missing are replaced. Create a template again.",
  });
}
