/**
 * What a container image declares with `VOLUME` and `HEALTHCHECK`. The details are on its disk, where a node reads
 * them. The cluster only has to know that they exist, and finds that on the image's kernel command line, which digests,
 * backups and templates already cover. Pure. Source: the Dockerfile reference.
 */
import { type ImageManifest, isContainerImage } from "./image.ts";
import type { OciConfig } from "./oci-image.ts";
import { healthCheckOf, volumesOfImage } from "./image-config.ts";

const VOLUMES_WORD = "blixard.volumes=yes";
const NO_VOLUMES_WORD = "blixard.volumes=no";
const HEALTH_CHECK_WORD = "blixard.health_check=yes";

const MAXIMUM_LISTED_LENGTH = 4096;

type Described = Pick<ImageManifest, "commandLine">;

/** The manifest lists them for Compose files. Undefined: there are none, or more than a record should hold. */
export function listedVolumesOf(config: OciConfig): readonly string[] | undefined {
  const paths = volumesOfImage(config);
  return paths.length > 0 && paths.join().length <= MAXIMUM_LISTED_LENGTH ? paths : undefined;
}

/** The words come first, because the end of a command line may be for the guest's init. */
export function withTraits(commandLine: string, config: OciConfig): string {
  const volumes = volumesOfImage(config).length > 0 ? VOLUMES_WORD : NO_VOLUMES_WORD;
  return [volumes, healthCheckOf(config) && HEALTH_CHECK_WORD, commandLine].filter(Boolean).join(" ");
}

export function declaresVolumes({ commandLine }: Described): boolean {
  return commandLine.split(" ").includes(VOLUMES_WORD);
}

/** Of an image of Blixard 0.1.0, only its disk says that. */
export function mayDeclareVolumes(image: Described): boolean {
  return isContainerImage(image) && !image.commandLine.split(" ").includes(NO_VOLUMES_WORD);
}

export function declaresHealthCheck({ commandLine }: Described): boolean {
  return commandLine.split(" ").includes(HEALTH_CHECK_WORD);
}
