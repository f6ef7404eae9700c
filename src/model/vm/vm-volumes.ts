/**
 * The data of a volume is in exactly one of two places, and the store says in which. Pure.
 *
 * - Attached, it is one of the persistent disks in a VM's spec. So the VM's placement, fencing, copies, snapshots and
 *   older disks apply to it, and only one guest can write to it.
 * - Detached, it is a file that never changes, named by a version, on one or more nodes. Any of them is as good as another.
 *
 * The state of the disk in the VM's spec leads from one place to the other:
 *
 *   user: attach ─► waiting ⇄ arriving ───────────► attached ⇄ leaving ──────────► released ───────────► gone
 *                     leader: the VM's   node: the file      user:     node: no guest       leader: the file has
 *                     node has the file  is with its disks   detach    has it any more      its copies
 *
 * Both steps of the node are transactions over the VM, its placement and the volume. A guest gets the disk only after the
 * first, and the file counts as a version only after the second. A disk that has not arrived is dropped at once.
 *
 * Nothing is deleted before its successor exists. The files of a version stay until the VM's disks have their copy, and the
 * VM keeps a released disk, and with it its copy and older disks, until the new version has its files. So if a node is
 * destroyed in between, a user can go back to the older disks, or to the earlier version.
 */
import type { OlderDisks } from "./vm-placement.ts";
import type { VmSettings, VmSpec, VmStatus } from "./vm.ts";
import type { DiskVolume, VmDisk } from "./vm-disk.ts";

export type VolumeDisk = VmDisk & { readonly volume: DiskVolume };

/** Identifies the content of a detached volume. */
export interface VolumeVersion {
  readonly volumeId: string;
  readonly version: number;
}

/** What a node reports. For a VM, `version` is `timeMs` of the disk's volume. */
export type VolumeChange = VolumeVersion &
  (
    | { readonly kind: "taken" | "unplugged"; readonly vmId: string; readonly epoch: number }
    | { readonly kind: "stored" | "absent" }
  );
export const volumeChangeKinds = ["taken", "unplugged", "stored", "absent"] as const;

export function volumeDisksOf({ disks }: Pick<VmSpec, "disks">): readonly VolumeDisk[] {
  return disks.filter((disk): disk is VolumeDisk => disk.volume !== undefined);
}

/** Those that end with the VM. */
export function ownDisksOf({ disks }: Pick<VmSpec, "disks">): readonly VmDisk[] {
  return disks.filter(({ volume }) => volume === undefined);
}

/** What a guest gets that starts now. */
export function guestSpecOf(spec: VmSpec): VmSpec {
  const disks = spec.disks.filter(({ volume }) => volume === undefined || volume.state === "attached");
  return disks.length === spec.disks.length ? spec : { ...spec, disks };
}

/** A guest must not start without it. */
export function findAwaitedVolume(spec: Pick<VmSpec, "disks">): VolumeDisk | undefined {
  return volumeDisksOf(spec).find(({ volume }) => volume.state === "waiting" || volume.state === "arriving");
}

/** The disk in its next state, as a new attempt. */
export function beginVolumeState(disk: VolumeDisk, state: "arriving" | "leaving", timeMs: number): VolumeDisk {
  const { volume } = disk;
  // It also grows if clocks differ.
  const later = Math.max(Math.ceil(timeMs), volume.timeMs + 1, volume.version + 1);
  return { ...disk, volume: { ...volume, state, timeMs: later } };
}

export function withVolumeState(disk: VolumeDisk, state: DiskVolume["state"]): VolumeDisk {
  return { ...disk, volume: { ...disk.volume, state } };
}

/** Changes whenever a node has something to do about the volumes. Empty without volumes. */
export function volumesKeyOf(spec: Pick<VmSpec, "disks">): string {
  return volumeDisksOf(spec)
    .map(({ name, sizeBytes, volume }) => [name, sizeBytes, volume.state, volume.timeMs].join(":"))
    .join(" ");
}

/** The node has done everything that the states of the volumes ask of it. */
export function hasFollowedVolumes(spec: Pick<VmSpec, "disks">, status: Pick<VmStatus, "volumesKey">): boolean {
  return (status.volumesKey ?? "") === volumesKeyOf(spec);
}

/** The guest has exactly the disks of the spec. Only then can they be copied, or the guest be saved or moved. */
export function areVolumesSettled(spec: Pick<VmSpec, "disks">, status: Pick<VmStatus, "volumesKey">): boolean {
  const disks = volumeDisksOf(spec);
  // The VM gives a volume up as soon as the node has stored its file. The node's status may say so only later.
  const kept = status.volumesKey?.split(" ").filter((word) => disks.some(({ name }) => word.startsWith(`${name}:`)));
  const isAttached = disks.every(({ volume }) => volume.state === "attached");
  return isAttached && hasFollowedVolumes(spec, { volumesKey: kept?.join(" ") });
}

/** The settings as the user has given them. */
export function withoutVolumeDisks<T extends VmSettings>(settings: T): T {
  const { spec, beforeVolumes } = settings;
  const disks = ownDisksOf(spec);
  if (beforeVolumes === undefined && disks.length === spec.disks.length) return settings;
  return { ...settings, spec: { ...spec, ...beforeVolumes, disks }, beforeVolumes: undefined };
}

/**
 * The settings with which the VM runs. It has as many copies as its volumes, and starts only where their data is.
 * @param mustHold its guest is not fenced, so the VM may not start elsewhere even without volumes
 */
export function withVolumeDisks<T extends VmSettings>(
  settings: T,
  volumes: readonly VolumeDisk[],
  mustHold: boolean,
): T {
  const own = withoutVolumeDisks(settings);
  const { spec } = own;
  const onNodeLoss = volumes.length > 0 || mustHold ? "hold" : spec.onNodeLoss;
  if (volumes.length === 0 && onNodeLoss === spec.onNodeLoss) return own;
  // Nodes exchange disks in this order.
  const disks = [...spec.disks, ...volumes.toSorted((left, right) => (left.name < right.name ? -1 : 1))];
  const diskCopies = Math.max(spec.diskCopies, ...volumes.map(({ volume }) => volume.copies));
  const beforeVolumes = { diskCopies: spec.diskCopies, onNodeLoss: spec.onNodeLoss };
  return { ...own, spec: { ...spec, disks, diskCopies, onNodeLoss }, beforeVolumes };
}

/** Begins the VM's warning about a disk. */
export function diskWarningPrefix({ name, volume }: VmDisk): string {
  return `${volume === undefined ? "disk" : "volume"} ${name}: `;
}

/** Follows that prefix, before the reason. */
export function diskProblemOf(disk: VmDisk): string {
  return `it cannot be ${isLeaving(disk) ? "detached" : "attached"}`;
}

export function isLeaving({ volume }: VmDisk): boolean {
  return volume?.state === "leaving" || volume?.state === "released";
}

/** Whether the volume has been among the VM's disks, and so may be in their copy and in older disks. */
export function hasArrived({ volume }: VolumeDisk): boolean {
  return volume.state !== "waiting" && volume.state !== "arriving";
}

/** Whether these older disks are from before the VM took the volume. A file with its name there has other data. */
export function isLackedBy({ volume }: VolumeDisk, { epoch }: Pick<OlderDisks, "epoch">): boolean {
  return volume.lackingEpochs?.includes(epoch) === true;
}
