/** The record of snapshots that a copy keeps, and its limits, with real disk files. */
import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import { test } from "node:test";
import { noSnapshots, type SnapshotRecord, withDiskTags } from "#disks/rules/vm-snapshot.ts";
import { sendRecord } from "#disks/protocol/catch-up.ts";
import { openCopySession, type SessionRequest } from "#disks/protocol/copy-session.ts";
import { readSnapshotRecord } from "#disks/qemu/snapshot-record.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createCopyScene } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";
import { causeChain } from "#base/errors.ts";
import { inspectDisk } from "#disks/qemu/confined-qemu-img.ts";
import { pathOfDisk } from "#disks/qemu/volume-files.ts";
import { maximumFileBytes } from "#disks/rules/copy-limits.ts";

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

test("a copy takes no more snapshots and no more space than its limits allow", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [, host, other] = scene.hosts;
  const clock = createSystemClock({ keepsAlive: true });
  for (const each of [host, other]) each.limit = { sizeBytes: SIZE_BYTES, snapshotCount: 1 };
  await Promise.all([host.keep(2), other.keep(2)]);
  const take = (tag: string): SessionRequest => ({ kind: "snapshot", action: "take", tag, disks: ["data", "data"] });
  async function ask({ route }: typeof host, request: SessionRequest): Promise<string> {
    using session = openCopySession(route, clock, never);
    return await session.ask(request).then(
      () => "done",
      (error: unknown) => causeChain(error).join(": "),
    );
  }

  assert.equal(await ask(host, take("blixard-1-1")), "done");
  assert.match(await ask(host, take("set-0123456789ab")), /is not the tag of a VM's snapshot/);
  // Servers that were ended during writes have left these clusters behind.
  const leakedBytes = maximumFileBytes({ sizeBytes: SIZE_BYTES, snapshotCount: 2 });
  await appendFile(pathOfDisk(other.files, "data"), Buffer.alloc(leakedBytes, 1));
  const [second, ticket] = await Promise.all([
    ask(host, take("blixard-2-2")),
    ask(other, { kind: "ticket", disk: "data", sizeBytes: SIZE_BYTES }),
  ]);
  assert.match(second, /cannot have another snapshot/);
  assert.match(ticket, /more than its size and its snapshots explain/);
  assert.deepEqual(await inspectDisk(host.files, "data"), { sizeBytes: SIZE_BYTES, tags: ["blixard-1-1"] });
});
