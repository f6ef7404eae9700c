/** The record of snapshots that a copy keeps, with real disk files. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noSnapshots, type SnapshotRecord, withDiskTags } from "#disks/rules/vm-snapshot.ts";
import { sendRecord } from "#disks/protocol/catch-up.ts";
import { openCopySession } from "#disks/protocol/copy-session.ts";
import { readSnapshotRecord } from "#disks/qemu/snapshot-record.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createCopyScene } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";

const SIZE_BYTES = 2 ** 20;

test("a copy lists a disk in a snapshot as long as its file has it, although the VM's node misses it", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [, host] = scene.hosts;
  await host.keep(2);
  using session = openCopySession(host.route, createSystemClock({ keepsAlive: true }), never);
  const tag = "blixard-1-1";
  const snapshot = { name: "before", tag, timeMs: 1, disks: ["data"], guest: "stopped" } as const;
  const record: SnapshotRecord = { ...noSnapshots, snapshots: [snapshot] };
  const listedDisks = async () => (await readSnapshotRecord(host.files.directory)).snapshots[0]?.disks;
  await session.ask({ kind: "snapshot", action: "take", tag, disks: ["data"] });
  await sendRecord(session, record);

  // The server of the disk holds a lock on its file.
  await session.ask({ kind: "ticket", disk: "data", sizeBytes: 0 });
  await sendRecord(session, withDiskTags(record, "data", []));
  assert.deepEqual(await listedDisks(), ["data"]);

  await session.ask({ kind: "snapshot", action: "discard", tag, disks: ["data"] });
  await sendRecord(session, withDiskTags(record, "data", []));
  assert.deepEqual(await listedDisks(), []);
});
