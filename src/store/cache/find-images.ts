/** Answers questions about the images of a cluster. */
import type { ImageFile } from "#model/image/image.ts";
import { allImageVersions, type ImageVersions } from "#model/image/image-versions.ts";
import { SHARED } from "#model/project.ts";

/**
 * Returns the files that an import of the project may name instead of sending them. The checksum of another project's
 * file gives no right to it, and an answer about it would show what that project runs.
 */
export function reusableFilesOf(view: ImageVersions, project: string): readonly ImageFile[] {
  const visible = allImageVersions(view).filter((image) => [project, SHARED].includes(image.project));
  const files = visible.flatMap((image) => image.files);
  return files.filter(({ role, layers }) => role === "kernel" || role === "initrd" || layers !== undefined);
}
