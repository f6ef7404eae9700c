/** Plans the command lines of Docker, Podman and buildah. Pure. */
import { resolve } from "node:path";
import type { BuildSettings } from "../file/file-build.ts";

/** The first that works is used. */
export const builders = ["docker", "podman", "buildah"] as const;
export type Builder = (typeof builders)[number];

export interface BuilderTraits {
  /** Otherwise, it is Podman or buildah, which have the same options. */
  readonly isDocker: boolean;
  /** buildx may leave the image in its own cache without `--load`, and Docker's classic builder refuses that option. */
  readonly needsLoad: boolean;
}

/** Neither the name nor the version says what `docker build` is. @param help the output of `build --help` */
export function recognizeBuilder(builder: Builder, help: string): BuilderTraits {
  const isDocker = builder === "docker" && !/\s--layers\s/.test(help);
  return { isDocker, needsLoad: isDocker && /\s--load\s/.test(help) };
}

export interface BuildPlace {
  /** Relative paths begin here. */
  readonly directory: string;
  readonly tags: readonly string[];
  /** It has the text of `dockerfileInline`. `-` is the standard input. */
  readonly inlineFile: string;
  /** Guests are x86-64, also if the builder's machine is not. */
  readonly isOtherPlatform: boolean;
}

/** An address, such as that of a Git repository or `docker-image://alpine`. */
const REMOTE = /^(?:[a-z][a-z0-9+.-]*:\/\/|git@|github\.com\/)/i;

export function isRemote(context: string): boolean {
  return REMOTE.test(context);
}

export function locateContext(directory: string, context = "."): string {
  // Podman would take Docker's short form for an archive of the branch `master`.
  const [, repository, rest] = /^(github\.com\/[^#?]*?)(?:\.git)?\/?([#?].*|)$/i.exec(context) ?? [];
  if (repository !== undefined) return `https://${repository}.git${rest}`;
  return isRemote(context) ? context : resolve(directory, context);
}

/** Every value is in one word with its option, so none can be taken for an option. */
export function planBuildArguments(
  { isDocker, needsLoad }: BuilderTraits,
  settings: BuildSettings,
  place: BuildPlace,
): readonly string[] {
  const { dockerfile, dockerfileInline, ssh = [], noCache = false, pull = false } = settings;
  const { directory } = place;
  const context = locateContext(directory, settings.context);
  const named = dockerfile === undefined || isRemote(context) ? dockerfile : resolve(context, dockerfile);
  const single = {
    file: dockerfileInline === undefined ? named : place.inlineFile,
    target: settings.target,
    network: settings.network,
    platform: place.isOtherPlatform ? "linux/amd64" : undefined,
  };
  const each = (pairs: Readonly<Record<string, string>> = {}, word: (name: string, value: string) => string) =>
    Object.entries(pairs).map(([name, value]) => word(name, value));
  return [
    "build",
    // buildah would make one layer of all steps.
    ...(isDocker ? [] : ["--layers"]),
    ...(needsLoad ? ["--load"] : []),
    ...place.tags.map((tag) => `--tag=${tag}`),
    ...Object.entries(single).flatMap(([option, value]) => (value === undefined ? [] : `--${option}=${value}`)),
    ...each(settings.args, (name, value) => `--build-arg=${name}=${value}`),
    ...each(settings.labels, (name, value) => `--label=${name}=${value}`),
    ...each(settings.contexts, (name, path) => `--build-context=${name}=${locateContext(directory, path)}`),
    ...each(settings.secrets, (id, path) => `--secret=id=${id},src=${resolve(directory, path)}`),
    ...each(settings.secretVariables, (id, variable) => `--secret=id=${id},env=${variable}`),
    ...ssh.map((agent) => `--ssh=${agent}`),
    ...(noCache ? ["--no-cache"] : []),
    ...(pull ? [isDocker ? "--pull" : "--pull-always"] : []),
    context,
  ];
}

export function planInspectArguments(builder: Builder, tag: string, wanted: "id" | "digests"): readonly string[] {
  if (builder === "buildah")
    return ["inspect", "--type=image", `--format={{${wanted === "id" ? ".FromImageID" : ".FromImageDigest"}}}`, tag];
  return ["image", "inspect", `--format={{${wanted === "id" ? ".Id" : "json .RepoDigests"}}}`, tag];
}
