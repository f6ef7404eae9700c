/** Brings the sizes and snapshots of a copy's disks in line, before a guest's writes go there. */
import { BlixardError } from "#base/errors.ts";
import type { SnapshotRecord } from "../rules/vm-snapshot.ts";
import type { VolumeDisk } from "../rules/vm-volumes.ts";
import { type CopiedDisk, type CopySession, incomingName } from "./copy-session.ts";
import type { SourceDisk } from "../ports.ts";
import { sendDifferences, withoutLock } from "./compare-disks.ts";

interface CatchUp {
  readonly session: CopySession;
  readonly record: SnapshotRecord;
  /** The snapshots of the copy may be damaged. */
  readonly isRepair?: boolean;
}

/** The work grows with the data on the disks. */
export const SNAPSHOT_TIMEOUT_MS = 10 * 60_000;

/** @param copied is what the other host has */
export async function sendSnapshots(
  catchUp: CatchUp,
  disks: readonly SourceDisk[],
  copied: readonly CopiedDisk[],
): Promise<void> {
  const lacking = copied.find(({ name }) => !disks.some((disk) => disk.name === name));
  if (lacking !== undefined) throw otherDisks(lacking.name);
  for (const disk of disks) {
    const there = copied.find(({ name }) => name === disk.name);
    await sendSnapshotsOf(catchUp, disk, there);
  }
  await sendRecord(catchUp.session, catchUp.record);
}

/** Gives a complete copy the file of a volume that arrives. After an interruption, only the rest is sent. */
export async function sendVolume(catchUp: CatchUp, { name, volume }: VolumeDisk, staged: SourceDisk): Promise<void> {
  const { session } = catchUp;
  const arriving = { disk: name, attempt: volume.nextSetId };
  const { disks } = await session.ask({ kind: "expect", ...arriving, sizeBytes: staged.sizeBytes });
  await sendSnapshotsOf(catchUp, staged, disks?.[0]);
  await sendUnchanging(session, staged, incomingName(name));
  await session.ask({ kind: "stage", ...arriving });
}

/**
 * A snapshot can only be taken of a disk's present content. So for each one that the copy lacks, the copy gets that content
 * first. A tag is never used again, so a snapshot with the same tag has the same content.
 */
async function sendSnapshotsOf(catchUp: CatchUp, disk: SourceDisk, there: CopiedDisk | undefined): Promise<void> {
  if (there === undefined) throw otherDisks(disk.name);
  const { session, record, isRepair = false } = catchUp;
  const { sizeBytes } = disk;
  const { name } = there;
  const slow = { timeoutMs: SNAPSHOT_TIMEOUT_MS };
  const wanted = record.snapshots.map(({ tag }) => tag).filter((tag) => disk.tags.includes(tag));
  const kept = there.tags.filter((tag) => !isRepair && wanted.includes(tag));
  for (const tag of there.tags.filter((each) => !kept.includes(each))) {
    await session.ask({ kind: "snapshot", action: "discard", tag, disks: [name] }, slow);
  }
  if (there.sizeBytes !== sizeBytes) await session.ask({ kind: "resize", disk: name, sizeBytes }, slow);
  for (const tag of wanted.filter((each) => !kept.includes(each))) {
    await sendUnchanging(session, disk, name, tag);
    await session.ask({ kind: "snapshot", action: "take", tag, disks: [name] }, slow);
  }
}

/** Makes the copy's disk with this name equal to a snapshot, or to a disk that no guest has. */
async function sendUnchanging(session: CopySession, disk: SourceDisk, name: string, tag?: string): Promise<void> {
  using source = await disk.open(tag);
  await sendDifferences({ name, source, session, whileLocked: withoutLock });
}

export async function sendRecord(session: CopySession, record: SnapshotRecord, timeoutMs?: number): Promise<void> {
  await session.ask({ kind: "record" }, { data: Buffer.from(JSON.stringify(record)), timeoutMs });
}

/** The VM would start there with an empty disk, or without one. */
function otherDisks(name: string): BlixardError {
  return new BlixardError("DISK_MISSING", `only one of the two nodes has disk ${name}`);
}
