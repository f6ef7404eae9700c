/**
 * Resources that a VM uses on its node, from its placement to its deletion, even while it is stopped, so that it can
 * always start again. Pure.
 */
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import type { NodeResources } from "./node.ts";
import type { Vm, VmIntent } from "../vm/vm.ts";

/** Disks are sparse files. Each counts with the size that the guest sees, because it can grow to it. */
export function resourcesOf({ spec, imageDiskBytes }: Pick<VmIntent, "spec" | "imageDiskBytes">): NodeResources {
  // The outer VM has reserved what an inner one uses.
  if (spec.runsIn) return { vcpus: 0, memoryBytes: 0, diskBytes: 0 };
  return {
    vcpus: spec.vcpus,
    memoryBytes: spec.memoryBytes,
    diskBytes: spec.disks.reduce((sum, disk) => sum + disk.sizeBytes, imageDiskBytes),
  };
}

/** Its volumes count as its disks. While its earlier settings may return, it keeps their vCPUs and memory. */
export function resourcesOfVm(vm: Pick<Vm, "intent" | "placement">): NodeResources {
  const own = resourcesOf({ spec: effectiveSpecOf(vm), imageDiskBytes: vm.intent.imageDiskBytes });
  const earlier = vm.intent.release?.earlier?.spec;
  if (earlier === undefined) return own;
  return {
    ...own,
    vcpus: Math.max(own.vcpus, earlier.vcpus),
    memoryBytes: Math.max(own.memoryBytes, earlier.memoryBytes),
  };
}
