/**
 * Finds the image in a container archive, which has the layout of OCI (`index.json`) or the older one of Docker
 * (`manifest.json`). Its paths and links are only names here, so they have no effect on the host.
 */
import { hash } from "node:crypto";
import { posix } from "node:path";
import { matchJson } from "#base/json.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import {
  chooseDockerImage,
  dockerManifestSchema,
  findOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciManifest,
  ociManifestSchema,
  parseOciJson,
  sha256OfDigest,
} from "#model/image/oci-image.ts";
import { describe } from "#model/names.ts";
import type { ByteReader } from "./byte-reader.ts";
import { readTar, type TarEntry } from "./tar-reader.ts";

export interface ArchivedImage<File> {
  readonly config: Buffer;
  /** The layers are ordered from the lowest to the highest. Undefined: the archive does not contain it. */
  readonly layers: readonly (File | undefined)[];
}

/** The node copies the files of an archive, and a client only remembers where they are. */
export interface ArchiveFiles<File> {
  keep(entry: TarEntry): Promise<File>;
  read(file: File): Promise<Buffer>;
}

const MAXIMUM_FILES = 10_000;
const MAXIMUM_LINKS = 8;

/**
 * @param imageName selects one of several images
 * @throws BlixardError IMAGE_INVALID; what `source` and `store` throw
 */
export async function readContainerArchive<File extends { readonly sizeBytes: number }>(
  source: ByteReader,
  store: ArchiveFiles<File>,
  imageName: string | undefined,
): Promise<ArchivedImage<File>> {
  const files = new Map<string, File>();
  const links = new Map<string, string>();
  let count = 0;
  for await (const entry of readTar(source)) {
    const { name, linkName, type } = entry;
    const path = posix.normalize(name);
    if (type === "0" || type === "7") files.set(path, await store.keep(entry));
    // Docker and podman use links for layers that occur twice.
    if (type === "1") links.set(path, posix.normalize(linkName));
    if (type === "2") links.set(path, posix.join(posix.dirname(path), linkName));
    if (++count > MAXIMUM_FILES) throw invalidOciImage(`it has more than ${MAXIMUM_FILES} files`);
  }
  function find(name: string): File | undefined {
    let path = posix.normalize(name);
    for (let steps = 0; steps < MAXIMUM_LINKS && !files.has(path); steps++) path = links.get(path) ?? path;
    return files.get(path);
  }
  return findImage(imageName, find, async (name) => {
    const file = find(name);
    if (file === undefined) throw invalidOciImage(`${describe(name)} is missing in it`);
    if (file.sizeBytes > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage(`${describe(name)} is too large`);
    return store.read(file);
  });
}

async function findImage<File>(
  imageName: string | undefined,
  find: (name: string) => File | undefined,
  read: (name: string) => Promise<Buffer>,
): Promise<ArchivedImage<File>> {
  const parseManifest = (bytes: Buffer, name: string): OciManifest =>
    parseOciJson(ociManifestSchema, String(bytes), name);
  const index = find("index.json") === undefined ? undefined : parseManifest(await read("index.json"), "index.json");
  const hasList = index === undefined || find("manifest.json") !== undefined;
  const list = hasList ? String(await read("manifest.json")) : "";
  const listed = index?.manifests?.length
    ? (matchJson(dockerManifestSchema, list) ?? [])
    : parseOciJson(dockerManifestSchema, list || "[]", "manifest.json");
  const filesOf = async ({ Config, Layers = [] }: (typeof listed)[number]): Promise<ArchivedImage<File>> => {
    if (Layers.length === 0) throw invalidOciImage('manifest.json: the image has no "Layers"');
    return { config: await read(Config), layers: Layers.map(find) };
  };
  // Docker's index lacks some or all of the images without a tag (moby#47210, moby#51389).
  if (!index?.manifests?.length || index.manifests.length < listed.length) {
    return filesOf(chooseDockerImage(listed, imageName));
  }
  const pathOf = (digest: string): string => `blobs/sha256/${sha256OfDigest(digest)}`;
  const readBlob = async (digest: string): Promise<Buffer> => {
    const bytes = find(pathOf(digest)) === undefined ? undefined : await read(pathOf(digest));
    if (bytes !== undefined && hash("sha256", bytes) === sha256OfDigest(digest)) return bytes;
    throw invalidOciImage("a part of it is missing or damaged");
  };
  const image = await findOciImage(
    index,
    async ({ digest }) => parseManifest(await readBlob(digest), pathOf(digest)),
    imageName,
  );
  const config = await readBlob(image.config.digest);
  // Docker 25.0.0 has the right layers only in manifest.json (moby#47065, moby#47150).
  const same = listed.find(({ Config }) => find(Config) === find(pathOf(image.config.digest)));
  if (same !== undefined) return filesOf(same);
  if (image.layers.length === 0) throw invalidOciImage('its manifest has no "layers"');
  return { config, layers: image.layers.map(({ digest }) => find(pathOf(digest))) };
}
