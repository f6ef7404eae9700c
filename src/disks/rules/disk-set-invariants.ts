/** Says what always holds for the disk sets of a VM. Each change of its placement is checked before it is stored. Pure. */
import { assert } from "#base/assert.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { completeDiskCopy, goodDiskCopy } from "./disk-copy.ts";
import { type DiskSet, isLive } from "./disk-set.ts";

const INVARIANTS: Readonly<Record<string, (placement: VmPlacement) => boolean>> = {
  "no node has two disk sets with one ID": ({ diskSets }) => areDistinct(diskSets, (set) => `${set.nodeId} ${set.id}`),
  "no node has two live disk sets": ({ diskSets }) => areDistinct(diskSets.filter(isLive), (set) => set.nodeId),
  "the VM's node has no disk set that is still being filled": (placement) => !isFilling(placement, placement.nodeId),
  "a complete copy is filled, and is on another node"(placement) {
    const nodeId = completeDiskCopy(placement)?.toNodeId;
    return nodeId === undefined || (nodeId !== placement.nodeId && !isFilling(placement, nodeId));
  },
};

/** An invariant that the stored placement breaks already is left out, because that would block the VM for good. */
export function assertDiskSets(before: VmPlacement | undefined, after: VmPlacement): void {
  for (const [invariant, holds] of Object.entries(INVARIANTS))
    assert(holds(after) || (before !== undefined && !holds(before)), `${invariant} (VM ${after.vmId})`);
  const copy = completeDiskCopy(before);
  const takesOver = copy !== undefined && after.nodeId === copy.toNodeId;
  assert(!takesOver || goodDiskCopy(before) === copy, `a copy that differs never takes over (VM ${after.vmId})`);
}

function isFilling({ diskSets }: VmPlacement, nodeId: string | undefined): boolean {
  return diskSets.some((set) => set.nodeId === nodeId && set.state === "receiving");
}

function areDistinct(sets: readonly DiskSet[], keyOf: (set: DiskSet) => string): boolean {
  return new Set(sets.map(keyOf)).size === sets.length;
}
