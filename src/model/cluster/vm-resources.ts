/**
 * Resources that a VM uses on its node, from its placement to its deletion, even while it is stopped, so that it can
 * always start again. Pure.
 */
import type { NodeResources } from "./node.ts";
import type { VmIntent } from "../vm/vm.ts";

/** Disks are sparse files. Each counts with the size that the guest sees, because it can grow to it. */
export function resourcesOf({ spec, imageDiskBytes }: Pick<VmIntent, "spec" | "imageDiskBytes">): NodeResources {
  return {
    vcpus: spec.vcpus,
    memoryBytes: spec.memoryBytes,
    diskBytes: spec.disks.reduce((sum, disk) => sum + disk.sizeBytes, imageDiskBytes),
  };
}
