/**
 * The data of a container image is in *layer files*. Each holds one or more layers at fixed places of the image's disk,
 * so every image with these layers can use it. This file decides which ones an image gets. Pure.
 */

/** Data blocks of the disk. */
export interface BlockRange {
  readonly firstBlock: number;
  readonly blockCount: number;
}

export interface LayerContent extends BlockRange {
  /** SHA-256 of each layer's uncompressed archive, in hex. The converter has checked them. */
  readonly diffIds: readonly string[];
  /** The file ends with this many bytes that list the entries of its layers. */
  readonly indexBytes: number;
}

/** Each is a backing file that QEMU opens, and a mount in its jail. */
export const MAXIMUM_LAYER_FILES = 24;

/** One place is always left for the new layers. */
const MAXIMUM_REUSED = MAXIMUM_LAYER_FILES - 1;

/**
 * Chooses the stored files that an image with these layers can use, the largest first. It never gets a file with another
 * layer, which would keep that layer stored, and would pass it on in a backup or with a shared image.
 */
export function chooseLayerFiles<File extends { readonly layers?: LayerContent | undefined }>(
  stored: readonly File[],
  diffIds: readonly string[],
): readonly File[] {
  const missing = new Set(diffIds);
  const chosen = new Map<File, BlockRange>();
  for (const file of stored.toSorted((a, b) => (b.layers?.blockCount ?? 0) - (a.layers?.blockCount ?? 0))) {
    const { layers } = file;
    if (layers === undefined || chosen.size === MAXIMUM_REUSED) continue;
    if (!layers.diffIds.every((id) => missing.has(id)) || chosen.values().some((other) => overlap(other, layers)))
      continue;
    chosen.set(file, layers);
    for (const id of layers.diffIds) missing.delete(id);
  }
  return [...chosen.keys()];
}

function overlap(a: BlockRange, b: BlockRange): boolean {
  return a.firstBlock < b.firstBlock + b.blockCount && b.firstBlock < a.firstBlock + a.blockCount;
}

/** Returns the first block of the first gap with this size. */
export function findFreeRange(taken: readonly BlockRange[], blockCount: number): number {
  let start = 0;
  for (const range of taken.toSorted((a, b) => a.firstBlock - b.firstBlock)) {
    if (start + blockCount <= range.firstBlock) break;
    start = range.firstBlock + range.blockCount;
  }
  return start;
}

/**
 * Gives each new layer a file of its own while there are places. Otherwise, the smallest neighbours share one, and the
 * highest layer, which changes most often, is the last to share.
 */
export function groupLayers<Layer extends { readonly sizeBytes: number }>(
  layers: readonly Layer[],
  reusedCount: number,
): readonly (readonly Layer[])[] {
  const groups = layers.map((layer, index) => ({
    members: [layer],
    sizeBytes: index === layers.length - 1 ? Infinity : layer.sizeBytes,
  }));
  while (groups.length > Math.max(1, MAXIMUM_REUSED - reusedCount)) {
    const pairs = groups.slice(1).map(({ sizeBytes }, index) => sizeBytes + (groups[index]?.sizeBytes ?? 0));
    const sizeBytes = Math.min(...pairs);
    const first = pairs.indexOf(sizeBytes);
    groups.splice(first, 2, { members: groups.slice(first, first + 2).flatMap(({ members }) => members), sizeBytes });
  }
  return groups.map(({ members }) => members);
}
