/**
 * The data of a volume is in exactly one of two places, and the store says in which. Pure.
 *
 * - Attached, it is part of a VM's disk set. So the VM's placement, fencing, copies and snapshots apply to it, and only one
 *   guest can write to it.
 * - Detached, it is a disk set of its own on one or more nodes: a file that never changes.
 *
 * The VM's intent says which volumes its user wants. Its placement says how far each of them has got:
 *
 *   waiting ⇄ arriving ───────────► attached ⇄ leaving ──────────► released ───────────► gone
 *     leader: the VM's   node: the file     leader    node: no guest       leader: the file has
 *     node has the file  is with its disks            has it any more      its copies
 *
 * Both steps of the node are transactions over the placement and the volume. A guest gets the disk only after the first,
 * and the file counts only after the second. The VM keeps a released disk, and with it its older sets, until the file has
 * its copies. So if a node is destroyed in between, a user can go back to an older set.
 *
 * If the VM's node cannot make the file, the volume is missing. Nodes then run and copy the VM as if the volume were gone,
 * and the older sets that have it stay until a user goes back to them or purges them.
 *
 * A complete copy of the VM's disks stays complete. It gets the file before the first step, and keeps it until it is gone.
 *
 * An own disk (`--disk`) is a volume that ends with its VM. It arrives empty and never leaves, so it needs no object.
 */
import { newDiskSetId } from "./disk-set.ts";
import {
  type DiskVolume,
  isMountedAlike,
  type VmDisk,
  type VolumeReport,
  type WantedVolume,
} from "#model/vm/vm-disk.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent, VmSpec, VmStatus } from "#model/vm/vm.ts";
import { livenessWarningOf } from "#model/liveness/liveness.ts";

export type VolumeDisk = VmDisk & { readonly volume: DiskVolume };

/** Names the file of a detached volume. */
export interface VolumeFile {
  readonly volumeId: string;
  readonly diskSetId: string;
}

/**
 * A node reports this. For a VM, `diskSetId` is the `nextSetId` of the disk's volume, and the epoch is that of its
 * placement. If a copy has taken the volume as well, it is that of the copy.
 */
export type VolumeChange = VmVolumeChange | FoundFile | (VolumeFile & { readonly kind: "stored" | "absent" });
export const volumeChangeKinds = ["taken", "unplugged", "unreleased", "stored", "absent", "found"] as const;

/** `unreleased`: a released volume with `isRecovered` is still among the VM's disks. */
export interface VmVolumeChange extends VolumeFile {
  readonly kind: "taken" | "unplugged" | "unreleased";
  readonly vmId: string;
  readonly epoch: number;
}

export interface FoundFile extends VolumeFile {
  readonly kind: "found";
  readonly sizeBytes?: number | undefined;
  readonly owner?: VolumeOwner | undefined;
}

/** A node keeps this with each file, because the store may forget whose it is. */
export interface VolumeOwner {
  readonly name: string;
  readonly project: string;
  readonly projectId: string;
}

export function isAboutVm(change: VolumeChange): change is VmVolumeChange {
  return change.kind === "taken" || change.kind === "unplugged" || change.kind === "unreleased";
}

/** The volumes of a VM follow from these parts of it. */
interface VolumeSource {
  readonly intent: Pick<VmIntent, "spec"> & Partial<Pick<VmIntent, "volumes" | "desiredState">>;
  readonly placement?: Pick<VmPlacement, "volumes" | "isUnfenced"> | undefined;
}

/** A deleted VM remembers its volumes only for a restore. */
export function wantedVolumesOf({ volumes = [], desiredState }: VolumeSource["intent"]): readonly WantedVolume[] {
  return desiredState === "deleted" ? [] : volumes;
}

export function isWanted(intent: VolumeSource["intent"], disk: VolumeDisk): boolean {
  return isOwn(disk) || wantedVolumesOf(intent).some(({ id }) => id === disk.volume.id);
}

export function isOwn({ volume }: VmDisk): boolean {
  return (volume?.id ?? "") === "";
}

/** Messages name a disk so. */
export function describeVmDisk(disk: VmDisk): string {
  return `${isOwn(disk) ? "disk" : "volume"} ${disk.name}`;
}

/** This command shows the state of a disk. */
export function statusCommandOf(disk: VmDisk, vmName: string): string {
  return isOwn(disk) ? `blixard vm get ${vmName}` : `blixard volume get ${disk.name}`;
}

const byName = (left: VmDisk, right: VmDisk): number => (left.name < right.name ? -1 : 1);
const WAITING = { id: "", copies: 0, slot: 0, state: "waiting", sourceSetId: "", nextSetId: "", timeMs: 0 } as const;
/** Reports about own disks differ only in the ID of the attempt. */
const ownVolumeOf = ({ name }: VmDisk): DiskVolume => ({ ...WAITING, nextSetId: name });

/** A VM's first start creates its own disks, so they need not arrive. */
export function firstVolumesOf({ disks }: VmSpec): readonly VolumeDisk[] {
  return disks
    .map((disk, slot) => ({ ...disk, volume: { ...ownVolumeOf(disk), slot, state: "attached" as const } }))
    .toSorted(byName);
}

/** Returns the volumes that the VM has or waits for. Nodes exchange disks in this order. */
export function volumesOf({ intent, placement }: VolumeSource): readonly VolumeDisk[] {
  const disks = new Map<string, VolumeDisk>();
  const keyOf = (disk: VolumeDisk): string => disk.volume.id || describeVmDisk(disk);
  for (const disk of intent.spec.disks) disks.set(describeVmDisk(disk), { ...disk, volume: ownVolumeOf(disk) });
  for (const { id, copies, ...disk } of wantedVolumesOf(intent)) {
    disks.set(id, { ...disk, kind: "persistent", volume: { ...WAITING, id, copies } });
  }
  for (const disk of placement?.volumes ?? []) {
    const { volume } = disk;
    const key = keyOf(disk);
    const wanted = disks.get(key);
    const placed = isOwn(disk) && wanted !== undefined ? { ...wanted, volume } : disk;
    if (volume.state === "leaving" && wanted !== undefined) disks.set(key, withVolumeState(disk, "attached"));
    else if (hasArrived(disk)) disks.set(key, placed);
    // The path decides whether its file is formatted, so another path needs another attempt.
    else if (wanted !== undefined && isMountedAlike(wanted, disk)) disks.set(key, placed);
  }
  return [...disks.values()].toSorted(byName);
}

/**
 * Returns the settings with which the VM runs. Its volumes are among its disks, it has as many copies as they have, and it
 * starts only where their data is.
 */
export function effectiveSpecOf(vm: VolumeSource): VmSpec {
  const { spec } = vm.intent;
  const isUnfenced = vm.placement?.isUnfenced === true;
  if (spec.disks.length + spec.volumes.length === 0 && !vm.placement?.volumes.length && !isUnfenced) return spec;
  const disks = volumesOf(vm).filter((disk) => !isMissing(disk));
  const diskCopies = Math.max(spec.diskCopies, ...disks.map(({ volume }) => volume.copies));
  const needsData = isUnfenced || spec.volumes.length > 0 || vm.placement?.volumes.every(isOwn) === false;
  return { ...spec, disks, diskCopies, onNodeLoss: needsData ? "hold" : spec.onNodeLoss };
}

/** Only an effective spec has such disks. */
export function volumeDisksOf({ disks }: Pick<VmSpec, "disks">): readonly VolumeDisk[] {
  return disks.filter((disk): disk is VolumeDisk => disk.volume !== undefined);
}

/** Returns what a guest gets that starts now. */
export function guestSpecOf(spec: VmSpec): VmSpec {
  const disks = spec.disks.filter(({ volume }) => volume === undefined || volume.state === "attached");
  return disks.length === spec.disks.length ? spec : { ...spec, disks };
}

/** Returns the disks that a copy has. */
export function copiedDisksOf({ disks }: Pick<VmSpec, "disks">): readonly VmDisk[] {
  return disks.filter(hasArrived);
}

/** Returns the names of the disks that the VM's disk set can have. */
export function diskNamesOf(spec: Pick<VmSpec, "disks">): readonly string[] {
  return ["root", ...copiedDisksOf(spec).map(({ name }) => name)];
}

/** A guest must not start without this volume. */
export function findAwaitedVolume(spec: Pick<VmSpec, "disks">): VolumeDisk | undefined {
  return volumeDisksOf(spec).find((disk) => !hasArrived(disk));
}

/** Begins a new attempt, so that late reports of earlier ones have no effect. */
export function beginVolumeState(
  disk: VolumeDisk,
  state: "arriving" | "leaving" | "released",
  timeMs: number,
): VolumeDisk {
  const { isRecovered: _ofEarlierAttempt, ...volume } = disk.volume;
  const nextSetId = newDiskSetId(volume.id, volume.nextSetId, timeMs);
  return { ...disk, volume: { ...volume, state, nextSetId, timeMs } };
}

export function withVolumeState(disk: VolumeDisk, state: DiskVolume["state"]): VolumeDisk {
  return { ...disk, volume: { ...disk.volume, state } };
}

/** The node has done what the disk's state asks of it. */
export function doneReportOf({ sizeBytes, volume: { id, nextSetId, state } }: VolumeDisk): VolumeReport {
  return { id, nextSetId, state, sizeBytes, isDone: true, problem: "", isPassing: false };
}

/** Returns the node's report, unless that is about an earlier state of the disk. */
export function findVolumeReport(
  { volumes = [] }: Pick<VmStatus, "volumes">,
  { sizeBytes, volume }: VolumeDisk,
): VolumeReport | undefined {
  const report = volumes.find(({ id, nextSetId }) => id === volume.id && nextSetId === volume.nextSetId);
  return report?.state === volume.state && report.sizeBytes === sizeBytes ? report : undefined;
}

/** Returns a sentence for each disk whose report has a problem. */
export function diskProblemsOf(disks: readonly VolumeDisk[], volumes: VmStatus["volumes"]): readonly string[] {
  return disks.flatMap((disk) => {
    const problem = findVolumeReport({ volumes }, disk)?.problem;
    return problem ? `${describeVmDisk(disk)}: ${problem}` : [];
  });
}

/** Users see the problems of a VM's disks after the warnings of its machine. */
export function warningsOf(vm: Vm): readonly string[] {
  const { warnings: ofMachine = [], volumes, state, liveness } = vm.status;
  const ofCheck = state === "running" ? livenessWarningOf(liveness) : undefined;
  const warnings = ofCheck === undefined ? ofMachine : [ofCheck, ...ofMachine];
  const hasProblem = volumes?.some(({ problem }) => problem !== "");
  const reported = hasProblem ? [...warnings, ...diskProblemsOf(volumesOf(vm), volumes)] : warnings;
  const { release, pending } = vm.intent;
  if (release?.state !== "undone" || pending === undefined) return reported;
  return [`it has returned to its earlier settings, because the new ones failed: ${release.reason}`, ...reported];
}

/** The guest has exactly the volumes that its user wants. Only then can it be saved or moved. */
export function areVolumesSettled(vm: Vm): boolean {
  return volumesOf(vm).every((disk) => isSettled(vm, disk));
}

export function isSettled({ intent, status }: Vm, disk: VolumeDisk): boolean {
  return disk.volume.state === "attached" && isWanted(intent, disk) && findVolumeReport(status, disk)?.isDone === true;
}

export function isLeaving({ volume }: VmDisk): boolean {
  return volume?.state === "leaving" || volume?.state === "released";
}

export function isMissing({ volume }: VmDisk): boolean {
  return volume?.isMissing === true;
}

/** The VM's node looks for the volume again. */
export function withoutMissingMark(disk: VolumeDisk): VolumeDisk {
  const { isMissing: _ofOtherDisks, ...volume } = disk.volume;
  return { ...disk, volume };
}

/** The volume has been among the VM's disks, so it may also be in their copy and in older sets. */
export function hasArrived({ volume }: VmDisk): boolean {
  return volume?.state !== "waiting" && volume?.state !== "arriving";
}
