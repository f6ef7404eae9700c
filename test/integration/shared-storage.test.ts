/** What one project makes the nodes and the store keep is bounded, and leaves room for everybody else. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { chmod, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { create } from "@bufbuild/protobuf";
import { BackupSchema, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { doneReportOf, firstVolumesOf } from "#disks/rules/vm-volumes.ts";
import { DEFAULT_MAXIMUM_IMPORTS } from "#image/image-store.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { defaultQuotas } from "#model/quota.ts";
import type { Holdings } from "#model/quota.ts";
import { traceRuleLimits } from "#model/telemetry/trace-rule.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { backupKey, placementKey } from "#store/kv/keys.ts";
import { backupCodec, placementCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { type ApiFixtureOptions, noMachines } from "#test/support/api-server.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aRawDisk, imageTools } from "#test/support/image-files.ts";
import { startImageStore } from "#test/support/image-fixture.ts";
import { noArchive, theBackup } from "#test/support/no-backups.ts";
import { outcomesOf } from "#test/support/outcomes.ts";
import { aDiskSet, aPlacement, diskSetId } from "#test/support/placement-fixtures.ts";
import { type Person, startProjects } from "#test/support/project-scene.ts";
import { aRegistration, aReportOrder, aStatus } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

const MEBIBYTE = 2 ** 20;
const CREDENTIALS = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };

/** Eve works in the shop, and Bob in the default project. */
async function start(context: TestContext, quotas: string, options: ApiFixtureOptions = {}) {
  const scene = await startProjects(context, options);
  const { store, cache } = scene.api;
  await scene.owner.run(`project create shop ${quotas}`.trim());
  await scene.addImage("default", "demo");
  await scene.owner.run("image share demo");
  const eve = await scene.logIn("eve", "--role operator --project shop");
  const bob = await scene.logIn("bob", "--role operator --project default");

  /** Does what the leader and a node would do for a VM of the shop. */
  async function report(status: Partial<VmStatus>, olderSets: readonly number[] = [], name = "db"): Promise<void> {
    const { id: vmId, spec } = cache.snapshot().findVm(name, "shop")?.intent ?? assert.fail();
    const diskSets = olderSets.map((number) => aDiskSet({ id: diskSetId(number), nodeId: "node-2", state: "older" }));
    const placement = aPlacement({ vmId, epoch: 9, diskSets, volumes: firstVolumesOf(spec) });
    await store.transact({ compare: [], success: [putRecord(placementKey(vmId), placementCodec, placement)] });
    await assignVm(store, vmId, "node-1", 9);
    const revision = await createStatusRepository(store).report(
      aStatus({ vmId, epoch: 9, volumes: placement.volumes.map(doneReportOf), ...status }),
      aReportOrder(),
    );
    await cache.waitForRevision(revision ?? 0n);
  }
  const chunks = async (): Promise<number> => (await readdir(join(scene.api.directory, "images", "chunks"))).length;
  return { ...scene, eve, bob, report, chunks };
}

/** @param beforeEnd the last byte waits for it */
function importDisk(person: Person, name: string, disk: Buffer, beforeEnd?: Promise<void>, operationId = "") {
  async function* requests() {
    const files = [{ role: ImageFileRole.DISK, sizeBytes: BigInt(disk.length) }];
    yield { message: { case: "header" as const, value: { name, operationId, files } } };
    for (let offset = 0; offset < disk.length - 1; offset += MEBIBYTE) {
      yield {
        message: { case: "data" as const, value: disk.subarray(offset, Math.min(offset + MEBIBYTE, disk.length - 1)) },
      };
    }
    await beforeEnd;
    yield { message: { case: "data" as const, value: disk.subarray(-1) } };
  }
  return person.client(ImageService).importImage(requests());
}

test("an import that exceeds the quota is refused before its upload, or as soon as it unpacks to more", async (context) => {
  const { api, eve } = await start(context, "--max-disk 2MiB");
  const never = new Promise<void>(() => undefined);
  await assert.rejects(importDisk(eve, "large", aRawDisk(3 * MEBIBYTE), never), /exceeds the quota of project shop/);
  const packed = gzipSync(aRawDisk(32 * MEBIBYTE, "text"));
  await writeFile(join(api.directory, "packed.gz"), packed);
  assert.match(
    await eve.fail(`image import packed --disk ${join(api.directory, "packed.gz")}`),
    /unpacks to more than the 2 MiB/,
  );
  const fitting = aRawDisk(2 * MEBIBYTE);
  for (const _ of ["first", "again, with a full quota"]) await importDisk(eve, "fitting", fitting);
});

test("a conversion is ended when its result is larger than the quota leaves", async (context) => {
  const folder = await createTestFolder("blixard-converter-");
  const vmdk = join(folder, "disk.vmdk");
  await promisify(execFile)("qemu-img", ["create", "-f", "vmdk", vmdk, "1M"]);
  // It stands for a disk that unpacks for an hour.
  await writeFile(join(folder, "qemu-img"), "#!/bin/sh\nhead -c 3000000 /dev/urandom >&4\nexec sleep 3600\n", {
    mode: 0o755,
  });
  await chmod(folder, 0o755);
  const tools = { ...imageTools.tools, path: `${folder}:${imageTools.tools.path}` };
  const { images } = await startImageStore(context, { tools });
  const disk = await readFile(vmdk);
  const header = { name: "disk", files: [{ role: "disk", sizeBytes: disk.length }], operationId: "op" };
  const imported = images.import({ ...header, roomBytes: 2 * MEBIBYTE }, Readable.from([disk]), context.signal);
  await assert.rejects(imported, { code: "QUOTA_EXCEEDED" });
});

test("a refused import leaves nothing behind, while slow imports of one project hold only its share", async (context) => {
  const { eve, bob, chunks } = await start(context, "");
  const ending = Promise.withResolvers<void>();
  const share = DEFAULT_MAXIMUM_IMPORTS / 2;
  const slow = Array.from({ length: share }, (_, index) =>
    importDisk(eve, `slow-${index}`, aRawDisk(4 * MEBIBYTE + 512), ending.promise),
  );
  await waitFor("the first chunk of each", async () => (await chunks()) === share);
  await assert.rejects(importDisk(eve, "more", aRawDisk(4096)), /no room for another import in project shop/);
  const importOnce = () => importDisk(bob, "own", aRawDisk(4096), undefined, "once");
  await importOnce();
  await assert.rejects(importOnce(), /once/);
  await waitFor("the refused chunk to be removed", async () => (await chunks()) === share + 1);
  ending.resolve();
  await Promise.all(slow);
  assert.equal(await chunks(), 2 * share + 1);
});

test("a project without quotas cannot create objects without end", async (context) => {
  const { eve, bob, owner } = await start(context, "");
  const add = (person: Person, index: number) => person.client(NetworkService).createNetwork({ name: `net-${index}` });
  await owner.run("project update shop --max-objects 2");
  await importDisk(eve, "own", aRawDisk(4096));
  await add(eve, 0);
  await assert.rejects(add(eve, 1), /needs 1 more, which exceeds the quota of project shop for objects: it has 2/);
  await assert.rejects(importDisk(eve, "other", aRawDisk(4096)), /for objects/);
  assert.match(await eve.run("project get shop"), /^Objects:? +2 of 2$/m);
  await eve.run("network delete net-0");
  await add(eve, 1);

  for (let index = 1; index < defaultQuotas.objectCount; index++) await add(bob, index);
  await assert.rejects(add(bob, 0), /the quota of project default for objects/);
});

test("a project whose records are full creates and enlarges nothing, but can still stop and delete", async (context) => {
  const { api, eve, bob, owner } = await start(context, "--max-records 1MiB");
  const labels = Object.fromEntries(Array.from({ length: 32 }, (_, index) => [`key-${index}`, "x".repeat(63)]));
  const add = (person: Person, name: string) =>
    person.client(VmService).createVm({ name, spec: { image: "demo", labels } });
  let count = 0;
  await assert.rejects(async () => {
    while (count < 1_000) await add(eve, `vm-${count++}`);
  }, /the quota of project shop for records in the store/);
  assert.ok(api.cache.snapshot().holdingOf("shop", "recordBytes") <= MEBIBYTE);
  await add(bob, "web");

  await owner.run("project update shop --max-records 0");
  assert.match(await eve.fail("network create back"), /for records in the store/);
  assert.match(await eve.fail("vm update vm-0 --vcpus 2"), /for records in the store/);
  for (const verb of ["stop", "start", "delete"]) await eve.run(`vm ${verb} vm-0`);
});

test("a project cannot take all trace rules", async (context) => {
  const { eve, bob } = await start(context, "");
  for (const person of [eve, bob]) await person.run("vm create web --image demo");
  const add = (person: Person) =>
    person.client(TelemetryService).createTraceRule({ vm: "web", duration: { seconds: 600n } });
  for (let count = 0; count < traceRuleLimits.rules / 2; count++) await add(eve);
  await assert.rejects(add(eve), /no room for another rule/);
  await add(bob);
});

test("snapshots count with the size of their disks, also when many are asked for at once", async (context) => {
  let snapshots: readonly string[] = [];
  const machines: ApiFixtureOptions["machines"] = {
    ...noMachines,
    async changeSnapshots(_vmId, { kind, name }) {
      snapshots = [...snapshots.filter((each) => each !== name), ...(kind === "create" ? [name] : [])];
      // As on a real node, the report follows the answer.
      report({ snapshots }).catch(assert.ifError);
      return { name, timeMs: 0, disks: ["data"], guest: "stopped" };
    },
  };
  const { eve, report } = await start(context, "--max-disk 2GiB", { machines });
  await eve.run("vm create db --image demo --disk name=data,size=1GiB,persistent --on-node-loss hold");
  await report({});
  const vms = eve.client(VmService);
  const outcomes = await outcomesOf(["a", "b", "c", "d", "e"].map((name) => vms.createVmSnapshot({ vm: "db", name })));
  assert.equal(snapshots.length, 2, outcomes.join("\n"));
  assert.match(await eve.fail("vm snapshot create db f"), /snapshot f needs 1 GiB more[^]*--max-kept/);
  assert.match(await eve.run("project get shop"), /^Kept:? +2 GiB of 2 GiB$/m);
  await vms.deleteVmSnapshot({ vm: "db", name: snapshots[0] ?? "" });
  await vms.createVmSnapshot({ vm: "db", name: "f" });
});

test("older disks and saved memory count, and a project above that quota can still start, stop and delete", async (context) => {
  const { api, eve, report } = await start(context, "--max-kept 1GiB");
  await api.nodes.register({ registration: aRegistration({ id: "node-2" }), instanceId: "a", leaseTtlMs: 600_000 });
  await eve.run("vm create db --image demo --memory 512MiB --disk name=data,size=1GiB,persistent --on-node-loss hold");
  await report({}, [1]);
  await assert.rejects(eve.client(VmService).suspendVm({ vm: "db" }), /the memory of VM db needs 512 MiB more/);
  await report({});
  await eve.client(VmService).suspendVm({ vm: "db" });
  await report({ state: "stopped", hasSavedMemory: true }, [1, 2]);
  assert.match(await eve.run("project get shop"), /^Kept:? +2.5 GiB of 1 GiB$/m);
  assert.match(await eve.fail("volume create more --size 1GiB"), /gets no more disk space/);
  const vms = eve.client(VmService);
  for (const change of [vms.startVm, vms.stopVm, vms.deleteVm]) await change({ vm: "db" });
});

test("backups count with the size of their disks, and so do those that are not written yet", async (context) => {
  const { api, eve, owner, report } = await start(context, "--max-backups 2GiB");
  await owner.run("backup target create nas s3://bucket --no-encryption --project shop", CREDENTIALS);
  await eve.run("vm create db --image demo --disk name=data,size=1GiB,persistent --on-node-loss hold");
  await report({});
  const targetId = api.cache.snapshot().object(backupTargetKind, "shop", "nas")?.metadata.id ?? assert.fail();
  const backup = create(BackupSchema, { id: "old", project: "shop", targetId, sizeBytes: 2n ** 30n });
  const written = await api.store.transact({
    compare: [],
    success: [putRecord(backupKey(targetId, "old"), backupCodec, backup)],
  });
  await api.cache.waitForRevision(written.revision);
  assert.match(await eve.run("project get shop"), /^Backups:? +1 GiB of 2 GiB$/m);
  await eve.run("backup create db");
  assert.match(await eve.fail("backup create db"), /the quota of project shop for backups[^]*--max-backups/);
});

test("requests that arrive at the same moment do not exceed a quota on holdings together", async (context) => {
  const { api, eve, owner, report } = await start(context, "--max-backups 2GiB --max-kept 1GiB");
  const names = Array.from({ length: 8 }, (_, index) => `n${index}`);
  async function countAccepted(request: (name: string) => Promise<unknown>): Promise<number> {
    const refusals = (await Promise.allSettled(names.map(request))).filter((each) => each.status === "rejected");
    for (const { reason } of refusals) assert.match(String(reason), /the quota of project shop/);
    return names.length - refusals.length;
  }
  const held = (holding: keyof Holdings): number => api.cache.snapshot().holdingOf("shop", holding);
  await owner.run("backup target create nas s3://bucket --no-encryption --project shop", CREDENTIALS);
  await eve.run("vm create db --image demo --disk name=data,size=1GiB,persistent --on-node-loss hold");
  await report({});
  assert.equal(await countAccepted(() => eve.run("backup create db")), 2);

  for (const name of names) {
    await eve.run(`vm create ${name} --image demo --memory 512MiB`);
    await report({}, [], name);
  }
  assert.equal(await countAccepted((vm) => eve.client(VmService).suspendVm({ vm })), 2);

  await owner.run(`project update shop --max-objects ${held("objectCount") + 3}`);
  assert.equal(await countAccepted((name) => eve.run(`secret create ${name} --generate`)), 3);

  await owner.run("project update shop --max-objects 100 --max-records 1MiB");
  const userData = `#!/bin/sh\n#${"x".repeat(60_000)}`;
  for (const round of ["a", "b", "c"]) {
    const create = (name: string) =>
      eve.client(VmService).createVm({ name: round + name, spec: { image: "demo", userData } });
    await countAccepted(create);
  }
  assert.ok(held("recordBytes") > MEBIBYTE / 2 && held("recordBytes") <= MEBIBYTE, `${held("recordBytes")}`);
});

test("the backups in a bucket are listed only as far as the quota for records allows", async (context) => {
  const backups = Array.from({ length: 10_000 }, (_, index) => ({
    ...theBackup,
    id: `20260101-030000-${(99_999_999 - index).toString().padStart(8, "0")}`,
  }));
  const archive = { ...noArchive, list: async () => ({ backups, unreadable: [] }) };
  const { api, eve, owner } = await start(context, "--max-records 1MiB", { archive });
  const names = Array.from({ length: 8 }, (_, index) => `nas-${index}`);
  for (const name of names)
    await owner.run(`backup target create ${name} s3://${name} --no-encryption --project shop`, CREDENTIALS);
  const { listBackups } = eve.client(BackupService);
  const listings = () => [...api.cache.snapshot().backups.listings.values()];
  await listBackups({ refresh: true });
  await waitFor("all lists", () => listings().length === names.length);
  assert.ok(api.cache.snapshot().holdingOf("shop", "recordBytes") <= MEBIBYTE);
  assert.match(
    await eve.run("backup target get nas-0"),
    /may not be listed, because the project has reached its --max-records/,
  );

  await owner.run("project update shop --max-records 0");
  const [{ id, target } = assert.fail()] = (await listBackups({})).backups;
  assert.match(await eve.fail(`backup restore ${id} --target ${target}`), /for records in the store/);
  await eve.run("backup prune --target nas-0");
});

test("a target with more than 50,000 backups lists the newest, and keeps those of the project", async (context) => {
  const own = { ...theBackup, clusterId: "cluster-1", project: "shop" };
  let backups = [own];
  const archive = { ...noArchive, list: async () => ({ backups, unreadable: [] }) };
  const { api, eve, owner } = await start(context, "--max-records 1GiB", { archive });
  await owner.run("backup target create nas s3://bucket --no-encryption --project shop", CREDENTIALS);
  await eve.client(BackupService).listBackups({ refresh: true });

  const idAt = (index: number): string => `20260102-030000-${99_999_999 - index}`;
  backups = [...Array.from({ length: 50_002 }, (_, index) => ({ ...theBackup, id: idAt(index) })), own];
  await eve.client(BackupService).listBackups({ refresh: true });
  const stored = () => api.cache.snapshot().backups;
  await waitFor("the new list", () => [...stored().listings.values()].some(({ unreadable }) => unreadable.length > 0));
  const [listed = assert.fail()] = stored().inTargets.values();
  assert.deepEqual([listed.size, listed.has(idAt(49_999)), listed.has(own.id)], [50_001, true, true]);
  assert.match(
    await eve.run("backup target get nas"),
    new RegExp(`${idAt(50_000)} and older ones may not be listed, because the target has too many`),
  );
});

test("a restore by name does not take an older backup because the newest one is not listed", async (context) => {
  const own = { ...theBackup, clusterId: "cluster-1", project: "shop" };
  const backups = [own];
  const archive = { ...noArchive, list: async () => ({ backups, unreadable: [] }) };
  const { eve, owner } = await start(context, "", { archive });
  await owner.run("backup target create nas s3://bucket --no-encryption --project shop", CREDENTIALS);
  await eve.client(BackupService).listBackups({ refresh: true });
  await owner.run("project update shop --max-records 0");
  backups.unshift({ ...own, id: "20260102-030000-1a2b3c4d", timeMs: Date.UTC(2026, 0, 2, 3) });
  assert.match(await eve.fail("backup restore saved"), /the newest backup of saved may be one that is not listed/);
});
