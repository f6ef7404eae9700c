/** Backups of the disks of a real QEMU. Its monitor writes to the devices in place of a guest. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, readlink, rm, stat, statfs, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it, type TestContext } from "node:test";
import { promisify } from "node:util";
import { createCodec } from "#backup/format/codec.ts";
import { chunkKey } from "#backup/format/repository.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { createMachineBackups } from "#runtime/qemu/backup/machine-backups.ts";
import { readKeptVm } from "#disks/qemu/vm-description.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { query } from "#runtime/qemu/monitor/qmp-query.ts";
import { createQemuBackups } from "#runtime/qemu/qemu-backups.ts";
import { awaitBlockJob } from "#runtime/qemu/transfer/block-jobs.ts";
import { createVmQueues } from "#runtime/vm-queues.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { archive, prepareScene } from "#test/support/archive-contract.ts";
import {
  aRequest,
  backUpReading,
  call,
  folderTarget,
  noise,
  readPart,
  temporaryFolder,
} from "#test/support/archive-scene.ts";
import { startBareQemu } from "#test/support/bare-qemu.ts";
import { hasRoot } from "#test/support/capability.ts";
import { never, testTools } from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

const run = promisify(execFile);
const MEBIBYTE = 2 ** 20;
const clock = createSystemClock();
const image = {} as MaterializedImage;
/** As a node starts it. */
const DEVICES = {
  block: { path: "data/virtio-backend", args: ["-device", "virtio-blk-pci,drive=disk0,id=data"] },
  volume: { path: "data", args: ["-device", "virtio-scsi-pci", "-device", "scsi-hd,drive=disk0,id=data"] },
};

interface SceneOptions {
  readonly device?: keyof typeof DEVICES;
  /** Of the node's file system. */
  readonly sizeMebibytes?: number;
}

async function aScene(context: TestContext, { device = "block", sizeMebibytes }: SceneOptions = {}) {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-disks-"));
  if (sizeMebibytes !== undefined)
    await run("mount", ["-t", "tmpfs", "-o", `size=${sizeMebibytes}m`, "blixard-test", vmsDir]);
  context.after(async () => {
    if (sizeMebibytes !== undefined) await run("umount", ["--lazy", vmsDir]);
    await rm(vmsDir, { recursive: true });
  });
  const directory = join(vmsDir, "vm", "guest");
  await mkdir(directory, { recursive: true });
  await run("qemu-img", ["create", "-f", "qcow2", join(directory, "data"), "16M"]);
  const disk = ["-blockdev", "driver=qcow2,node-name=disk0,discard=unmap,file.driver=file,file.filename=data"];
  const { execute } = await startBareQemu(context, {
    directory,
    args: [...disk, ...DEVICES[device].args],
  });
  const root = await temporaryFolder(context);
  const { target, folder } = await prepareScene(context, async () => folderTarget(root));
  const content = Buffer.alloc(16 * MEBIBYTE);

  const host = {
    confinement: createConfinement({ tools: testTools, directories: undefined }),
    tools: testTools,
  };

  function startDaemon() {
    const backups = createMachineBackups({
      place: { directory, user: undefined },
      files: { vmId: "vm", directory: vmDirectoryOf(vmsDir, "vm"), host },
      execute,
      disks: () => [{ name: "data", node: "disk0" }],
      whileFrozen: (work) => work().then(() => false),
      thaw: async () => {},
      whileHalted: (work) => work(),
      clock,
      tasks: strictTasks(),
      lifetime: context.signal,
    });
    const node = createQemuBackups({
      vmsDir,
      host,
      findMachine: () => ({ backups }),
      settleDisks: async () => {},
      inOrder: createVmQueues(),
      clock,
      tasks: strictTasks(),
    });
    const read = (backupId: string, series = "target") =>
      node.read({ vmId: "vm", image, tracking: { series, backupId } }, never);
    return { backups, read, restore: node.restore };
  }

  const { backups, read } = startDaemon();
  const assertBackup = async (id: string, expected: Buffer): Promise<void> =>
    assert.ok(
      (await readPart(archive, target, folder, id, "data")).subarray(0, expected.length).equals(expected),
      `content of ${id}`,
    );

  /** Fills mebibytes with a byte. 0: trims them. */
  async function write(byte: number, start: number, length: number): Promise<void> {
    const command = `${byte === 0 ? "discard" : `write -P ${byte}`} -q ${start}M ${length}M`;
    assert.equal(
      await query(execute, "human-monitor-command", {
        "command-line": `qemu-io -d ${DEVICES[device].path} "${command}"`,
      }),
      "",
    );
    content.fill(byte, start * MEBIBYTE, (start + length) * MEBIBYTE);
  }

  return {
    ...{ execute, vmsDir, directory, root, target, content, backups, read, startDaemon, write, assertBackup },
    /** Checks its content. @returns the mebibytes that were read */
    async backUp(id: string, { series = "target", during = async () => {}, reader = read } = {}): Promise<number> {
      await using reading = await reader(id, series);
      const expected = Buffer.from(content);
      await during();
      const { readBytes } = await backUpReading(archive, target, id, reading);
      await assertBackup(id, expected);
      return readBytes / MEBIBYTE;
    },
    async assertReleased(): Promise<void> {
      const nodes = (await query(execute, "query-named-block-nodes", { flat: true })).map((node) => node["node-name"]);
      assert.deepEqual(
        nodes.filter((name) => /-(backup|view|source|scratch)$/.test(name)),
        [],
      );
      assert.ok(!(await readdir(directory)).includes("backup"));
    },
  };
}

for (const device of ["block", "volume"] as const) {
  it(`reads only what has changed on a ${device} device, also during the last backup, and nothing that was trimmed`, async (context) => {
    const { write, backUp, assertReleased } = await aScene(context, { device });
    await write(1, 0, 8);
    assert.equal(await backUp("one", { during: () => write(2, 2, 1) }), 8);
    await write(0, 6, 10);
    assert.equal(await backUp("two", { during: () => write(0, 0, 2) }), 2);
    assert.equal(await backUp("three"), 0);
    await assertReleased();
  });
}

it("reads again what the target has lost, and everything if the last backup is gone or the disk has grown", async (context) => {
  const { execute, root, target, write, backUp } = await aScene(context);
  await write(1, 0, 2);
  await write(2, 2, 4);
  await backUp("one");
  await rm(join(root, chunkKey(createCodec(target.key).idOf(Buffer.alloc(2 * MEBIBYTE, 1)))));
  assert.equal(await backUp("two"), 2);
  await archive.delete(target, ["two"], call);
  assert.equal(await backUp("three"), 6);
  await execute("block_resize", { "node-name": "disk0", size: 20 * MEBIBYTE });
  assert.equal(await backUp("four"), 6);
});

it("misses no change through a failed backup, a repeated one, or one to another target", async (context) => {
  const { target, read, write, backUp } = await aScene(context);
  await write(1, 0, 8);
  await backUp("one");
  await write(2, 0, 1);
  await (await read("failed"))[Symbol.asyncDispose]();
  await write(3, 2, 1);
  assert.equal(await backUp("elsewhere", { series: "other" }), 8);
  assert.equal(await backUp("two"), 4);
  await write(4, 4, 1);
  {
    // The target has this backup already, from an earlier moment.
    await using reading = await read("two");
    await backUpReading(archive, target, "two", reading);
  }
  await backUp("three");
});

it("removes what a daemon left that ended during a backup, and still knows the changes", async (context) => {
  const { backups, startDaemon, write, backUp, assertReleased } = await aScene(context);
  await write(1, 0, 8);
  await backUp("one");
  await write(2, 0, 1);
  const left = await backups.hold({ series: "target", backupId: "left" });
  await write(3, 2, 1);
  const next = startDaemon();
  await next.backups.recover();
  await assertReleased();
  assert.equal(await backUp("two", { reader: next.read }), 4);
  await left[Symbol.asyncDispose]();
});

it("takes no more space and leaves the guest alone when its daemon has died", async (context) => {
  const { directory, backups, startDaemon, write, backUp } = await aScene(context);
  const usedBlocks = async () => (await stat(join(directory, "backup", "disk0"))).blocks;
  await write(1, 0, 16);
  await using _left = await backups.hold(undefined);
  await write(2, 0, 1);
  const before = await usedBlocks();
  // As the kernel does when the daemon ends.
  const children = (await readFile(`/proc/self/task/${process.pid}/children`, "utf8")).trim().split(" ");
  for (const pid of children) {
    if ((await readlink(`/proc/${pid}/cwd`)) !== join(directory, "backup")) continue;
    process.kill(Number(pid), "SIGKILL");
    await waitFor("the end of the server", () => !existsSync(`/proc/${pid}`));
  }
  await write(3, 0, 16);
  assert.deepEqual([before > 0, await usedBlocks()], [true, before]);
  const next = startDaemon();
  await next.backups.recover();
  await backUp("one", { reader: next.read });
});

it("works above a mirror, which gets every write and may end meanwhile, and gives way to a new one", async (context) => {
  const { execute, directory, target, content, backups, read, write, backUp, assertReleased } = await aScene(context);
  await run("qemu-img", ["create", "-f", "raw", join(directory, "copy"), "16M"]);
  await execute("blockdev-add", { driver: "file", "node-name": "copy", filename: "copy" });
  await write(1, 0, 8);
  {
    await using reading = await read("early");
    await backups.without("a new copy", async () => {
      const job = { "job-id": "copy", "filter-node-name": "disk0-copied", "auto-dismiss": false };
      await execute("blockdev-mirror", {
        ...job,
        device: "disk0",
        target: "copy",
        sync: "full",
        "copy-mode": "write-blocking",
      });
      await awaitBlockJob({ execute, clock }, "copy", "ready");
      await assert.rejects(backups.hold(undefined), /busy with a new copy/);
    });
    assert.match(
      String(await backUpReading(archive, target, "early", reading).catch(reading.explain)),
      /gave way to a new copy/,
    );
  }
  await backUp("one", { during: () => write(2, 0, 1) });
  await write(3, 2, 1);
  const mirrored = Buffer.from(content);
  async function endMirror(): Promise<void> {
    await execute("block-job-cancel", { device: "copy", force: true });
    await awaitBlockJob({ execute, clock }, "copy", "concluded").catch(() => undefined);
    await write(4, 2, 1);
  }
  assert.equal(await backUp("two", { during: endMirror }), 4);
  await assertReleased();
  assert.ok((await readFile(join(directory, "copy"))).equals(mirrored), "the copy has the writes during a backup");
  assert.equal(await backUp("three"), 2);
});

it("fails when the node runs out of space, and the guest's writes succeed", async (context) => {
  if (!hasRoot(context)) return;
  const { directory, target, read, write, backUp, assertReleased } = await aScene(context, { sizeMebibytes: 20 });
  await write(1, 0, 16);
  {
    await using reading = await read("one");
    await write(2, 0, 16);
    await waitFor("the space to be free again", async () => !(await readdir(directory)).includes("backup"));
    const failing = backUpReading(archive, target, "one", reading).catch(async (error) =>
      Promise.reject(await reading.explain(error)),
    );
    await assert.rejects(failing, { code: "DISK_FULL" });
  }
  await assertReleased();
  assert.deepEqual((await archive.list(target, call)).backups, []);
  await backUp("two");
});

it("fails before the target is full, and works again after a prune", async (context) => {
  if (!hasRoot(context)) return;
  const root = await mkdtemp(join(tmpdir(), "blixard-full-"));
  await run("mount", ["-t", "tmpfs", "-o", "size=3m", "blixard-test", root]);
  context.after(() => run("umount", [root]).then(() => rm(root, { recursive: true })));
  const { target, folder, listed } = await prepareScene(context, async () => folderTarget(root));
  const write = async (id: string) => archive.write(target, await aRequest(folder, id, noise(id, 2 * MEBIBYTE)), call);
  await write("one");
  await assert.rejects(write("two"), { code: "BACKUP_TARGET_FULL" });
  const { bavail, bsize } = await statfs(root);
  const almostAll = await aRequest(folder, "three", noise("three", bavail * bsize - 65_536));
  await assert.rejects(archive.write(target, almostAll, call), /stay free/, "guests may need the rest");
  assert.deepEqual(await listed(), ["one"]);
  await archive.delete(target, ["one"], call);
  await archive.prune(target, call);
  await write("two");
});

it("exports the disk of a running guest as it was, whatever the guest writes or trims meanwhile", async (context) => {
  const { directory, content, read, write } = await aScene(context);
  await write(1, 2, 2);
  const expected = Buffer.from(content);
  await using reading = await read("one");
  await write(2, 0, 3);
  await write(0, 3, 1);
  await assert.rejects(reading.exportDisk("other", never), { code: "INVALID_ARGUMENT", hint: "Its disks are: data." });
  const { sizeBytes, data } = await reading.exportDisk("data", never);
  await writeFile(join(directory, "exported"), data);
  assert.equal((await stat(join(directory, "exported"))).size, sizeBytes);
  assert.ok(!(await readdir(join(directory, "backup"))).includes("disk-data.qcow2"), "the next disk has its room");
  assert.ok(sizeBytes < 3 * MEBIBYTE, "zeros take no space");
  await run("qemu-img", ["convert", "-f", "qcow2", "exported", "raw"], { cwd: directory });
  assert.ok((await readFile(join(directory, "raw"))).equals(expected));
});

it("does not take a disk for lost that a restored VM has only in its settings", async (context) => {
  const { vmsDir, startDaemon } = await aScene(context);
  const disks = ["data", "added"].map((name) => ({ name, sizeBytes: MEBIBYTE, kind: "persistent" }));
  const vm = { vmId: "restored", project: "default", vmName: "db", spec: parseVmSpec({ image: "demo", disks }) };
  const parts = [{ name: "data", kind: "disk", sizeBytes: MEBIBYTE }] as const;
  const request = { ...vm, image: { ...image, digest: "sha256:0" }, parts, dataBytes: 0 };
  await using restore = await startDaemon().restore(request, never);
  await restore.commit();
  const { description } = (await readKeptVm(vmDirectoryOf(vmsDir, vm.vmId))) ?? {};
  assert.deepEqual(description?.spec.disks, disks.slice(0, 1));
});
