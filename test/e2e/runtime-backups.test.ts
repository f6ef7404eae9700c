/** Backups of a real guest that writes all the time, and a new VM from them. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, it } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { DiskReading } from "#runtime/disk-backups.ts";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import {
  backUpReading,
  call,
  filesIn,
  folderTarget,
  noise,
  readPart,
  workerArchive,
} from "#test/support/archive-scene.ts";
import {
  launchRequest,
  logTextOf,
  never,
  nextEvent,
  runInGuest,
  testTools,
  useQemuScenes,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 2 ** 20;
const IMAGE_DISK = noise("image", 8 * MEBIBYTE);
/** Each number is first on one disk, then on the other. It is printed when it is on both. */
const COUNT =
  "i=0; while :; do i=$((i+1)); for d in vda sda; do printf %08d $i | dd of=/dev/$d conv=fsync 2>/dev/null; done; echo at=$i.; done";

const scenes = useQemuScenes();
const archive = workerArchive();

async function prepare() {
  const { root } = scenes.scene;
  const path = join(root, "disk.raw");
  await writeFile(path, IMAGE_DISK);
  const image = { ...scenes.image, disk: { path, format: "raw", firmware: "bios" } as const };
  const data = { name: "data", sizeBytes: 16 * MEBIBYTE, kind: "persistent" } as const;
  const request = launchRequest(image, { onNodeLoss: "hold", rootDisk: "persistent", disks: [data] });
  const target = folderTarget(join(root, "target"));
  await archive.prepare(target, call);
  const { runtime } = await scenes.scene.startRuntime();
  return { request, target, runtime, partOf: (id: string, name: string) => readPart(archive, target, root, id, name) };
}

async function boot(runtime: Runtime, request: LaunchRequest): Promise<Machine> {
  const machine = await runtime.launch({ ...request, instanceId: randomUUID() }, never);
  assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
  return machine;
}

function read(runtime: Runtime, { vmId, image }: LaunchRequest, backupId: string): Promise<DiskReading> {
  return runtime.backups.read({ vmId, image, tracking: { series: "target", backupId } }, never);
}

const numberOn = (disk: Buffer): number => Number(disk.toString("latin1", 0, 8));

describe("a backup", () => {
  it("has all disks at one moment although the guest writes, has frozen file systems, and becomes another VM", async () => {
    const { request, target, runtime, partOf } = await prepare();
    const { vmId } = request;
    const machine = await boot(runtime, request);
    await using console = await machine.console(never);
    await console.write(Buffer.from(`${COUNT}\n`));
    const written = async (): Promise<number> =>
      Math.max(0, ...[...(await logTextOf(runtime, vmId)).matchAll(/at=(\d+)\./g)].map(([, count]) => Number(count)));

    async function backUp(id: string) {
      await waitFor("the guest to write", async () => (await written()) > 3);
      const before = await written();
      await using reading = await read(runtime, request, id);
      const after = await written();
      await waitFor("the guest to write more", async () => (await written()) > after + 3);
      assert.deepEqual(
        (await machine.usage()).disks.map(({ name }) => name),
        ["root", "data"],
      );
      const summary = await backUpReading(archive, target, id, reading);
      const [root, data] = [await partOf(id, "root"), await partOf(id, "data")];
      assert.ok([0, 1].includes(numberOn(root) - numberOn(data)), "both disks are of one moment");
      assert.ok(
        numberOn(data) >= before && numberOn(data) <= after + 2,
        `${numberOn(data)} is near ${before} and ${after}`,
      );
      assert.ok(
        root.subarray(8).equals(IMAGE_DISK.subarray(8)),
        "the root disk has what the guest reads from its image",
      );
      return { summary, number: numberOn(data) };
    }

    assert.equal((await backUp("first")).summary.readBytes, 10 * MEBIBYTE, "the empty part of a disk is not read");
    {
      await using reading = await read(runtime, request, "interrupted");
      await assert.rejects(read(runtime, request, "another"), { code: "VM_STATE_CONFLICT" });
      await runtime.changeSnapshots(vmId, { kind: "create", name: "one", operationId: randomUUID() });
      const failure = await backUpReading(archive, target, "interrupted", reading).catch(reading.explain);
      assert.match(String(failure), /gave way to a snapshot/);
    }
    const { summary, number } = await backUp("second");
    assert.equal(summary.readBytes, 4 * MEBIBYTE, "only the changed chunk of each disk is read");
    await using left = await read(runtime, request, "left");
    await machine.shutdown({ timeoutMs: 0, force: true });

    const copy = { ...request, vmId: randomUUID(), vmName: "restored", hasDisks: true };
    const restoring = { ...copy, parts: summary.parts, dataBytes: summary.dataBytes };
    await assert.rejects(runtime.backups.restore({ ...restoring, dataBytes: 2 ** 52 }, never), { code: "DISK_FULL" });
    await assert.rejects(runtime.launch({ ...copy, hasDisks: false }, never), /was not restored completely/);
    {
      await using restore = await runtime.backups.restore(restoring, never);
      await archive.restore(target, { id: "second", parts: restore.parts }, call);
      assert.equal((await runtime.describe(copy.vmId))?.description, undefined);
      await restore.commit();
    }
    assert.ok(((await runtime.describe(copy.vmId))?.diskBytes ?? 0) < 7 * MEBIBYTE, "the image's data is not copied");
    await assert.rejects(runtime.backups.restore(restoring, never), { code: "VM_STATE_CONFLICT" });

    // It is stopped now.
    await using reading = await read(runtime, copy, "stopped");
    const stopped = await backUpReading(archive, target, "stopped", reading);
    assert.deepEqual([stopped.guest, stopped.addedBytes], ["stopped", 0], "it has the same content");
    const [exported, raw] = [join(scenes.scene.root, "export.qcow2"), join(scenes.scene.root, "export.raw")];
    await writeFile(exported, (await reading.exportDisk("root", never)).data);
    const qemuImg = (...args: string[]) =>
      runCommandOrThrow({ command: findTool("qemu-img", testTools), args, timeoutMs: 60_000 });
    assert.doesNotMatch(await qemuImg("info", exported), /backing/);
    await qemuImg("convert", "-f", "qcow2", "-O", "raw", exported, raw);
    assert.ok((await readFile(raw)).equals(await partOf("second", "root")), "an export has the whole disk");

    const restored = await boot(runtime, copy);
    const output = await runInGuest(runtime, restored, "echo; head -c 8 /dev/sda; echo");
    assert.equal(Number(/^(\d{8})\r$/m.exec(output)?.[1]), number);
    assert.match(String(await reading.explain(new Error("closed"))), /gave way to a start/);
    assert.ok(!(await readdir(join(scenes.scene.vmsDir, copy.vmId, "guest"))).includes("backup"));

    // The file is only in the guest's memory until the agent freezes its file system.
    const format = "busybox mke2fs /dev/sda && mkdir /data && mount /dev/sda /data";
    await runInGuest(runtime, restored, `${format} && echo unsynced-$((6 * 7)) >/data/file`);
    await using frozen = await read(runtime, copy, "frozen");
    assert.match(
      await runInGuest(runtime, restored, "echo later-$((6 * 7)) >/data/file; sync; cat /data/file"),
      /later-42/,
    );
    assert.equal((await backUpReading(archive, target, "frozen", frozen)).guest, "frozen");
    const fileSystem = await partOf("frozen", "data");
    assert.deepEqual([fileSystem.includes("unsynced-42"), fileSystem.includes("later-42")], [true, false]);

    await rm(join(scenes.scene.vmsDir, vmId, "guest", "disk-data.qcow2"));
    await left[Symbol.asyncDispose]();
    await assert.rejects(read(runtime, request, "incomplete"), { code: "DISK_MISSING" });
    assert.deepEqual(await filesIn(join(scenes.scene.root, "target", "locks")), []);
  });
});
