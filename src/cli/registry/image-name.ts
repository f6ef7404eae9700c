/** Names of container images as people type them for Docker, podman and skopeo. Pure. */
import { resolve } from "node:path";
import { BlixardError } from "#base/errors.ts";

export interface ContainerImageName {
  /** Host, with a port if there is one, as in the name. */
  readonly registry: string;
  readonly repository: string;
  /** Tag or digest. */
  readonly reference: string;
}

const SCHEME = "docker://";
const DOCKER_HUB = "docker.io";

export function isContainerImageName(source: string): boolean {
  return source.startsWith(SCHEME);
}

/** Returns the name as Docker takes it. */
export function withoutScheme(source: string): string {
  return source.slice(SCHEME.length);
}

/**
 * `docker://nginx` is `docker.io/library/nginx:latest`. The first part is a registry if it has a dot or a port, or is
 * `localhost`. With a tag and a digest, the digest counts.
 * @throws BlixardError IMAGE_INVALID
 */
export function parseContainerImageName(source: string): ContainerImageName {
  const name = withoutScheme(source);
  const [, path = "", tag = "latest", digest] = /^([^@]+?)(?::([^:/@]+))?(?:@(.+))?$/.exec(name) ?? [];
  const [first = "", ...rest] = path.split("/");
  const hasRegistry = rest.length > 0 && (/[.:]/.test(first) || first === "localhost");
  const registry = hasRegistry ? first : DOCKER_HUB;
  const parts = hasRegistry ? rest : [first, ...rest];
  if (isDockerHub(registry) && parts.length === 1) parts.unshift("library");
  if (!/^(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?|\[[0-9a-f:]+\])(?::\d{1,5})?$/i.test(registry))
    throw invalidName(source, "its registry");
  if (!parts.every((part) => /^[a-z0-9]+(?:(?:\.|_{1,2}|-+)[a-z0-9]+)*$/.test(part))) {
    throw invalidName(source, "its path", "Use lower-case letters, digits, '.', '_' and '-' between slashes.");
  }
  if (digest !== undefined && !/^sha256:[0-9a-f]{64}$/.test(digest)) throw invalidName(source, "its digest");
  if (!/^\w[\w.-]{0,127}$/.test(tag)) throw invalidName(source, "its tag");
  return { registry, repository: parts.join("/"), reference: digest ?? tag };
}

export function isDockerHub(registry: string): boolean {
  return registry === DOCKER_HUB || registry === "index.docker.io";
}

function invalidName(source: string, part: string, hint?: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", `${source} is not the name of a container image: ${part} is invalid`, {
    hint: hint ?? "Write docker://REGISTRY/NAME:TAG, docker://REGISTRY/NAME@sha256:DIGEST, or docker://NAME.",
  });
}

/** Makes the path in a source absolute, also in `oci:DIRECTORY:TAG` with a drive letter. Addresses stay as they are. */
export function resolveSource(directory: string, source: string): string {
  if (/^[a-z][a-z0-9+.-]*:\/\//i.test(source)) return source;
  const [, transport = "", path = source, tag = ""] =
    /^((?:oci|oci-archive|docker-archive):)((?:[A-Za-z]:[\\/])?[^:]+)(:.+)?$/.exec(source) ?? [];
  return `${transport}${resolve(directory, path)}${tag}`;
}
