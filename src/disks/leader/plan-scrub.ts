/**
 * Decides on a user's request to compare both copies of a VM's disks, or to make them equal again. Pure.
 *
 * A repair is a new copy. The one that differed stays in the trash until a user purges it. So nothing is overwritten, a
 * user can still choose that version, and a copy that counts as complete is never changed behind the guest.
 */
import { BlixardError } from "#base/errors.ts";
import { completeDiskCopy, endDiskCopy } from "../rules/disk-copy.ts";
import { hasDifferences } from "../rules/vm-disk-sets.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { effectiveSpecOf } from "../rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";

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
  if (status.state !== "running") throw notRunning(vm);
  if (!repair) return { ...placement, diskCopy: { ...copy, scrubRequestTimeMs: timeMs } };
  if (!hasDifferences(copy)) {
    throw conflict(`no differences are known for VM ${name}`, `Look for some: \`blixard vm scrub ${name} --wait\`.`);
  }
  return endDiskCopy(placement, { reason: "a repair was requested", timeMs });
}

function notRunning({ intent: { name }, status: { state } }: Vm): BlixardError {
  return conflict(`cannot scrub VM ${name}: it is ${state}`, `It must run. See its state: \`blixard vm get ${name}\`.`);
}

function conflict(message: string, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { field: "vm", hint });
}
