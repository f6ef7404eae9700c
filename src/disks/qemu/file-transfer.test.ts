import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type FileHandle, mkdtemp, open, readdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { connectedPair } from "../protocol/copy-session.ts";
import { receiveFile, sendFile } from "../protocol/file-session.ts";
import type { VolumeFiles } from "../protocol/volumes.ts";
import { createVolumeFiles, findVolumeFile, moveToVolumeFile, prepareIncoming } from "./volume-files.ts";
import { createFileTransfer } from "./file-transfer.ts";

const MEBIBYTE = 2 ** 20;
const file = { volumeId: "0a1b2c3d-0000-4000-8000-000000000001", diskSetId: "0123456789ab" };
const content = Buffer.concat([randomBytes(6 * MEBIBYTE), Buffer.alloc(12 * MEBIBYTE), randomBytes(1000)]);

async function createHost(context: TestContext) {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-files-"));
  context.after(() => rm(vmsDir, { recursive: true }));
  return { vmsDir, ...createVolumeFiles(vmsDir), ...createFileTransfer(vmsDir) };
}

async function setUp(context: TestContext) {
  const here = await createHost(context);
  const there = await createHost(context);
  await writeFile(join(here.vmsDir, "disk"), content);
  await moveToVolumeFile(here.vmsDir, file, join(here.vmsDir, "disk"));
  const shared = { file: { ...file, maximumBytes: 20 * MEBIBYTE }, clock: createManualClock(), signal: context.signal };

  /** @param onData sees the data of each request before it is written */
  async function transfer(onData: (data: Buffer) => void = () => {}): Promise<void> {
    const [near, far] = connectedPair();
    const receive: VolumeFiles["receive"] = async (...call) => (onData(call[2]), there.receive(...call));
    const sending = sendFile({ ...shared, files: here, stream: near }).catch(() => undefined);
    await Promise.all([sending, receiveFile({ ...shared, files: { ...there, receive }, stream: far })]);
  }
  return { there, shared, transfer, pathThere: () => findVolumeFile(there.vmsDir, file) };
}

test("the size of a volume is read from the header of its file", async (context) => {
  const { vmsDir, sizeOf } = await createHost(context);
  assert.equal(await sizeOf(file), 0);
  const header = Buffer.alloc(104);
  header.writeBigUInt64BE(10n << 30n, 24);
  await writeFile(join(vmsDir, "disk"), header);
  await moveToVolumeFile(vmsDir, file, join(vmsDir, "disk"));
  assert.equal(await sizeOf(file), 10 * 2 ** 30);
});

test("the file of a volume arrives unchanged, and its zeros take no space", async (context) => {
  const { transfer, pathThere } = await setUp(context);
  await transfer();
  assert.ok(content.equals(await readFile(await pathThere())));
  assert.ok((await stat(await pathThere())).blocks * 512 < 8 * MEBIBYTE);
});

test("a transfer that has failed leaves no file, and the next one sends only the rest", async (context) => {
  const { there, transfer, pathThere } = await setUp(context);
  let sentBytes = 0;
  await assert.rejects(
    transfer((data) => assert.ok((sentBytes += data.length) <= 4 * MEBIBYTE, "interrupted")),
    /interrupted/,
  );
  assert.deepEqual(await there.list(), []);
  sentBytes = 0;
  await transfer((data) => void (sentBytes += data.length));
  assert.equal(sentBytes, 2 * MEBIBYTE + 1000);
  assert.ok(content.equals(await readFile(await pathThere())));
});

test("a transfer that has filled the disk gives the space back", async (context) => {
  const { there, transfer } = await setUp(context);
  await using handle = await open(import.meta.filename);
  const write = context.mock.method(Object.getPrototypeOf(handle) as FileHandle, "write");
  write.mock.mockImplementationOnce(() => Promise.reject(Object.assign(new Error("full"), { code: "ENOSPC" })), 2);
  await assert.rejects(transfer(), { code: "DISK_FULL" });
  assert.deepEqual(await readdir(join(there.vmsDir, ".volumes")), []);
});

test("after a crash while the file was synced, the next transfer does not need twice its space", async (context) => {
  const { there, transfer, pathThere } = await setUp(context);
  await transfer();
  const path = await pathThere();
  await rename(path, `${path}.partial`);
  await assert.rejects(transfer((data) => assert.equal(data.length, 0)));
  assert.equal((await readdir(join(there.vmsDir, ".volumes"))).length, 1);
});

test("a file that has changed on its way is not kept", async (context) => {
  const { there, transfer } = await setUp(context);
  await assert.rejects(
    transfer((data) => void data.reverse()),
    { code: "NODE_UNREACHABLE" },
  );
  assert.equal(await there.has(file), false);
});

test("a sender cannot make a file larger than its volume allows, with large writes or with scattered bytes", async (context) => {
  const { there, shared } = await setUp(context);
  const scattered = Array.from({ length: 1000 }, (_, index) => ({ offset: index * 8192, length: 1, isZero: true }));
  for (const ranges of [[{ offset: 0, length: 4 * MEBIBYTE, isZero: true }], scattered]) {
    await there.removePartial(file);
    await assert.rejects(
      async () => {
        for (let start = 0; start < 100 * MEBIBYTE; start += 10 * MEBIBYTE) {
          const moved = ranges.map((range) => ({ ...range, offset: start + range.offset }));
          await there.receive(shared.file, { kind: "write", disk: file.diskSetId, ranges: moved }, Buffer.alloc(0));
        }
      },
      { code: "QUOTA_EXCEEDED" },
    );
    const { blocks } = await stat(await prepareIncoming(there.vmsDir, file));
    assert.ok(blocks > 0 && blocks * 512 <= shared.file.maximumBytes);
  }
});

test("a node that stays silent is given up, so that another one can be asked", async (context) => {
  const { there, shared } = await setUp(context);
  const failed = assert.rejects(receiveFile({ ...shared, files: there, stream: connectedPair()[0] }), /did not send/);
  await shared.clock.advance(0);
  await shared.clock.advance(60_000);
  await failed;
});
