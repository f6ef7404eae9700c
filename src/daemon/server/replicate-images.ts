/**
 * Copies every image to every server, so that nodes can get images from any server, and losing the node where an image
 * was imported loses nothing. It also joins the files of those that a VM may need here at any moment.
 *
 * With fewer copies, the cluster would have to track who stores what.
 */
import type { ImageStore } from "#image/image-store.ts";
import { keyOfImage } from "#image/kept-manifests.ts";
import type { Clock } from "#base/clock.ts";
import { type BlixardError, withContext } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { neededVersionsOf } from "#kinds/declared/group/versions.ts";
import { titleOfImage } from "#model/image/image.ts";
import { allImageVersions } from "#model/image/image-versions.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

export interface ReplicateImagesOptions {
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  readonly images: Pick<ImageStore, "replicate" | "materialize" | "collectGarbage">;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

/** What this server has of each image, by `keyOfImage`. */
type Copies = Map<string, "chunks" | "files">;

const RETRY_MS = 30_000;

/** Resolves when `signal` is aborted. */
export async function replicateImages(options: ReplicateImagesOptions, signal: AbortSignal): Promise<void> {
  const { cache, clock, tasks } = options;
  const warning = "this server does not have a copy of every image yet";
  const task = { name: "image_copies", warning, clock, backoff: RETRY_MS, signal } as const;
  const done: Copies = new Map();
  /** The digests of the images that groups need. */
  const ofGroups = new Set<string>();
  for await (const change of cache.subscribe(signal)) {
    if (!change.everything && change.images.size === 0 && !change.objectIds.has(groupKind.name)) continue;
    const view = cache.snapshot();
    const isFull = change.everything || change.images.size > 0;
    if (isFull) ofGroups.clear();
    const changedIds = [...(change.objectIds.get(groupKind.name) ?? [])];
    const groups = isFull ? view.objects(groupKind) : changedIds.flatMap((id) => view.objectById(groupKind, id) ?? []);
    for (const group of groups) for (const { imageDigest } of neededVersionsOf(group)) ofGroups.add(imageDigest);
    await tasks.retry(task, () => replicateMissing(options, done, ofGroups, signal)).catch(() => undefined);
  }
}

/** @throws the first error, after it has tried all images */
async function replicateMissing(
  { cache, images }: ReplicateImagesOptions,
  done: Copies,
  ofGroups: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<void> {
  const view = cache.snapshot();
  const manifests = allImageVersions(view);
  // The digest alone would not do: each project's manifest is stored, so that it can be registered again if the store
  // is lost.
  const keys = new Set(manifests.map(keyOfImage));
  const deleted = done
    .keys()
    .filter((key) => !keys.has(key))
    .toArray();
  for (const key of deleted) done.delete(key);
  if (deleted.length > 0) await images.collectGarbage();
  let failure: BlixardError | undefined;
  for (const manifest of manifests) {
    if (signal.aborted) return;
    // A group grows or heals on any node, and VMs without a disk move when their node is lost. Neither should wait.
    const wanted =
      ofGroups.has(manifest.digest) || manifest.files.every(({ role }) => role !== "disk") ? "files" : "chunks";
    const present = done.get(keyOfImage(manifest));
    if (present === wanted || present === "files") continue;
    try {
      await images.replicate(manifest, signal);
      if (wanted === "files") await images.materialize(manifest, signal);
      done.set(keyOfImage(manifest), wanted);
    } catch (error) {
      failure ??= withContext(error, `cannot copy ${titleOfImage(manifest.name)}`);
    }
  }
  if (failure !== undefined) throw failure;
}
