/**
 * What a container image declares with `VOLUME` and `HEALTHCHECK`. The details are on its disk, where the guest reads
 * them. The cluster only has to know that they exist, and finds that on the image's kernel command line, which digests,
 * backups and templates already cover. Pure. Source: the Dockerfile reference.
 */
import type { ImageManifest } from "./image.ts";
import type { OciConfig } from "./oci-image.ts";

const VOLUMES_WORD = "blixard.volumes=yes";
const HEALTH_CHECK_WORD = "blixard.health_check=yes";
/** This is Docker's default. */
const CHECK_TIMEOUT_SECONDS = 30;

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

/** The words come first, because the end of a command line may be for the guest's init. */
export function withTraits(commandLine: string, config: OciConfig): string {
  const words = [volumesOfImage(config).length > 0 && VOLUMES_WORD, healthCheckOf(config) && HEALTH_CHECK_WORD];
  return [...words, commandLine].filter(Boolean).join(" ");
}

/** It is false for images of Blixard 0.1.0, whose disks may still declare some. */
export function declaresVolumes({ commandLine }: Described): boolean {
  return commandLine.split(" ").includes(VOLUMES_WORD);
}

export function declaresHealthCheck({ commandLine }: Described): boolean {
  return commandLine.split(" ").includes(HEALTH_CHECK_WORD);
}
