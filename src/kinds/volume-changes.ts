/** What requests of users and reports of nodes do to volumes and their VMs, by the rules in `vm-volumes.ts`. Pure. */
import { create } from "@bufbuild/protobuf";
import { type VolumeFile, VolumeFileSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { currentDiskCopy, mayStartElsewhere } from "#model/vm/disk-copy.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { MAXIMUM_DISKS, type VmDisk, splitVolume } from "#model/vm/vm-disk.ts";
import { isBeingDeleted, isStopped, isSuspended } from "#model/vm/vm-intent.ts";
import {
  beginVolumeState,
  hasArrived,
  type VolumeChange,
  type VolumeDisk,
  volumeDisksOf,
  withVolumeDisks,
  withVolumeState,
} from "#model/vm/vm-volumes.ts";
import type { KindView } from "./kind.ts";
import { objectNotFound } from "./object-errors.ts";
import {
  dataOf,
  findFile,
  isCurrent,
  olderDisksWith,
  statusOfVolume,
  userOf,
  volumeKind,
  type VolumeObject,
  type VolumeUser,
  withData,
} from "./volume.ts";

const FIELD = "spec.volumes";

/**
 * The VM after a user's request, with a disk for each volume that it wants or still has.
 * @param before undefined for a new VM
 * @throws BlixardError OBJECT_NOT_FOUND, OBJECT_IN_USE, VM_STATE_CONFLICT
 */
export function withVolumes(view: KindView, before: VmIntent | undefined, asked: VmIntent): VmIntent {
  const had = before === undefined ? [] : volumeDisksOf(before.spec);
  if (had.length === 0 && asked.spec.volumes.length === 0 && before?.beforeVolumes === undefined) return asked;
  const next = isBeingDeleted(asked) ? { ...asked, spec: { ...asked.spec, volumes: [] }, pending: undefined } : asked;
  const seen = before && view.vm(before.id);
  const vm = seen && before && { ...seen, intent: before };
  const wanted = next.spec.volumes.map(splitVolume);
  const timeMs = next.operations[0]?.timeMs ?? next.createTimeMs;
  const disks = had.flatMap((disk) => followRequest(next, disk, wanted, timeMs));
  for (const volume of wanted) {
    if (!had.some(({ name }) => name === volume.name)) disks.push(newDisk(view, next, volume, disks));
  }
  if (vm !== undefined && !isBeingDeleted(next)) checkChange(vm, next);
  if (vm !== undefined && isBeingDeleted(next)) for (const disk of had) checkDeletion(view, { vm, disk });
  const mayRun = vm === undefined ? before !== undefined : vm.placement?.nodeId !== undefined && !isStopped(vm);
  const isUnfenced = mayRun && before !== undefined && !mayStartElsewhere(before.spec);
  const result = setVolumeDisks(next, disks, isUnfenced);
  if (isUnfenced && mayStartElsewhere(result.spec)) {
    throw conflict(
      `VM ${next.name} has one copy of its disks, and must be stopped to get a volume with two`,
      `Run \`blixard vm stop ${next.name} --wait\`, attach the volume, and start the VM again.`,
    );
  }
  if (result.spec.disks.length <= MAXIMUM_DISKS) return result;
  throw conflict(`VM ${next.name} would have more than ${MAXIMUM_DISKS} disks`, "Wait until its volumes are detached.");
}

/**
 * A VM that waits for its volumes in order to be deleted is deleted with the last one.
 * @param mustHold as for `withVolumeDisks`
 */
function setVolumeDisks(intent: VmIntent, disks: readonly VolumeDisk[], mustHold: boolean): VmIntent {
  const { pending } = intent;
  const next = {
    ...withVolumeDisks(intent, disks, mustHold),
    ...(pending && { pending: withVolumeDisks(pending, disks, false) }),
  };
  if (intent.isReleasingVolumes !== true || disks.length > 0) return next;
  return { ...next, desiredState: "deleted", isReleasingVolumes: false, generation: intent.generation + 1 };
}

/** @param disk undefined: the VM no longer has the volume */
export function replaceVolumeDisk(intent: VmIntent, volumeId: string, disk: VolumeDisk | undefined): VmIntent {
  const disks = volumeDisksOf(intent.spec).flatMap((each) => (each.volume.id === volumeId ? (disk ?? []) : each));
  return setVolumeDisks(intent, disks, !mayStartElsewhere(intent.spec));
}

type WantedVolume = Pick<VmDisk, "name" | "path">;

function followRequest(vm: VmIntent, disk: VolumeDisk, all: readonly WantedVolume[], timeMs: number): VolumeDisk[] {
  const { name, volume } = disk;
  const wanted = all.find((each) => each.name === name);
  const isWaitedFor = `Wait until \`blixard volume get ${name}\` shows that it is detached.`;
  if (wanted === undefined) {
    if (hasArrived(disk) && vm.spec.disks.some((own) => own.name === name && own.volume === undefined)) {
      throw conflict(`VM ${vm.name} still has volume ${name}, so no disk can have this name`, isWaitedFor);
    }
    if (volume.state === "attached") return [beginVolumeState(disk, "leaving", timeMs)];
    return hasArrived(disk) ? [disk] : [];
  }
  if (!hasArrived(disk)) return [{ ...disk, path: wanted.path }];
  if (volume.state === "released") throw conflict(`volume ${name} is being detached from VM ${vm.name}`, isWaitedFor);
  if (wanted.path === disk.path) return [withVolumeState(disk, "attached")];
  throw conflict(
    `VM ${vm.name} has volume ${name} ${disk.path === undefined ? "without a path" : `at ${disk.path}`}`,
    `To change the path, detach it first: \`blixard volume detach ${name} --wait\`.`,
  );
}

function newDisk(view: KindView, vm: VmIntent, wanted: WantedVolume, others: readonly VolumeDisk[]): VolumeDisk {
  const { name } = wanted;
  const found = view.object(volumeKind, vm.project, name);
  if (found === undefined) throw objectNotFound({ kind: volumeKind.name, project: vm.project, name }, FIELD);
  requireFreeVolume(view, found);
  let slot = 0;
  while (others.some(({ volume }) => volume.slot === slot)) slot++;
  const { sizeBytes, copies } = found.spec;
  const volume = { id: found.metadata.id, slot, copies, state: "waiting", version: 0, timeMs: 0 } as const;
  return { ...wanted, sizeBytes: Number(sizeBytes), kind: "persistent", volume };
}

/** @throws BlixardError OBJECT_IN_USE, VM_STATE_CONFLICT */
export function requireFreeVolume(view: KindView, volume: VolumeObject): void {
  const { name } = volume.metadata;
  const { state, vm, message } = statusOfVolume(view, volume);
  if (userOf(view, volume) !== undefined) {
    throw new BlixardError("OBJECT_IN_USE", `VM ${vm} uses volume ${name}, and only one VM can`, {
      field: FIELD,
      hint:
        state === "detaching"
          ? `It is being detached. \`blixard volume detach ${name} --wait\` waits for that.`
          : `Detach it first: \`blixard volume detach ${name} --wait\`.`,
    });
  }
  if (state === "lost")
    throw new BlixardError("VM_STATE_CONFLICT", `volume ${name} is lost: ${message}`, { field: FIELD });
}

function checkChange(vm: Vm, next: VmIntent): void {
  const { intent, status } = vm;
  const { name } = intent;
  const [had, wanted] = [new Set(intent.spec.volumes), new Set(next.spec.volumes)];
  if (had.symmetricDifference(wanted).size === 0) return;
  if (!isSuspended(vm) && !status.hasSavedMemory) return;
  const hint = `Its saved memory expects the disks that it has. Continue it first: \`blixard vm resume ${name} --wait\`.`;
  throw conflict(`VM ${name} is suspended, so its volumes cannot change`, hint);
}

/** The deletion would wait for the same, because older disks end with their VM. */
function checkDeletion(view: KindView, user: VolumeUser): void {
  const { vm, disk } = user;
  const volume = view.objectById(volumeKind, disk.volume.id);
  const older = olderDisksWith(view, user).at(-1);
  if (volume === undefined || older === undefined || statusOfVolume(view, volume).state !== "lost") return;
  throw conflict(
    `VM ${vm.intent.name} cannot be deleted: the last data of volume ${disk.name} is in its older disks on ${older.nodeId}`,
    `Go back to them first: \`blixard vm older-disks restore ${vm.intent.name}\`.`,
  );
}

/**
 * A lost volume continues from the file with which it was last detached.
 * @param version the one that the user has confirmed
 * @throws BlixardError VM_STATE_CONFLICT
 */
export function revertVolume(view: KindView, volume: VolumeObject, version: bigint): VolumeObject {
  const { name } = volume.metadata;
  const { state, vm, earlierVersion } = statusOfVolume(view, volume);
  const refusal = (problem: string, hint: string): BlixardError =>
    new BlixardError("VM_STATE_CONFLICT", `volume ${name} ${problem}`, { field: "name", hint });
  if (state !== "lost") {
    const hint =
      "Only a lost volume goes back. If the machine with its data is destroyed, remove its node with --force.";
    throw refusal(`is ${state}, and its present data would be lost`, hint);
  }
  if (earlierVersion === 0n)
    throw refusal("has no earlier data on any node", `\`blixard volume get ${name}\` says what is left.`);
  if (earlierVersion !== version)
    throw refusal(`can go back to version ${earlierVersion}, not ${version}`, "Repeat the command.");
  const user = userOf(view, volume);
  if (user === undefined || !hasArrived(user.disk)) return withData(volume, { vmId: "", version });
  throw refusal(`is among the disks of VM ${vm}`, `Detach it first: \`blixard volume detach ${name} --wait\`.`);
}

function conflict(message: string, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { field: FIELD, hint });
}

/**
 * The node of a VM has the volume's file among the VM's disks, or its guest no longer has the disk.
 * @returns undefined if the report is outdated. For a repeated one, the same values
 */
export function followVmReport(
  volume: VolumeObject,
  { intent, placement }: { readonly intent: VmIntent; readonly placement: VmPlacement },
  nodeId: string,
  change: Extract<VolumeChange, { readonly vmId: string }>,
): { readonly volume: VolumeObject; readonly intent: VmIntent } | undefined {
  const disk = volumeDisksOf(intent.spec).find((each) => each.volume.id === change.volumeId);
  const isOwner = placement.nodeId === nodeId && placement.epoch === change.epoch;
  if (!isOwner || disk?.volume.timeMs !== change.version) return undefined;
  const [from, to] = change.kind === "taken" ? (["arriving", "attached"] as const) : (["leaving", "released"] as const);
  if (disk.volume.state !== from) return disk.volume.state === to ? { volume, intent } : undefined;
  if (change.kind === "unplugged") {
    const next = replaceVolumeDisk(intent, change.volumeId, withVolumeState(disk, to));
    return { intent: next, volume: withData(volume, { vmId: "", version: BigInt(change.version) }) };
  }
  const data = dataOf(volume);
  // A copy that counts as complete would lack this disk.
  if (currentDiskCopy(placement) !== undefined) return undefined;
  if (data.vmId !== "" || Number(data.version) !== disk.volume.version) return undefined;
  // This node's file is the VM's disk now.
  const files = data.files.map((file) => (file.nodeId === nodeId ? { ...file, state: "obsolete" } : file));
  const lackingEpochs = placement.olderDisks?.map(({ epoch }) => epoch);
  const next = replaceVolumeDisk(intent, change.volumeId, {
    ...disk,
    volume: { ...disk.volume, state: to, lackingEpochs },
  });
  return { intent: next, volume: withData(volume, { vmId: intent.id, files }) };
}

/** A node has the file of this version, or does not. The same value: nothing changes. */
export function followFileReport(volume: VolumeObject, nodeId: string, change: VolumeChange): VolumeObject {
  const data = dataOf(volume);
  const known = findFile(volume, nodeId, change.version);
  const file = known ?? create(VolumeFileSchema, { nodeId, version: BigInt(change.version) });
  const state = nextFileState(file, isCurrent(data, file), change.kind === "stored");
  if (state === file.state) return volume;
  const others = data.files.filter((each) => each !== known);
  return withData(volume, { files: state === "" ? others : [...others, { ...file, state }] });
}

/** Empty: there is no record of it. A file that vanishes stays wanted, because its file system may return. */
function nextFileState({ state }: VolumeFile, hasPresentData: boolean, exists: boolean): string {
  if (exists) return state === "obsolete" ? state : hasPresentData || state === "complete" ? "complete" : "obsolete";
  return hasPresentData && (state === "complete" || state === "wanted") ? "wanted" : "";
}
