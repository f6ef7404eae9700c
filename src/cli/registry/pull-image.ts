/** Downloads a container image from its registry. What has arrived is kept until the import has succeeded. */
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, readFile } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { BlixardError } from "#base/errors.ts";
import {
  findOciImage,
  invalidOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciDescriptor,
  ociConfigSchema,
  ociManifestSchema,
  parseOciJson,
  requireOciPlatform,
  sha256OfDigest,
} from "#model/image/oci-image.ts";
import { approximateSize } from "#base/quantity.ts";
import { type ContainerArchive, createContainerArchive } from "./container-archive.ts";
import { download, type DownloadedFile, type DownloadOptions } from "../download/download.ts";
import { readText } from "../download/http-get.ts";
import { withRetries } from "../download/retry.ts";
import { parseContainerImageName } from "./image-name.ts";
import { openRegistry, type RegistryClient, type RegistryOptions } from "./registry-client.ts";

export type PullOptions = DownloadOptions & Pick<RegistryOptions, "authFile" | "plainHttp">;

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
  const name = parseContainerImageName(source);
  const { io, signal, authFile, plainHttp } = options;
  const registry = await openRegistry(name, { environment: io.environment, signal, authFile, plainHttp });
  const top = await withRetries(options, () => readManifest(registry, name.reference, signal));
  const image = await findOciImage(top.manifest, async ({ digest }) => {
    const read = () => readManifest(registry, `sha256:${sha256OfDigest(digest)}`, signal);
    return (await withRetries(options, read, { hasAnswered: true })).manifest;
  });
  const files = new Map<string, DownloadedFile>();
  const blobs = new Map([image.config, ...image.layers].map((blob) => [blob.digest, blob]));
  const totalBytes = [...blobs.values()].reduce((sum, { size }) => sum + size, 0);
  if (!(totalBytes <= MAXIMUM_IMAGE_BYTES)) {
    throw new BlixardError("IMAGE_INVALID", `${source} has ${approximateSize(totalBytes)}`, {
      hint: `Use an image of at most ${approximateSize(MAXIMUM_IMAGE_BYTES)}.`,
    });
  }
  if (image.config.size > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage("its config is too large");
  let completeBytes = 0;
  for (const blob of blobs.values()) {
    const onProgress = (bytes: number): void => options.onProgress(completeBytes + bytes, totalBytes);
    const file = await downloadBlob(registry, blob, { ...options, onProgress });
    files.set(blob.digest, file);
    completeBytes += blob.size;
    // The config comes first, and says for which machines the layers are.
    if (blob === image.config) {
      requireOciPlatform(parseOciJson(ociConfigSchema, await readFile(file.path, "utf8"), `config ${blob.digest}`));
    }
  }
  return {
    ...createContainerArchive(image, ({ digest }) => open(files.get(digest)?.path ?? "")),
    digest: top.digest,
    async remove() {
      for (const file of files.values()) await file.remove();
    },
  };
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
