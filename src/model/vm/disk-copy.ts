/**
 * A second node has a copy of a VM's disks, and gets every write before the guest sees it completed. Pure.
 *
 *   leader: begin ──► copying ──(first node: all data is there)──► complete ──► the VM may start there if its node is lost
 *                        └────────────(first node, leader)──────► ended ◄──┘
 *                                                                  └──► the leader begins another copy
 *
 * A copy that the store calls complete is always complete. So before a guest may write without it (after a crash, and
 * when the second node does not answer), its node must know that the store no longer calls it complete. Each copy has
 * its own epoch, and an ended one never continues, so late requests have no effect on others. A complete copy that ends is
 * kept until the next one is complete (`older-disks.ts`), which begins as a clone of it. When the guest moves to its copy,
 * the disks that it leaves are the complete copy at once (`vm-migration.ts`).
 */
import { backoffMs } from "#base/waiting.ts";
import { addOlderDisks, hasDifferences } from "./older-disks.ts";
import type { DiskDifference, VmDiskCopy, VmPlacement } from "./vm-placement.ts";
import type { VmAssignment, VmSpec } from "./vm.ts";

/** What the first node reports. */
export type DiskCopyChange =
  /** This copy has all data. */
  | { readonly kind: "complete"; readonly epoch: number }
  /** The guest is about to write without any copy. The epoch is that of the VM's placement. */
  | { readonly kind: "ended"; readonly epoch: number; readonly reason: string; readonly hasFailed?: boolean }
  /** This copy was compared with the disks. `requestTimeMs`: of the request that was known when that began. */
  | {
      readonly kind: "scrubbed";
      readonly epoch: number;
      readonly differences: readonly DiskDifference[];
      readonly requestTimeMs?: number | undefined;
    };

/** Reason why a copy ends on request, so that the next one makes both equal again. */
export const REPAIR_REQUESTED = "a repair was requested";

/** Longer messages of hypervisors are cut. */
const MAXIMUM_REASON_LENGTH = 500;
/** Each copy that fails can make the guest's writes wait. So from the second in a row, the next one begins later. */
const RETRY = { initialMs: 10_000, maximumMs: 300_000 };
/** A copy that was complete for this long ends a row of failures. */
const STABLE_MS = 600_000;
export const DEFAULT_SCRUB_INTERVAL_MS = 7 * 24 * 3_600_000;

/** The copy that gets the writes of the guest. */
export function currentDiskCopy(
  placement: Pick<VmPlacement, "nodeId" | "epoch" | "diskCopy"> | undefined,
): VmDiskCopy | undefined {
  const { nodeId, epoch = 0, diskCopy } = placement ?? {};
  // It belongs to one placement, and must not count if the VM was placed again.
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
    const diskCopy = { ...copy, ...failures, state: "ended", timeMs, reason, scrubRequestTimeMs: undefined } as const;
    if (copy.state !== "complete") return { ...placement, diskCopy };
    const older = { nodeId: copy.toNodeId, timeMs, reason: `the copy ended: ${reason}`, isUnknown: false };
    const differs = hasDifferences(copy) && { differs: true };
    // Only one of them exists. Their node's next report shows which.
    const epochs = [copy.formerEpoch, copy.epoch].filter((epoch) => epoch !== undefined);
    const olderDisks = epochs.reduce(
      (known, epoch) => addOlderDisks(known, { ...older, ...differs, epoch }),
      placement.olderDisks ?? [],
    );
    return { ...placement, diskCopy, olderDisks };
  }
  if (copy.epoch !== change.epoch) return placement;
  if (change.kind === "scrubbed") {
    if (copy.state !== "complete") return placement;
    const scrubRequestTimeMs = copy.scrubRequestTimeMs === change.requestTimeMs ? undefined : copy.scrubRequestTimeMs;
    return {
      ...placement,
      diskCopy: { ...copy, scrub: { timeMs, differences: change.differences }, scrubRequestTimeMs },
    };
  }
  if (copy.state !== "complete") return { ...placement, diskCopy: { ...copy, state: "complete", timeMs } };
  return copy.formerEpoch === undefined ? placement : { ...placement, diskCopy: { ...copy, formerEpoch: undefined } };
}

/** When a complete copy is compared next. Making it was a comparison, too. */
export function nextScrubTimeMs({ timeMs, scrub, scrubRequestTimeMs }: VmDiskCopy, intervalMs: number): number {
  return scrubRequestTimeMs === undefined ? (scrub?.timeMs ?? timeMs) + intervalMs : 0;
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

/** If the node is lost, the VM starts on another one with new disks. */
export function mayStartWithoutDisks({ onNodeLoss, diskCopies }: Pick<VmSpec, "onNodeLoss" | "diskCopies">): boolean {
  return onNodeLoss === "restart" && diskCopies === 1;
}
