/** Applies the rules of `model/vm/older-disks.ts` to the store's view. Pure. */
import { isDeepStrictEqual } from "node:util";
import { changeDiskCopy, completeDiskCopy } from "#model/vm/disk-copy.ts";
import {
  COPY_DAMAGED,
  type DiskReport,
  disksToReturnTo,
  hasLastingData,
  hasReported,
  obsoleteDisks,
  planOlderDisks,
  restoreDisks,
} from "#model/vm/older-disks.ts";
import { addCounts, addExits, exitsOf } from "#model/vm/vm-history.ts";
import { nextEpoch } from "#model/vm/vm-epoch.ts";
import type { OlderDisks, VmDiskCopy, VmPlacement, VmMove } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import type { AssignmentWrite } from "#store/repositories/assignment-repository.ts";
import type { PlacementWrite } from "#store/repositories/placement-repository.ts";
import { commonCpuOf } from "../scheduler/common-cpu.ts";
import { planAssignment } from "../scheduler/plan-assignment.ts";
import { isLeaving } from "#model/vm/vm-volumes.ts";

export interface PlacedVm {
  readonly vm: Versioned<VmIntent>;
  readonly previous: Versioned<VmPlacement>;
}

/** The VM goes back to older disks, or what it records about them changes. Undefined: neither. */
export function planPlacement(view: StoreView, vmId: string, timeMs: number): PlacementWrite | undefined {
  const [joined, vm, previous] = [view.vm(vmId), view.intents.get(vmId), view.placements.get(vmId)];
  if (joined === undefined || vm === undefined || previous === undefined) return undefined;
  const { spec, desiredState, generation } = vm.value;
  const { value: placement } = previous;
  if (desiredState === "deleted") return undefined;
  const reports = reportsOf(view, vmId).map((report) => ({
    ...report,
    isOrphan: report.isOrphan && hasLastingData(spec),
  }));
  const { status } = joined;
  // With a newer request, the node may try to start the guest at this moment.
  const back = status.observedGeneration === generation ? disksToReturnTo(placement, status) : undefined;
  if (back !== undefined && whyNotRestorable(view, joined, back) === undefined) {
    return planRestore(view, { vm, previous }, back, { timeMs, trace: undefined });
  }
  const copy = completeDiskCopy(placement);
  const hasGoodCopy = copy !== undefined && damageOf(view, vmId, copy) === undefined;
  const isDetaching = spec.disks.some(isLeaving);
  const olderDisks = planOlderDisks({ placement, spec, status, hasGoodCopy, isDetaching, reports }, timeMs);
  const { guestReports: known = false } = placement;
  const guestReports = known || (spec.diskCopies > 1 && hasReported(status));
  if (guestReports === known && isDeepStrictEqual(olderDisks, placement.olderDisks ?? [])) return undefined;
  return { vm, previous, placement: { ...placement, olderDisks, guestReports }, assignment: undefined };
}

/** Assignments that tell nodes which disks they may delete. */
export function planDeletions(view: StoreView, vmId: string, timeMs: number): readonly AssignmentWrite[] {
  const vm = view.intents.get(vmId);
  const isDeleted = vm === undefined || vm.value.desiredState === "deleted";
  const placement = isDeleted ? undefined : view.placements.get(vmId)?.value;
  if (!isDeleted && placement === undefined) return [];
  return reportsOf(view, vmId).flatMap((report) => {
    const { nodeId } = report;
    const previous = view.assignment(nodeId, vmId);
    // Only this assignment shows that a user has deleted the VM, and not that the store has forgotten it.
    if (previous === undefined || (isDeleted && previous.value.desiredState !== "deleted")) return [];
    // They are in the trash.
    if (isDeleted && timeMs < (previous.value.purgeTimeMs ?? 0)) return [];
    const obsolete = obsoleteDisks(placement, report);
    if (obsolete.every((epoch) => previous.value.obsoleteDisks?.includes(epoch) === true)) return [];
    return { nodeId, vm, previous, assignment: { ...previous.value, obsoleteDisks: obsolete } };
  });
}

/** No guest of the VM may run. */
export function planRestore(
  view: StoreView,
  { vm, previous }: PlacedVm,
  restored: OlderDisks,
  { timeMs, trace, caller }: Pick<VmMove, "timeMs" | "trace" | "caller">,
): PlacementWrite {
  const { nodeId = "", epoch: own } = previous.value;
  const ended = { kind: "ended", epoch: own, reason: "the VM went back to older disks" } as const;
  const epoch = nextEpoch(previous.value);
  const status = view.status(nodeId, vm.value.id)?.value;
  const isAlive = view.node(nodeId)?.alive === true;
  const left = {
    ...changeDiskCopy(previous.value, ended, timeMs),
    exits: addExits(previous.value.exits, exitsOf(status)),
    counts: addCounts(previous.value.counts, status),
  };
  return {
    vm,
    previous,
    placement: restoreDisks(left, vm.value.spec, restored, {
      epoch,
      timeMs,
      trace,
      caller,
      status: isAlive ? status : undefined,
    }),
    lostNodeId: isAlive ? undefined : nodeId,
    assignment: {
      ...planAssignment(vm.value, trace, epoch),
      ...commonCpuOf(view, vm.value.spec, restored.nodeId),
      restoredEpoch: restored.epoch,
    },
  };
}

/** The node has reserved only the space of the disks. */
export function whyNotRestorable(
  view: StoreView,
  { intent, placement }: Vm,
  { nodeId }: OlderDisks,
): string | undefined {
  const node = view.node(nodeId);
  if (node?.alive !== true) return `${nodeId} does not answer`;
  const isReserved = nodeId === placement?.nodeId || nodeId === completeDiskCopy(placement)?.toNodeId;
  const freeBytes = node.capacity.memoryBytes - view.allocation(nodeId).memoryBytes;
  return isReserved || freeBytes >= intent.spec.memoryBytes ? undefined : `${nodeId} has too little free memory`;
}

/** What the second node has found wrong with this copy. */
export function damageOf(view: StoreView, vmId: string, { toNodeId, epoch }: VmDiskCopy): string | undefined {
  const status = view.status(toNodeId, vmId)?.value;
  return status?.epoch === epoch && status.reason === COPY_DAMAGED ? status.message : undefined;
}

function reportsOf(view: StoreView, vmId: string): readonly DiskReport[] {
  return view.nodeIdsHolding(vmId).flatMap((nodeId) => {
    const status = view.status(nodeId, vmId)?.value;
    if (status === undefined) return [];
    const isAssigned = view.assignment(nodeId, vmId) !== undefined;
    const isOrphan = !isAssigned && status.orphan?.description !== undefined;
    return { nodeId, setAside: status.setAsideDisks ?? [], hasLeft: view.hasRemoved(nodeId, vmId), isOrphan };
  });
}
