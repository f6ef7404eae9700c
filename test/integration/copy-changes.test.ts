/** After an absence or a crash, a copy gets only what has changed, with the real QEMU, relay and qemu-nbd. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, open, readFile, rm, stat, truncate } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { endProcess, signalProcess } from "#process/kill-ladder.ts";
import { succeeds } from "#base/waiting.ts";
import { readBaseline } from "#disks/qemu/baseline-file.ts";
import { inspectDisk } from "#disks/qemu/confined-qemu-img.ts";
import { diskSetId } from "#test/support/placement-fixtures.ts";
import { type CopyHost, type CopyScene, createCopyScene, DISK } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { CONTROL_SOCKET } from "#disks/qemu/relay-protocol.ts";

const SIZE_BYTES = 32 * 2 ** 20;
const BLOCK_BYTES = 4096;
const REGION_BYTES = 2 ** 16;
const fileOf = ({ files }: CopyHost): string => join(files.directory.guest, "disk-data.qcow2");

async function readBytesOfProcess(pid: number): Promise<number> {
  return Number(/^rchar: (\d+)/.exec(await readFile(`/proc/${pid}/io`, "utf8"))?.[1]);
}

const readBytesOf = ({ qemu }: CopyHost): Promise<number> => readBytesOfProcess(qemu.process.pid);

/** The second host falls silent while writes are under way. One block in a hundred changes, before and after the end. */
async function catchUpAfter(trouble: (first: CopyHost, second: CopyHost) => Promise<unknown>, earlierEpoch = 2) {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await guest.write(0, randomBytes(SIZE_BYTES));
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  signalProcess((await second.helperProcess()) ?? assert.fail(), "SIGSTOP");
  const offsets = Array.from({ length: SIZE_BYTES / BLOCK_BYTES / 100 }, (_, index) => index * 100 * BLOCK_BYTES);
  const last = randomBytes(BLOCK_BYTES);
  const waiting = offsets.slice(0, 40).map((offset) => guest.write(offset, last));
  // QEMU writes to its own disk first, so these are there before anything tracks them.
  await waitFor("the disk to have one", async () => (await readFile(fileOf(first))).includes(last));
  await trouble(first, second);
  await first.mirror.end();
  await Promise.all(waiting);
  await second.crash();
  await first.startDaemon();
  for (const offset of offsets.slice(40)) await guest.write(offset, randomBytes(BLOCK_BYTES));
  await guest.writeZeros(BLOCK_BYTES, 2 * BLOCK_BYTES);

  await second.keep(3, { isContinued: true });
  const before = await readBytesOf(first);
  await first.mirror.begin(second.route, { earlierEpoch }, never);
  const share = ((await readBytesOf(first)) - before) / SIZE_BYTES;
  assert.deepEqual(await first.mirror.scrub({ isUrgent: true }, never), []);
  return share;
}

test("the guest's node reads only what has changed, also after a restart of its daemon", async () => {
  assert.ok((await catchUpAfter(async () => {})) < 1 / 20);
});

test("the record also has the writes that a relay had when it crashed", async () => {
  const killRelay = async (first: CopyHost) =>
    endProcess((await first.helperProcess()) ?? assert.fail(), { graceMs: 0, waitsForThreads: true });
  assert.ok((await catchUpAfter(killRelay)) < 1 / 20);
});

test("all data is compared if the relay ends with its part of the record", async () => {
  async function killRelayAtCancel(first: CopyHost): Promise<void> {
    const relay = (await first.helperProcess()) ?? assert.fail();
    first.onCommand = (command) => command === "block-job-cancel" && signalProcess(relay, "SIGKILL");
  }
  assert.ok((await catchUpAfter(killRelayAtCancel)) >= 1);
});

test("all data is compared if the record is of another copy, or if the older disk is damaged", async () => {
  assert.ok((await catchUpAfter(async () => {}, 1)) >= 1);
  assert.ok((await catchUpAfter((_first, second) => truncate(fileOf(second), 0))) >= 1);
});

/** The guest's writes are on its own disk, but the relay has not heard of them when everything there ends. */
async function crashDuringWrites(scene: CopyScene): Promise<void> {
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await guest.write(0, randomBytes(SIZE_BYTES));
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  // Each region gets a write, so the relay is not asked about it again.
  const offsets = [3, 200, 411].map((region) => region * REGION_BYTES);
  for (const offset of offsets) await guest.write(offset, randomBytes(BLOCK_BYTES));
  const relay = (await first.helperProcess()) ?? assert.fail();
  signalProcess(relay, "SIGSTOP");
  const unheard = randomBytes(BLOCK_BYTES);
  const unlogged = randomBytes(BLOCK_BYTES);
  void succeeds(guest.write(100 * REGION_BYTES, unlogged));
  for (const offset of offsets) void succeeds(guest.write(offset + BLOCK_BYTES, unheard));
  await waitFor("the disk to have one", async () => (await readFile(fileOf(first))).includes(unheard));
  await first.crash();
  assert.ok(!(await readFile(fileOf(first))).includes(unlogged), "a write waits until the log has its region");
}

/** Resolves with the share of the disk that the guest's QEMU and the copy's server have read. */
async function catchUp(owner: CopyHost, keeper: CopyHost): Promise<number> {
  for (const region of [7, 200, 500]) await owner.qemu.guest.write(region * REGION_BYTES, randomBytes(REGION_BYTES));
  await keeper.keep(3, { isContinued: true });
  const before = await readBytesOf(owner);
  await owner.mirror.begin(keeper.route, { earlierEpoch: 2 }, never);
  const server = (await keeper.helperProcess()) ?? assert.fail();
  const bytes = (await readBytesOf(owner)) - before + (await readBytesOfProcess(server.pid));
  assert.deepEqual(await owner.mirror.scrub({ isUrgent: true }, never), []);
  return bytes / SIZE_BYTES;
}

for (const [what, owner, keeper] of [
  ["a failover", 1, 0],
  ["a start on the same node", 0, 1],
] as const) {
  test(`after a crash with writes under way and ${what}, the nodes read only what may differ`, async () => {
    await using scene = await createCopyScene(SIZE_BYTES);
    await crashDuringWrites(scene);
    await scene.hosts[owner].startGuest();
    const share = await catchUp(scene.hosts[owner], scene.hosts[keeper]);
    assert.ok(share < 1 / 20, String(share));
  });
}

test("all data is compared if the activity log is damaged", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  await crashDuringWrites(scene);
  await truncate(first.files.directory.activityLog, 100);
  await second.startGuest();
  assert.ok((await catchUp(second, first)) >= 2);
});

test("the log of a quiet guest becomes short again", async () => {
  await using scene = await createCopyScene(2 * SIZE_BYTES);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  const logged = async () => (await readBaseline(first.files.directory))?.suspects[0]?.ranges;
  for (const offset of [0, SIZE_BYTES]) await guest.write(offset, randomBytes(SIZE_BYTES));
  assert.deepEqual(await logged(), [{ offset: 0, length: 2 * SIZE_BYTES }]);
  void succeeds(first.mirror.keep(first.lifetime));
  await waitFor("an empty log", async () => (await logged())?.length === 0);
  await guest.write(REGION_BYTES, randomBytes(BLOCK_BYTES));
  assert.deepEqual(await logged(), [{ offset: REGION_BYTES, length: REGION_BYTES }]);
});

test("older disks that a new copy continues are not cloned, and can still be restored", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const { vmId } = second.files;
  await crashDuringWrites(scene);
  const older = await (await second.startGuest()).read(0, SIZE_BYTES);
  await second.killGuest();
  await second.startDaemon();
  await first.startGuest();
  await catchUp(first, second);
  assert.equal((await stat(fileOf(second))).nlink, 2);
  const newer = await first.qemu.guest.read(0, SIZE_BYTES);

  for (const [from, to, expected] of [
    [3, 2, older],
    [2, 3, newer],
  ] as const) {
    await second.killGuest();
    await second.diskSets.deactivate(vmId, diskSetId(from));
    await second.diskSets.activate(vmId, diskSetId(to));
    assert.ok(expected.equals(await (await second.startGuest()).read(0, SIZE_BYTES)), `set ${to}`);
  }
});

test("when the older disks are deleted, the copy keeps nothing of them, and gets further writes", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  await crashDuringWrites(scene);
  const guest = await first.startGuest();
  await catchUp(first, second);
  await second.diskSets.remove(second.files.vmId, diskSetId(2));
  await guest.write(0, randomBytes(BLOCK_BYTES));
  assert.deepEqual(await first.mirror.scrub({ isUrgent: true }, never), []);
  await second.crash();
  assert.deepEqual((await inspectDisk(second.files, DISK.name)).tags, []);
});

test("a copy ends by force while writes wait for a relay that cannot start again", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  await guest.write(0, randomBytes(BLOCK_BYTES));
  first.stopDaemon();
  await endProcess((await first.helperProcess()) ?? assert.fail(), { graceMs: 0, waitsForThreads: true });
  const socket = join(first.files.directory.root, CONTROL_SOCKET);
  await rm(socket);
  await mkdir(join(socket, "in the way"), { recursive: true });
  // The first one waits for the log, and a real guest would repeat it. The second one waits for its job.
  const data = randomBytes(BLOCK_BYTES);
  const writes = [REGION_BYTES, 0].map((offset) => succeeds(guest.write(offset, data)));
  await waitFor("the disk to have one", async () => (await readFile(fileOf(first))).includes(data));
  await first.startDaemon();
  await first.mirror.end();
  assert.deepEqual(await Promise.all(writes), [false, true]);
  await guest.write(REGION_BYTES, randomBytes(BLOCK_BYTES));
});

test("a disk that somebody has changed after a clean shutdown is compared completely", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const data = randomBytes(SIZE_BYTES);
  await (await first.startGuest()).write(0, data);
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  await first.shutDownGuest();
  {
    await using file = await open(fileOf(first), "r+");
    await file.write("by hand", (await readFile(fileOf(first))).indexOf(data.subarray(0, BLOCK_BYTES)));
  }
  await first.startGuest();
  assert.ok((await catchUp(first, second)) >= 2);
});
