/**
 * The archives of mounted files are earlier versions of an image that has no newest one. So nodes fetch them, servers
 * copy them, quotas count them and the leader collects them like any version, but no list of images shows them. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import type { VmSpec } from "../vm/vm.ts";
import { FILE_ARCHIVES, fileArchivesOf } from "./image.ts";
import { findImageVersion } from "./image-versions.ts";
import type { ImageSources } from "./program-images.ts";

/** @throws BlixardError IMAGE_NOT_FOUND */
export function requireArchives(view: ImageSources, project: string, spec: Pick<VmSpec, "files">): void {
  if (view.isImageExpected?.(project, FILE_ARCHIVES) === true) return;
  const archives = fileArchivesOf(project, spec);
  if (archives.some(({ name, digest }) => findImageVersion(view, name, digest) === undefined)) throw archiveNotFound();
}

export function archiveNotFound(): BlixardError {
  return new BlixardError("IMAGE_NOT_FOUND", "the cluster does not have the archive of a mounted file or folder", {
    field: "spec.files",
    hint: "Mount it again, with `--mount` or `blixard apply`. That sends its content.",
  });
}
