/** Downloads a container image from its registry. What has arrived is kept until the import has succeeded. */
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, readFile } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { BlixardError } from "#base/errors.ts";
import {
  findOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciConfig,
  type OciDescriptor,
  ociManifestSchema,
  parseContainerConfig,
  parseOciJson,
  sha256OfDigest,
} from "#model/image/oci-image.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import { approximateSize } from "#base/quantity.ts";
import {
  type ContainerArchive,
  createContainerArchive,
  type FindStoredLayers,
  readUnchangingFile,
} from "./container-archive.ts";
import { download, type DownloadedFile, type DownloadOptions } from "../download/download.ts";
import { readText } from "../download/http-get.ts";
import { withRetries } from "../download/retry.ts";
import { type ContainerImageName, parseContainerImageName } from "./image-name.ts";
import { MissingInRegistry, openRegistry, type RegistryClient, type RegistryOptions } from "./registry-client.ts";

export type PullOptions = DownloadOptions &
  Pick<RegistryOptions, "authFile" | "plainHttp"> & { readonly findStoredLayers?: FindStoredLayers | undefined };

export interface PulledImage extends ContainerArchive {
  /** The digest by which the registry knows the image. */
  readonly digest: string;
  /** Deletes the downloaded files. */
  remove(): Promise<void>;
}

const MANIFEST_TYPES = [
  "application/vnd.oci.image.index.v1+json",
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.list.v2+json",
  "application/vnd.docker.distribution.manifest.v2+json",
];
const MAXIMUM_IMAGE_BYTES = 64 * 2 ** 30;

/** @throws BlixardError IMAGE_INVALID, DOWNLOAD_FAILED, DOWNLOAD_REFUSED, FILE_UNUSABLE; the signal's reason */
export async function pullContainerImage(source: string, options: PullOptions): Promise<PulledImage> {
  const { registry, digest: topDigest, image } = await findInRegistry(source, options);
  const sizeOf = (blobs: readonly OciDescriptor[]): number =>
    new Map(blobs.map(({ digest, size }) => [digest, size])).values().reduce((sum, size) => sum + size, 0);
  const imageBytes = sizeOf([image.config, ...image.layers]);
  if (!(imageBytes <= MAXIMUM_IMAGE_BYTES)) {
    throw new BlixardError("IMAGE_INVALID", `${source} has ${approximateSize(imageBytes)}`, {
      hint: `Use an image of at most ${approximateSize(MAXIMUM_IMAGE_BYTES)}.`,
    });
  }
  // The config says for which machines the layers are, and identifies them.
  const configFile = await downloadBlob(registry, image.config, { ...options, onProgress: () => undefined });
  const config = await readFile(configFile.path);
  const { diffIds } = parseContainerConfig(String(config), image.layers.length);
  const stored = await options.findStoredLayers?.({ digest: topDigest, diffIds });
  const missing = image.layers.filter((_, index) => stored?.has(diffIds[index] ?? "") !== true);
  const totalBytes = sizeOf(missing);
  const files = new Map<string, DownloadedFile>();
  let completeBytes = 0;
  for (const blob of missing) {
    if (files.has(blob.digest)) continue;
    const onProgress = (bytes: number): void => options.onProgress(completeBytes + bytes, totalBytes);
    files.set(blob.digest, await downloadBlob(registry, blob, { ...options, onProgress }));
    completeBytes += blob.size;
  }
  const layers = image.layers.map((descriptor) => {
    const { path } = files.get(descriptor.digest) ?? {};
    const read = path === undefined ? undefined : () => readUnchangingFile(path, () => open(path), descriptor.size);
    return { descriptor, read };
  });
  return {
    ...createContainerArchive(config, layers),
    digest: topDigest,
    async remove() {
      for (const file of [configFile, ...files.values()]) await file.remove();
    },
  };
}

/** Downloads no layer. @throws like `pullContainerImage` */
export async function readRegistryConfig(
  source: string,
  options: PullOptions,
): Promise<{ readonly digest: string; readonly config: OciConfig }> {
  const { registry, digest, image } = await findInRegistry(source, options);
  const path = `blobs/sha256:${sha256OfDigest(image.config.digest)}`;
  const read = async (): Promise<string> =>
    readText(registry.addressOf(path), await registry.get(path, {}), MAXIMUM_OCI_JSON_BYTES, options.signal);
  const text = await withRetries(options, read, { hasAnswered: true });
  requireDigest(createHash("sha256").update(text), image.config.digest);
  return { digest, config: parseContainerConfig(text, image.layers.length).config };
}

async function findInRegistry(source: string, options: PullOptions) {
  const name = parseContainerImageName(source);
  const { signal } = options;
  const registry = await openRegistryOf(name, options);
  const top = await withRetries(options, () => readManifest(registry, name.reference, signal));
  const image = await findOciImage(top.manifest, async ({ digest }) => {
    const read = () => readManifest(registry, `sha256:${sha256OfDigest(digest)}`, signal);
    return (await withRetries(options, read, { hasAnswered: true })).manifest;
  });
  if (image.config.size > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage("its config is too large");
  return { registry, digest: top.digest, image };
}

/** Returns the digest at which a tag points. @throws like `pullContainerImage` */
export async function findRegistryDigest(source: string, options: PullOptions): Promise<string> {
  const name = parseContainerImageName(source);
  if (name.reference.startsWith("sha256:")) return name.reference;
  const registry = await openRegistryOf(name, options);
  return withRetries(options, () => readDigest(registry, name.reference, options.signal));
}

/** Returns whether the image's repository has one of the digests. It asks only once. @throws like `pullContainerImage` */
export async function registryHas(
  source: string,
  digests: ReadonlySet<string>,
  options: PullOptions,
): Promise<boolean> {
  if (digests.size === 0) return false;
  const registry = await openRegistryOf(parseContainerImageName(source), options);
  for (const digest of digests) {
    try {
      await readDigest(registry, digest, options.signal);
      return true;
    } catch (error) {
      if (!(error instanceof MissingInRegistry)) throw error;
    }
  }
  return false;
}

function openRegistryOf(
  name: ContainerImageName,
  { io, signal, authFile, plainHttp }: PullOptions,
): Promise<RegistryClient> {
  return openRegistry(name, { environment: io.environment, signal, authFile, plainHttp });
}

/** Docker Hub counts each GET of a manifest against its limit of pulls, but no HEAD. */
async function readDigest(registry: RegistryClient, reference: string, signal: AbortSignal): Promise<string> {
  const headers = await registry.head(`manifests/${reference}`, { accept: MANIFEST_TYPES.join(", ") });
  const digest = String(headers?.["docker-content-digest"]);
  return /^sha256:[0-9a-f]{64}$/.test(digest) ? digest : (await readManifest(registry, reference, signal)).digest;
}

async function readManifest(registry: RegistryClient, reference: string, signal: AbortSignal) {
  const path = `manifests/${reference}`;
  const response = await registry.get(path, { accept: MANIFEST_TYPES.join(", ") });
  const text = await readText(registry.addressOf(path), response, MAXIMUM_OCI_JSON_BYTES, signal);
  const hash = createHash("sha256").update(text);
  if (reference.startsWith("sha256:")) requireDigest(hash.copy(), reference);
  const manifest = parseOciJson(ociManifestSchema, text, `manifest ${reference}`);
  return { manifest, digest: `sha256:${hash.digest("hex")}` };
}

async function downloadBlob(
  registry: RegistryClient,
  { digest, size }: OciDescriptor,
  options: DownloadOptions,
): Promise<DownloadedFile> {
  const path = `blobs/sha256:${sha256OfDigest(digest)}`;
  const get = (headers: Readonly<Record<string, string>>): ReturnType<RegistryClient["get"]> =>
    registry.get(path, headers);
  const file = await download(registry.addressOf(path), { ...options, unchanging: { sizeBytes: size, get } });
  try {
    const hash = createHash("sha256");
    await pipeline(createReadStream(file.path), hash);
    requireDigest(hash, digest);
    return file;
  } catch (error) {
    await file.remove();
    throw error;
  }
}

function requireDigest(hash: Hash, digest: string): void {
  if (`sha256:${hash.digest("hex")}` === digest) return;
  throw new BlixardError("DOWNLOAD_FAILED", `the registry sent other content than ${digest}`, {
    hint: "Try again. If it happens again, tell the operator of the registry or of the proxy.",
  });
}
