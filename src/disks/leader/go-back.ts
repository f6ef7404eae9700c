/** Lets a VM continue from an older disk set: on request, or because it cannot start from its copy. Pure. */
import { BlixardError } from "#base/errors.ts";
import { releaseAgain } from "../volumes/volume-changes.ts";
import { dataOf, remainingFilesOf, volumeKind } from "#kinds/declared/volume.ts";
import type { DiskSet } from "../rules/disk-set.ts";
import { takesWrites } from "#model/cluster/drive-fault.ts";
import { isFailoverDelayed } from "#model/cluster/failover-delay.ts";
import { hasLeaseEnded, ruleOfVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { moveVm } from "#model/vm/move-vm.ts";
import { activeNodesOf } from "#model/vm/vm-assignments.ts";
import { disksLeftByFailover, disksToReturnTo } from "../rules/vm-disk-sets.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { VmMove, VmPlacement } from "#model/vm/vm-placement.ts";
import {
  findVolumeReport,
  hasArrived,
  isLeaving,
  isMissing,
  isOwn,
  type VolumeDisk,
  volumesOf,
} from "../rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type PlacementWrite, recordsOf, versionedVolume, type VolumeWrite } from "#store/writes/placement-write.ts";
import { freshRequest } from "#control/scheduler/fresh-request.ts";
import type { Attachments } from "./plan-attachments.ts";

/** No guest of the VM may run. The disks that it has until now fall under the usual rule. */
export function planGoingBack(
  view: StoreView,
  before: VmPlacement,
  disks: DiskSet,
  { timeMs, trace, caller }: Pick<VmMove, "timeMs" | "trace" | "caller">,
): PlacementWrite {
  const { vmId, nodeId: fromNodeId = "" } = before;
  const records = recordsOf(view, vmId);
  const move = { fromNodeId, reason: "older_disks", timeMs, trace, ...(caller && { caller }) } as const;
  const placement = moveVm(before, { nodeId: disks.nodeId, disks, timeMs, move }, view.status(fromNodeId, vmId)?.value);
  return {
    records,
    placement,
    timeMs,
    request: { ...freshRequest(view, records.vm.value, placement, trace), completion: undefined },
    lostNode: view.node(fromNodeId)?.alive === true ? undefined : view.registrations.get(fromNodeId),
  };
}

/**
 * Older disks give a released volume other content, so its file needs another ID. A node that returns with the earlier
 * file would otherwise count as a copy.
 */
export function renewReleasedFiles(
  view: StoreView,
  placement: VmPlacement,
  older: DiskSet,
  timeMs: number,
): Attachments {
  const cause = { reason: "its VM went back to older disks", timeMs };
  const volumes: VolumeWrite[] = [];
  const disks = placement.volumes.map((disk) => {
    const volume = view.objectById(volumeKind, disk.volume.id);
    if (disk.volume.state !== "released" || volume === undefined || !isAffected(disk, older)) return disk;
    const next = releaseAgain(volume, disk, cause);
    volumes.push({ before: versionedVolume(view, volume), after: next.volume });
    return next.disk;
  });
  return { placement: { ...placement, volumes: disks }, volumes };
}

/** A volume is not affected by going back if neither the present disks nor the older ones have it. */
function isAffected(disk: VolumeDisk, older: DiskSet): boolean {
  return hasArrived(disk) && (!isMissing(disk) || older.volumeIds.includes(disk.volume.id));
}

/** A VM that cannot start from its copy returns to the disks that it has left. */
export function planReturn(view: StoreView, vm: Vm, timeMs: number): PlacementWrite | undefined {
  const { intent, placement, status } = vm;
  if (placement === undefined || isEnding(vm)) return undefined;
  // With a newer request, the node may try to start the guest at this moment.
  const isSettled = status.observedGeneration === intent.generation;
  const disks = (isSettled ? disksToReturnTo(placement, status) : undefined) ?? findWayBack(view, vm, placement);
  if (disks === undefined || whyNoRoom(view, vm, disks) !== undefined) return undefined;
  // A volume that has arrived since would be left behind.
  if (
    volumesOf(vm).some((disk) => isAffected(disk, disks) && !isOwn(disk) && !disks.volumeIds.includes(disk.volume.id))
  )
    return undefined;
  return planGoingBack(view, placement, disks, { timeMs, trace: undefined });
}

/**
 * The node of the copy, or its drive, has failed during the takeover. No guest has run there, and none can after the VM
 * has left, because that node must ask the store first (`node/vm-copies.ts`).
 */
function findWayBack(view: StoreView, vm: Vm, placement: VmPlacement): DiskSet | undefined {
  const node = view.node(placement.nodeId ?? "");
  if (placement.awaitsFirstStart !== true || node === undefined || vm.intent.desiredState !== "running")
    return undefined;
  const hasFailed = isAnswering(node) ? !takesWrites(node) : !isFailoverDelayed(node, vm.intent);
  if (!hasFailed || volumesOf(vm).some(isLeaving)) return undefined;
  const disks = disksLeftByFailover(placement);
  // There would be no second way back, so the drive that has failed first must be through its probation.
  return disks !== undefined && view.node(disks.nodeId)?.driveFault === undefined ? disks : undefined;
}

/** The node has reserved only the space of the disks. */
function whyNoRoom(view: StoreView, { intent, placement }: Vm, { nodeId }: DiskSet): string | undefined {
  const node = view.node(nodeId);
  if (node === undefined || !isAnswering(node)) return `${nodeId} does not answer`;
  if (!takesWrites(node)) return `the drive of ${nodeId} takes no writes`;
  const freeBytes = node.capacity.memoryBytes - view.allocation(nodeId).memoryBytes;
  const hasRoom = activeNodesOf(placement).includes(nodeId) || freeBytes >= intent.spec.memoryBytes;
  return hasRoom ? undefined : `${nodeId} has too little free memory`;
}

/** @throws BlixardError VM_STATE_CONFLICT */
export function checkGoingBack(view: StoreView, vm: Vm, older: DiskSet): void {
  const refusal = whyNoRoom(view, vm, older);
  if (refusal !== undefined)
    throw conflict(vm, refusal, "`blixard node list` shows the nodes and what they have left.");
  requireNoGuest(view, vm);
  checkVolumes(view, vm, older);
}

/** The VM must not run twice. */
function requireNoGuest(view: StoreView, vm: Vm): void {
  const { intent, placement, status } = vm;
  const { name } = intent;
  const node = view.node(placement?.nodeId ?? "");
  if (currentMigration(placement) !== undefined) {
    throw conflict(vm, "it is moving", `\`blixard vm watch ${name}\` shows when that is over.`);
  }
  if (node?.alive === true) {
    const isDown = status.state === "stopped" || status.state === "failed";
    if (isDown && status.observedGeneration === intent.generation && status.nextRestartTimeMs === undefined) return;
    throw conflict(vm, `it is ${status.state} on ${node.id}`, `Stop it first: \`blixard vm stop ${name} --wait\`.`);
  }
  if (node === undefined || node.removed) return;
  // A guest with two copies runs on without a lease once its copy has ended.
  if (ruleOfVm(vm) === "exclusive" && hasLeaseEnded(node)) return;
  throw conflict(
    vm,
    `${node.id} does not answer, and the guest may still run there`,
    `Start ${node.id} again. If its machine is off and stays off: \`blixard node remove ${node.id} --force\`.`,
  );
}

/** A volume may go back with the other disks, but must not be left behind in the present ones, which are deleted later. */
function checkVolumes(view: StoreView, vm: Vm, older: DiskSet): void {
  const node = view.node(vm.placement?.nodeId ?? "");
  for (const disk of volumesOf(vm).filter((each) => isAffected(each, older))) {
    const volume = view.objectById(volumeKind, disk.volume.id);
    const detach = `\`blixard volume detach ${disk.name} --wait\``;
    const hasFile = volume !== undefined && remainingFilesOf(view, dataOf(volume)).length > 0;
    const getsFile = node?.alive === true && !isMissing(disk) && findVolumeReport(vm.status, disk) === undefined;
    // The older disks would replace a file that has the volume's present data.
    if (disk.volume.state === "released" && (hasFile || getsFile)) {
      throw conflict(vm, `volume ${disk.name} is being detached`, `${detach} waits for that.`);
    }
    // The next start creates an own disk that they lack.
    if (isOwn(disk) || older.volumeIds.includes(disk.volume.id)) continue;
    const first =
      node?.alive === false && !node.removed
        ? `Its data is on ${node.id}: start that node. If the machine is destroyed, \`blixard node remove ${node.id} --force\`. Then detach the volume`
        : "Detach it first";
    throw conflict(vm, `they are from before volume ${disk.name} was attached`, `${first}: ${detach}.`);
  }
}

function conflict({ intent }: Vm, reason: string, hint: string): BlixardError {
  const message = `VM ${intent.name} cannot go back to its older disks: ${reason}`;
  return new BlixardError("VM_STATE_CONFLICT", message, { field: "item", hint });
}
