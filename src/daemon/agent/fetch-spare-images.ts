/** Fetches the images of the VMs that this node may have to take over, so that a failover waits for no download. */
import type { ControlPlane } from "#agent/control-plane.ts";
import type { Clock } from "#base/clock.ts";
import { sizeOf } from "#image/image-importer.ts";
import type { ImageStore } from "#image/image-store.ts";
import { versionKey } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";

export interface SpareImagesOptions {
  readonly controlPlane: Pick<ControlPlane, "listSpareImages" | "resolveImage">;
  readonly images: Pick<ImageStore, "prefetch" | "dropPrefetched" | "collectGarbage">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly readDisk: () => Promise<{ readonly freeBytes: number; readonly totalBytes: number }>;
}

/** These images take at most this share of the room that would be free without them. */
const SHARE_OF_ROOM = 0.25;
/** None is fetched if less than this share of the file system would stay free. */
const MINIMUM_FREE_SHARE = 0.1;
/** A node has an image as chunks, and as whole files. */
const COPIES = 2;
/** An image goes when a whole period has not wanted it. So a cordon or a short stop of its VM causes no new download. */
const DROP_PERIOD_MS = 30 * 60_000;

/** Returns a function that fetches what is missing, and drops the rest. It throws the first error, after it has tried all images. */
export function createSpareImageFetcher({ controlPlane, images, clock, readDisk }: SpareImagesOptions) {
  /** By name and digest. */
  const known = new Map<string, { readonly bytes: number; isHere: boolean }>();
  let period = { startMs: clock.monotonicMs(), wanted: new Set<string>() };

  async function dropUnwanted(wantedNow: Iterable<string>): Promise<void> {
    const { startMs, wanted } = period;
    for (const key of wantedNow) wanted.add(key);
    if (clock.monotonicMs() - startMs < DROP_PERIOD_MS) return;
    period = { startMs: clock.monotonicMs(), wanted: new Set() };
    await images.dropPrefetched((image) => !wanted.has(versionKey(qualifiedName(image), image.digest)));
  }

  return async (signal: AbortSignal): Promise<void> => {
    // Heartbeats report that no server answers.
    const listed = await controlPlane.listSpareImages().catch(() => undefined);
    if (listed === undefined) return;
    const wanted = new Map(listed.map((image) => [versionKey(image.name, image.digest), image]));
    const unwanted = known
      .keys()
      .filter((key) => !wanted.has(key))
      .toArray();
    for (const key of unwanted) known.delete(key);
    // Those that were deleted go at once.
    if (unwanted.length > 0) await images.collectGarbage();
    await dropUnwanted(wanted.keys());

    async function fetch(key: string, name: string, digest: string): Promise<void> {
      const resolve = () => controlPlane.resolveImage(name, digest);
      const image = known.get(key) ?? { bytes: COPIES * sizeOf(await resolve()), isHere: false };
      known.set(key, image);
      if (image.isHere) return;
      const { freeBytes, totalBytes } = await readDisk();
      const heldBytes = known.values().reduce((sum, { bytes, isHere }) => sum + (isHere ? bytes : 0), 0);
      const isWithinShare = heldBytes + image.bytes <= SHARE_OF_ROOM * (freeBytes + heldBytes);
      if (!isWithinShare || freeBytes - image.bytes < MINIMUM_FREE_SHARE * totalBytes) return;
      await images.prefetch(await resolve(), signal);
      image.isHere = true;
    }

    const failures: unknown[] = [];
    for (const [key, { name, digest }] of wanted) {
      signal.throwIfAborted();
      await fetch(key, name, digest).catch((error: unknown) => failures.push(error));
    }
    if (failures.length > 0) throw failures[0];
  };
}
