/** What happens to the data and the snapshots in the real files of a stopped VM when volumes and root disks come and go. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { link, mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import type { SnapshotChange } from "#disks/rules/vm-snapshot.ts";
import type { VolumeDisk } from "#disks/rules/vm-volumes.ts";
import { findTool } from "#process/find-tool.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { diskSetId } from "#test/support/placement-fixtures.ts";
import { launchRequest } from "#test/support/qemu-scene.ts";
import { vmFilesIn } from "#test/support/vm-files.ts";
import { changeSnapshots } from "#disks/protocol/change-snapshots.ts";
import { inspectDisk, qemuImgOnDisk } from "#disks/qemu/confined-qemu-img.ts";
import { createDiskSets } from "#disks/qemu/disk-sets.ts";
import { replaceRootDisk } from "#disks/qemu/root-disk.ts";
import { changeSnapshotRecord } from "#disks/qemu/snapshot-record.ts";
import { describeDisk, descriptionOf, writeVmDescription } from "#disks/qemu/vm-description.ts";
import { createDisk, exists, readVirtualSize } from "#disks/qemu/vm-disks.ts";
import {
  createVolumeFiles,
  findOtherDisks,
  releaseReplacedFiles,
  releaseVolume,
  requireVolume,
  setDiskAside,
  stageVolume,
} from "#disks/qemu/volume-files.ts";
import { openSnapshotDisks } from "#disks/qemu/snapshot-disks.ts";

const MEBIBYTE = 2 ** 20;
const volumeId = randomUUID();
const { signal } = new AbortController();

/** The volume arrives from the disk set with the first number, or empty if that is 0. It leaves as the second. */
function data(source: number, next = 0): VolumeDisk {
  const sets = { sourceSetId: source === 0 ? "" : diskSetId(source), nextSetId: diskSetId(next) };
  const volume = { id: volumeId, slot: 0, copies: 1, state: "attached", timeMs: 0, ...sets } as const;
  return { name: "data", sizeBytes: MEBIBYTE, kind: "persistent", volume };
}

async function createHost(t: TestContext): Promise<string> {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-leaving-"));
  t.after(() => rm(vmsDir, { recursive: true }));
  return vmsDir;
}

/** The size of a disk stands for its content: a snapshot has it, too. */
async function createVm(vmsDir: string, vmId: string) {
  const files = vmFilesIn(vmsDir, vmId);
  const { directory, host } = files;
  const disks = openSnapshotDisks({
    ...files,
    machine: undefined,
    host: { ...host, telemetry: createMemoryTelemetry() },
  });
  let resets = 0;
  const vm = {
    files,
    async start(image: string): Promise<void> {
      const parts = {
        kernelPath: undefined,
        initrdPath: undefined,
        disk: undefined,
        commandLine: "",
        guestAgent: true,
      };
      const plain = launchRequest({ ...parts, digest: image });
      const request = { ...plain, spec: { ...plain.spec, image }, rootResetTimeMs: resets++ };
      const root = join(directory.guest, "root.qcow2");
      await replaceRootDisk(files, request, async () => {});
      if (!(await exists(root)))
        await createDisk({ findQemuImg: () => findTool("qemu-img", host.tools), signal }, root, [], MEBIBYTE);
      await writeVmDescription(directory.description, descriptionOf(request));
    },
    async attach(source: number): Promise<void> {
      await stageVolume(files, data(source), signal);
      await requireVolume(files, data(source));
    },
    detach: (next: number) => releaseVolume(files, data(0, next)),
    write: (disk: string, content: number) => qemuImgOnDisk(files, ["resize", "-q"], disk, [`${content}M`]),
    read: async (disk: string) => (await inspectDisk(files, disk)).sizeBytes / MEBIBYTE,
    snapshot: (kind: SnapshotChange["kind"], name: string) =>
      changeSnapshots(disks, { kind, name, operationId: randomUUID() }, Date),
  };
  await mkdir(directory.guest, { recursive: true });
  await vm.start("v1");
  return vm;
}

test("after a new image, a snapshot still restores the volumes, and names the image that it had", async (t) => {
  const vm = await createVm(await createHost(t), "db");
  await vm.attach(0);
  await vm.snapshot("create", "before");
  await vm.start("v2");
  await Promise.all([vm.write("data", 2), vm.write("root", 3)]);
  assert.partialDeepStrictEqual(await vm.snapshot("restore", "before"), {
    disks: ["data"],
    missingDisks: ["root"],
    image: "v1",
  });
  assert.deepEqual([await vm.read("data"), await vm.read("root")], [1, 3]);
});

test("if the new image never boots, the old root disk comes back with its snapshots", async (t) => {
  const vm = await createVm(await createHost(t), "db");
  await vm.snapshot("create", "before");
  await vm.write("root", 2);
  await vm.start("v2");
  await assert.rejects(vm.snapshot("restore", "before"), /has none of the disks of snapshot before any more: root/);
  await vm.start("v1");
  assert.equal(await vm.read("root"), 2);
  await vm.snapshot("restore", "before");
  assert.equal(await vm.read("root"), 1);
});

test("a volume takes its part of the snapshots along, until another VM gets it", async (t) => {
  const vmsDir = await createHost(t);
  const [vm, other] = [await createVm(vmsDir, "db"), await createVm(vmsDir, "other")];
  await vm.attach(0);
  for (const name of ["before", "deleted"]) await vm.snapshot("create", name);
  await vm.write("data", 2);
  await vm.detach(10);
  await vm.snapshot("delete", "deleted");
  assert.partialDeepStrictEqual(await vm.snapshot("restore", "before"), { disks: ["root"], missingDisks: ["data"] });
  await vm.attach(10);
  assert.equal(await vm.read("data"), 2);
  assert.equal((await inspectDisk(vm.files, "data")).tags.length, 1);
  await vm.snapshot("restore", "before");
  assert.equal(await vm.read("data"), 1);

  await vm.write("data", 3);
  await vm.detach(20);
  await other.attach(20);
  assert.deepEqual(await inspectDisk(other.files, "data"), { sizeBytes: 3 * MEBIBYTE, tags: [] });
  await other.detach(30);
  await vm.attach(30);
  await vm.snapshot("restore", "before");
  assert.equal(await vm.read("data"), 3);
});

test("a node that repeats an attach after it has deleted the volume's earlier file keeps the data", async (t) => {
  const vmsDir = await createHost(t);
  const vm = await createVm(vmsDir, "db");
  await vm.attach(0);
  await vm.write("data", 2);
  await vm.detach(10);
  for (const _ of [1, 2]) await stageVolume(vm.files, data(10), signal);
  // The store has said that the VM has the volume, but the VM's assignment is still the earlier one.
  await createVolumeFiles(vmsDir).remove({ volumeId, diskSetId: diskSetId(10) });
  await stageVolume(vm.files, data(10), signal);
  await requireVolume(vm.files, data(10));
  assert.equal(await vm.read("data"), 2);
});

test("if a restored store has forgotten that the VM has a volume, attaching it again overwrites nothing", async (t) => {
  const vmsDir = await createHost(t);
  const vm = await createVm(vmsDir, "db");
  await vm.attach(0);
  for (const version of [2, 3]) {
    await vm.write("data", version);
    await vm.attach(0);
  }
  const disks = await createDiskSets(vmsDir, async () => {}).listDisks("db");
  assert.equal(disks.filter((name) => name === "data.replaced").length, 2);
  const sizeOf = (name: string) => readVirtualSize(join(vm.files.directory.guest, name), "qcow2");
  assert.equal(await sizeOf("disk-data.qcow2.replaced"), 2 * MEBIBYTE);
  assert.equal(await sizeOf("disk-data.qcow2.2.replaced"), 3 * MEBIBYTE);
});

test("a replaced disk becomes the file of a volume with its owner, unless it is another name of a disk", async (t) => {
  const vmsDir = await createHost(t);
  const [vm, volumes] = [await createVm(vmsDir, "db"), createVolumeFiles(vmsDir)];
  await vm.attach(0);
  await vm.write("data", 2);
  await vm.attach(0);
  const { guest } = vm.files.directory;
  await link(join(guest, "disk-data.qcow2"), join(guest, "disk-data.qcow2.2.replaced"));
  const file = { volumeId, diskSetId: diskSetId(40) };
  for (const _ of [1, 2]) await releaseReplacedFiles(vm.files, { project: "shop", projectId: "id" }, () => file);
  assert.deepEqual([await volumes.list(), await volumes.sizeOf(file)], [[file], 2 * MEBIBYTE]);
  assert.deepEqual(await volumes.readOwner(file), { name: "data", project: "shop", projectId: "id" });
  await volumes.remove(file);
  assert.deepEqual(await readdir(join(vmsDir, ".volumes")), []);
});

test("a volume that the VM has given up is kept aside, and holds up no interrupted restore", async (t) => {
  const vmsDir = await createHost(t);
  const vm = await createVm(vmsDir, "db");
  await vm.attach(0);
  await describeDisk(vm.files.directory, "data", data(0));
  await vm.snapshot("create", "before");
  await vm.write("root", 2);
  await changeSnapshotRecord(vm.files.directory, (record) => ({ ...record, restoring: record.snapshots[0] }));
  assert.deepEqual([...(await findOtherDisks(vm.files, { disks: [data(0)] }))], []);
  assert.deepEqual([...(await findOtherDisks(vm.files, { disks: [] }))], ["data"]);
  for (const _ of [1, 2]) await setDiskAside(vm.files, "data");
  assert.deepEqual([...(await findOtherDisks(vm.files, { disks: [] }))], []);
  assert.ok((await createDiskSets(vmsDir, async () => {}).listDisks("db")).includes("data.replaced"));
  await vm.snapshot("create", "after");
  assert.equal(await vm.read("root"), 1);
});

test("a directory whose only data is a staged volume is kept as a disk set", async (t) => {
  const vmsDir = await createHost(t);
  await stageVolume(vmFilesIn(vmsDir, "db"), data(0), signal);
  assert.equal(await createDiskSets(vmsDir, async () => {}).hasDisks("db"), true);
});
