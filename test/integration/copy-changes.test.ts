/** A copy that was away gets only what has changed, with the real QEMU, relay and qemu-nbd. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFile, truncate } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { endProcess, signalProcess } from "#process/kill-ladder.ts";
import { type CopyHost, createCopyScene } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const SIZE_BYTES = 32 * 2 ** 20;
const BLOCK_BYTES = 4096;
const fileOf = ({ files }: CopyHost): string => join(files.directory.guest, "disk-data.qcow2");

async function readBytesOf({ qemu }: CopyHost): Promise<number> {
  return Number(/^rchar: (\d+)/.exec(await readFile(`/proc/${qemu.process.pid}/io`, "utf8"))?.[1]);
}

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

  await second.keep(3);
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
    endProcess((await first.helperProcess()) ?? assert.fail(), { graceMs: 0 });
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
