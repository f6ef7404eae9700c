/**
 * Decides what becomes of a VM whose own drive has failed, or whose files are damaged. Pure.
 *
 *   two copies           the copy takes over at once. That ends the old guest's lease, so its node need not help
 *   may overlap          its group starts another member
 *   exclusive            its node ends the guest, and then it starts elsewhere with new disks
 *   one copy             it waits for the drive
 *
 * Only a VM that should run leaves. A paused or suspended one would lose its memory, and a stopped one its second copy,
 * although the drive may recover before anybody needs them. The run of a job starts only once, so it waits too.
 */
import { isLeased } from "#disks/rules/copy-lease.ts";
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { DISKS_DAMAGED, hasLastingData } from "#disks/rules/vm-disk-sets.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { isDriveDown, MAXIMUM_DRIVE_MESSAGE_LENGTH, takesWrites } from "#model/cluster/drive-fault.ts";
import type { Node } from "#model/cluster/node.ts";
import { ruleOfVm } from "#model/cluster/node-loss.ts";
import { isHaltedByDisk } from "#model/network/serving.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface DiskFailure {
  readonly reason: "drive_failed" | "disks_damaged";
  readonly error: string;
}

/** Says why a VM that should run cannot use its disks on this node. */
export function findDiskFailure(node: Node | undefined, { intent, status }: Vm): DiskFailure | undefined {
  if (node === undefined || intent.desiredState !== "running") return undefined;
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

/** Says whether its copy can take over while its own node may still run the guest. */
export function mayTakeOver(view: StoreView, { placement }: Vm): boolean {
  const copy = goodDiskCopy(placement);
  return copy !== undefined && isLeased(copy) && takesWrites(view.node(copy.toNodeId));
}

/** Says whether the VM gives up its disks on this node, and starts on another one with new disks. */
export function mustStartOver(node: Node | undefined, vm: Vm): boolean {
  const rule = ruleOfVm(vm);
  if ((rule !== "exclusive" && rule !== "may_overlap") || vm.intent.owner?.kind === jobKind.name) return false;
  // Its user accepts the loss of its data with its node, but not for a drive that is only full.
  if (hasLastingData(effectiveSpecOf(vm)) && !isDriveDown(node)) return false;
  return findDiskFailure(node, vm)?.reason === "drive_failed";
}
