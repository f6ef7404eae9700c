/** Assembles files for hypervisors from chunks: `files/<sha256>`. Each file was checked before it got its name. */
import { createHash, hash } from "node:crypto";
import { chmod, link, mkdir, readdir, readFile, rm, stat } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { ImageFile } from "#model/image/image.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { allocateChunkSpace, type ChunkStore, removeUnreferenced } from "./chunk-store.ts";
import { syncDirectory, type DurableFiles } from "#process/durable-file.ts";
import { toStorageError } from "#process/storage-error.ts";
import { isUnchanged, markUnchanged } from "#process/unchanged-file.ts";
import { chunksOf, isSha256 } from "./manifest.ts";

export interface FileStore {
  start(): Promise<void>;
  /** Whether the file exists with this size. Its content was checked when it was created. */
  has(file: ImageFile): Promise<boolean>;
  /**
   * Creates the file from its chunks.
   * @throws BlixardError IMAGE_CORRUPT, DISK_FULL, DATA_DIRECTORY_UNUSABLE; the reason of `signal`
   */
  assemble(file: ImageFile, signal: AbortSignal): Promise<void>;
  pathOf(file: ImageFile): string;
  /** Removes a file that may be damaged. It can be created again. */
  discard(sha256: string): Promise<void>;
  /** Disk space of the files, except hard links to chunks. */
  usedBytes(): Promise<number>;
  removeUnless(isReferenced: (sha256: string) => boolean): Promise<number>;
}

export interface FileStoreOptions {
  readonly directory: string;
  readonly chunks: ChunkStore;
  readonly files: DurableFiles;
}

export function createFileStore({ directory, chunks, files }: FileStoreOptions): FileStore {
  const pathOf = (sha256: string): string => join(directory, sha256);

  async function assembleFromMany(file: ImageFile, signal: AbortSignal): Promise<void> {
    await files.create(pathOf(file.sha256), async (handle) => {
      const sum = createHash("sha256");
      using space = allocateChunkSpace();
      for (const chunk of chunksOf(file)) {
        signal.throwIfAborted();
        const data = await chunks.read(chunk.sha256, chunk.sizeBytes, space);
        sum.update(data);
        if (!isZero(data)) await writeAt(handle, data, chunk.offset);
      }
      await handle.truncate(file.sizeBytes);
      if (sum.digest("hex") !== file.sha256) throw mismatch(file);
      if (file.role === "memory") await markUnchanged(handle);
    });
  }

  /** The file consists of a single chunk. A hard link needs no space. */
  async function assembleFromOne(file: ImageFile, chunk: string): Promise<void> {
    using space = allocateChunkSpace();
    await chunks.read(chunk, file.sizeBytes, space);
    if (chunk !== file.sha256) throw mismatch(file);
    await rm(pathOf(file.sha256), { force: true });
    try {
      await link(chunks.pathOf(chunk), pathOf(file.sha256));
    } catch (error) {
      const code = systemCodeOf(error);
      if (code === "EEXIST") return;
      if (code !== "EXDEV" && code !== "EMLINK" && code !== "EPERM" && code !== "ENOTSUP") throw toStorageError(error);
      await files.create(pathOf(file.sha256), async (handle) => handle.writeFile(await chunks.read(chunk)));
    }
  }

  return {
    pathOf: (file) => pathOf(file.sha256),
    async start() {
      // An unprivileged hypervisor must be able to open its files by name, but need not list them.
      await mkdir(directory, { recursive: true });
      await chmod(directory, 0o711);
    },
    async has(file) {
      try {
        const facts = await stat(pathOf(file.sha256));
        if (facts.size !== file.sizeBytes) return false;
        if (file.role === "memory" && file.chunkSha256.length > 1) return isUnchanged(facts);
        // It is small, and a guest would continue with damaged devices.
        return file.role !== "devices" || (await sumOf(pathOf(file.sha256))) === file.sha256;
      } catch (error) {
        if (systemCodeOf(error) === "ENOENT") return false;
        throw toStorageError(error);
      }
    },
    async assemble(file, signal) {
      if (!isSha256(file.sha256)) throw mismatch(file);
      const [only] = file.chunkSha256;
      if (only !== undefined && file.chunkSha256.length === 1) await assembleFromOne(file, only);
      else await assembleFromMany(file, signal);
      await syncDirectory(directory);
    },
    discard: (sha256) => rm(pathOf(sha256), { force: true }),
    async usedBytes() {
      let blocks = 0;
      for (const entry of await readdir(directory)) {
        const facts = await stat(pathOf(entry), { throwIfNoEntry: false });
        if (facts?.nlink === 1) blocks += facts.blocks;
      }
      return blocks * 512;
    },
    removeUnless: (isReferenced) => removeUnreferenced(directory, isReferenced),
  };
}

async function sumOf(path: string): Promise<string> {
  return hash("sha256", await readFile(path), "hex");
}

async function writeAt(handle: FileHandle, data: Buffer, offset: number): Promise<void> {
  for (let written = 0; written < data.length;) {
    const { bytesWritten } = await handle.write(data, written, data.length - written, offset + written);
    written += bytesWritten;
  }
}

/** Skips zeros, so that the file is sparse. */
function isZero(data: Buffer): boolean {
  return data[0] === 0 && data.subarray(1).equals(data.subarray(0, -1));
}

function mismatch(file: ImageFile): BlixardError {
  return new BlixardError("IMAGE_CORRUPT", `the chunks of the ${file.role} do not add up to sha256 ${file.sha256}`, {
    hint: "The manifest is wrong: delete the image and import it again.",
  });
}
