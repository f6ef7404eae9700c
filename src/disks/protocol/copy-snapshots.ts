/**
 * Makes each change of a VM's snapshots on the complete copy of its disks, too. The copy always lists all snapshots that this
 * host lists, and has them: it hears first of a new one, and last of a deleted one.
 */
import type { Clock } from "#base/clock.ts";
import { succeeds } from "#base/waiting.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { SenderFiles } from "../ports.ts";
import type { SnapshotChange, VmSnapshot } from "../rules/vm-snapshot.ts";
import { sendRecord, SNAPSHOT_TIMEOUT_MS } from "./catch-up.ts";
import { changeSnapshots, type SnapshotDisks } from "./change-snapshots.ts";
import { type CopySession, openCopySession } from "./copy-session.ts";
import { changeAtRest } from "./sender-state.ts";

/** A copy needs these steps while its guest runs. */
export interface RunningCopy {
  /** Halts the guest for `work`, during which its disks have no jobs. */
  whileDetached(work: () => Promise<void>): Promise<void>;
}

/** @param here changes the disks of the guest */
export type AroundSnapshot = (here: () => Promise<void>, action: "take" | "discard", tag: string) => Promise<void>;

/** The guest is halted meanwhile. */
const HALTED_TIMEOUT_MS = 20_000;

interface SnapshotHost {
  /** Returns the disks here. It is called before the first wait, so it finds the guest that `running` describes. */
  readonly open: (around?: AroundSnapshot) => SnapshotDisks;
  /** Undefined: no guest runs. */
  readonly running: RunningCopy | undefined;
  readonly files: SenderFiles;
  readonly clock: Clock;
}

/** Implements `Runtime.changeSnapshots`. */
export async function changeSnapshotsWithCopy(
  host: SnapshotHost,
  change: SnapshotChange,
  copy: CopyRoute | undefined,
): Promise<VmSnapshot> {
  const { open, files, clock } = host;
  if (copy === undefined) return changeSnapshots(open(), change, clock);
  using session = openCopySession(copy, clock, new AbortController().signal);
  const disks = await withCopiedSnapshots(host, session);
  return await changeAtRest(files, () => changeSnapshots(disks, change, clock));
}

/** @throws BlixardError NODE_UNREACHABLE, also from the result, if the copy cannot follow */
async function withCopiedSnapshots({ open, running }: SnapshotHost, session: CopySession): Promise<SnapshotDisks> {
  const plain = open();
  const timeoutMs = running === undefined ? SNAPSHOT_TIMEOUT_MS : HALTED_TIMEOUT_MS;
  const there = async (action: "take" | "restore" | "discard", tag: string, disks?: readonly string[]) => {
    await session.ask({ kind: "snapshot", action, tag, disks: [...(disks ?? (await plain.list()))] }, { timeoutMs });
  };
  const atRest: Pick<SnapshotDisks, "take" | "discard"> = {
    take: async (tag) => (await there("take", tag), plain.take(tag)),
    discard: async (tag) => (await succeeds(there("discard", tag))) && plain.discard(tag),
  };
  // Both must get the snapshot without a write of the guest in between.
  const { take, discard } =
    running === undefined
      ? atRest
      : open((here, action, tag) => running.whileDetached(() => there(action, tag).then(here)));
  // The copy may still list a snapshot whose creation or deletion was interrupted.
  await sendRecord(session, await plain.readRecord());
  return {
    ...plain,
    take,
    discard,
    async writeRecord(record) {
      const isShorter = record.snapshots.length < (await plain.readRecord()).snapshots.length;
      if (!isShorter) await sendRecord(session, record);
      await plain.writeRecord(record);
      if (isShorter) await sendRecord(session, record);
    },
    async restore(tag, disks) {
      await plain.restore(tag, disks);
      const present = await Promise.all(disks.map((disk) => plain.contains(disk, tag)));
      await there(
        "restore",
        tag,
        disks.filter((_, index) => present[index]),
      );
    },
  };
}
