/** Takes the leader's steps by which volumes come to a VM and leave it (`disks/rules/vm-volumes.ts`). Pure. */
import { secretIdsOf } from "#kinds/declared/secret/vm-secrets.ts";
import {
  completeFilesOf,
  dataOf,
  hasNodeFinished,
  isInVmCopy,
  olderDisksWith,
  remainingFilesOf,
  sourceSetIdOn,
  volumeKind,
  type VolumeObject,
  type VolumeUser,
  withData,
} from "#kinds/declared/volume.ts";
import { currentDiskCopy } from "../rules/disk-copy.ts";
import type { DiskVolume } from "#model/vm/vm-disk.ts";
import { isStopped, isSuspended } from "#model/vm/vm-intent.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import {
  beginVolumeState,
  hasArrived,
  isLeaving,
  isOwn,
  isWanted,
  type VolumeDisk,
  volumesOf,
} from "../rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { versionedVolume, type VolumeWrite } from "#store/writes/placement-write.ts";

export interface Attachments {
  readonly placement: VmPlacement;
  readonly volumes: readonly VolumeWrite[];
}

export function planAttachments(
  view: StoreView,
  vm: Vm & { readonly placement: VmPlacement },
  timeMs: number,
): Attachments {
  const all = volumesOf(vm);
  const mayMoveAgain =
    vm.placement.isUnfenced === true && isStopped(vm) && [...all, ...vm.placement.volumes].every(isOwn);
  const placement = mayMoveAgain ? { ...vm.placement, isUnfenced: undefined } : vm.placement;
  if (all.length === 0 && placement.volumes.length === 0) return { placement, volumes: [] };
  // The guest must find the same disks on its next node.
  if (currentMigration(placement) !== undefined || placement.isLeaving) return { placement, volumes: [] };
  const disks: VolumeDisk[] = [];
  const volumes: VolumeWrite[] = [];
  for (const disk of all) {
    const slot = freeSlot([...placement.volumes, ...disks]);
    if (isOwn(disk) && disk.volume.state !== "waiting") disks.push(disk);
    else if (isOwn(disk) && placement.nodeId !== undefined)
      disks.push(beginArrival(disk, { slot, sourceSetId: "" }, timeMs));
    const volume = view.objectById(volumeKind, disk.volume.id);
    if (volume === undefined) continue;
    const next = hasArrived(disk)
      ? planDeparture(view, volume, { vm, disk }, timeMs)
      : planArrival(volume, { vm, disk }, slot, timeMs);
    if (next !== undefined) disks.push(withSize(vm, next, Number(volume.spec.sizeBytes)));
    else if (hasArrived(disk)) {
      const secretIds = Object.values(secretIdsOf(view, vm.intent) ?? {});
      // The run of a job only borrows the volume, so it must not take the volume out of a backup policy.
      const earlierLabels = vm.intent.owner?.kind === "job" ? dataOf(volume).lastVmLabels : {};
      const lastVmLabels = { ...vm.intent.spec.labels, ...earlierLabels };
      const after = withData(volume, { vmId: "", secretIds, lastVmLabels });
      volumes.push({ before: versionedVolume(view, volume), after });
    }
  }
  // If a volume returns, its file in an older set has other data.
  const isPresent = (id: string): boolean => disks.some(({ volume }) => volume.id === id);
  const diskSets = placement.diskSets.map((set) => ({ ...set, volumeIds: set.volumeIds.filter(isPresent) }));
  return { placement: { ...placement, volumes: disks, diskSets }, volumes };
}

/** Returns undefined while the volume has to wait. */
function planArrival(
  volume: VolumeObject,
  { vm, disk }: VolumeUser,
  slot: number,
  timeMs: number,
): VolumeDisk | undefined {
  const data = dataOf(volume);
  const nodeId = vm.placement?.nodeId;
  const sourceSetId = nodeId === undefined ? undefined : sourceSetIdOn(data, nodeId);
  if (sourceSetId === undefined) return undefined;
  const archive = (!data.hasData && volume.spec.archive) || undefined;
  const { state, sourceSetId: attemptedSetId, archive: attemptedArchive } = disk.volume;
  if (state === "arriving" && attemptedSetId === sourceSetId && attemptedArchive === archive) return disk;
  // The copies of a VM begin only when it runs. Until then, the volume is safer where it is.
  if (data.hasData && vm.intent.desiredState === "stopped") return undefined;
  return beginArrival(disk, { slot, sourceSetId, archive }, timeMs);
}

function beginArrival(
  disk: VolumeDisk,
  from: Pick<DiskVolume, "slot" | "sourceSetId" | "archive">,
  timeMs: number,
): VolumeDisk {
  return beginVolumeState({ ...disk, volume: { ...disk.volume, ...from } }, "arriving", timeMs);
}

/** Returns undefined when the VM gives the volume up. */
function planDeparture(
  view: StoreView,
  volume: VolumeObject,
  user: VolumeUser,
  timeMs: number,
): VolumeDisk | undefined {
  const { vm, disk } = user;
  if (!isLeaving(disk)) return isWanted(vm.intent, disk) ? disk : beginVolumeState(disk, "leaving", timeMs);
  const files = remainingFilesOf(view, dataOf(volume));
  // The VM's copy and its older disks protect the volume until its file has a copy of its own.
  const isProtected = isInVmCopy(user) || olderDisksWith(view, user).length > 0;
  const kept = lacksFile(view, volume, user) ? { ...disk, volume: { ...disk.volume, isMissing: true } } : disk;
  // A node that does not answer may be destroyed.
  if (isProtected && !files.some(({ nodeId }) => view.node(nodeId)?.alive)) return kept;
  if (files.length >= volume.spec.copies) return undefined;
  return isProtected || !hasNodeFinished(view, user) ? kept : undefined;
}

/** The VM's node has found no usable disk to make the file from, and no copy is left from which another node could. */
function lacksFile(view: StoreView, volume: VolumeObject, user: VolumeUser): boolean {
  const { placement } = user.vm;
  const node = view.node(placement?.nodeId ?? "");
  if (node?.alive !== true || node.removed || currentDiskCopy(placement) !== undefined) return false;
  return hasNodeFinished(view, user) && !completeFilesOf(dataOf(volume)).some(({ nodeId }) => nodeId === node.id);
}

/** A guest that continues from its saved memory would not notice that a disk has grown. */
function withSize(vm: Vm, disk: VolumeDisk, sizeBytes: number): VolumeDisk {
  return isLeaving(disk) || isSuspended(vm) || vm.status.hasSavedMemory ? disk : { ...disk, sizeBytes };
}

function freeSlot(others: readonly VolumeDisk[]): number {
  let slot = 0;
  while (others.some(({ volume }) => volume.slot === slot)) slot++;
  return slot;
}
