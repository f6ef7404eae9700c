/**
 * Resources that a VM uses on its node, from its placement to its deletion, even while it is stopped, so that it can
 * always start again. Pure.
 */
import type { ImageManifest } from "../image/image.ts";
import { invalid } from "../names.ts";
import type { NodeResources } from "./node.ts";
import { approximateSize } from "#base/quantity.ts";
import type { VmSpecValues } from "../vm/vm-fields.ts";
import type { VmIntent } from "../vm/vm.ts";

/** Disks are sparse files. Each counts with the size that the guest sees, because it can grow to it. */
export function resourcesOf({ spec, imageDiskBytes }: Pick<VmIntent, "spec" | "imageDiskBytes">): NodeResources {
  return {
    vcpus: spec.vcpus,
    memoryBytes: spec.memoryBytes,
    diskBytes: spec.disks.reduce((sum, disk) => sum + disk.sizeBytes, imageDiskBytes),
  };
}

/**
 * Size of a VM's copy of the image's disk. 0 if the image has none.
 * @throws BlixardError INVALID_ARGUMENT if the requested size is not possible
 */
export function rootDiskBytesOf(
  { diskSizeBytes }: Pick<VmSpecValues, "diskSizeBytes">,
  image: Pick<ImageManifest, "name" | "files">,
): number {
  const imageBytes = diskBytesOfImage(image);
  if (diskSizeBytes === 0 || diskSizeBytes === imageBytes) return imageBytes;
  const field = "spec.diskSizeBytes";
  if (imageBytes === 0) {
    throw invalid(field, `image ${image.name} has no disk`, "Leave the size out, or give the VM a disk of its own.");
  }
  if (diskSizeBytes > imageBytes) return diskSizeBytes;
  throw invalid(
    field,
    `${approximateSize(diskSizeBytes)} is smaller than the disk of image ${image.name}, and disks cannot shrink`,
    `Use at least ${approximateSize(imageBytes)}, or leave the size out.`,
  );
}

function diskBytesOfImage({ files }: Pick<ImageManifest, "files">): number {
  const disk = files.find((file) => file.role === "disk");
  // Older records have no virtual size. The size of the file is then its minimum.
  return disk?.virtualSizeBytes ?? disk?.sizeBytes ?? 0;
}
