/**
 * Decides what becomes of a VM whose own drive has failed, or whose files are damaged. Pure.
 *
 *   two copies           the copy takes over at once. That ends the old guest's lease, so its node need not help
 *   may overlap          its group starts another member
 *   exclusive            its node ends the guest, and then it starts elsewhere with new disks
 *   one copy             it waits for the drive
 *
 * Only a VM that should run leaves. A paused or suspended one would lose its memory, and a stopped one its second copy,
 * although the drive may recover before anybody needs them. A volume that is being detached is needed, so its VM leaves too.
 * The run of a job starts only once, so a guest that has started does not leave. On a drive that is down, its job ends it.
 */
import { isLeased } from "#disks/rules/copy-lease.ts";
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { DISKS_DAMAGED, hasLastingData } from "#disks/rules/vm-disk-sets.ts";
import { effectiveSpecOf, isLeaving, volumesOf } from "#disks/rules/vm-volumes.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { isDriveDown, MAXIMUM_DRIVE_MESSAGE_LENGTH, takesWrites } from "#model/cluster/drive-fault.ts";
import type { Node } from "#model/cluster/node.ts";
import { ruleOfVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { isHaltedByDisk } from "#model/network/serving.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface DiskFailure {
  readonly reason: "drive_failed" | "disks_damaged";
  readonly error: string;
}

/** Says why a VM that needs its disks cannot use them on this node. */
export function findDiskFailure(node: Node | undefined, vm: Vm): DiskFailure | undefined {
  const { intent, status } = vm;
  if (node === undefined) return undefined;
  if (intent.desiredState !== "running") {
    const holdsVolume = hasStopped(vm) && intent.suspension === undefined && volumesOf(vm).some(isLeaving);
    return holdsVolume && isDriveDown(node) ? driveFailureOf(node) : undefined;
  }
  const hasNoGuest = status.startTimeMs === undefined && status.completion === undefined;
  if (isDriveDown(node) || (!takesWrites(node) && hasNoGuest)) return driveFailureOf(node);
  if (isHaltedByDisk(status)) return failure("drive_failed", status.message);
  return status.reason === DISKS_DAMAGED ? failure("disks_damaged", status.message) : undefined;
}

export function driveFailureOf({ driveFault }: Node): DiskFailure {
  return failure("drive_failed", driveFault?.message ?? "");
}

/** After a semicolon, the message of a node says what the VM waits for, which no longer holds when it has left. */
function failure(reason: DiskFailure["reason"], message: string): DiskFailure {
  const [error = ""] = message.split("; ", 1);
  return { reason, error: error.slice(0, MAXIMUM_DRIVE_MESSAGE_LENGTH) };
}

/** Says whether its copy can take over without the help of its own node. */
export function mayTakeOver(view: StoreView, vm: Vm): boolean {
  const copy = goodDiskCopy(vm.placement);
  return copy !== undefined && (isLeased(copy) || hasStopped(vm)) && takesWrites(view.node(copy.toNodeId));
}

/** It has no guest, and its node starts none without another request. */
function hasStopped({ intent, status }: Vm): boolean {
  const isDown = status.state === "stopped" || status.state === "failed";
  return isDown && intent.desiredState !== "running" && status.observedGeneration === intent.generation;
}

/** Says why a run should be given up: its drive is down, and the job's next run could have its data on another node. */
export function findEndOfRun(view: StoreView, vm: Vm): DiskFailure | undefined {
  const node = view.node(vm.placement?.nodeId ?? "");
  if (node === undefined || !isDriveDown(node)) return undefined;
  const others = hasLastingData(effectiveSpecOf(vm))
    ? [view.node(goodDiskCopy(vm.placement)?.toNodeId ?? "")]
    : view.nodes();
  return others.some((other) => isAnswering(other) && takesWrites(other)) ? driveFailureOf(node) : undefined;
}

/** Says whether the VM gives up its disks on this node, and starts on another one with new disks. */
export function mustStartOver(node: Node | undefined, vm: Vm): boolean {
  const rule = ruleOfVm(vm);
  if (rule !== "exclusive" && rule !== "may_overlap") return false;
  if (vm.intent.owner?.kind === jobKind.name && vm.status.startTimeMs !== undefined) return false;
  // Its user accepts the loss of its data with its node, but not for a drive that is only full.
  if (hasLastingData(effectiveSpecOf(vm)) && !isDriveDown(node)) return false;
  return findDiskFailure(node, vm)?.reason === "drive_failed";
}
