/** Creates an image's files on this node: downloads missing chunks from other nodes and joins them. */
import { imageMaterializationDuration } from "#gen/telemetry/metrics.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { toBlixardError, withContext } from "#base/errors.ts";
import { type ImageFile, type ImageManifest, titleOfImage } from "#model/image/image.ts";
import { succeeds } from "#base/waiting.ts";
import { syncDirectory } from "#process/durable-file.ts";
import { hasChunk, putChunk, readChunk } from "./chunk-store.ts";
import { assembleFile, confirmFile, hasFile } from "./file-store.ts";
import { type ImageFolder, makeFolders, pathIn } from "./image-folder.ts";
import { chunksOf } from "./manifest.ts";
import { createSharedWork } from "./shared-work.ts";

/** "hit": all files existed. Concurrent calls share the work. @throws BlixardError IMAGE_CORRUPT, DISK_FULL */
export type AssembleImage = (manifest: ImageManifest, signal: AbortSignal) => Promise<"hit" | "miss">;

const CONCURRENT_FETCHES = 4;

export function createImageAssembler(folder: ImageFolder): AssembleImage {
  const { telemetry, clock } = folder;
  const share = createSharedWork();

  return async (manifest, signal) => {
    const startMs = clock.monotonicMs();
    const record = (attributes: { "blixard.image.cache_result": "hit" | "miss"; "error.type"?: string }): void =>
      telemetry.metrics.bind(imageMaterializationDuration, attributes).record((clock.monotonicMs() - startMs) / 1000);
    try {
      let result: "hit" | "miss" = "hit";
      for (const file of manifest.files) {
        if (await hasFile(folder, file)) continue;
        result = "miss";
        await share(file.sha256, signal, (shared) => provideFile(folder, file, shared));
      }
      record({ "blixard.image.cache_result": result });
      return result;
    } catch (error) {
      if (signal.aborted) throw error;
      record({ "blixard.image.cache_result": "miss", "error.type": toBlixardError(error).code });
      throw withContext(error, `cannot make ${titleOfImage(manifest.name)} whole on this node`);
    }
  };
}

async function provideFile(folder: ImageFolder, file: ImageFile, signal: AbortSignal): Promise<void> {
  await makeFolders(folder);
  if (await confirmFile(folder, file, signal)) return;
  await fetchChunks(folder, file, signal);
  try {
    await assembleFile(folder, file, signal);
  } catch (error) {
    if (folder.fetchChunk === undefined || toBlixardError(error).code !== "IMAGE_CORRUPT") throw error;
    // Chunks can be damaged on the disk of this node. Other nodes have them, too.
    await fetchChunks(folder, file, signal, isChunkIntact);
    await assembleFile(folder, file, signal);
  }
}

/** Gets only the missing chunks, so an interrupted call continues where it ended. */
export async function fetchChunks(folder: ImageFolder, file: ImageFile, signal: AbortSignal, isUsable = hasChunk) {
  const { fetchChunk } = folder;
  if (fetchChunk === undefined) return;
  const sizes = new Map(chunksOf(file).map(({ sha256, sizeBytes }) => [sha256, sizeBytes]));
  await forEachConcurrently(sizes, CONCURRENT_FETCHES, async ([sha256, sizeBytes]) => {
    signal.throwIfAborted();
    if (await isUsable(folder, sha256, sizeBytes)) return;
    await putChunk(folder, sha256, await fetchChunk(sha256, signal));
  });
  await syncDirectory(pathIn(folder, "chunks"));
}

/** Fetches the chunks that are not usable. @throws BlixardError IMAGE_CORRUPT if no node has one of them */
export async function requireChunks(folder: ImageFolder, file: ImageFile, signal: AbortSignal, isUsable = hasChunk) {
  if (folder.fetchChunk !== undefined) return fetchChunks(folder, file, signal, isUsable);
  for (const { sha256, sizeBytes } of chunksOf(file)) {
    if (!(await isUsable(folder, sha256, sizeBytes))) await readChunk(folder, sha256, sizeBytes);
  }
}

/** Unlike `hasChunk`, it checks the content. */
export const isChunkIntact: typeof hasChunk = (folder, sha256) => succeeds(readChunk(folder, sha256));
