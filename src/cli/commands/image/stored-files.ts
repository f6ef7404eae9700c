/** Asks the cluster which files of a container image it has already, so that they are neither downloaded nor sent. */
import { ImageFileRole, ImageService, type StoredImageFile } from "#gen/api/blixard/v1/image_pb.ts";
import type { CommandContext } from "../../context.ts";
import type { ContainerIdentity } from "../../registry/container-archive.ts";
import { type ImportFile, joinDigests, sha256Of } from "./image-source.ts";

export interface StoredFiles {
  /** The kernel and the initrd, with or without their bytes, and then the stored layer files. */
  readonly files: readonly ImportFile[];
  readonly diffIds: ReadonlySet<string>;
}

export interface ContainerImport extends ContainerIdentity {
  readonly name: string;
  /** The kernel and the initrd, if the user has given them. */
  readonly bootFiles: readonly ImportFile[];
}

export async function findStoredFiles(
  { node, signal }: Pick<CommandContext, "node" | "signal">,
  { name, digest, diffIds, bootFiles }: ContainerImport,
): Promise<StoredFiles> {
  const sums = await Promise.all(bootFiles.map((file) => sha256Of(file, signal)));
  const sourceDigest = joinDigests([...sums.map((sum) => `sha256:${sum}`), digest]);
  const request = { name, sourceDigest, diffIds: [...diffIds], sha256: [...sums] };
  const { files: stored } = await node.client(ImageService).listReusableFiles(request);
  const layers = stored.filter(({ role }) => role === ImageFileRole.LAYERS);
  const boot = bootFiles.map((file, index) => {
    const found = stored.find(({ role, sha256 }) => role === file.role && sha256 === sums[index]);
    return found === undefined ? file : { ...file, ...withoutBytes(found) };
  });
  return { files: [...boot, ...layers.map(withoutBytes)], diffIds: new Set(layers.flatMap((file) => file.diffIds)) };
}

export function withoutBytes({ role, sha256 }: Pick<StoredImageFile, "role" | "sha256">): ImportFile {
  return { role, sha256, isStored: true, sizeBytes: 0, isContainerImage: false, async *read() {} };
}
