/**
 * A second node has a copy of a VM's disks, and gets every write before the guest sees it completed. Pure.
 *
 *   leader: begin ──► copying ──(first node: all data is there)──► complete ──► the VM may start there if its node is lost
 *                        └────────────(first node, leader)──────► ended ◄──┘
 *                                                                  └──► the leader begins another copy
 *
 * A copy that the store calls complete is always complete. So before a guest may write without it (when it boots, and
 * when the second node does not answer), its node must know that the store no longer calls it complete. Each copy has
 * its own epoch, and an ended one never continues, so late requests have no effect on others. A complete copy that ends is
 * kept until the next one is complete (`older-disks.ts`).
 */
import { backoffMs } from "#base/waiting.ts";
import { addOlderDisks } from "./older-disks.ts";
import type { VmAssignment, VmDiskCopy, VmPlacement, VmSpec } from "./vm.ts";

/** What the first node reports. */
export type DiskCopyChange =
  /** This copy has all data. */
  | { readonly kind: "complete"; readonly epoch: number }
  /** The guest is about to write without any copy. The epoch is that of the VM's placement. */
  | { readonly kind: "ended"; readonly epoch: number; readonly reason: string; readonly hasFailed?: boolean };

/** Longer messages of hypervisors are cut. */
const MAXIMUM_REASON_LENGTH = 500;
/** Each copy that fails can make the guest's writes wait. So from the second in a row, the next one begins later. */
const RETRY = { initialMs: 10_000, maximumMs: 300_000 };
/** A copy that was complete for this long ends a row of failures. */
const STABLE_MS = 600_000;

/** The copy that gets the writes of the guest. */
export function currentDiskCopy(
  placement: Pick<VmPlacement, "nodeId" | "epoch" | "diskCopy"> | undefined,
): VmDiskCopy | undefined {
  const { nodeId, epoch = 0, diskCopy } = placement ?? {};
  // An earlier version may have placed the VM again and kept the field, which it does not know.
  const isCurrent = diskCopy?.state !== "ended" && diskCopy?.fromNodeId === nodeId && (diskCopy?.epoch ?? 0) > epoch;
  return isCurrent ? diskCopy : undefined;
}

/** From this copy, the VM can start with all its data. */
export function completeDiskCopy(placement: VmPlacement | undefined): VmDiskCopy | undefined {
  const copy = currentDiskCopy(placement);
  return copy?.state === "complete" ? copy : undefined;
}

/** The placement after the change. The same value: nothing changes. */
export function changeDiskCopy(placement: VmPlacement, change: DiskCopyChange, timeMs: number): VmPlacement {
  const copy = currentDiskCopy(placement);
  if (copy === undefined) return placement;
  if (change.kind === "ended") {
    const reason = change.reason.slice(0, MAXIMUM_REASON_LENGTH);
    const failures = countFailures(copy, change.hasFailed === true, timeMs);
    const ended: VmPlacement = { ...placement, diskCopy: { ...copy, ...failures, state: "ended", timeMs, reason } };
    if (copy.state !== "complete") return ended;
    const older = { nodeId: copy.toNodeId, epoch: copy.epoch, timeMs, reason: `the copy ended: ${reason}` };
    return { ...ended, olderDisks: addOlderDisks(placement.olderDisks, { ...older, isUnknown: false }) };
  }
  if (copy.epoch !== change.epoch || copy.state === "complete") return placement;
  return { ...placement, diskCopy: { ...copy, state: "complete", timeMs } };
}

function countFailures(
  copy: VmDiskCopy,
  hasFailed: boolean,
  timeMs: number,
): Pick<VmDiskCopy, "failures" | "retryTimeMs"> {
  const wasStable = copy.state === "complete" && timeMs - copy.timeMs >= STABLE_MS;
  const earlier = wasStable ? 0 : (copy.failures ?? 0);
  if (!hasFailed) return wasStable ? { failures: 0 } : {};
  return { failures: earlier + 1, ...(earlier > 0 && { retryTimeMs: timeMs + backoffMs(earlier - 1, RETRY) }) };
}

/** For a store that was recovered. It may lack that the copy has ended, and also that it has become complete. */
export function endRecoveredDiskCopy(placement: VmPlacement, reason: string, timeMs: number): VmPlacement {
  const copy = currentDiskCopy(placement);
  if (copy === undefined) return placement;
  const why = copy.state === "complete" ? reason : `${reason}, and the copy may be incomplete`;
  const kept = changeDiskCopy(placement, { kind: "complete", epoch: copy.epoch }, timeMs);
  return changeDiskCopy(kept, { kind: "ended", epoch: placement.epoch, reason: why }, timeMs);
}

/** There is no copy, because no node is suitable. */
export function refusedDiskCopy({ nodeId, epoch, diskCopy }: VmPlacement, reason: string, timeMs: number): VmDiskCopy {
  const nowhere = { fromNodeId: nodeId ?? "", toNodeId: "", toAddress: "" };
  return { ...diskCopy, ...nowhere, epoch: diskCopy?.epoch ?? epoch, state: "ended", timeMs, reason };
}

/** Whether the node may act on its change: let its guest write, or rely on the copy. */
export function acceptsDiskCopyChange(
  placement: VmPlacement | undefined,
  nodeId: string,
  change: DiskCopyChange,
): boolean {
  if (placement?.nodeId !== nodeId) return false;
  return change.kind === "ended"
    ? placement.epoch === change.epoch && currentDiskCopy(placement) === undefined
    : completeDiskCopy(placement)?.epoch === change.epoch;
}

/** The copy to which the node sends the writes of its guest. */
export function diskCopyOfSender({ diskCopy, epoch }: Pick<VmAssignment, "diskCopy" | "epoch">) {
  return diskCopy !== undefined && diskCopy.epoch > epoch && diskCopy.state !== "ended" ? diskCopy : undefined;
}

/** The copy that the node keeps. It must not run the guest. */
export function diskCopyOfKeeper({ diskCopy, epoch }: Pick<VmAssignment, "diskCopy" | "epoch">) {
  return diskCopy?.epoch === epoch && diskCopy.state !== "ended" ? diskCopy : undefined;
}

/** If the node is lost, its guest must have ended before the lease does. */
export function mayStartElsewhere({ onNodeLoss, diskCopies }: Pick<VmSpec, "onNodeLoss" | "diskCopies">): boolean {
  return onNodeLoss === "restart" || diskCopies > 1;
}
