/** Assembles files for hypervisors from chunks: `files/<sha256>`. Each file was checked before it got its name. */
import { createHash, hash } from "node:crypto";
import { link, open, readFile, rm, stat } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import type { ImageFile } from "#model/image/image.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { allocateChunkSpace, readChunk } from "./chunk-store.ts";
import { createSharedFile, syncDirectory } from "#process/durable-file.ts";
import { isUnchanged, markUnchanged } from "#process/unchanged-file.ts";
import { type ImageFolder, pathIn } from "./image-folder.ts";
import { chunksOf, isSha256 } from "./manifest.ts";

/** Returns whether the file exists, and nothing has written to it since its content was checked. */
export async function hasFile(folder: ImageFolder, file: ImageFile): Promise<boolean> {
  const path = pathIn(folder, "files", file.sha256);
  const facts = await unlessMissing(stat(path)).catch(throwStorageError);
  if (facts?.size !== file.sizeBytes || !isUnchanged(facts)) return false;
  if (file.role !== "devices") return true;
  // It is small, and a guest would continue with damaged devices.
  const content = await unlessMissing(readFile(path)).catch(throwStorageError);
  return content !== undefined && hash("sha256", content) === file.sha256;
}

/** Returns whether the file has the right content, and then marks it. It may only have been touched or copied. */
export async function confirmFile(folder: ImageFolder, { sha256 }: ImageFile, signal: AbortSignal): Promise<boolean> {
  if (!isSha256(sha256)) return false;
  try {
    await using handle = await open(pathIn(folder, "files", sha256), "r");
    const sum = createHash("sha256");
    for await (const piece of handle.createReadStream({ autoClose: false, signal })) sum.update(piece as Buffer);
    if (sum.digest("hex") !== sha256) return false;
    await markUnchanged(handle);
    return true;
  } catch {
    // A file that cannot be read is replaced like a missing one.
    signal.throwIfAborted();
    return false;
  }
}

/** @throws BlixardError IMAGE_CORRUPT, DISK_FULL, DATA_DIRECTORY_UNUSABLE; the reason of `signal` */
export async function assembleFile(folder: ImageFolder, file: ImageFile, signal: AbortSignal): Promise<void> {
  if (!isSha256(file.sha256)) throw mismatch(file);
  const isLinked = (await linkOnlyChunk(folder, file)) && (await confirmFile(folder, file, signal));
  if (!isLinked) await joinChunks(folder, file, signal);
  await syncDirectory(pathIn(folder, "files"));
}

/** A hard link needs no space. False: the file has several chunks, or the file system has refused the link. */
async function linkOnlyChunk(folder: ImageFolder, { sha256, chunkSha256, sizeBytes }: ImageFile): Promise<boolean> {
  if (chunkSha256.length !== 1 || chunkSha256[0] !== sha256) return false;
  using space = allocateChunkSpace();
  await readChunk(folder, sha256, sizeBytes, space);
  await rm(pathIn(folder, "files", sha256), { force: true });
  return succeeds(link(pathIn(folder, "chunks", sha256), pathIn(folder, "files", sha256)));
}

async function joinChunks(folder: ImageFolder, file: ImageFile, signal: AbortSignal): Promise<void> {
  await createSharedFile(folder, pathIn(folder, "files", file.sha256), async (handle) => {
    const sum = createHash("sha256");
    using space = allocateChunkSpace();
    let last: { readonly sha256: string; readonly data: Buffer } | undefined;
    for (const { sha256, sizeBytes, offset } of chunksOf(file)) {
      signal.throwIfAborted();
      // The empty parts of a disk are long runs of one chunk. Other work must get its turn also without a read.
      if (last?.sha256 === sha256 && last.data.length === sizeBytes) await nextTurn();
      else last = { sha256, data: await readChunk(folder, sha256, sizeBytes, space) };
      const { data } = last;
      sum.update(data);
      if (!isZero(data)) await writeAt(handle, data, offset);
    }
    await handle.truncate(file.sizeBytes);
    if (sum.digest("hex") !== file.sha256) throw mismatch(file);
    await markUnchanged(handle);
  });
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
