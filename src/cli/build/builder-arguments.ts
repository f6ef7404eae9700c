/** Plans the command lines of Docker, Podman and buildah. Pure. */
import { resolve } from "node:path";
import type { BuildSettings } from "../file/file-build.ts";

/** The first that works is used. */
export const builders = ["docker", "podman", "buildah"] as const;
export type Builder = (typeof builders)[number];

export interface BuildPlace {
  /** Relative paths begin here. */
  readonly directory: string;
  /** The builder keeps the image under this name, and with it the layers for the next build. */
  readonly tag: string;
  readonly idFile: string;
  /** It has the text of `dockerfileInline`. */
  readonly inlineFile: string;
  /** Guests are x86-64, also if the builder's machine is not. */
  readonly isOtherPlatform: boolean;
}

/** An address, such as that of a Git repository or `docker-image://alpine`. */
const REMOTE = /^(?:[a-z][a-z0-9+.-]*:\/\/|git@)/i;

export function isRemote(context: string): boolean {
  return REMOTE.test(context);
}

export function locateContext(directory: string, context = "."): string {
  return isRemote(context) ? context : resolve(directory, context);
}

/** Every value is in one word with its option, so none can be taken for an option. */
export function planBuildArguments(builder: Builder, settings: BuildSettings, place: BuildPlace): readonly string[] {
  const { dockerfile, dockerfileInline, ssh = [], noCache = false, pull = false } = settings;
  const { directory } = place;
  const context = locateContext(directory, settings.context);
  const named = dockerfile === undefined || isRemote(context) ? dockerfile : resolve(context, dockerfile);
  const single = {
    file: dockerfileInline === undefined ? named : place.inlineFile,
    target: settings.target,
    network: settings.network,
    platform: place.isOtherPlatform ? "linux/amd64" : undefined,
    tag: place.tag,
    iidfile: place.idFile,
  };
  const each = (pairs: Readonly<Record<string, string>> = {}, word: (name: string, value: string) => string) =>
    Object.entries(pairs).map(([name, value]) => word(name, value));
  return [
    "build",
    // Their own format has no HEALTHCHECK, and buildah would make one layer of all steps.
    ...(builder === "docker" ? [] : ["--format=docker", "--layers"]),
    ...Object.entries(single).flatMap(([option, value]) => (value === undefined ? [] : `--${option}=${value}`)),
    ...each(settings.args, (name, value) => `--build-arg=${name}=${value}`),
    ...each(settings.labels, (name, value) => `--label=${name}=${value}`),
    ...each(settings.contexts, (name, path) => `--build-context=${name}=${locateContext(directory, path)}`),
    ...each(settings.secrets, (id, path) => `--secret=id=${id},src=${resolve(directory, path)}`),
    ...each(settings.secretVariables, (id, variable) => `--secret=id=${id},env=${variable}`),
    ...ssh.map((agent) => `--ssh=${agent}`),
    ...(noCache ? ["--no-cache"] : []),
    ...(pull ? [builder === "docker" ? "--pull" : "--pull-always"] : []),
    context,
  ];
}

/** Its layers are not compressed, so the import can leave out those that the cluster has without unpacking anything. */
export function planSaveArguments(builder: Builder, imageId: string, path: string): readonly string[] {
  if (builder === "buildah") return ["push", "--quiet", imageId, `docker-archive:${path}`];
  return ["save", ...(builder === "podman" ? ["--quiet"] : []), `--output=${path}`, imageId];
}
