/**
 * Changes the snapshots of a VM, for every kind of hypervisor. `disks/rules/vm-snapshot.ts` has the record and the order of
 * the steps. After a crash at any moment, `finishSnapshots` does the rest.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import {
  findDoneChange,
  forgetTag,
  type KeptSnapshot,
  keepSnapshot,
  planDeletion,
  planRestore,
  planSnapshot,
  type SnapshotChange,
  type SnapshotGuest,
  type SnapshotRecord,
  type VmSnapshot,
} from "../rules/vm-snapshot.ts";
import { succeeds } from "#base/waiting.ts";

type DisksState = "running" | "suspended" | "stopped";

export interface SnapshotDisks {
  readRecord(): Promise<SnapshotRecord>;
  /** The record is durable when this resolves. */
  writeRecord(record: SnapshotRecord): Promise<void>;
  /** Returns whether a guest uses the disks, or continues with them later. */
  readState(): Promise<DisksState>;
  /** Names of the disks that exist. */
  list(): Promise<readonly string[]>;
  /** All disks as they are at one moment. If this fails, some may have it. */
  take(tag: string): Promise<SnapshotGuest>;
  /** Checks a stopped VM. Somebody may have replaced, overwritten or deleted the file of the disk. */
  contains(disk: string, tag: string): Promise<boolean>;
  /** Repeating it has no further effect. */
  restore(tag: string, disks: readonly string[]): Promise<void>;
  /** Returns whether the snapshot is gone from all disks. Some, or all, may never have had it. */
  discard(tag: string): Promise<boolean>;
}

/** @throws BlixardError as `Runtime.changeSnapshots` */
export async function changeSnapshots(
  disks: SnapshotDisks,
  change: SnapshotChange,
  clock: Pick<Clock, "now">,
): Promise<VmSnapshot> {
  const record = await finishSnapshots(disks);
  const earlier = findDoneChange(record, change);
  if (earlier !== undefined) return earlier;
  requireState(change.kind, await disks.readState());
  if (change.kind === "create") return createSnapshot(disks, record, change, clock);
  const plan = change.kind === "restore" ? planRestore : planDeletion;
  const planned = plan(record, change, clock.now());
  if (planned.restoring !== undefined) await requireContent(disks, planned.restoring);
  await disks.writeRecord(planned);
  await finishSnapshots(disks);
  return findDoneChange(planned, change) ?? Promise.reject(new Error("the change is recorded"));
}

function requireState(kind: SnapshotChange["kind"], state: DisksState): void {
  if (state === "suspended" && kind !== "delete") {
    throw new BlixardError("VM_STATE_CONFLICT", "the VM is suspended, and its memory belongs to its current disks", {
      field: "vm",
      hint: "Continue it with `blixard vm resume VM --wait`. To restore a snapshot, stop it then.",
    });
  }
  if (state === "running" && kind === "restore") {
    throw new BlixardError("VM_STATE_CONFLICT", "the VM must be stopped before a snapshot is restored", {
      field: "vm",
      hint: "Stop it first: `blixard vm stop VM --wait`.",
    });
  }
}

/** Otherwise, the other disks would go back, and the VM could never start. @throws BlixardError SNAPSHOT_NOT_FOUND */
async function requireContent(disks: SnapshotDisks, { name, tag, disks: names }: KeptSnapshot): Promise<void> {
  for (const disk of names) {
    if (await disks.contains(disk, tag)) continue;
    throw new BlixardError(
      "SNAPSHOT_NOT_FOUND",
      `disk ${disk} has no snapshot ${name} any more: its file was replaced`,
      {
        field: "name",
        hint: "The VM keeps its current disks. Delete the snapshot: `blixard vm snapshot delete VM NAME`.",
      },
    );
  }
}

/** Completes what a crash has interrupted. A complete copy must follow these changes, or end. */
export async function finishSnapshots(disks: SnapshotDisks): Promise<SnapshotRecord> {
  let record = await disks.readRecord();
  const { restoring } = record;
  if (restoring !== undefined) {
    await disks.restore(restoring.tag, restoring.disks);
    record = { ...record, restoring: undefined };
    await disks.writeRecord(record);
  }
  for (const tag of record.discarded) {
    // It only takes space, so it may stay until the next attempt.
    if (!(await disks.discard(tag))) continue;
    record = forgetTag(record, tag);
    await disks.writeRecord(record);
  }
  return record;
}

/** Brings the disks of an interrupted restore to one moment. The record still asks for it, because the copy may lack it. */
export async function continueRestore(disks: SnapshotDisks): Promise<void> {
  const { restoring } = await disks.readRecord();
  if (restoring !== undefined) await disks.restore(restoring.tag, restoring.disks);
}

/** Completes an interrupted restore for a disk that leaves the VM. Damage to another disk must not keep it there. */
export async function finishRestoreOf(disks: SnapshotDisks, name: string): Promise<void> {
  const record = await disks.readRecord();
  const { restoring } = record;
  if (restoring?.disks.includes(name) !== true) return;
  // A file that has lost the snapshot can never go back, and the VM cannot start until it has left.
  if (await disks.contains(name, restoring.tag)) await disks.restore(restoring.tag, [name]);
  const others = restoring.disks.filter((disk) => disk !== name);
  await disks.writeRecord({ ...record, restoring: { ...restoring, disks: others } });
}

async function createSnapshot(
  disks: SnapshotDisks,
  before: SnapshotRecord,
  change: SnapshotChange,
  clock: Pick<Clock, "now">,
): Promise<VmSnapshot> {
  const names = await disks.list();
  if (names.length === 0) {
    throw new BlixardError("SNAPSHOT_UNSUPPORTED", "the VM has no disks on its node", {
      field: "vm",
      hint: "Its disks are created when it starts for the first time. If its image has no disk, add one with `--disk`.",
    });
  }
  const timeMs = clock.now();
  const { record, tag } = planSnapshot(before, { name: change.name, timeMs });
  await disks.writeRecord(record);
  try {
    const snapshot = { name: change.name, timeMs, disks: names, guest: await disks.take(tag) };
    await disks.writeRecord(keepSnapshot(record, { ...snapshot, tag }, change));
    return snapshot;
  } catch (error) {
    // If this fails, too, the next change or start does it.
    await succeeds(finishSnapshots(disks));
    throw error;
  }
}
