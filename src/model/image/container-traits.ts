/**
 * What a container image declares with `VOLUME` and `HEALTHCHECK`. The details are on its disk, where the guest reads
 * them. The cluster only has to know that they exist, and finds that on the image's kernel command line, which digests,
 * backups and templates already cover. Pure. Source: the Dockerfile reference.
 */
import { type ImageManifest, isContainerImage } from "./image.ts";
import type { OciConfig } from "./oci-image.ts";

const VOLUMES_WORD = "blixard.volumes=yes";
const NO_VOLUMES_WORD = "blixard.volumes=no";
const HEALTH_CHECK_WORD = "blixard.health_check=yes";
/** This is Docker's default. */
const CHECK_TIMEOUT_SECONDS = 30;

const MAXIMUM_LISTED_LENGTH = 4096;

type Described = Pick<ImageManifest, "commandLine">;

export interface HealthCheck {
  readonly command: readonly string[];
  readonly timeoutSeconds: number;
}

/** Returns undefined if the image has none, or has turned off that of its base with `HEALTHCHECK NONE`. */
export function healthCheckOf({ config = {} }: OciConfig): HealthCheck | undefined {
  const { Test: [form, ...words] = [], Timeout: timeoutNs = 0 } = config.Healthcheck ?? {};
  if (words.length === 0 || (form !== "CMD" && form !== "CMD-SHELL")) return undefined;
  const shell = config.Shell?.length ? config.Shell : ["/bin/sh", "-c"];
  return {
    command: form === "CMD" ? words : [...shell, ...words],
    timeoutSeconds: timeoutNs > 0 ? Math.ceil(timeoutNs / 1e9) : CHECK_TIMEOUT_SECONDS,
  };
}

/** Returns absolute paths without dots and without a slash at their end. */
export function volumesOfImage({ config = {} }: OciConfig): readonly string[] {
  const paths = Object.keys(config.Volumes ?? {}).map((path) => {
    const parts: string[] = [];
    for (const part of path.split("/")) {
      if (part === "..") parts.pop();
      else if (part !== "" && part !== ".") parts.push(part);
    }
    return `/${parts.join("/")}`;
  });
  return [...new Set(paths)].filter((path) => path !== "/").toSorted();
}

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
