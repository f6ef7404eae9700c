/**
 * The one rule for removing a VM's data: disks are deleted only after their successor has proved good. Pure.
 *
 *   the VM leaves a node, or a complete copy ends ──► older disks: the placement lists them, their node sets them aside
 *     ├─ the VM has booted, and its copy is complete if it wants one ──► no longer listed ──► their node deletes them
 *     ├─ the copy from which the VM should start is unusable ─────────► the VM goes back to them
 *     └─ a user restores them, or deletes them or the VM
 *
 * Each life of a VM on a node (as its own node, as a copy, as the target of a migration) has an epoch, and its disks are
 * known by it. A node never decides to delete disks, and never writes to those of another life. It reports what it has
 * set aside, and deletes what the leader names. So a lost, late or forgotten record can only keep data for longer.
 */
import { nextEpoch } from "./vm-epoch.ts";
import { addPlacement } from "./vm-history.ts";
import { keptDisk } from "./vm-spec.ts";
import type { OlderDisks, VmDiskCopy, VmMove, VmPlacement } from "./vm-placement.ts";
import type { SetAsideDisks, VmSpec, VmStatus } from "./vm.ts";

/** Reason in the status of a node that has found its copy damaged. */
export const COPY_DAMAGED = "copy_damaged";
/** Reason of a VM that should start from a damaged copy. No guest has run on it, and none starts without a request. */
export const COPY_UNUSABLE = "copy_unusable";

/** In place of an epoch: the files that a node keeps as an orphan. */
export const ORPHAN_EPOCH = 0;

/** For each VM. Beyond that, the middle ones go, but never for a restore: the first have proved good, and the last have the newest data. */
export const MAXIMUM_OLDER_DISKS = 4;
const MAXIMUM_EARLIER_EPOCHS = 32;
/** For each node. Nothing can confirm such a report, so it must not make the placement too large to store. */
const MAXIMUM_UNKNOWN_DISKS = 16;

type DiskRecord = Pick<VmPlacement, "olderDisks" | "earlierEpochs" | "guestReports">;

/** The user has not asked for ephemeral disks to be kept. */
export function hasLastingData(spec: Pick<VmSpec, "rootDisk" | "disks">): boolean {
  return keptDisk(spec) !== undefined;
}

/** The last scrub has found that this copy differs from the VM's disks. */
export function hasDifferences(copy: Pick<VmDiskCopy, "scrub"> | undefined): boolean {
  return (copy?.scrub?.differences.length ?? 0) > 0;
}

/** These disks get no more writes. */
export function addOlderDisks(known: readonly OlderDisks[] = [], added: OlderDisks): readonly OlderDisks[] {
  const all = [...known.filter((other) => !isSame(other, added)), added];
  const recorded = all.filter(({ isUnknown, differs }) => !isUnknown && differs !== true);
  const dropped = recorded.length > MAXIMUM_OLDER_DISKS ? recorded[MAXIMUM_OLDER_DISKS / 2] : undefined;
  return all.filter((older) => older !== dropped);
}

/** The fields of the next placement when the VM leaves this one. */
export function leaveDisks(placement: VmPlacement, spec: VmSpec, move: VmMove, toNodeId: string): DiskRecord {
  const { epoch, olderDisks, earlierEpochs = [], guestReports, diskCopy } = placement;
  if (!hasLastingData(spec)) return {};
  const { fromNodeId: nodeId, timeMs } = move;
  const reason = {
    node_lost: `${nodeId} was lost`,
    drained: `${nodeId} was drained`,
    requested: `the VM moved to ${toNodeId}`,
    older_disks: "the VM went back to older disks",
  }[move.reason];
  const differs = diskCopy?.state === "complete" && hasDifferences(diskCopy) && { differs: true };
  return {
    olderDisks: addOlderDisks(olderDisks, { nodeId, epoch, timeMs, reason, isUnknown: false, ...differs }),
    earlierEpochs: [epoch, ...earlierEpochs].slice(0, MAXIMUM_EARLIER_EPOCHS),
    guestReports,
  };
}

/** Oldest first. Without those that the VM has gone back to: they are only listed so that nobody deletes them. */
export function olderDisksOf(placement: VmPlacement | undefined): readonly OlderDisks[] {
  const { olderDisks = [], nodeId, restoredEpoch } = placement ?? {};
  return olderDisks.filter((older) => older.nodeId !== nodeId || older.epoch !== restoredEpoch);
}

/** Whether the VM has left disks on this node that are still needed. */
export function expectsDisks(placement: VmPlacement | undefined, nodeId: string): boolean {
  return placement?.olderDisks?.some((older) => older.nodeId === nodeId && !older.isUnknown) === true;
}

/** What the leader knows about the disks of a VM. */
export interface DiskFacts {
  readonly placement: VmPlacement;
  readonly spec: Pick<VmSpec, "diskCopies">;
  /** For this placement, as `joinVm` makes it. */
  readonly status: Pick<VmStatus, "state" | "hasDisks" | "readiness">;
  /** The second node has a complete copy, and has not found it damaged. */
  readonly hasGoodCopy: boolean;
  /** A volume is leaving. The guest boots without it, which shows nothing about its file. */
  readonly isDetaching?: boolean;
  /** Of each node that has reported about the VM. */
  readonly reports: readonly DiskReport[];
}

export interface DiskReport {
  readonly nodeId: string;
  readonly setAside: readonly SetAsideDisks[];
  /** The node has done what the VM's last assignment asks, and has no other disks of it. */
  readonly hasLeft: boolean;
  /** It has a VM with this ID, of which the store has no record. */
  readonly isOrphan: boolean;
}

/** The guest itself has shown that it has booted. */
export function hasReported({ readiness = "hypervisor" }: Pick<VmStatus, "readiness">): boolean {
  return readiness !== "hypervisor";
}

/**
 * A copy begins only when the VM runs, so a complete one shows that it has booted. But a silent guest counts as running
 * after its boot timeout, also if it hangs on a damaged disk.
 */
function hasProvedGood({ placement, spec, status, hasGoodCopy, isDetaching = false }: DiskFacts): boolean {
  if (isDetaching || (placement.guestReports === true && !hasReported(status))) return false;
  return spec.diskCopies > 1 ? hasGoodCopy && status.state !== "lost" : status.state === "running";
}

/** The older disks that the placement has to list now. */
export function planOlderDisks(facts: DiskFacts, timeMs: number): readonly OlderDisks[] {
  const { olderDisks = [], nodeId: ownNodeId, restoredEpoch } = facts.placement;
  const isGone = ({ nodeId, epoch }: OlderDisks): boolean => {
    const report = facts.reports.find((at) => at.nodeId === nodeId);
    if (report === undefined || report.setAside.some((set) => set.epoch === epoch)) return false;
    // Restored disks are the VM's own as soon as its guest runs on them.
    return report.hasLeft || (nodeId === ownNodeId && epoch === restoredEpoch && facts.status.state === "running");
  };
  const isNeeded = ({ differs = false }: OlderDisks): boolean => differs || !hasProvedGood(facts);
  const kept = olderDisks.filter((older) => isNeeded(older) && !older.isUnknown && !isGone(older));
  const unknown = facts.reports
    .flatMap((report) =>
      unknownDisks(facts, report)
        .slice(-MAXIMUM_UNKNOWN_DISKS)
        .map(({ epoch, hasRun }) => ({ nodeId: report.nodeId, epoch, hasRun })),
    )
    .filter((found) => !kept.some((older) => isSame(older, found)))
    .map(({ hasRun, ...found }) => {
      const known = olderDisks.find((older) => older.isUnknown && isSame(older, found));
      const reason = hasRun
        ? "the cluster has no record of them, so they may be newer than the VM's disks"
        : "the cluster has no record of this copy, so it may be newer than the VM's disks, or incomplete";
      return known ?? { ...found, timeMs, reason, isUnknown: true };
    });
  return [...unknown, ...kept];
}

/** The store was restored from before a guest ran on these disks, or before this copy began. */
function isForgotten(placement: VmPlacement, { epoch, hasRun }: SetAsideDisks): boolean {
  return placement.earlierEpochs?.includes(epoch) !== true && (hasRun || epoch >= nextEpoch(placement));
}

/** Nothing is known to be their successor. */
function unknownDisks({ placement, status }: DiskFacts, report: DiskReport): readonly SetAsideDisks[] {
  const { nodeId, epoch: own, olderDisks = [] } = placement;
  if (report.isOrphan) {
    return report.nodeId === nodeId || expectsDisks(placement, report.nodeId)
      ? []
      : [{ epoch: ORPHAN_EPOCH, hasRun: true }];
  }
  // A restored store gives their epoch to another placement later.
  const wasUnknown = (epoch: number): boolean =>
    olderDisks.some((older) => older.isUnknown && isSame(older, { nodeId: report.nodeId, epoch }));
  // A drain stops the VM before it places it again.
  const isLeaving = (epoch: number): boolean => report.nodeId === nodeId && epoch === own && !status.hasDisks;
  return report.setAside.filter(
    (set) => wasUnknown(set.epoch) || (isForgotten(placement, set) && !isLeaving(set.epoch)),
  );
}

/**
 * Epochs of the disks that a node may delete.
 * @param placement undefined: a user has deleted the VM
 */
export function obsoleteDisks(
  placement: VmPlacement | undefined,
  { nodeId, setAside }: Pick<DiskReport, "nodeId" | "setAside">,
): readonly number[] {
  if (placement === undefined) return setAside.map(({ epoch }) => epoch);
  const { olderDisks = [], diskCopy } = placement;
  // The node takes these back: it set them aside after a crash, for a drain, or when the guest moved to its copy.
  const current = [
    placement.epoch,
    nodeId === placement.nodeId ? placement.restoredEpoch : undefined,
    ...(diskCopy?.state === "ended" ? [] : [diskCopy?.epoch, diskCopy?.formerEpoch]),
  ];
  return setAside
    .filter(({ epoch }) => !current.includes(epoch) && !olderDisks.some((older) => isSame(older, { nodeId, epoch })))
    .filter((set) => !isForgotten(placement, set))
    .map(({ epoch }) => epoch);
}

/** The disks to which the VM goes back by itself. They have every synced write, because no guest has run since. */
export function disksToReturnTo(
  placement: VmPlacement,
  status: Pick<VmStatus, "state" | "reason">,
): OlderDisks | undefined {
  const { move, earlierEpochs = [] } = placement;
  if (status.state !== "failed" || status.reason !== COPY_UNUSABLE || move?.reason !== "node_lost") return undefined;
  return olderDisksOf(placement).find(({ nodeId, epoch }) => nodeId === move.fromNodeId && epoch === earlierEpochs[0]);
}

/**
 * The VM continues from these disks. Those that it has until now fall under the rule like any others.
 * @param placement without a current copy or migration
 * @param epoch a new one
 * @param status of the node that has the VM until now, unless that is lost
 */
export function restoreDisks(
  placement: VmPlacement,
  spec: VmSpec,
  restored: OlderDisks,
  {
    epoch,
    timeMs,
    trace,
    caller,
    status,
  }: Pick<VmMove, "timeMs" | "trace" | "caller"> & { readonly epoch: number; readonly status?: VmStatus | undefined },
): VmPlacement {
  const { nodeId } = restored;
  const move = {
    fromNodeId: placement.nodeId ?? "",
    reason: "older_disks",
    timeMs,
    trace,
    ...(caller && { caller }),
  } as const;
  // They stay in the list, because the node uses them only when the VM starts.
  const others = (placement.olderDisks ?? []).filter((older) => !isSame(older, restored));
  const left = leaveDisks({ ...placement, olderDisks: [] }, spec, move, nodeId);
  const leftBehind = isRestoreUnused(placement, status) ? [] : (left.olderDisks ?? []);
  return {
    ...placement,
    ...left,
    olderDisks: [{ ...restored, isUnknown: false }, ...others, ...leftBehind],
    ...{ nodeId, epoch, timeMs, move, refusals: [], restoredEpoch: restored.epoch },
    history: addPlacement(placement.history, { timeMs, nodeId, epoch, choiceCount: 0, refusals: [], move }),
  };
}

/** The VM has not started since it was last restored, so it has no disks of its own. */
function isRestoreUnused({ epoch, restoredEpoch }: VmPlacement, status: VmStatus | undefined): boolean {
  if (status?.epoch !== epoch || status.hasDisks) return false;
  return status.setAsideDisks?.some((set) => set.epoch === restoredEpoch) === true;
}

/** A user gives these disks up, and so accepts the guest as it is. */
export function discardDisks(placement: VmPlacement, discarded: OlderDisks): VmPlacement {
  const { olderDisks = [], earlierEpochs = [] } = placement;
  return {
    ...placement,
    olderDisks: olderDisks.filter((older) => !isSame(older, discarded)),
    earlierEpochs: [...earlierEpochs.slice(0, MAXIMUM_EARLIER_EPOCHS - 1), discarded.epoch],
    guestReports: false,
  };
}

function isSame(left: Pick<OlderDisks, "nodeId" | "epoch">, right: Pick<OlderDisks, "nodeId" | "epoch">): boolean {
  return left.nodeId === right.nodeId && left.epoch === right.epoch;
}
