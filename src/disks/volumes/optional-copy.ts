/**
 * Decides when nothing has to wait for the second copy of a volume with `min_copies = 1`. Pure.
 *
 * Its VM runs by the rules for two copies from its first start, also on a single machine. So it needs no restart when a
 * node joins: the leader begins the copy as it does after the loss of one.
 */
import {
  completeFilesOf,
  dataOf,
  incomingFilesOf,
  isInVm,
  statusOfVolume,
  userOf,
  volumeKind,
  type VolumeObject,
} from "#kinds/declared/volume.ts";
import type { KindView } from "#kinds/kind.ts";
import type { Vm } from "#model/vm/vm.ts";
import { olderDisksOf } from "../rules/vm-disk-sets.ts";
import { volumesOf } from "../rules/vm-volumes.ts";

/** Only volumes that can do with one copy ask for a second copy of the VM's disks. */
export function isCopyOptional(view: KindView, vm: Vm): boolean {
  const isContent = ({ id, copies }: { readonly id: string; readonly copies: number }): boolean =>
    copies < 2 || view.objectById(volumeKind, id)?.spec.minCopies === 1;
  return vm.intent.spec.diskCopies === 1 && volumesOf(vm).every(({ volume }) => isContent(volume));
}

/** The leader has found no node for an optional copy. Older disks show that the VM has lost one, which must return first. */
export function doesWithoutCopy(view: KindView, vm: Vm): boolean {
  const { placement } = vm;
  return placement?.diskCopy?.toNodeId === "" && olderDisksOf(placement).length === 0 && isCopyOptional(view, vm);
}

/** Returns why the volume lacks a copy that others must wait for, or undefined if it lacks none. */
export function whyCopyIsAwaited(view: KindView, volume: VolumeObject): string | undefined {
  const { hasAllCopies, message } = statusOfVolume(view, volume);
  if (hasAllCopies || volume.spec.copies === 1) return undefined;
  const user = userOf(view, volume);
  if (isInVm(user)) return doesWithoutCopy(view, user.vm) ? undefined : message;
  const data = dataOf(volume);
  const hasNoOtherNode = completeFilesOf(data).length + incomingFilesOf(data).length === 1;
  return volume.spec.minCopies === 1 && hasNoOtherNode ? undefined : message;
}
