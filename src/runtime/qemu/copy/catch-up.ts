/** Brings a copy's snapshots and sizes in line with the disks of a guest, before the guest's writes go there. */
import { BlixardError } from "#base/errors.ts";
import type { SnapshotRecord } from "#model/vm/vm-snapshot.ts";
import type { VmFiles } from "../disks/confined-qemu-img.ts";
import { sendDifferences, withoutLock } from "./compare-disks.ts";
import type { CopySession, SessionAnswer } from "./copy-session.ts";
import { openSnapshot, type ServedDisk } from "./disk-server.ts";

export interface SourceDisk extends ServedDisk {
  readonly sizeBytes: number;
  /** Of the snapshots in its file. */
  readonly tags: readonly string[];
}

export interface CatchUp {
  readonly files: VmFiles;
  readonly session: CopySession;
  readonly disks: readonly SourceDisk[];
  /** What the other host has. */
  readonly copied: NonNullable<SessionAnswer["disks"]>;
  readonly record: SnapshotRecord;
  /** Its snapshots may be damaged. */
  readonly isRepair: boolean;
}

/** The work grows with the data on the disks. */
export const SNAPSHOT_TIMEOUT_MS = 10 * 60_000;

/**
 * A snapshot can only be taken of a disk's present content. So for each one that the copy lacks, the copy gets that content
 * first. A tag is never used again, so a snapshot with the same tag has the same content.
 */
export async function sendSnapshots({ files, session, disks, copied, record, isRepair }: CatchUp): Promise<void> {
  const slow = { timeoutMs: SNAPSHOT_TIMEOUT_MS };
  const lacking = copied.find(({ name }) => !disks.some((disk) => disk.name === name));
  if (lacking !== undefined) throw otherDisks(lacking.name);
  for (const disk of disks) {
    const { name, sizeBytes } = disk;
    const there = copied.find((each) => each.name === name);
    if (there === undefined) throw otherDisks(name);
    const wanted = record.snapshots.map(({ tag }) => tag).filter((tag) => disk.tags.includes(tag));
    const kept = there.tags.filter((tag) => !isRepair && wanted.includes(tag));
    for (const tag of there.tags.filter((each) => !kept.includes(each))) {
      await session.ask({ kind: "snapshot", action: "discard", tag, disks: [name] }, slow);
    }
    if (there.sizeBytes !== sizeBytes) await session.ask({ kind: "resize", disk: name, sizeBytes }, slow);
    for (const tag of wanted.filter((each) => !kept.includes(each))) {
      using source = await openSnapshot(files, disk, tag);
      await sendDifferences({ name, source, session, whileLocked: withoutLock });
      await session.ask({ kind: "snapshot", action: "take", tag, disks: [name] }, slow);
    }
  }
  await sendRecord(session, record);
}

export async function sendRecord(session: CopySession, record: SnapshotRecord, timeoutMs?: number): Promise<void> {
  await session.ask({ kind: "record" }, { data: Buffer.from(JSON.stringify(record)), timeoutMs });
}

/** The VM would start there with an empty disk, or without one. */
function otherDisks(name: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `only one of the two nodes has disk ${name}`);
}
