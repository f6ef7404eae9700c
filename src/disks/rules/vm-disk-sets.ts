/** Updates a VM's disk sets after its moves and its nodes' reports. `disk-set.ts` says when they end. Pure. */
import {
  type Cause,
  changeDiskSets,
  type DiskSet,
  enterDiskState,
  isDiskSetId,
  isLive,
  isRestorable,
  MAXIMUM_FOUND_SETS_PER_NODE,
  newDiskSet,
  retireDiskSet,
  type Successor,
} from "./disk-set.ts";
import type { VmDiskCopy, VmPlacement } from "#model/vm/vm-placement.ts";
import { keptDisk } from "#model/vm/vm-spec.ts";
import { effectiveSpecOf, hasArrived, isLeaving, isMissing, volumesOf } from "./vm-volumes.ts";
import type { Vm, VmSpec, VmStatus } from "#model/vm/vm.ts";

/** A node reports this reason if it has found its copy damaged. */
export const COPY_DAMAGED = "copy_damaged";
/** A VM has this reason if it should start from a damaged copy. No guest has run on it, and none starts without a request. */
export const COPY_UNUSABLE = "copy_unusable";

/** A VM has this reason while its node cannot start it from its own files, and it has a complete copy. */
export const DISKS_DAMAGED = "disks_damaged";

export function hasLastingData(spec: Pick<VmSpec, "rootDisk" | "disks">): boolean {
  return keptDisk(spec) !== undefined;
}

/** The last scrub has found that this copy differs from the VM's disks. */
export function hasDifferences(copy: Pick<VmDiskCopy, "scrub"> | undefined): boolean {
  return (copy?.scrub?.differences.length ?? 0) > 0;
}

/** Returns the sets to which a user can go back, the oldest first. */
export function olderDisksOf(placement: VmPlacement | undefined): readonly DiskSet[] {
  return placement?.diskSets.filter(isRestorable) ?? [];
}

/** The live set on this node gets no more writes. */
export function retireDisksOn(placement: VmPlacement, nodeId: string | undefined, cause: Cause): VmPlacement {
  const differences = (placement.diskCopy?.state === "complete" && placement.diskCopy.scrub?.differences) || [];
  // Blocks that this node cannot read are no reason to keep its disks.
  const mayBeRight = differences.some(({ unreadableNodeId }) => unreadableNodeId !== nodeId);
  const volumes = placement.volumes.filter((disk) => !isMissing(disk));
  return changeDisksOn(placement, nodeId, (set) => ({
    ...(mayBeRight && set.state === "current"
      ? { ...enterDiskState(set, "differing", cause), isDisputed: true }
      : retireDiskSet(set, cause)),
    volumeIds: arrivedVolumeIdsOf({ volumes }),
  }));
}

/** Changes the live set on this node, if there is one. */
export function changeDisksOn(
  placement: VmPlacement,
  nodeId: string | undefined,
  change: (set: DiskSet) => DiskSet,
): VmPlacement {
  const diskSets = changeDiskSets(placement.diskSets, (set) =>
    set.nodeId === nodeId && isLive(set) ? change(set) : set,
  );
  return { ...placement, diskSets };
}

/** The VM's guest runs on this set from now on. */
export function useDiskSet(set: DiskSet, cause: Cause): DiskSet {
  const current = set.state === "current" ? set : enterDiskState(set, "current", cause);
  return {
    ...current,
    ...(!set.hasRun && { wasCopy: true }),
    reason: cause.reason,
    hasData: true,
    hasRun: true,
    volumeIds: [],
  };
}

function arrivedVolumeIdsOf({ volumes }: Pick<VmPlacement, "volumes">): readonly string[] {
  return volumes.filter(hasArrived).flatMap(({ volume }) => volume.id || []);
}

/** Brings the records in line with what one node has reported. @param isDeleted says that the VM uses none of its sets */
export function followDiskReports(
  before: VmPlacement,
  status: VmStatus & { readonly nodeId: string },
  { isDeleted, timeMs }: { readonly isDeleted: boolean; readonly timeMs: number },
): VmPlacement {
  const { nodeId, diskSets: reports = [] } = status;
  // If an ID is repeated, the last report counts, as in `findUnrecorded`. Otherwise, its record would come and go forever.
  const reportOf = (set: DiskSet) => (set.nodeId === nodeId ? reports.findLast(({ id }) => id === set.id) : undefined);
  const isUnused = (set: DiskSet): boolean => isDeleted || !isLive(set);
  const isPrimary = nodeId === before.nodeId && status.epoch === before.epoch && !before.isLeaving;
  const forgotten = {
    reason: "the cluster has no record of what happened to them, so they may be newer or older",
    timeMs,
  };
  const asFound = (set: DiskSet): DiskSet => ({
    ...enterDiskState(set, "found", forgotten),
    expiry: undefined,
    hasRun: true,
    volumeIds: arrivedVolumeIdsOf(before),
  });

  /** The store was recovered from before a guest ran on the set, or from before the VM left it. */
  function isForgotten(set: DiskSet): boolean {
    const report = reportOf(set);
    if (report === undefined || set.state === "found") return false;
    if (isUnused(set)) return report.hasRun && !set.hasRun;
    // The VM gets a new record in the place of this one.
    const hasRoom = before.diskSets.filter((each) => each.nodeId === nodeId).length < MAXIMUM_FOUND_SETS_PER_NODE;
    return hasRoom && isPrimary && status.hasDisks && report.state === "idle";
  }

  const remaining = before.diskSets.filter((set) => !isUnused(set) || reportOf(set)?.state !== "missing");
  const known = changeDiskSets(remaining, (set) => (isForgotten(set) ? asFound(set) : set));
  const placement = { ...before, diskSets: [...findUnrecorded(before, status, timeMs), ...known] };
  const running = placement.diskSets.find((set) => set.state === "found" && reportOf(set)?.state === "active");
  if (running === undefined || !isPrimary || status.startTimeMs === undefined) return placement;
  const { diskSets } = changeDisksOn(placement, nodeId, asFound);
  const cause = { reason: "the VM's guest was found running on them", timeMs };
  return {
    ...placement,
    diskSets: changeDiskSets(diskSets, (set) => (set === running ? useDiskSet(set, cause) : set)),
  };
}

function findUnrecorded(
  placement: VmPlacement,
  { nodeId, diskSets: reports = [] }: VmStatus & { readonly nodeId: string },
  timeMs: number,
): readonly DiskSet[] {
  const recorded = placement.diskSets.filter((set) => set.nodeId === nodeId);
  return [...new Map(reports.map((report) => [report.id, report])).values()]
    .filter(({ id, state }) => state !== "missing" && isDiskSetId(id) && !recorded.some((set) => set.id === id))
    .slice(0, Math.max(0, MAXIMUM_FOUND_SETS_PER_NODE - recorded.length))
    .map(({ id, hasRun }) => {
      const reason = hasRun
        ? "the cluster has no record of them, so they may be newer than the VM's disks"
        : "the cluster has no record of this copy, so it may be newer than the VM's disks, or incomplete";
      const set = newDiskSet({ id, nodeId, ownerId: placement.vmId, state: "found", reason, timeMs });
      return { ...set, hasRun, volumeIds: arrivedVolumeIdsOf(placement) };
    });
}

/** The guest itself has shown that it has booted. */
export function hasReported({ readiness = "hypervisor" }: Pick<VmStatus, "readiness">): boolean {
  return readiness !== "hypervisor";
}

/** The reporting node has the VM as an orphan, whose guest has run on found disks. That lasts until a user decides. */
export function keepsFoundDisks({ diskSets }: VmPlacement, status: VmStatus | undefined): boolean {
  if (status?.orphan === undefined) return false;
  const active = status.diskSets?.find(({ state, hasRun }) => state === "active" && hasRun);
  return diskSets.some((set) => set.nodeId === status.nodeId && set.id === active?.id && set.state === "found");
}

/** Describes the VM's present disks for `planDeletions`. @param hasGoodCopy says that they have a complete, undamaged copy */
export function successorOf(vm: Vm, hasGoodCopy: boolean): Successor {
  const { placement, status } = vm;
  const spec = effectiveSpecOf(vm);
  const missingVolumeIds = volumesOf(vm).flatMap((disk) => (isMissing(disk) ? disk.volume.id : []));
  if (!hasLastingData(spec)) return { goodCopies: 0, wantedCopies: 0, isUsable: true, missingVolumeIds };
  // A copy begins only when the VM runs, so a complete one shows that it has booted.
  const hasStarted = status.state === "running" || (hasGoodCopy && status.state !== "lost");
  // A silent guest counts as running after its boot timeout, also if it hangs on a damaged disk.
  const isSilent = placement?.guestReports === true && !hasReported(status);
  // A guest boots without a volume that is leaving, which shows nothing about its file.
  const isUsable = hasStarted && !isSilent && !spec.disks.some(isLeaving) && placement?.isLeaving !== true;
  return { goodCopies: hasGoodCopy ? 2 : 1, wantedCopies: spec.diskCopies, isUsable, missingVolumeIds };
}

/** Returns the set to which the VM goes back by itself. It has every synced write, because no guest has run since. */
export function disksToReturnTo(
  placement: VmPlacement,
  status: Pick<VmStatus, "state" | "reason">,
): DiskSet | undefined {
  return status.state === "failed" && status.reason === COPY_UNUSABLE ? disksLeftByFailover(placement) : undefined;
}

/** Disks that were found damaged do not count. */
export function disksLeftByFailover(placement: VmPlacement): DiskSet | undefined {
  const mayBeGood = placement.move?.reason === "node_lost" || placement.move?.reason === "drive_failed";
  return mayBeGood ? disksLeftBy(placement) : undefined;
}

/** Returns the set that the VM has left with its last move, if that is still kept. */
export function disksLeftBy(placement: VmPlacement): DiskSet | undefined {
  const { move } = placement;
  return olderDisksOf(placement).findLast(
    ({ nodeId, timeMs }) => nodeId === move?.fromNodeId && Math.abs(timeMs - move.timeMs) < 1,
  );
}
