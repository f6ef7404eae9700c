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
 * kept until the next one is complete (`disk-set.ts`), which begins with its data. When the guest moves to its copy,
 * the disks that it leaves are the complete copy at once (`vm-migration.ts`).
 *
 * A complete copy is replaced without a gap. A next copy on a third node is filled while both get every write, and the
 * transaction that calls it complete makes it the copy. It can end alone, and it ends whenever the complete copy does.
 *
 * A next copy follows no reboot: it ends and begins again, so those rules hold for one copy only. The price is that
 * the copy of a VM that does not run stays on a drained node.
 */
import { isInFuture } from "#base/clock.ts";
import { backoffMs } from "#base/waiting.ts";
import { type Cause, enterDiskState, isLive } from "./disk-set.ts";
import { changeDisksOn, disksLeftBy, hasDifferences, olderDisksOf, retireDisksOn } from "./vm-disk-sets.ts";
import {
  type DiskDifference,
  type EarlierCopy,
  nextEpoch,
  type VmDiskCopy,
  type VmPlacement,
} from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmSpec } from "#model/vm/vm.ts";

/** The node that runs the VM reports these changes of its copy. */
export type DiskCopyChange =
  /** This copy has all data. `isLeased`: no guest is on the network any more without a lease from its node. */
  | { readonly kind: "complete"; readonly epoch: number; readonly isLeased?: boolean }
  /** The guest is about to write without any copy. The epoch is that of the VM's placement. */
  | ({ readonly kind: "ended"; readonly epoch: number } & WhyEnded)
  /** This next copy is about to miss a change. That is refused if it has become the copy. */
  | ({ readonly kind: "abandoned"; readonly epoch: number } & WhyEnded)
  /** This copy was compared with the disks. `requestTimeMs`: of the request that was known when that began. */
  | {
      readonly kind: "scrubbed";
      readonly epoch: number;
      readonly differences: readonly DiskDifference[];
      readonly requestTimeMs?: number | undefined;
    };

export interface WhyEnded {
  readonly reason: string;
  readonly hasFailed?: boolean;
  /** The drive of the copy is the cause. This continues a sentence about that drive, such as "is full". */
  readonly driveSymptom?: string | undefined;
}

type CopyEnd = Cause & WhyEnded & { readonly isDamaged?: boolean };
type Route = Pick<VmDiskCopy, "fromNodeId" | "toNodeId" | "toAddress">;

/** Longer messages of hypervisors are cut. */
const MAXIMUM_REASON_LENGTH = 500;
/** Each copy that fails can make the guest's writes wait. So from the second in a row, the next one begins later. */
const RETRY = { initialMs: 10_000, maximumMs: 300_000 };
/** A copy that was complete for this long ends a row of failures. */
const STABLE_MS = 600_000;
/** In this time after a scrub, a user can stop the VM and choose the copy, which still has every write. */
export const REPAIR_DELAY_MS = 10 * 60_000;
export const DEFAULT_SCRUB_INTERVAL_MS = 7 * 24 * 3_600_000;

/** Returns the copy that gets the writes of the guest. */
export function currentDiskCopy(placement: Pick<VmPlacement, "diskCopy"> | undefined): VmDiskCopy | undefined {
  return placement?.diskCopy?.state === "ended" ? undefined : placement?.diskCopy;
}

/** This copy has got every write. Ask `goodDiskCopy` whether it protects the VM. */
export function completeDiskCopy(placement: VmPlacement | undefined): VmDiskCopy | undefined {
  const copy = currentDiskCopy(placement);
  return copy?.state === "complete" ? copy : undefined;
}

/** From this copy, the VM can start with all its data. No other one protects the VM, or takes it over. */
export function goodDiskCopy(placement: VmPlacement | undefined): VmDiskCopy | undefined {
  const copy = completeDiskCopy(placement);
  return copy !== undefined && isInDoubt(copy) ? undefined : copy;
}

/** A scrub has found a difference that may be the fault of this copy. */
export function isInDoubt({ scrub, fromNodeId }: Pick<VmDiskCopy, "scrub" | "fromNodeId">): boolean {
  return scrub?.differences.some(({ unreadableNodeId }) => unreadableNodeId !== fromNodeId) === true;
}

/** A scrub has found that the VM's own node cannot read some blocks. A repair from there would lose them. */
export function hasUnreadableSource({ scrub, fromNodeId }: Pick<VmDiskCopy, "scrub" | "fromNodeId">): boolean {
  return scrub?.differences.some(({ unreadableNodeId }) => unreadableNodeId === fromNodeId) === true;
}

/** Returns the copy that is being filled to replace the complete one. */
export function nextDiskCopyOf(placement: Pick<VmPlacement, "nextDiskCopy"> | undefined): VmDiskCopy | undefined {
  return placement?.nextDiskCopy?.state === "copying" ? placement.nextDiskCopy : undefined;
}

/** If the VM has a complete copy, the new one is its next copy. No other may be under way. */
export function beginDiskCopy(placement: VmPlacement, route: Route, timeMs: number): VmPlacement {
  const hasFailedThere = placement.move?.error !== undefined && disksLeftBy(placement)?.nodeId === route.toNodeId;
  const isRepair =
    hasFailedThere ||
    (placement.diskCopy?.toNodeId === route.toNodeId && hasDifferences(placement.diskCopy)) ||
    olderDisksOf(placement).some(({ nodeId, state }) => nodeId === route.toNodeId && state === "differing");
  const copy = { ...route, epoch: nextEpoch(placement), state: "copying", timeMs, reason: "", isRepair } as const;
  if (completeDiskCopy(placement) !== undefined) {
    const { failures, failedDrive } = placement.nextDiskCopy ?? {};
    return { ...placement, nextDiskCopy: { ...copy, failures, failedDrive } };
  }
  const { failures, failedDrive, earlier } = placement.diskCopy ?? {};
  return { ...placement, diskCopy: { ...copy, failures, failedDrive, earlier }, nextDiskCopy: undefined };
}

/** Applies a report of the VM's node. A late one has no effect. */
export function changeDiskCopy(placement: VmPlacement, change: DiskCopyChange, timeMs: number): VmPlacement {
  if (change.kind === "ended") {
    return placement.epoch === change.epoch ? allowWritesAlone(placement, { ...change, timeMs }) : placement;
  }
  const next = nextDiskCopyOf(placement);
  if (change.kind === "abandoned") {
    return next?.epoch === change.epoch ? endNextDiskCopy(placement, { ...change, timeMs }) : placement;
  }
  const copy = currentDiskCopy(placement);
  if (change.kind === "complete" && next?.epoch === change.epoch) {
    const cause = { reason: `the copy on ${next.toNodeId} replaced them`, timeMs };
    return withCompleteCopy(retireDisksOn(placement, copy?.toNodeId, cause), next, timeMs);
  }
  if (copy?.epoch !== change.epoch) return placement;
  if (change.kind === "scrubbed") {
    if (copy.state !== "complete") return placement;
    const scrubRequestTimeMs = copy.scrubRequestTimeMs === change.requestTimeMs ? undefined : copy.scrubRequestTimeMs;
    const scrub = { timeMs, differences: change.differences };
    return { ...placement, diskCopy: { ...copy, scrub, scrubRequestTimeMs } };
  }
  const reported = change.isLeased === true ? { ...copy, leasedEpoch: copy.epoch } : copy;
  if (copy.state !== "complete") return withCompleteCopy(placement, reported, timeMs);
  // The guest has left these disks for their copy, and their node has now made them a copy itself.
  return changeDisksOn({ ...placement, diskCopy: reported }, copy.toNodeId, (set) => ({ ...set, hasRun: false }));
}

function withCompleteCopy(placement: VmPlacement, copy: VmDiskCopy, timeMs: number): VmPlacement {
  const cause = { reason: "they are a complete copy", timeMs };
  const next = changeDisksOn(placement, copy.toNodeId, (set) => enterDiskState(set, "current", cause));
  const earlier = continuedCopyOf(copy);
  // It may have got only the changes. Otherwise, a copy that ends every few days would never be scrubbed.
  const scrub = earlier && { timeMs: earlier.comparedTimeMs, differences: [] };
  return {
    ...next,
    diskCopy: { ...copy, state: "complete", timeMs, earlier: undefined, failedDrive: undefined, scrub },
    nextDiskCopy: undefined,
  };
}

/** Returns the last complete copy, if this one begins from its disks. */
export function continuedCopyOf({ earlier, toNodeId, isRepair }: VmDiskCopy): EarlierCopy | undefined {
  return earlier?.nodeId === toNodeId && isRepair !== true ? earlier : undefined;
}

/** From then on, a guest may write on the VM's node alone, so no other disks are known to have all its writes. */
export function allowWritesAlone(placement: VmPlacement, end: CopyEnd): VmPlacement {
  const ended = endDiskCopy(placement, end);
  return ended.awaitsFirstStart === true ? { ...ended, awaitsFirstStart: undefined } : ended;
}

/** It has no effect if the VM has no copy. */
export function endDiskCopy(placement: VmPlacement, end: CopyEnd): VmPlacement {
  return endCopy(endNextDiskCopy(placement, { ...end, hasFailed: false, driveSymptom: undefined }), "diskCopy", end);
}

/** The complete copy stays. It has no effect if the VM has no next copy. */
export function endNextDiskCopy(placement: VmPlacement, end: CopyEnd): VmPlacement {
  return endCopy(placement, "nextDiskCopy", end);
}

function endCopy(placement: VmPlacement, which: "diskCopy" | "nextDiskCopy", end: CopyEnd): VmPlacement {
  const copy = placement[which];
  if (copy === undefined || copy.state === "ended") return placement;
  const { timeMs, hasFailed = false } = end;
  const reason = end.reason.slice(0, MAXIMUM_REASON_LENGTH);
  const symptom = end.driveSymptom?.slice(0, MAXIMUM_REASON_LENGTH);
  const failedDrive = symptom === undefined ? copy.failedDrive : { nodeId: copy.toNodeId, symptom };
  const failures = { ...countFailures(copy, hasFailed, timeMs), failedDrive };
  const asEarlier = end.isDamaged === true ? undefined : asEarlierCopy(placement, copy, copy.toNodeId);
  const earlier = copy.state === "complete" ? asEarlier : copy.earlier;
  return {
    ...retireDisksOn(placement, copy.toNodeId, { reason: `the copy ended: ${reason}`, timeMs }),
    [which]: { ...copy, ...failures, state: "ended", timeMs, reason, scrubRequestTimeMs: undefined, earlier },
  };
}

/** The VM starts from its complete copy. The disks on its lost node need only what has changed, if that node returns. */
export function copyAfterFailover(placement: VmPlacement, { reason, timeMs }: Cause): VmDiskCopy | undefined {
  const copy = completeDiskCopy(placement);
  const earlier = copy && asEarlierCopy(placement, copy, copy.fromNodeId);
  if (copy === undefined || earlier === undefined) return undefined;
  const route = { fromNodeId: copy.toNodeId, toNodeId: copy.fromNodeId, toAddress: "" };
  return { ...route, epoch: copy.epoch, state: "ended", timeMs, reason, earlier };
}

/** Disks that are known to differ in other places than the guest's later writes need a full comparison. */
function asEarlierCopy({ diskSets }: VmPlacement, copy: VmDiskCopy, nodeId: string): EarlierCopy | undefined {
  const { epoch, scrub, timeMs } = copy;
  const set = diskSets.find((each) => each.nodeId === nodeId && isLive(each));
  if (set === undefined || hasDifferences(copy)) return undefined;
  return { epoch, nodeId, setId: set.id, comparedTimeMs: scrub?.timeMs ?? timeMs };
}

/**
 * Returns when a complete copy is compared next. Making the copy counts as a comparison. If the last one is dated in the
 * future, it counts from when the node learned of it. Comparing at once would never end while a server's clock is ahead.
 */
export function nextScrubTimeMs(
  { timeMs, scrub, scrubRequestTimeMs }: VmDiskCopy,
  intervalMs: number,
  { nowMs, knownSinceMs }: { readonly nowMs: number; readonly knownSinceMs: number },
): number {
  if (scrubRequestTimeMs !== undefined) return 0;
  // Each result would put the repair off.
  if (hasDifferences({ scrub })) return Infinity;
  const lastMs = scrub?.timeMs ?? timeMs;
  return (isInFuture(lastMs, nowMs) ? knownSinceMs : lastMs) + intervalMs;
}

/** A time beyond the longest delay comes from a clock that was wrong, and must not leave the VM without a copy. */
export function waitsForRetry(ended: VmDiskCopy | undefined, nowMs: number): boolean {
  const leftMs = (ended?.retryTimeMs ?? nowMs) - nowMs;
  return leftMs > 0 && leftMs <= RETRY.maximumMs;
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

/** There is no copy, because no node is suitable. */
export function refusedDiskCopy({ nodeId, epoch, diskCopy }: VmPlacement, reason: string, timeMs: number): VmDiskCopy {
  const nowhere = { fromNodeId: nodeId ?? "", toNodeId: "", toAddress: "" };
  return { ...diskCopy, ...nowhere, epoch: diskCopy?.epoch ?? epoch, state: "ended", timeMs, reason };
}

/** Returns whether the node may act on its change: let its guest write, or rely on the copy. */
export function acceptsDiskCopyChange(
  placement: VmPlacement | undefined,
  nodeId: string,
  change: DiskCopyChange,
): boolean {
  if (placement?.nodeId !== nodeId) return false;
  if (change.kind === "abandoned") {
    return [currentDiskCopy(placement), nextDiskCopyOf(placement)].every((copy) => copy?.epoch !== change.epoch);
  }
  return change.kind === "ended"
    ? placement.epoch === change.epoch && currentDiskCopy(placement) === undefined
    : completeDiskCopy(placement)?.epoch === change.epoch;
}

/** Returns the copy to which the node sends the writes of its guest. */
export function outgoingCopyOf(assignment: Pick<VmAssignment, "role" | "diskCopy">): VmDiskCopy | undefined {
  return assignment.role === "primary" ? currentDiskCopy(assignment) : undefined;
}

/** Returns the copy that the node stores for another one. */
export function incomingCopyOf(assignment: Pick<VmAssignment, "role" | "diskCopy">): VmDiskCopy | undefined {
  return assignment.role === "primary" ? undefined : currentDiskCopy(assignment);
}

/** If the node is lost, its guest must have ended before the lease does. */
export function mayStartElsewhere({ onNodeLoss, diskCopies }: Pick<VmSpec, "onNodeLoss" | "diskCopies">): boolean {
  return onNodeLoss === "restart" || diskCopies > 1;
}

/** If the node is lost, the VM starts on another one with new disks. */
export function mayStartWithoutDisks({ onNodeLoss, diskCopies }: Pick<VmSpec, "onNodeLoss" | "diskCopies">): boolean {
  return onNodeLoss === "restart" && diskCopies === 1;
}
