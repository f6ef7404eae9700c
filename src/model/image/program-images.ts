/** The images of a VM's further programs. Each program keeps the version that its image had when it was given. Pure. */
import { invalid } from "../names.ts";
import { imageNotFound } from "../not-found.ts";
import { SHARED } from "../project.ts";
import type { VmProgram } from "../vm/vm-programs.ts";
import { imageCandidates, type ImageManifest, supportsPrograms } from "./image.ts";
import { findImageVersion, type ImageVersions } from "./image-versions.ts";

export interface ImageSources extends ImageVersions {
  /** An apply plans its objects before it has imported their images. */
  readonly isImageExpected?: ((project: string, name: string) => boolean) | undefined;
}

/** Fills in the version of each program's image. @throws BlixardError IMAGE_NOT_FOUND, INVALID_ARGUMENT */
export function pinPrograms<T extends { readonly programs: readonly VmProgram[] }>(
  view: ImageSources,
  project: string,
  spec: T,
): T {
  const programs = spec.programs.map((program, index) => {
    if (program.image === "" || view.isImageExpected?.(project, program.image) === true) return program;
    const field = `spec.programs[${index}].image`;
    const image = findImageOf(view, project, program);
    if (image === undefined) throw imageNotFound(program.image, field);
    if (!supportsPrograms(image) || image.guest !== undefined) {
      const hint = "Use a container image. One that Blixard 0.1 has imported must be imported again.";
      throw invalid(field, `program ${program.name} cannot run from "${image.name}"`, hint);
    }
    return { ...program, imageDigest: image.digest, isImageShared: image.project === SHARED };
  });
  return { ...spec, programs };
}

function findImageOf(view: ImageVersions, project: string, program: VmProgram): ImageManifest | undefined {
  const [own, shared] = imageCandidates({ project, name: program.image });
  if (program.imageDigest === "") return (view.images.get(own) ?? view.images.get(shared))?.value;
  return findImageVersion(view, program.isImageShared ? shared : own, program.imageDigest);
}
