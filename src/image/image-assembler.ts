/** Creates an image's files on this node: downloads missing chunks from other nodes and joins them. */
import { imageMaterializationDuration } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { toBlixardError, withContext } from "#base/errors.ts";
import type { ImageFile, ImageManifest } from "#model/image/image.ts";
import { succeeds } from "#base/waiting.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { ChunkStore } from "./chunk-store.ts";
import type { FileStore } from "./file-store.ts";
import { createSharedWork } from "./shared-work.ts";

export interface ImageAssemblerOptions {
  /** Called before anything is written. */
  readonly makeDirectories: () => Promise<void>;
  readonly chunks: ChunkStore;
  readonly files: FileStore;
  /** See `ImageStoreOptions`. */
  readonly fetchChunk: ((sha256: string, signal: AbortSignal) => Promise<Uint8Array>) | undefined;
  readonly telemetry: Telemetry;
  readonly clock: Clock;
}

export interface ImageAssembler {
  /** "hit": all files existed. Concurrent calls share the work. @throws BlixardError IMAGE_CORRUPT, DISK_FULL */
  assemble(manifest: ImageManifest, signal: AbortSignal): Promise<"hit" | "miss">;
  /** Gets only the missing chunks. An interrupted call continues where it ended. */
  fetchMissing(manifest: ImageManifest, signal: AbortSignal): Promise<void>;
}

const CONCURRENT_FETCHES = 4;

export function createImageAssembler(options: ImageAssemblerOptions): ImageAssembler {
  const { makeDirectories, chunks, files, fetchChunk, telemetry, clock } = options;
  const assembling = createSharedWork<void>();

  async function fetchFile(file: ImageFile, signal: AbortSignal, isUsable = chunks.has): Promise<void> {
    if (fetchChunk === undefined) return;
    await forEachConcurrently(new Set(file.chunkSha256), CONCURRENT_FETCHES, async (sha256) => {
      signal.throwIfAborted();
      if (!(await isUsable(sha256))) await chunks.put(sha256, await fetchChunk(sha256, signal));
    });
    await chunks.sync();
  }

  /** Chunks can be damaged on the disk of this node. Other nodes have them, too. */
  async function assembleFile(file: ImageFile, signal: AbortSignal): Promise<void> {
    try {
      await files.assemble(file, signal);
    } catch (error) {
      if (fetchChunk === undefined || toBlixardError(error).code !== "IMAGE_CORRUPT") throw error;
      await fetchFile(file, signal, (sha256) => succeeds(chunks.read(sha256)));
      await files.assemble(file, signal);
    }
  }

  async function assembleFiles(manifest: ImageManifest, signal: AbortSignal): Promise<"hit" | "miss"> {
    let result: "hit" | "miss" = "hit";
    for (const file of manifest.files) {
      if (await files.has(file)) continue;
      result = "miss";
      await assembling.run(file.sha256, signal, async (shared) => {
        await makeDirectories();
        await fetchFile(file, shared);
        await assembleFile(file, shared);
      });
    }
    return result;
  }

  return {
    async assemble(manifest, signal) {
      const startMs = clock.monotonicMs();
      const record = (attributes: { "blixard.image.cache_result": "hit" | "miss"; "error.type"?: string }): void =>
        telemetry.metrics.bind(imageMaterializationDuration, attributes).record((clock.monotonicMs() - startMs) / 1000);
      try {
        const result = await assembleFiles(manifest, signal);
        record({ "blixard.image.cache_result": result });
        return result;
      } catch (error) {
        if (signal.aborted) throw error;
        record({ "blixard.image.cache_result": "miss", "error.type": toBlixardError(error).code });
        throw withContext(error, `cannot make image "${manifest.name}" whole on this node`);
      }
    },
    async fetchMissing(manifest, signal) {
      await makeDirectories();
      for (const file of manifest.files) await fetchFile(file, signal);
    },
  };
}
