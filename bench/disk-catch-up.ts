/**
 * What the nodes read until a copy is complete again, with the real QEMU, relay and qemu-nbd. An NBD client plays the guest,
 * and the daemons are this process.
 */
import assert from "node:assert/strict";
import { randomBytes, randomInt } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { succeeds } from "#base/waiting.ts";
import { type CopyHost, createCopyScene } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";
import { countBudget, speedBudget } from "./budget.ts";
import { type BenchmarkRow, once } from "./report.ts";

const MEBIBYTE = 2 ** 20;
const DATA_BYTES = 4096 * MEBIBYTE;
const CHANGED_BYTES = 40 * MEBIBYTE;
/** The guest has changed this part of it before the fault. */
const EARLY_SHARE = 1 / 4;
const WRITES_AT_ONCE = 16;
const MAXIMUM_PERCENT = 5;

export async function benchDiskCatchUp(): Promise<BenchmarkRow[]> {
  await using scene = await createCopyScene(DATA_BYTES);
  let [owner, keeper] = scene.hosts;
  const guest = await owner.startGuest();
  const piece = randomBytes(16 * MEBIBYTE);
  for (let offset = 0; offset < DATA_BYTES; offset += piece.length) await guest.write(offset, piece);
  let epoch = 2;
  await keeper.keep(epoch);
  const rows = [
    once("the first copy of 4 GiB", "s", await secondsOf(() => owner.mirror.begin(keeper.route, {}, never))),
  ];

  const faults = {
    "the copy was away": () => keeper.crash().then(() => owner.mirror.end()),
    async "the writer lost its power"() {
      // These are under way.
      const writing = succeeds(change(owner, WRITES_AT_ONCE * 4096, 4096));
      await owner.crash();
      await writing;
      [owner, keeper] = [keeper, owner];
      await owner.startGuest();
    },
  };
  for (const pieceBytes of [MEBIBYTE, 2 ** 16, 2 ** 12]) {
    for (const [fault, cause] of Object.entries(faults)) {
      await changeWhileCopied(owner, CHANGED_BYTES * EARLY_SHARE, pieceBytes);
      await cause();
      await change(owner, CHANGED_BYTES * (1 - EARLY_SHARE), pieceBytes);
      const earlierEpoch = epoch++;
      const before = await countReadBytes(owner);
      const seconds = await secondsOf(async () => {
        await keeper.keep(epoch, { isContinued: true });
        await owner.mirror.begin(keeper.route, { earlierEpoch }, never);
      });
      const percent = (100 * ((await countReadBytes(owner, keeper)) - before)) / DATA_BYTES;
      // The snapshot that protects the older disks reads 64 KiB for each smaller write.
      const budget = pieceBytes < 2 ** 16 ? speedBudget({ atMost: MAXIMUM_PERCENT }) : countBudget(MAXIMUM_PERCENT);
      const what = `both nodes read, after ${fault}, with 40 MiB changed in pieces of ${pieceBytes / 1024} KiB`;
      rows.push(once(what, "% of 4 GiB", percent, budget), once("  until the copy is complete", "s", seconds));
      const { diskSets, files } = keeper;
      for (const { id } of await diskSets.listIdle(files.vmId)) await diskSets.remove(files.vmId, id);
    }
  }
  assert.deepEqual(await owner.mirror.scrub({ isUrgent: true }, never), []);
  return rows;
}

/** The sender looks after its log meanwhile. */
async function changeWhileCopied(owner: CopyHost, bytes: number, pieceBytes: number): Promise<void> {
  const over = new AbortController();
  const keeping = succeeds(owner.mirror.keep(over.signal));
  await change(owner, bytes, pieceBytes);
  over.abort();
  await keeping;
}

async function change({ qemu: { guest } }: CopyHost, bytes: number, pieceBytes: number): Promise<void> {
  let leftBytes = bytes;
  async function write(): Promise<void> {
    while ((leftBytes -= pieceBytes) >= 0)
      await guest.write(randomInt(DATA_BYTES / pieceBytes) * pieceBytes, randomBytes(pieceBytes));
  }
  await Promise.all(Array.from({ length: WRITES_AT_ONCE }, write));
}

/** Counts QEMU, the server of the copy, and the programs that have ended, such as qemu-img and cp. */
async function countReadBytes(owner: CopyHost, keeper?: CopyHost): Promise<number> {
  const readBytesOf = (path: string | number): number =>
    Number(/^rchar: (\d+)/.exec(readFileSync(`/proc/${path}/io`, "utf8"))?.[1]);
  const server = await keeper?.helperProcess();
  const ownBytes = readdirSync("/proc/self/task").reduce((sum, id) => sum + readBytesOf(`self/task/${id}`), 0);
  return readBytesOf("self") - ownBytes + readBytesOf(owner.qemu.process.pid) + (server ? readBytesOf(server.pid) : 0);
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}
