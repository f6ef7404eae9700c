/** Removes chunks and files that no image needs. */
import type { ImageManifest, ImageReference } from "#model/image/image.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { ChunkStore } from "./chunk-store.ts";
import type { FileStore } from "./file-store.ts";
import { type KeptManifests, keyOfImage } from "./kept-manifests.ts";

/** What the store knows about images. */
export interface StoredImages {
  /** All manifests, read from the store and not from a cache. */
  readonly listManifests: () => Promise<readonly ImageManifest[]>;
  /** Deleted images. Their content is removed. Images that are only missing in the store are kept. */
  readonly listDeletions: () => Promise<readonly ImageReference[]>;
}

export interface RemoveUnneededOptions extends StoredImages {
  readonly kept: KeptManifests;
  readonly chunks: Pick<ChunkStore, "removeUnless">;
  readonly files: Pick<FileStore, "removeUnless">;
  readonly telemetry: Pick<Telemetry, "logger">;
}

export async function removeUnneeded(options: RemoveUnneededOptions): Promise<void> {
  const {
    kept,
    chunks,
    files,
    telemetry: { logger },
  } = options;
  // The order matters: an image that is imported again in between is in the second list.
  const deleted = new Set((await options.listDeletions()).map(keyOfImage));
  const stored = await options.listManifests();
  const storedKeys = new Set(stored.map(keyOfImage));
  for (const image of (await kept.list()).manifests) {
    const key = keyOfImage(image);
    if (deleted.has(key) && !storedKeys.has(key)) await kept.forget(image);
  }
  const { manifests, damaged } = await kept.list();
  const unknown = damaged.find((key) => !storedKeys.has(key) && !deleted.has(key));
  if (unknown !== undefined) {
    logger.warn(
      `no image data is removed, because the description of an image that the cluster does not know is damaged: images/manifests/${unknown}.json. Import the image again, or delete this file.`,
    );
    return;
  }
  const referenced = [...stored, ...manifests].flatMap((manifest) => manifest.files);
  const fileSums = new Set(referenced.map((file) => file.sha256));
  const chunkSums = new Set(referenced.flatMap((file) => file.chunkSha256));
  const removed = await files.removeUnless((sha256) => fileSums.has(sha256));
  const removedChunks = await chunks.removeUnless((sha256) => chunkSums.has(sha256));
  if (removed.count + removedChunks.count === 0) return;
  logger.info(`removed ${removedChunks.count} chunks and ${removed.count} files that no image needs`);
}
