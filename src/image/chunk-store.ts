/**
 * Stores chunks as `chunks/<sha256>`. Files get their names only when they are complete (see process/durable-file.ts).
 */
import { createHash } from "node:crypto";
import { mkdir, readdir, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { syncDirectory, type DurableFiles } from "#process/durable-file.ts";
import { toStorageError } from "#process/storage-error.ts";
import { CHUNK_SIZE_BYTES, isSha256 } from "./manifest.ts";

export interface ChunkStore {
  start(): Promise<void>;
  /**
   * Stores a chunk. An existing chunk is checked: `kept` if it is intact, `replaced` if it was corrupt.
   * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE
   */
  put(sha256: string, data: Uint8Array): Promise<"added" | "kept" | "replaced">;
  /** Whether the chunk exists. Does not check its content. */
  has(sha256: string): Promise<boolean>;
  /**
   * Reads a chunk and checks its checksum, and its size if given.
   * @param space holds the result, if the chunk fits
   * @throws BlixardError IMAGE_CORRUPT if it is missing or damaged
   */
  read(sha256: string, expectedBytes?: number, space?: Buffer): Promise<Buffer>;
  pathOf(sha256: string): string;
  /** Disk space of all chunks. */
  usedBytes(): Promise<number>;
  /** Syncs the names of all chunks, so that they survive a power failure. */
  sync(): Promise<void>;
  /** Removes every chunk for which `isReferenced` returns false, and returns their number. */
  removeUnless(isReferenced: (sha256: string) => boolean): Promise<number>;
}

/**
 * Memory for one chunk at a time. Disposing of it frees it at once: a quiet node would keep it for minutes, until its
 * next full garbage collection.
 */
export function allocateChunkSpace(): Buffer & Disposable {
  const memory = new ArrayBuffer(CHUNK_SIZE_BYTES);
  return Object.assign(Buffer.from(memory), { [Symbol.dispose]: () => void memory.transfer(0) });
}

export function createChunkStore(directory: string, files: DurableFiles): ChunkStore {
  const pathOf = (sha256: string): string => join(directory, sha256);

  return {
    pathOf,
    async start() {
      await mkdir(directory, { recursive: true, mode: 0o700 });
    },
    async put(sha256, data) {
      const found = await readSound(pathOf(sha256), sha256);
      if (found !== undefined && found !== "corrupt") return "kept";
      await files.create(pathOf(sha256), (file) => file.writeFile(data));
      return found === "corrupt" ? "replaced" : "added";
    },
    async has(sha256) {
      if (!isSha256(sha256)) return false;
      try {
        return (await stat(pathOf(sha256))).isFile();
      } catch (error) {
        if (systemCodeOf(error) === "ENOENT") return false;
        throw toStorageError(error);
      }
    },
    async read(sha256, expectedBytes, space) {
      const data = isSha256(sha256) ? await readSound(pathOf(sha256), sha256, space) : undefined;
      if (data === undefined) throw corrupt(`chunk ${sha256} is missing`);
      if (data === "corrupt") throw corrupt(`the bytes of chunk ${sha256} are not those of its name`);
      if (expectedBytes !== undefined && data.length !== expectedBytes) {
        throw corrupt(`chunk ${sha256} has ${data.length} bytes where the manifest says ${expectedBytes}`);
      }
      return data;
    },
    sync: () => syncDirectory(directory),
    async usedBytes() {
      let blocks = 0;
      for (const name of await readdir(directory)) blocks += await blocksOf(pathOf(name));
      return blocks * 512;
    },
    removeUnless: (isReferenced) => removeUnreferenced(directory, isReferenced),
  };
}

/** Empties a directory except for the referenced checksums. Returns the number of removed entries. */
export async function removeUnreferenced(
  directory: string,
  isReferenced: (sha256: string) => boolean,
): Promise<number> {
  let count = 0;
  for (const name of await readdir(directory)) {
    if (isSha256(name) && isReferenced(name)) continue;
    await rm(join(directory, name), { recursive: true });
    count++;
  }
  return count;
}

async function readSound(path: string, sha256: string, space?: Buffer): Promise<Buffer | "corrupt" | undefined> {
  try {
    const buffer = (size: number): Buffer => (space !== undefined && size <= space.length ? space : Buffer.alloc(size));
    const data = await readFile(path, { buffer });
    return createHash("sha256").update(data).digest("hex") === sha256 ? data : "corrupt";
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw toStorageError(error);
  }
}

/** 0 for a chunk that was just removed. */
async function blocksOf(path: string): Promise<number> {
  return (await stat(path, { throwIfNoEntry: false }))?.blocks ?? 0;
}

function corrupt(message: string): BlixardError {
  return new BlixardError("IMAGE_CORRUPT", message, {
    hint: "Import the same files again: chunks that are broken or missing are replaced. Create a template again.",
  });
}
