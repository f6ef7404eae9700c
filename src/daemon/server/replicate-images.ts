/**
 * Copies every image to every server, so that nodes can get images from any server, and losing the node where an image
 * was imported loses nothing.
 */
import type { ImageStore } from "#image/image-store.ts";
import { keyOfImage } from "#image/kept-manifests.ts";
import type { Clock } from "#base/clock.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { pause } from "#base/waiting.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Logger } from "#telemetry/port.ts";

export interface ReplicateImagesOptions {
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  readonly images: Pick<ImageStore, "replicate" | "materialize">;
  readonly clock: Clock;
  readonly logger: Logger;
}

const RETRY_MS = 30_000;

/** Resolves when `signal` is aborted. */
export async function replicateImages(options: ReplicateImagesOptions, signal: AbortSignal): Promise<void> {
  const { cache, clock } = options;
  const done = new Set<string>();
  for await (const change of cache.subscribe(signal)) {
    if (!change.everything && change.images.size === 0) continue;
    while (!(await replicateMissing(options, done, signal))) await pause(clock, RETRY_MS, signal);
  }
}

/** False if an image could not be copied now. */
async function replicateMissing(
  { cache, images, logger }: ReplicateImagesOptions,
  done: Set<string>,
  signal: AbortSignal,
): Promise<boolean> {
  const manifests: readonly ImageManifest[] = [...cache.snapshot().images.values()].map(({ value }) => value);
  // Not only by digest: each project's manifest is kept, so that it can be registered again if the store is lost.
  const keys = new Set(manifests.map(keyOfImage));
  for (const key of done) if (!keys.has(key)) done.delete(key);
  let complete = true;
  for (const manifest of manifests) {
    if (signal.aborted) return true;
    if (done.has(keyOfImage(manifest))) continue;
    try {
      await images.replicate(manifest, signal);
      // VMs without a disk move when their node is lost. Then users should not wait for the files, which are small.
      if (manifest.files.every(({ role }) => role !== "disk")) await images.materialize(manifest, signal);
      done.add(keyOfImage(manifest));
    } catch (error) {
      if (signal.aborted) return true;
      complete = false;
      logger.warn(`this server has no copy of image ${manifest.name} yet`, {}, error);
    }
  }
  return complete;
}
