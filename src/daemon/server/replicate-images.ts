/**
 * Copies every image to every server, so that nodes can get images from any server, and losing the node where an image
 * was imported loses nothing.
 */
import type { ImageStore } from "#image/image-store.ts";
import { keyOfImage } from "#image/kept-manifests.ts";
import type { Clock } from "#base/clock.ts";
import { type BlixardError, withContext } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

export interface ReplicateImagesOptions {
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  readonly images: Pick<ImageStore, "replicate" | "materialize">;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const RETRY_MS = 30_000;

/** Resolves when `signal` is aborted. */
export async function replicateImages(options: ReplicateImagesOptions, signal: AbortSignal): Promise<void> {
  const { cache, clock, tasks } = options;
  const warning = "this server does not have a copy of every image yet";
  const task = { name: "image_copies", warning, clock, backoff: RETRY_MS, signal } as const;
  const done = new Set<string>();
  for await (const change of cache.subscribe(signal)) {
    if (!change.everything && change.images.size === 0) continue;
    await tasks.retry(task, () => replicateMissing(options, done, signal)).catch(() => undefined);
  }
}

/** @throws the first error, after it has tried all images */
async function replicateMissing(
  { cache, images }: ReplicateImagesOptions,
  done: Set<string>,
  signal: AbortSignal,
): Promise<void> {
  const manifests: readonly ImageManifest[] = [...cache.snapshot().images.values()].map(({ value }) => value);
  // The digest alone would not do: each project's manifest is stored, so that it can be registered again if the store
  // is lost.
  const keys = new Set(manifests.map(keyOfImage));
  for (const key of done) if (!keys.has(key)) done.delete(key);
  let failure: BlixardError | undefined;
  for (const manifest of manifests) {
    if (signal.aborted) return;
    if (done.has(keyOfImage(manifest))) continue;
    try {
      await images.replicate(manifest, signal);
      // VMs without a disk move when their node is lost. Then users should not wait for the files, which are small.
      if (manifest.files.every(({ role }) => role !== "disk")) await images.materialize(manifest, signal);
      done.add(keyOfImage(manifest));
    } catch (error) {
      failure ??= withContext(error, `cannot copy image ${manifest.name}`);
    }
  }
  if (failure !== undefined) throw failure;
}
