/**
 * The snapshots of a VM, as its node records them beside the disks. Pure.
 *
 * The record changes before the disks do. What it says about unfinished work is enough to finish it after a crash:
 *
 *   create: discarded + tag ─► the disks take the snapshot ─► snapshots + tag, discarded − tag
 *   restore: restoring = tag ─► each disk goes back ─► restoring = none
 *   delete: snapshots − tag, discarded + tag ─► the disks forget it ─► discarded − tag
 *
 * A snapshot is inside the files of its disks. If one of them leaves the VM, the snapshot keeps the others.
 *
 * People take a snapshot before they change an image, so it must not forbid that change. Keeping the old root disk
 * would mean copying and moving a disk that no guest has, and keeping its image. So the snapshot loses that disk, and
 * names the image. Its part in a detached volume stays until another VM gets the volume, so a detach by mistake loses
 * nothing.
 */
import { BlixardError } from "#base/errors.ts";
import { describeVmDisk, isLeaving, statusCommandOf, type VolumeDisk } from "./vm-volumes.ts";
import type { SnapshotEvent, VmIntent } from "#model/vm/vm.ts";

/** All disks of a VM at one moment. */
export interface VmSnapshot {
  readonly name: string;
  readonly timeMs: number;
  /** Names of the disks, "root" for the copy of the image's disk. */
  readonly disks: readonly string[];
  /** It had these, too, but their files have left the VM: a volume was detached, or the root disk replaced. */
  readonly missingDisks?: readonly string[] | undefined;
  /** Name of the image that the VM had then, if its root disk has been replaced since. */
  readonly image?: string | undefined;
  readonly guest: SnapshotGuest;
}

/** The guest was in one of these states at the snapshot. `frozen` means that its file systems were complete on disk. */
export const snapshotGuests = ["stopped", "running", "frozen"] as const;
export type SnapshotGuest = (typeof snapshotGuests)[number];

export const snapshotChangeKinds = ["create", "restore", "delete"] as const;

export interface SnapshotChange {
  readonly kind: (typeof snapshotChangeKinds)[number];
  readonly name: string;
  /** The same change with the same ID happens once. */
  readonly operationId: string;
}

export interface SnapshotRecord {
  /** The oldest comes first. */
  readonly snapshots: readonly KeptSnapshot[];
  /** Tags that the disks may still have, but need not. */
  readonly discarded: readonly string[];
  /** This snapshot is being restored. The VM must not start until all its disks are restored. */
  readonly restoring: KeptSnapshot | undefined;
  readonly tagCount: number;
  /** The oldest comes first. */
  readonly changes: readonly DoneChange[];
}

export interface KeptSnapshot extends VmSnapshot {
  /** Its name in the files of the disks, which is never used again. */
  readonly tag: string;
}

interface DoneChange extends SnapshotChange {
  readonly timeMs: number;
  readonly answer: VmSnapshot;
}

export const noSnapshots: SnapshotRecord = {
  snapshots: [],
  discarded: [],
  restoring: undefined,
  tagCount: 0,
  changes: [],
};

export const MAXIMUM_SNAPSHOTS = 32;
const TAG_PREFIX = "blixard-";
/** Only their number limits the changes that are remembered, because a wrong clock must not let a restore happen twice. */
const MAXIMUM_CHANGES = 1000;

/** Each is in every report of the VM's status. */
const REPORTED_EVENTS = 8;

/** Returns the last changes, oldest first. The last restore is always among them, because it has changed the data. */
export function eventsOf({ changes }: SnapshotRecord): readonly SnapshotEvent[] {
  const lastRestore = changes.findLast(({ kind }) => kind === "restore");
  return changes
    .filter((change, index) => change === lastRestore || index >= changes.length - REPORTED_EVENTS)
    .map(({ kind, name, timeMs }) => ({ kind, name, timeMs }));
}

/** The first answer to a repeated request. @throws BlixardError OPERATION_ID_REUSED */
export function findDoneChange(record: SnapshotRecord, change: SnapshotChange): VmSnapshot | undefined {
  const done = record.changes.find(({ operationId }) => operationId === change.operationId);
  if (done === undefined) return undefined;
  if (done.kind === change.kind && done.name === change.name) return done.answer;
  throw new BlixardError(
    "OPERATION_ID_REUSED",
    `operation id ${change.operationId} was already used to ${done.kind} snapshot ${done.name}`,
    { field: "operationId", hint: "Use a new operation id for every new request." },
  );
}

/** Reserves the tag of a new snapshot. @throws BlixardError SNAPSHOT_NAME_TAKEN, VM_STATE_CONFLICT */
export function planSnapshot(
  record: SnapshotRecord,
  { name, timeMs }: Pick<VmSnapshot, "name" | "timeMs">,
): { record: SnapshotRecord; tag: string } {
  if (record.snapshots.some((snapshot) => snapshot.name === name)) {
    throw new BlixardError("SNAPSHOT_NAME_TAKEN", `the VM has a snapshot named ${name} already`, {
      field: "name",
      hint: "Choose another name, or delete that snapshot first.",
    });
  }
  if (record.snapshots.length >= MAXIMUM_SNAPSHOTS) {
    throw new BlixardError("VM_STATE_CONFLICT", `the VM has ${MAXIMUM_SNAPSHOTS} snapshots, which is the maximum`, {
      field: "vm",
      hint: "Delete one that you no longer need: `blixard vm snapshot delete VM NAME`.",
    });
  }
  const tagCount = record.tagCount + 1;
  // The number alone would not be enough: the record may have been deleted, or be older than the disks.
  const tag = `${TAG_PREFIX}${tagCount}-${timeMs}`;
  return { record: { ...record, tagCount, discarded: [...record.discarded, tag] }, tag };
}

export function isSnapshotTag(tag: string): boolean {
  return tag.startsWith(TAG_PREFIX);
}

/** The disks have the snapshot. */
export function keepSnapshot(record: SnapshotRecord, snapshot: KeptSnapshot, change: SnapshotChange): SnapshotRecord {
  const kept = { ...record, snapshots: [...record.snapshots, snapshot] };
  return withDoneChange(forgetTag(kept, snapshot.tag), change, snapshot, snapshot.timeMs);
}

/** @throws BlixardError SNAPSHOT_NOT_FOUND */
export function planRestore(record: SnapshotRecord, change: SnapshotChange, timeMs: number): SnapshotRecord {
  const restoring = findSnapshot(record, change.name);
  if (restoring.disks.length === 0) {
    const { name, missingDisks = [] } = restoring;
    const message = `the VM has none of the disks of snapshot ${name} any more: ${missingDisks.join(", ")}`;
    const hint = "If one is a volume, attach it again and start the VM once. Otherwise, delete the snapshot.";
    throw new BlixardError("SNAPSHOT_NOT_FOUND", message, { field: "name", hint });
  }
  return withDoneChange({ ...record, restoring }, change, restoring, timeMs);
}

/** @throws BlixardError SNAPSHOT_NOT_FOUND */
export function planDeletion(record: SnapshotRecord, change: SnapshotChange, timeMs: number): SnapshotRecord {
  const deleted = findSnapshot(record, change.name);
  const snapshots = record.snapshots.filter((snapshot) => snapshot !== deleted);
  const next = { ...record, snapshots, discarded: [...record.discarded, deleted.tag] };
  return withDoneChange(next, change, deleted, timeMs);
}

/** The disk has another file now, with these snapshots in it. Without tags, that also holds for a disk that has left. */
export function withDiskTags(record: SnapshotRecord, disk: string, tags: readonly string[]): SnapshotRecord {
  const without = (names: readonly string[]) => names.filter((name) => name !== disk);
  const snapshots = record.snapshots.map((snapshot) => {
    const { disks, missingDisks = [], tag } = snapshot;
    if (!tags.includes(tag)) {
      return disks.includes(disk)
        ? { ...snapshot, disks: without(disks), missingDisks: [...missingDisks, disk] }
        : snapshot;
    }
    if (!missingDisks.includes(disk)) return snapshot;
    const returned = { ...snapshot, missingDisks: without(missingDisks) };
    return disk === "root"
      ? { ...returned, disks: [disk, ...disks], image: undefined }
      : { ...returned, disks: [...disks, disk] };
  });
  const { restoring } = record;
  if (restoring === undefined || tags.includes(restoring.tag)) return { ...record, snapshots };
  // Otherwise, the restore could never finish, and the VM could never start.
  return { ...record, snapshots, restoring: { ...restoring, disks: without(restoring.disks) } };
}

/**
 * A copy can make a returning volume one of its disks before the VM's node does. That node's record then misses a part of a
 * snapshot which the copy has. For the disks that this returns, the copy's files say which record is right.
 */
export function findDisputedDisks(own: SnapshotRecord, received: SnapshotRecord): ReadonlySet<string> {
  const has = (tag: string, disk: string) =>
    own.snapshots.some((each) => each.tag === tag && each.disks.includes(disk));
  return new Set(
    received.snapshots.flatMap(({ tag, missingDisks = [] }) => missingDisks.filter((disk) => has(tag, disk))),
  );
}

/** @param image from which the root disk that leaves was made */
export function withoutRoot(record: SnapshotRecord, image: string): SnapshotRecord {
  const snapshots = record.snapshots.map((each) => (each.disks.includes("root") ? { ...each, image } : each));
  return withDiskTags({ ...record, snapshots }, "root", []);
}

/** No disk has it any more. */
export function forgetTag(record: SnapshotRecord, tag: string): SnapshotRecord {
  return { ...record, discarded: record.discarded.filter((other) => other !== tag) };
}

function findSnapshot({ snapshots }: SnapshotRecord, name: string): KeptSnapshot {
  const found = snapshots.find((snapshot) => snapshot.name === name);
  if (found !== undefined) return found;
  throw new BlixardError("SNAPSHOT_NOT_FOUND", `the VM has no snapshot named ${name}`, {
    field: "name",
    hint: "`blixard vm snapshot list VM` shows its snapshots.",
  });
}

function withDoneChange(
  record: SnapshotRecord,
  change: SnapshotChange,
  { tag: _tag, ...answer }: KeptSnapshot,
  timeMs: number,
): SnapshotRecord {
  const { kind, operationId } = change;
  const done = { kind, name: answer.name, operationId, timeMs, answer };
  return { ...record, changes: [...record.changes, done].slice(-MAXIMUM_CHANGES) };
}

/**
 * A snapshot or a restore would leave out a volume that arrives, so the disks would not show one moment. A volume that
 * leaves would be missing from the snapshot afterwards.
 * @throws BlixardError VM_STATE_CONFLICT
 */
export function requireSteadyVolumes(
  vm: Pick<VmIntent, "name" | "desiredState"> & { readonly disks: readonly VolumeDisk[] },
): void {
  const changing = vm.disks.find(({ volume }) => volume.state !== "attached" && volume.state !== "released");
  if (changing === undefined) return;
  const problem = isLeaving(changing) ? "is being detached from" : "is not yet among the disks of";
  throw new BlixardError("VM_STATE_CONFLICT", `${describeVmDisk(changing)} ${problem} VM ${vm.name}`, {
    field: "vm",
    hint:
      vm.desiredState === "stopped" && !isLeaving(changing)
        ? `Start the VM once: \`blixard vm start ${vm.name}\`.`
        : `Try again later. \`${statusCommandOf(changing, vm.name)}\` says what it waits for.`,
  });
}
