/**
 * Decides when both copies of a VM's disks are compared on request, and when a copy that differs is repaired. Pure.
 *
 * A repair is a new copy. The one that differed stays in the trash until a user purges it. So nothing is overwritten, a
 * user can still choose that version, and a copy that counts as complete is never changed behind the guest.
 */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import type { Expiry } from "#control/loop/expiry.ts";
import { completeDiskCopy, endDiskCopy, hasUnreadableSource, isInDoubt, REPAIR_DELAY_MS } from "../rules/disk-copy.ts";
import { hasDifferences } from "../rules/vm-disk-sets.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { effectiveSpecOf } from "../rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/** A repair ends the copy. Its disks are kept, and the next copy begins as a clone of them. */
export function planScrub(vm: Vm, repair: boolean, timeMs: number): VmPlacement {
  const { intent, placement, status } = vm;
  const { name } = intent;
  const copy = completeDiskCopy(placement);
  if (placement === undefined || copy === undefined) {
    const hint =
      effectiveSpecOf(vm).diskCopies > 1
        ? `\`blixard vm get ${name}\` shows why. A new copy is compared while it is made.`
        : "Only a VM with two copies of its disks can be scrubbed.";
    throw conflict(`VM ${name} has no complete copy of its disks`, hint);
  }
  if (repair && hasUnreadableSource(copy)) {
    const message = `cannot repair the copy of VM ${name}: ${copy.fromNodeId} cannot read a part of the VM's own disks`;
    throw conflict(message, `Move the VM to its copy: \`blixard vm migrate ${name} --to ${copy.toNodeId}\`.`);
  }
  if (status.state !== "running") throw notRunning(vm);
  if (!repair) return { ...placement, diskCopy: { ...copy, scrubRequestTimeMs: timeMs } };
  if (!hasDifferences(copy)) {
    throw conflict(`no differences are known for VM ${name}`, `Look for some: \`blixard vm scrub ${name} --wait\`.`);
  }
  const ended = endDiskCopy(placement, { reason: "a repair was requested", timeMs });
  return { ...ended, diskSets: ended.diskSets.map((set) => ({ ...set, isDisputed: undefined })) };
}

/** Ends a copy that may be damaged, so that the next one repairs it. Returns undefined if that is not due. */
export function planRepair(
  view: StoreView,
  { placement, status }: Vm,
  expiry: Expiry,
  timeMs: number,
): VmPlacement | undefined {
  const copy = completeDiskCopy(placement);
  if (placement === undefined || copy?.scrub === undefined || !isInDoubt(copy)) return undefined;
  const { toNodeId, scrub } = copy;
  const end = { reason: `a scrub has found that the copy on ${toNodeId} differs`, timeMs };
  // No guest continues this copy, and a user can choose it only from the trash.
  if (["stopped", "failed", "lost"].includes(status.state)) return endDiskCopy(placement, end);
  if (hasUnreadableSource(copy)) return undefined;
  if (scrub.differences.every(({ unreadableNodeId }) => unreadableNodeId === toNodeId)) {
    const bytes = scrub.differences.reduce((sum, difference) => sum + difference.bytes, 0);
    const driveSymptom = `cannot read ${approximateSize(bytes)} of the copy`;
    const reason = `the drive of ${toNodeId} ${driveSymptom}`;
    return endDiskCopy(placement, { reason, timeMs, hasFailed: true, driveSymptom });
  }
  const subject = `the repair of the copy of VM ${placement.vmId}`;
  const leftMs = expiry({ subject, startTimeMs: scrub.timeMs, durationMs: REPAIR_DELAY_MS });
  // While the VM's own drive is not well, that drive is the more likely cause.
  return leftMs > 0 || view.node(copy.fromNodeId)?.driveFault !== undefined ? undefined : endDiskCopy(placement, end);
}

function notRunning({ intent: { name }, status: { state } }: Vm): BlixardError {
  return conflict(`cannot scrub VM ${name}: it is ${state}`, `It must run. See its state: \`blixard vm get ${name}\`.`);
}

function conflict(message: string, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { field: "vm", hint });
}
