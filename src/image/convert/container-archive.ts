/**
 * Stores the files of a container archive by their SHA-256, and finds the image in it. Only regular files are written,
 * under names of our own, so no path or link in the archive has an effect on the host.
 *
 * Archives have the layout of OCI (`index.json`) or the older one of Docker (`manifest.json`).
 */
import { createHash, randomUUID } from "node:crypto";
import { open, readFile, rename } from "node:fs/promises";
import { join, posix } from "node:path";
import { matchJson } from "#base/json.ts";
import {
  chooseDockerImage,
  dockerManifestSchema,
  findOciImage,
  invalidOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciManifest,
  ociManifestSchema,
  parseOciJson,
  sha256OfDigest,
} from "#model/image/oci-image.ts";
import { describe } from "#model/names.ts";
import { throwStorageError } from "#process/storage-error.ts";
import type { ByteReader } from "../formats/byte-reader.ts";
import { TooMuchData } from "./too-much-data.ts";
import { readTar } from "../formats/tar-reader.ts";

/** Checksums of files in the directory. */
export interface ArchivedImage {
  readonly config: string;
  /** The layers are ordered from the lowest to the highest. */
  readonly layers: readonly string[];
}

interface StoredFile {
  readonly sha256: string;
  readonly sizeBytes: number;
}

const MAXIMUM_FILES = 10_000;
const MAXIMUM_LINKS = 8;

/**
 * @param directory gets a file for each checksum
 * @param maximumBytes for all files, because a small archive may be compressed and contain a lot
 * @param imageName selects one of several images
 * @throws BlixardError IMAGE_INVALID, DISK_FULL; what `source` throws
 */
export async function storeContainerArchive(
  source: ByteReader,
  directory: string,
  maximumBytes: number,
  imageName: string | undefined,
): Promise<ArchivedImage> {
  const files = new Map<string, StoredFile>();
  const links = new Map<string, string>();
  let remainingBytes = maximumBytes;
  for await (const { name, linkName, type, unpackedBytes, content } of readTar(source)) {
    const path = posix.normalize(name);
    remainingBytes -= unpackedBytes;
    if (remainingBytes < 0) throw new TooMuchData("container image");
    if (type === "0" || type === "7") files.set(path, await storeFile(directory, content));
    // Docker and podman use links for layers that occur twice.
    if (type === "1") links.set(path, posix.normalize(linkName));
    if (type === "2") links.set(path, posix.join(posix.dirname(path), linkName));
    if (files.size + links.size > MAXIMUM_FILES) throw invalidOciImage(`it has more than ${MAXIMUM_FILES} files`);
  }
  return findImage(directory, imageName, (name) => {
    let path = posix.normalize(name);
    for (let steps = 0; steps < MAXIMUM_LINKS && !files.has(path); steps++) path = links.get(path) ?? path;
    return files.get(path);
  });
}

async function storeFile(directory: string, content: AsyncIterable<Uint8Array>): Promise<StoredFile> {
  const path = join(directory, randomUUID());
  const hash = createHash("sha256");
  await using file = await open(path, "wx", 0o600);
  let sizeBytes = 0;
  for await (const piece of content) {
    hash.update(piece);
    sizeBytes += piece.length;
    await file.writeFile(piece).catch(throwStorageError);
  }
  const sha256 = hash.digest("hex");
  await rename(path, join(directory, sha256));
  return { sha256, sizeBytes };
}

type FindFile = (name: string) => StoredFile | undefined;

async function findImage(directory: string, imageName: string | undefined, find: FindFile): Promise<ArchivedImage> {
  const stored = (name: string): StoredFile => {
    const file = find(name);
    if (file === undefined) throw invalidOciImage(`${describe(name)} is missing in it`);
    return file;
  };
  const readText = async (name: string): Promise<string> => {
    const { sha256, sizeBytes } = stored(name);
    if (sizeBytes > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage(`${name} is too large`);
    return readFile(join(directory, sha256), "utf8");
  };
  const readManifest = async (name: string): Promise<OciManifest> =>
    parseOciJson(ociManifestSchema, await readText(name), name);
  const index = find("index.json") === undefined ? undefined : await readManifest("index.json");
  const hasList = index === undefined || find("manifest.json") !== undefined;
  const list = hasList ? await readText("manifest.json") : "";
  const listed = index?.manifests?.length
    ? (matchJson(dockerManifestSchema, list) ?? [])
    : parseOciJson(dockerManifestSchema, list || "[]", "manifest.json");
  const filesOf = ({ Config, Layers = [] }: (typeof listed)[number]): ArchivedImage => {
    if (Layers.length === 0) throw invalidOciImage('manifest.json: the image has no "Layers"');
    return { config: stored(Config).sha256, layers: Layers.map((name) => stored(name).sha256) };
  };
  // Docker's index lacks some or all of the images without a tag (moby#47210, moby#51389).
  if (!index?.manifests?.length || index.manifests.length < listed.length) {
    return filesOf(chooseDockerImage(listed, imageName));
  }
  const blob = (digest: string): string => {
    const sha256 = sha256OfDigest(digest);
    if (find(`blobs/sha256/${sha256}`)?.sha256 === sha256) return sha256;
    throw invalidOciImage("a part of it is missing or damaged");
  };
  const image = await findOciImage(index, ({ digest }) => readManifest(`blobs/sha256/${blob(digest)}`), imageName);
  const config = blob(image.config.digest);
  // Docker 25.0.0 has the right layers only in manifest.json (moby#47065, moby#47150).
  const same = listed.find(({ Config }) => find(Config)?.sha256 === config);
  if (same !== undefined) return filesOf(same);
  if (image.layers.length === 0) throw invalidOciImage('its manifest has no "layers"');
  return { config, layers: image.layers.map(({ digest }) => blob(digest)) };
}
