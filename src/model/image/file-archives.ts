/**
 * The archives of mounted files are earlier versions of an image that has no newest one. So nodes fetch them, servers
 * copy them, quotas count them and the leader collects them like any version, but no list of images shows them. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import type { VmSpec } from "../vm/vm.ts";
import { FILE_ARCHIVES, fileArchivesOf, type NamedVersion } from "./image.ts";
import { findImageVersion } from "./image-versions.ts";
import type { ImageSources } from "./program-images.ts";
import { imageNotFound } from "../not-found.ts";
import { qualifiedName, splitQualifiedName } from "../project.ts";

/** That of a mount is smaller. */
export const MAXIMUM_VOLUME_ARCHIVE_BYTES = 64 * 2 ** 30;

/** @throws BlixardError IMAGE_NOT_FOUND */
export function requireArchives(view: ImageSources, project: string, spec: Pick<VmSpec, "files">): void {
  if (view.isImageExpected?.(project, FILE_ARCHIVES) === true) return;
  const archives = fileArchivesOf(project, spec);
  if (archives.some(({ name, digest }) => findImageVersion(view, name, digest) === undefined)) throw archiveNotFound();
}

/** A volume that has no data yet begins with the files of this archive. */
export function archiveOfVolume(project: string, digest: string): NamedVersion {
  return { name: qualifiedName({ project, name: FILE_ARCHIVES }), digest };
}

/** @param name of an image or of `FILE_ARCHIVES`, which no message names */
export function versionNotFound(name: string, field?: string): BlixardError {
  return splitQualifiedName(name).name === FILE_ARCHIVES ? archiveNotFound() : imageNotFound(name, field);
}

function archiveNotFound(): BlixardError {
  return new BlixardError("IMAGE_NOT_FOUND", "the cluster does not have the archive of a mounted file or folder", {
    field: "spec.files",
    hint: "Mount it again, with `--mount` or `blixard apply`. That sends its content.",
  });
}
