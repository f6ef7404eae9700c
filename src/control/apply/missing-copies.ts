/** Finds the declared disks and volumes that lack their second copy. Pure. */
import type { KindView } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { isInVm, isSingleMachine, userOf, volumeKind, whyVmHasNoCopy } from "#kinds/declared/volume.ts";
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import type { Vm } from "#model/vm/vm.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import type { DeclaredObject } from "./steps.ts";
import { doesWithoutCopy, whyCopyIsAwaited } from "#disks/volumes/optional-copy.ts";

/** See `ApplyPlan.missing_copies`. A VM that does not run gets no copy, and neither does anything on a single node. */
export function findMissingCopies(view: KindView, targets: readonly DeclaredObject[], vms: readonly Vm[]): string[] {
  if (isSingleMachine(view)) return [];
  const ofVms = vms
    .filter(({ intent, status }) => intent.desiredState === "running" && status.state === "running")
    .filter((vm) => effectiveSpecOf(vm).diskCopies > 1 && goodDiskCopy(vm.placement) === undefined)
    .filter((vm) => !doesWithoutCopy(view, vm))
    .map((vm) => describe(`the disks of VM ${vm.intent.name}`, whyVmHasNoCopy(vm, [])));
  const ofVolumes = targets.flatMap((target) => {
    const volume = target.kind === volumeKind.name ? view.object(volumeKind, target.project, target.name) : undefined;
    const reason = volume && !isInVm(userOf(view, volume)) ? whyCopyIsAwaited(view, volume) : undefined;
    return reason === undefined ? [] : describe(titleOfObject(target), reason);
  });
  return [...ofVms, ...ofVolumes];
}

function describe(subject: string, reason: string): string {
  return `the second copy of ${subject}${reason && ` (${reason})`}`;
}
