/**
 * Each placement of a VM on a node has a new epoch. Everything with an older epoch is outdated: late reports, and
 * copies of the VM on nodes that it has left. Pure.
 */
import type { VmStatus } from "./vm.ts";

/** Whether the report is about an earlier placement. */
export function isOutdated({ epoch: reported }: Pick<VmStatus, "epoch">, epoch: number): boolean {
  return reported !== 0 && reported < epoch;
}
