/** What the volumes of a VM without a guest do to its real files. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import type { VolumeDisk } from "../rules/vm-volumes.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { diskSetId } from "#test/support/placement-fixtures.ts";
import { vmFilesIn } from "#test/support/vm-files.ts";
import { inspectDisk } from "./confined-qemu-img.ts";
import { changeSnapshotRecord, readSnapshotRecord } from "./snapshot-record.ts";
import { exists } from "./vm-disks.ts";
import { pathOfDisk } from "./volume-files.ts";
import { createQemuVolumes, type QemuVolumesParts } from "./qemu-volumes.ts";

const MEBIBYTE = 2 ** 20;
const volumeId = randomUUID();

/** It arrives empty. The size of a disk stands for its content. */
function aVolume(name: string, attempt: number, sizeBytes = MEBIBYTE): VolumeDisk {
  const sets = { sourceSetId: "", nextSetId: diskSetId(attempt) };
  const volume = { id: volumeId, slot: 0, copies: 1, state: "attached", timeMs: 0, ...sets } as const;
  return { name, sizeBytes, kind: "persistent", volume };
}

async function createVm(t: TestContext) {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-volumes-"));
  t.after(() => rm(vmsDir, { recursive: true }));
  const files = vmFilesIn(vmsDir, "db");
  const { guest, suspension, memory } = files.directory;
  const host = { ...files.host, telemetry: createMemoryTelemetry() };
  const parts = { host, machines: { find: () => undefined } } as unknown as QemuVolumesParts;
  const volumes = createQemuVolumes(
    vmsDir,
    () => parts,
    (_vmId, _reason, work) => work(),
  );
  return {
    volumes,
    files,
    async attach(disk: VolumeDisk): Promise<void> {
      await volumes.stage("db", disk);
      await volumes.adopt("db", disk);
    },
    read: async (disk: string) => (await inspectDisk(files, disk)).sizeBytes,
    fileNames: async () => (await readdir(guest)).toSorted(),
    suspend: () => Promise.all([writeFile(suspension, "{}"), writeFile(memory, "memory")]),
    savedFiles: () => Promise.all([exists(suspension), exists(memory)]),
  };
}

test("a disk keeps its data if the empty file that would replace it is unstaged, also twice", async (t) => {
  const vm = await createVm(t);
  await vm.attach(aVolume("data", 1, 2 * MEBIBYTE));
  const again = aVolume("data", 2);
  await vm.volumes.stage("db", again);
  for (const _ of [1, 2]) await vm.volumes.unstage("db", again);
  await vm.volumes.adopt("db", again);
  assert.equal(await vm.read("data"), 2 * MEBIBYTE);
  assert.deepEqual(await vm.fileNames(), ["disk-data.qcow2"]);
});

test("a staged file stays if it would replace no disk, or belongs to another volume", async (t) => {
  const vm = await createVm(t);
  const [data, logs] = [aVolume("data", 1), aVolume("logs", 2)];
  await vm.attach(data);
  await vm.volumes.stage("db", logs);
  for (const disk of [data, logs]) await vm.volumes.unstage("db", disk);
  await vm.volumes.adopt("db", logs);
  assert.deepEqual(await vm.fileNames(), ["disk-data.qcow2", "disk-logs.qcow2"]);
});

test("nothing needs to be unstaged for a VM without files", async (t) => {
  const vm = await createVm(t);
  await assert.doesNotReject(vm.volumes.unstage("db", aVolume("data", 1)));
});

test("a suspended VM loses its saved memory when a volume leaves it", async (t) => {
  const vm = await createVm(t);
  const data = aVolume("data", 1);
  await vm.attach(data);
  await vm.suspend();
  assert.equal(await vm.volumes.release("db", data), true);
  assert.deepEqual(await vm.savedFiles(), [false, false]);
  assert.deepEqual(await vm.volumes.list(), [{ volumeId, diskSetId: diskSetId(1) }]);
});

test("a VM that was suspended after a volume had left keeps its memory when the release is repeated", async (t) => {
  const vm = await createVm(t);
  const data = aVolume("data", 1);
  await vm.attach(data);
  await vm.volumes.release("db", data);
  await vm.suspend();
  assert.equal(await vm.volumes.release("db", data), true);
  assert.deepEqual(await vm.savedFiles(), [true, true]);
});

test("a volume that is missing or overwritten can leave although a restore was interrupted", async (t) => {
  for (const isMissing of [true, false]) {
    const { attach, files, volumes } = await createVm(t);
    const data = aVolume("data", 1);
    await attach(data);
    const restoring = { name: "before", tag: "tag", timeMs: 0, disks: ["root", "data"], guest: "stopped" } as const;
    await changeSnapshotRecord(files.directory, (record) => ({ ...record, restoring }));
    const path = pathOfDisk(files, "data");
    await (isMissing ? rm(path) : writeFile(path, "garbage"));
    assert.equal(await volumes.release("db", data), !isMissing);
    assert.deepEqual((await readSnapshotRecord(files.directory)).restoring?.disks, ["root"]);
  }
});
