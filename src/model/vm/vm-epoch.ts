/**
 * Each placement of a VM on a node has a new epoch. Everything with an older epoch is outdated: late reports, and
 * copies of the VM on nodes that it has left. Pure.
 */
import type { VmPlacement } from "./vm-placement.ts";
import type { VmStatus } from "./vm.ts";

/** Whether the report is about an earlier placement. */
export function isOutdated({ epoch: reported }: Pick<VmStatus, "epoch">, epoch: number): boolean {
  return reported !== 0 && reported < epoch;
}

/** No placement, migration or copy of the VM has had it. */
export function nextEpoch(placement: Pick<VmPlacement, "epoch" | "migration" | "diskCopy"> | undefined): number {
  const { epoch = 0, migration, diskCopy } = placement ?? {};
  return Math.max(epoch, migration?.epoch ?? 0, diskCopy?.epoch ?? 0) + 1;
}
