/** The agent's interface to images. `src/image/` implements it. */
import type { ImageManifest, MaterializedImage } from "#model/image/image.ts";

export interface ImageSource {
  /**
   * Creates the image's files on this node and downloads missing parts. Concurrent calls for one digest share the work.
   * @throws BlixardError IMAGE_CORRUPT, IMAGE_NOT_FOUND, DISK_FULL; the reason of `signal`
   */
  materialize(manifest: ImageManifest, signal: AbortSignal): Promise<MaterializedImage>;
  /** Lists the images whose content is here. They include deleted ones that a root disk is still made from. */
  keptManifests(): Promise<readonly ImageManifest[]>;
}
