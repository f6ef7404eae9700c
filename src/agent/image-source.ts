/** The agent's interface to images. `src/image/` implements it. */
import type { ImageManifest, MaterializedImage } from "#model/image/image.ts";

export interface ImageSource {
  /**
   * Creates the image's files on this node and downloads missing parts. Concurrent calls for one digest share the work.
   * @throws BlixardError IMAGE_CORRUPT, IMAGE_NOT_FOUND, DISK_FULL; the reason of `signal`
   */
  materialize(manifest: ImageManifest, signal: AbortSignal): Promise<MaterializedImage>;
}
