/** An OCI image layout as a directory, as `skopeo copy … oci:DIRECTORY`, `umoci` and build tools write it. */
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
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
import { type ContainerArchive, createContainerArchive } from "./container-archive.ts";

/**
 * @param name tag of the image, if the directory has several
 * @throws BlixardError IMAGE_INVALID
 */
export async function openLayoutDirectory(directory: string, name: string | undefined): Promise<ContainerArchive> {
  const pathOf = ({ digest }: OciDescriptor): string => join(directory, "blobs", "sha256", sha256OfDigest(digest));
  const index = await readManifest(join(directory, "index.json"));
  const image = await findOciImage(index, (descriptor) => readManifest(pathOf(descriptor)), name);
  for (const descriptor of [image.config, ...image.layers]) {
    if ((await sizeOf(pathOf(descriptor))) !== descriptor.size) throw invalidOciImage("a part of it is incomplete");
  }
  return createContainerArchive(image, pathOf);
}

async function readManifest(path: string): Promise<OciManifest> {
  if ((await sizeOf(path)) > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage("its description is too large");
  return parseOciJson(ociManifestSchema, await readFile(path, "utf8"), path);
}

async function sizeOf(path: string): Promise<number> {
  try {
    return (await stat(path)).size;
  } catch (cause) {
    throw invalidOciImage("a part of it is missing", cause);
  }
}
