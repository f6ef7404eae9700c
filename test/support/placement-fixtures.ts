/** Says where a VM and its disks are, as the leader would record it. */
import type { DiskSet } from "#disks/rules/disk-set.ts";
import { newPlacement } from "#model/vm/move-vm.ts";
import { planRequest } from "#model/vm/vm-assignments.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmIntent } from "#model/vm/vm.ts";

export function aPlacement(overrides: Partial<VmPlacement> = {}): VmPlacement {
  return { ...newPlacement("vm-1", 0), nodeId: "node-1", attempts: 1, epoch: 1, ...overrides };
}

export function aDiskSet(overrides: Partial<DiskSet> = {}): DiskSet {
  return {
    id: diskSetId(1),
    nodeId: "node-1",
    ownerId: "vm-1",
    state: "current",
    reason: "",
    timeMs: 0,
    hasData: true,
    hasRun: true,
    volumeIds: [],
    ...overrides,
  };
}

export function diskSetId(number: number): string {
  return number.toString(16).padStart(12, "0");
}

/** The node with this assignment runs the guest. */
export function primaryAssignment(intent: VmIntent, epoch = 1): VmAssignment {
  return { ...planRequest({ intent, placement: undefined }, undefined), role: "primary", epoch, diskSets: [] };
}
