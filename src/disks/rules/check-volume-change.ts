/** Decides whether a VM's volumes may change as a user asks, from the state of the VM alone. Pure. */
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { mayStartElsewhere } from "./disk-copy.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { describeMounts, isMountedAlike, MAXIMUM_DISKS } from "#model/vm/vm-disk.ts";
import { isStopped, isSuspended, wantedSettings } from "#model/vm/vm-intent.ts";
import { effectiveSpecOf, hasArrived, isOwn, type VolumeDisk, volumesOf } from "./vm-volumes.ts";

export const VOLUMES_FIELD = "spec.volumes";

/** Call this if the VM's volumes are about to change. @throws BlixardError VM_STATE_CONFLICT */
function refuseVolumesOfSuspended(vm: Vm): void {
  if (!isSuspended(vm) && !vm.status.hasSavedMemory) return;
  const { name } = vm.intent;
  const hint = `Its saved memory expects the disks that it has. Continue it first: \`blixard vm resume ${name} --wait\`.`;
  throw volumeConflict(`VM ${name} is suspended, so its volumes cannot change`, hint);
}

/** @throws BlixardError VM_STATE_CONFLICT */
export function checkVolumeChange(vm: Vm, next: VmIntent, givesWay: boolean): void {
  const { intent, placement } = vm;
  const { name } = intent;
  const spec = effectiveSpecOf({ intent: next, placement });
  for (const disk of volumesOf(vm).filter(hasArrived)) if (!isOwn(disk)) checkArrivedVolume(disk, next, givesWay);
  if (spec.disks.length > MAXIMUM_DISKS) {
    throw volumeConflict(
      `VM ${name} would have more than ${MAXIMUM_DISKS} disks`,
      "Wait until its volumes are detached.",
    );
  }
  if (hasSameContent(intent.spec.volumes, next.spec.volumes)) return;
  refuseVolumesOfSuspended(vm);
  if (givesWay || !mustStopForCopy(vm, next)) return;
  throw volumeConflict(
    `VM ${name} has one copy of its disks, and must be stopped to get a volume with two`,
    `Run \`blixard vm stop ${name} --wait\`, attach the volume, and start the VM again.`,
  );
}

/** A guest that started with one copy is not fenced, so it could go on running after a failover. */
export function mustStopForCopy(vm: Vm, next: VmIntent): boolean {
  const { placement } = vm;
  const mayRunUnfenced = placement?.nodeId !== undefined && !isStopped(vm) && !mayStartElsewhere(effectiveSpecOf(vm));
  return mayRunUnfenced && effectiveSpecOf({ intent: next, placement }).diskCopies > 1;
}

function checkArrivedVolume(disk: VolumeDisk, vm: VmIntent, givesWay: boolean): void {
  const { name, volume } = disk;
  const wanted = vm.volumes?.find(({ id }) => id === volume.id);
  const wait = `Wait until \`blixard volume get ${name}\` shows that it is detached.`;
  if (wantedSettings(vm).spec.disks.some((own) => own.name === name)) {
    throw volumeConflict(`VM ${vm.name} still has volume ${name}, so no disk can have this name`, wait);
  }
  if (wanted === undefined || givesWay) return;
  if (volume.state === "released") throw volumeConflict(`volume ${name} is being detached from VM ${vm.name}`, wait);
  if (isMountedAlike(wanted, disk)) return;
  throw volumeConflict(
    `VM ${vm.name} has volume ${name} ${describeMounts(disk)}`,
    `To change the path or its options, detach it first: \`blixard volume detach ${name} --wait\`.`,
  );
}

export function volumeConflict(message: string, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { field: VOLUMES_FIELD, hint });
}
