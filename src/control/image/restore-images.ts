/**
 * Registers images that are on a node but not in the store, because the store is new or was restored from an older
 * backup. Runs when a node starts. Images with a recorded deletion stay deleted.
 */
import { BlixardError } from "#base/errors.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import type { Logger } from "#telemetry/port.ts";

export interface RestoreImagesOptions {
  readonly kept: readonly ImageManifest[];
  readonly repository: Pick<ImageRepository, "list" | "deletions" | "create">;
  readonly newOperationId: () => string;
  readonly logger: Logger;
}

/** @throws BlixardError STORE_* */
export async function restoreImages(options: RestoreImagesOptions): Promise<void> {
  const { kept, repository, logger } = options;
  const deleted = await repository.deletions();
  const stored = (await repository.list()).map(({ value }) => value);
  // The newest version gets the name.
  for (const image of kept.toSorted((a, b) => b.createTimeMs - a.createTimeMs)) {
    const isKnown = [...deleted, ...stored].some(
      ({ project, digest }) => project === image.project && digest === image.digest,
    );
    if (isKnown) continue;
    const name = await register(image, options);
    logger.warn(`image ${qualifiedName(image)} was missing from the store and was registered again as ${name}`);
  }
}

/** Another image may have its name now. */
async function register(image: ImageManifest, { repository, newOperationId }: RestoreImagesOptions): Promise<string> {
  try {
    await repository.create({ ...image, operationId: newOperationId() });
    return image.name;
  } catch (error) {
    if (!(error instanceof BlixardError) || error.fault !== "user") throw error;
    const name = `${image.name.slice(0, 50)}-${image.digest.replace("sha256:", "").slice(0, 12)}`;
    await repository.create({ ...image, name, operationId: newOperationId() });
    return name;
  }
}
