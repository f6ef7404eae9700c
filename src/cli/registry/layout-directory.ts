/** An OCI image layout as a directory, as `skopeo copy … oci:DIRECTORY`, `umoci` and build tools write it. */
import type { FileHandle } from "node:fs/promises";
import {
  findOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciDescriptor,
  type OciManifest,
  ociManifestSchema,
  parseContainerConfig,
  parseOciJson,
  sha256OfDigest,
} from "#model/image/oci-image.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import { openLocalFolder } from "../local-files.ts";
import {
  type ArchiveLayer,
  type ContainerArchive,
  createContainerArchive,
  describeBlob,
  type FindStoredLayers,
  readUnchangingFile,
} from "./container-archive.ts";

/**
 * @param name tag of the image, if the directory has several
 * @throws BlixardError IMAGE_INVALID
 */
export async function openLayoutDirectory(
  directory: string,
  name: string | undefined,
  findStoredLayers?: FindStoredLayers,
): Promise<ContainerArchive & { readonly digest: string; readonly whole: ContainerArchive }> {
  /** Somebody else may have made the directory, and a link in it would send a file of this machine to the node. */
  async function openPart(path: string): Promise<FileHandle> {
    try {
      await using folder = await openLocalFolder(directory);
      return await folder.openFile(path);
    } catch (cause) {
      throw invalidOciImage("a part of it is missing", cause);
    }
  }

  async function readDocument(path: string): Promise<Buffer> {
    await using file = await openPart(path);
    if ((await file.stat()).size > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage("its description is too large");
    return await file.readFile();
  }

  const readManifest = async (path: string): Promise<OciManifest> =>
    parseOciJson(ociManifestSchema, String(await readDocument(path)), path);
  const pathOf = ({ digest }: OciDescriptor): string => `blobs/sha256/${sha256OfDigest(digest)}`;
  const index = await readManifest("index.json");
  const image = await findOciImage(index, (descriptor) => readManifest(pathOf(descriptor)), name);
  const config = await readDocument(pathOf(image.config));
  const { digest } = describeBlob(config);
  if (digest !== image.config.digest) throw invalidOciImage("a part of it is missing or damaged");
  const { diffIds } = parseContainerConfig(String(config), image.layers.length);
  const stored = await findStoredLayers?.({ digest, diffIds });
  const layers: ArchiveLayer[] = [];
  for (const descriptor of image.layers) {
    const path = pathOf(descriptor);
    await using file = await openPart(path);
    if ((await file.stat()).size !== descriptor.size) throw invalidOciImage("a part of it is incomplete");
    const read = () => readUnchangingFile(path, () => openPart(path), descriptor.size);
    layers.push({ descriptor, read });
  }
  const rest = layers.map((layer, position) =>
    stored?.has(diffIds[position] ?? "") ? { ...layer, read: undefined } : layer,
  );
  return {
    ...createContainerArchive(config, rest),
    digest,
    whole: createContainerArchive(config, layers, image.config),
  };
}
