/** Updates the state of a VM on the node that has the copy of its disks. Pure. */
import type { Moment } from "#base/clock.ts";
import { hasSameContent } from "#base/same-content.ts";
import { LEASE_UNUSED } from "../rules/copy-lease.ts";
import { COPY_DAMAGED, COPY_UNUSABLE, DISKS_DAMAGED } from "../rules/vm-disk-sets.ts";
import { volumeDisksOf } from "../rules/vm-volumes.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { acknowledge, enterState, newObservation, settle, type VmObservation } from "#agent/state/vm-observation.ts";

/** A check reads a few bytes of each disk. */
const CHECK_INTERVAL_MS = 2000;

/** The copy is ready for writes. Users see the message only when the VM is about to start from it. */
export function copyKept(
  observed: VmObservation,
  assignment: VmAssignment,
  isLeaseHeld: boolean,
  now: Moment,
): VmObservation {
  const reason = isLeaseHeld ? "disk_copy" : LEASE_UNUSED;
  const message = "its node has a copy of its disks, and starts it from that";
  const kept = enterState(asCopy(observed, assignment), "scheduled", reason, message, now.timeMs);
  return {
    ...kept,
    hasDisks: true,
    copyCheckAtMs: now.monotonicMs + CHECK_INTERVAL_MS,
    copiedVolumes: volumeDisksOf(assignment.spec),
  };
}

export function isCopyPrepared({ copyCheckAtMs, copiedVolumes = [] }: VmObservation, { spec }: VmAssignment): boolean {
  return copyCheckAtMs !== undefined && hasSameContent(copiedVolumes, volumeDisksOf(spec));
}

/** A machine may have waited here for a guest that did not come. It does not count as a start of the VM. */
function asCopy(observed: VmObservation, assignment: VmAssignment): VmObservation {
  if (observed.state === "scheduled") return acknowledge(observed, assignment);
  const { hasDisks, diskSets, isOffered, stateTimeMs } = observed;
  return acknowledge({ ...newObservation(stateTimeMs), hasDisks, diskSets, isOffered }, assignment);
}

/** The leader ends the copy when it sees this. */
export function copyDamaged(
  observed: VmObservation,
  assignment: VmAssignment,
  damage: string,
  nowMs: number,
): VmObservation {
  const damaged = enterState(asCopy(observed, assignment), "scheduled", COPY_DAMAGED, damage, nowMs);
  return { ...damaged, copyCheckAtMs: undefined };
}

/** The leader lets the copy take over when it sees this. Until then, the node checks the files again and again. */
export function ownDisksDamaged(observed: VmObservation, damage: string, nowMs: number): VmObservation {
  const message = `${damage}; the VM starts from its copy as soon as the node of that copy can take over`;
  const preparing = enterState(observed, "preparing", DISKS_DAMAGED, message, nowMs);
  return { ...preparing, rest: undefined, completion: undefined };
}

/** The node does not try again by itself, so the leader can place the VM on its older disks without a second guest. */
export function copyUnusable(
  observed: VmObservation,
  assignment: VmAssignment,
  damage: string,
  nowMs: number,
): VmObservation {
  const next =
    "`blixard trash list` shows its other disks, and `blixard trash restore` goes back to them. Only if a failover has brought the VM here, it goes back to the disks on its previous node by itself when that node is ready";
  const message = `the copy of its disks is unusable: ${damage}. ${next}`;
  const preparing = enterState(observed, "preparing", COPY_UNUSABLE, message, nowMs);
  return {
    ...settle(enterState(preparing, "failed", COPY_UNUSABLE, message, nowMs), assignment),
    observedRestartGeneration: assignment.restartGeneration,
    errorCode: "DISK_MISSING",
    rest: { kind: "ended", generation: assignment.generation },
  };
}
