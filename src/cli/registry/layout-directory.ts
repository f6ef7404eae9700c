/** An OCI image layout as a directory, as `skopeo copy … oci:DIRECTORY`, `umoci` and build tools write it. */
import type { FileHandle } from "node:fs/promises";
import {
  findOciImage,
  invalidOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciDescriptor,
  type OciManifest,
  ociManifestSchema,
  parseOciJson,
  sha256OfDigest,
} from "#model/image/oci-image.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";
import { type ContainerArchive, createContainerArchive } from "./container-archive.ts";

/**
 * @param name tag of the image, if the directory has several
 * @throws BlixardError IMAGE_INVALID
 */
export async function openLayoutDirectory(directory: string, name: string | undefined): Promise<ContainerArchive> {
  /** Somebody else may have made the directory, and a link in it would send a file of this machine to the node. */
  async function openPart(path: string): Promise<FileHandle> {
    try {
      await using folder = await ForeignFolder.open(directory);
      return await folder.openFile(path);
    } catch (cause) {
      throw invalidOciImage("a part of it is missing", cause);
    }
  }

  async function readManifest(path: string): Promise<OciManifest> {
    await using file = await openPart(path);
    if ((await file.stat()).size > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage("its description is too large");
    return parseOciJson(ociManifestSchema, await file.readFile("utf8"), path);
  }

  const pathOf = ({ digest }: OciDescriptor): string => `blobs/sha256/${sha256OfDigest(digest)}`;
  const index = await readManifest("index.json");
  const image = await findOciImage(index, (descriptor) => readManifest(pathOf(descriptor)), name);
  for (const descriptor of [image.config, ...image.layers]) {
    await using file = await openPart(pathOf(descriptor));
    if ((await file.stat()).size !== descriptor.size) throw invalidOciImage("a part of it is incomplete");
  }
  return createContainerArchive(image, (descriptor) => openPart(pathOf(descriptor)));
}
