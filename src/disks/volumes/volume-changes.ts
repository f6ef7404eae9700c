/** Applies users' requests and nodes' reports to volumes and their VMs, by the rules in `vm-volumes.ts`. Pure. */
import { BlixardError } from "#base/errors.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import {
  assumeComplete,
  type Cause,
  changeDiskSets,
  type DiskSet,
  enterDiskState,
  isDiskSetId,
  isLive,
  isRestorableFile,
  isUnconfirmedFile,
  MAXIMUM_FOUND_SETS_PER_NODE,
  newDiskSet,
  retireDiskSet,
} from "../rules/disk-set.ts";
import { peakSnapshotCountOf } from "../rules/copy-limits.ts";
import { currentDiskCopy, nextDiskCopyOf } from "../rules/disk-copy.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { namedVolumes, requireMountableSize, type WantedVolume } from "#model/vm/vm-disk.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import {
  beginVolumeState,
  hasArrived,
  isOwn,
  type VmVolumeChange,
  type VolumeChange,
  type VolumeDisk,
  volumesOf,
  withVolumeState,
} from "../rules/vm-volumes.ts";
import type { KindView } from "#kinds/kind.ts";
import { objectNotFound } from "#kinds/object-errors.ts";
import {
  dataOf,
  olderDisksWith,
  sourceSetIdOn,
  statusOfVolume,
  userOf,
  volumeInUse,
  volumeKind,
  type VolumeObject,
  type VolumeUser,
  withData,
} from "#kinds/declared/volume.ts";
import { checkVolumeChange, volumeConflict, VOLUMES_FIELD } from "../rules/check-volume-change.ts";

export type GivesWay = (vm: VmIntent) => boolean;

/**
 * Checks a user's request, and adds the IDs of the volumes that it names.
 * @param before is undefined for a new VM
 * @param givesWay says whether a VM, also this one, has stopped or given up a volume by the time of the write, as far as
 * that is needed. Default: none has
 * @throws BlixardError OBJECT_NOT_FOUND, OBJECT_IN_USE, VM_STATE_CONFLICT
 */
export function withVolumes(
  view: KindView,
  before: VmIntent | undefined,
  asked: VmIntent,
  givesWay?: GivesWay,
): VmIntent {
  const vm = before && { ...(view.vm(before.id) ?? joinVm(before, undefined, undefined)), intent: before };
  const had = vm === undefined ? [] : volumesOf(vm);
  if (had.length === 0 && asked.spec.volumes.length === 0) return asked;
  if (vm !== undefined && isBeingDeleted(asked)) {
    if (!asked.force) for (const disk of had) checkDeletion(view, { vm, disk });
    return asked;
  }
  const volumes = namedVolumes(asked.spec.volumes).map(({ name, path, mounts }) => {
    const known = before?.volumes?.find((volume) => volume.name === name);
    const { mounts: _earlier, ...volume } = known ?? findWantedVolume(view, asked, name, givesWay);
    const wanted = { ...volume, path, ...(mounts && { mounts }) };
    if (path !== known?.path) requireMountableSize("volume", wanted);
    return wanted;
  });
  const next = { ...asked, volumes };
  if (vm !== undefined) checkVolumeChange(vm, next, givesWay?.(vm.intent) === true);
  return next;
}

/** @throws as `withVolumes` */
export function findWantedVolume(
  view: KindView,
  { id, project }: Pick<VmIntent, "id" | "project">,
  name: string,
  givesWay: GivesWay | undefined,
): WantedVolume {
  const volume = view.object(volumeKind, project, name);
  if (volume === undefined) throw objectNotFound({ kind: volumeKind.name, project, name }, VOLUMES_FIELD);
  if (userOf(view, volume)?.vm.intent.id !== id) requireFreeVolume(view, volume, givesWay);
  return { id: volume.metadata.id, name, sizeBytes: Number(volume.spec.sizeBytes), copies: volume.spec.copies };
}

/** @throws BlixardError OBJECT_IN_USE, VM_STATE_CONFLICT */
function requireFreeVolume(view: KindView, volume: VolumeObject, givesWay: GivesWay | undefined): void {
  const user = userOf(view, volume);
  if (user !== undefined && givesWay?.(user.vm.intent) !== true) throw volumeInUse(user, VOLUMES_FIELD);
  const { state, message } = statusOfVolume(view, volume);
  if (state !== "lost") return;
  throw new BlixardError("VM_STATE_CONFLICT", `volume ${volume.metadata.name} is lost: ${message}`, {
    field: VOLUMES_FIELD,
  });
}

/** The deletion would wait for the same, because older disks end with their VM. */
function checkDeletion(view: KindView, user: VolumeUser): void {
  const { vm, disk } = user;
  const volume = view.objectById(volumeKind, disk.volume.id);
  const older = olderDisksWith(view, user).at(-1);
  if (volume === undefined || older === undefined || statusOfVolume(view, volume).state !== "lost") return;
  throw volumeConflict(
    `VM ${vm.intent.name} cannot be deleted: the last data of volume ${disk.name} is in its older disks on ${older.nodeId}`,
    `Go back to them first: \`blixard trash restore ${older.id}\`. To give that data up, delete the VM with --force, and then purge them.`,
  );
}

/** Only a lost volume may go back to an older file. A found one may be newer. @throws BlixardError VM_STATE_CONFLICT */
export function checkVolumeRestore(view: KindView, volume: VolumeObject, set: DiskSet): void {
  const { name } = volume.metadata;
  const { state, vm } = statusOfVolume(view, volume);
  const refusal = (problem: string, hint: string): BlixardError =>
    new BlixardError("VM_STATE_CONFLICT", `volume ${name} ${problem}`, { field: "item", hint });
  if (state !== "lost" && set.state !== "found") {
    const hint =
      "Only a lost volume goes back. If the machine with its data is destroyed, remove its node with --force.";
    throw refusal(`is ${state}, and its present data would be lost`, hint);
  }
  const user = userOf(view, volume);
  if (user === undefined || !hasArrived(user.disk)) return;
  throw refusal(`is among the disks of VM ${vm}`, `Detach it first: \`blixard volume detach ${name} --wait\`.`);
}

/** The files with this one's ID have the volume's present data from now on. */
export function continueVolumeFrom(volume: VolumeObject, chosen: DiskSet, timeMs: number): VolumeObject {
  const cause = { reason: "the volume went back to an older file", timeMs };
  const diskSets = changeDiskSets(dataOf(volume).diskSets, (set) => {
    if (set.id !== chosen.id) return retireDiskSet(set, cause);
    // Any node can say that it has found a file with this ID.
    if (set.state === "found" && chosen.state !== "found") return set;
    return isRestorableFile(set) ? enterDiskState(set, "current", cause) : set;
  });
  return withData(volume, { diskSets, vmId: "", hasData: true });
}

/** Says which node has sent a report, and when. */
export interface Reporter {
  readonly nodeId: string;
  readonly timeMs: number;
}

/**
 * The node of a VM has the volume's file among the VM's disks, or its guest no longer has the disk.
 * @returns undefined if the report is outdated, and the same values if it is repeated
 */
export function followVmReport(
  {
    volume,
    intent,
    placement,
  }: { readonly volume: VolumeObject | undefined; readonly intent: VmIntent; readonly placement: VmPlacement },
  change: VmVolumeChange,
  { nodeId, timeMs }: Reporter,
): { readonly volume: VolumeObject | undefined; readonly placement: VmPlacement } | undefined {
  const isMeant = ({ volume: { id, nextSetId } }: VolumeDisk): boolean =>
    id === change.volumeId && nextSetId === change.diskSetId;
  const disk = volumesOf({ intent, placement }).find(isMeant);
  // Any other copy would lack this disk.
  const copy = change.kind === "taken" ? (nextDiskCopyOf(placement) ?? currentDiskCopy(placement)) : undefined;
  const isOwner = placement.nodeId === nodeId && (copy ?? placement).epoch === change.epoch;
  if (!isOwner || disk === undefined) return undefined;
  if (change.kind === "unreleased") {
    if (volume === undefined || disk.volume.state !== "released" || disk.volume.isRecovered !== true) return undefined;
    const next = releaseAgain(volume, disk, { reason: "the cluster was recovered while it was detached", timeMs });
    const volumes = placement.volumes.map((each) => (isMeant(each) ? next.disk : each));
    return { volume: next.volume, placement: { ...placement, volumes } };
  }
  const { from, to } = NODE_STEPS[change.kind];
  if (disk.volume.state !== from) return disk.volume.state === to ? { volume, placement } : undefined;
  const volumes = placement.volumes.map((each) => (isMeant(each) ? withVolumeState(disk, to) : each));
  const next = { ...placement, volumes };
  if (volume === undefined) return isOwn(disk) ? { volume, placement: next } : undefined;
  const data = dataOf(volume);
  if (change.kind === "unplugged") {
    // A recovered store may have found the file of this very detach.
    const others = data.diskSets.filter((set) => set.nodeId !== nodeId || set.id !== change.diskSetId);
    const diskSets = [...others, releasedFileOf(disk, { nodeId, timeMs })];
    // A user can go back to an older file, which has the snapshots of an earlier VM.
    const peakSnapshotCount = others.some(isRestorableFile) ? undefined : peakSnapshotCountOf(placement);
    return { placement: next, volume: withData(volume, { diskSets, peakSnapshotCount }) };
  }
  if (sourceSetIdOn(data, nodeId) !== disk.volume.sourceSetId) return undefined;
  // A user has just sent other files, with which the next attempt begins.
  if (!data.hasData && volume.spec.archive !== (disk.volume.archive ?? "")) return undefined;
  // This node moves its file into the VM's disk set. A VM with a copy may fail over before that, so the record stays.
  const others = data.diskSets.filter((set) => copy !== undefined || set.nodeId !== nodeId || !isLive(set));
  const cause = { reason: `the volume was attached to VM ${intent.name}`, timeMs };
  const diskSets = changeDiskSets(others, (set) => retireDiskSet(set, cause));
  const taken = { vmId: intent.id, hasData: true, diskSets, peakSnapshotCount: undefined };
  return { placement: next, volume: withData(volume, taken) };
}

const NODE_STEPS = {
  taken: { from: "arriving", to: "attached" },
  unplugged: { from: "leaving", to: "released" },
} as const;

/** The released disk may have other content than the files that were made of it. So its file gets another ID. */
export function releaseAgain(volume: VolumeObject, disk: VolumeDisk, cause: Cause) {
  // Any node may have completed the file without having said so yet. So the file is kept until that node reports.
  const diskSets = changeDiskSets(dataOf(volume).diskSets, (set) => ({
    ...retireDiskSet(assumeComplete(set, cause), cause),
    ...(set.state === "receiving" && { hasData: false }),
  }));
  return { volume: withData(volume, { diskSets }), disk: beginVolumeState(disk, "released", cause.timeMs) };
}

/** The node makes this file from the VM's disk. */
export function releasedFileOf({ volume }: VolumeDisk, where: Reporter): DiskSet {
  const reason = "the volume is being detached";
  return newDiskSet({ ...where, id: volume.nextSetId, ownerId: volume.id, state: "receiving", reason });
}

/** A node has a file, or does not. It returns undefined if nobody has told that node to have it. */
export function followFileReport(
  volume: VolumeObject,
  change: VolumeChange,
  { nodeId, timeMs }: Reporter,
): VolumeObject | undefined {
  const { diskSets } = dataOf(volume);
  const file = diskSets.find((set) => set.nodeId === nodeId && set.id === change.diskSetId);
  if (change.kind === "found") return file ? undefined : withFoundFile(volume, change.diskSetId, { nodeId, timeMs });
  if (file === undefined) return undefined;
  const others = diskSets.filter((set) => set !== file);
  if (isUnconfirmedFile(file) && change.kind === "stored")
    return withData(volume, { diskSets: diskSets.map((set) => (set === file ? { ...set, hasData: true } : set)) });
  if (!isLive(file)) return change.kind === "absent" ? withData(volume, { diskSets: others }) : volume;
  // A file that vanishes keeps its record, because its file system may return.
  const state = change.kind === "stored" ? "current" : "receiving";
  if (file.state === state) return volume;
  const reason = state === "current" ? "the file is complete" : "the file has vanished";
  return withData(volume, { diskSets: [...others, enterDiskState(file, state, { reason, timeMs })] });
}

function withFoundFile(volume: VolumeObject, id: string, where: Reporter): VolumeObject | undefined {
  const { diskSets } = dataOf(volume);
  const recorded = diskSets.filter(({ nodeId }) => nodeId === where.nodeId);
  if (!isDiskSetId(id) || recorded.length >= MAXIMUM_FOUND_SETS_PER_NODE) return undefined;
  const reason = "the cluster has no record of this file, so it may be newer than the volume's data";
  const found = newDiskSet({ ...where, id, ownerId: volume.metadata.id, state: "found", reason });
  return withData(volume, { diskSets: [...diskSets, found] });
}
