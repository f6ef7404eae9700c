/** What an operator, a node, or somebody who can write to a target cannot do to backups and restores. */
import assert from "node:assert/strict";
import { jobIdOf } from "#control/backup/backup-environment.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { operationKey } from "#store/kv/keys.ts";
import { deleteKey } from "#store/writes/transaction-parts.ts";
import { theBackup } from "#test/support/no-backups.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { OPERATOR } from "../world/cluster.ts";
import { CLUSTER } from "../world/daemon.ts";
import { addTarget, MINUTE_MS } from "./backup-steps.ts";
import { scenario, WITH_DISK } from "./scene.ts";

scenario(
  "an operator cannot make a backup expire: not by a failed test, new backups, or a second policy",
  async (scene) => {
    const { stored, ...backups } = await addTarget(scene);
    await scene.createVm("db", WITH_DISK);
    await backups.addPolicy({ schedule: "*/10 * * * *", keepLast: 3 });
    await scene.until("two backups", () => stored.size === 2, { limitMs: 25 * MINUTE_MS });
    await backups.untilQuiet();
    const kept = [...stored.keys()];

    await backups.spoil(await backups.test(kept[0] ?? ""));
    for (let count = 0; count < 4; count++) await backups.make("db");
    await backups.addPolicy({ keepLast: 1 }, "second");
    await scene.pass(3 * MINUTE_MS);
    await scene.change("delete", "db");
    assert.equal(await backups.result(await backups.api.pruneBackups({ name: "nas" })), "succeeded");
    assert.deepEqual([...stored.keys()].slice(0, 2), kept);
  },
);

scenario("an operator cannot take the steps of a job, and cannot choose the ID of a backup", async (scene) => {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "pgdata", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["pgdata"] });
  const backUp = () => backups.api.createBackup({ vm: "db", operationId: "mine" });
  const made = await backUp();
  assert.equal(await backups.result(made), "succeeded");
  assert.equal((await backUp()).id, made.id);
  assert.notEqual(made.id, jobIdOf("default", "mine"));

  const job = await backups.test("db");
  await backups.halfDone(job);
  const copy = await scene.vm(job.restore?.name ?? "");
  const volume = await scene.volumes.getVolume({ name: copy.spec.volumes[0] ?? "" });
  for (const { metadata } of [copy, volume]) {
    const operationId = metadata?.created?.operationId ?? "";
    await assert.rejects(scene.vms.stopVm({ vm: "db", operationId }), { code: "INVALID_ARGUMENT" });
  }
});

scenario("a backup does not count as damaged because it does not fit the VM of a test", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  const made = await backups.make("db");
  // The node finds the same if an operator replaces the test's volume with a smaller one.
  backups.stored.set(made.id, { ...made, parts: [{ name: "own", kind: "disk", sizeBytes: 2 * Number(MEBIBYTE) }] });
  assert.equal(await backups.result(await backups.test(made.id)), "BACKUP_DOES_NOT_FIT");
  assert.equal((await backups.api.getBackup({ backup: { name: made.id } })).dataCheck, undefined);
});

scenario("a new VM cannot get the ID of a deleted one, whose backups it would displace", async (scene) => {
  const backups = await addTarget(scene);
  const create = () => scene.vms.createVm({ name: "db", spec: { image: "small", ...WITH_DISK }, operationId: "mine" });
  const { vm } = await create();
  await backups.addPolicy({ keepLast: 1 });
  await scene.until("a backup", async () => (await scene.vm("db")).backups?.lastTime);
  assert.equal((await create()).vm?.id, vm?.id, "a retry gets the same VM");
  await scene.purge("db");
  // The store does this after a week.
  await scene.cluster.store.transact({ compare: [], success: [deleteKey(operationKey("mine"))] });
  await assert.rejects(create(), { code: "OPERATION_ID_REUSED" });
});

scenario("a node cannot record its backup for another VM or project", async (scene) => {
  const backups = await addTarget(scene);
  const { id: vmId } = await scene.createVm("db", WITH_DISK);
  const job = await backups.begin("db");
  await backups.halfDone(job);
  const lie = { id: job.backupId, clusterId: CLUSTER.id, vmId: "other", policy: "nightly" };
  backups.stored.set(lie.id, { ...theBackup, ...lie, contents: new Map() });
  assert.equal(await backups.result(job), "succeeded");
  assert.partialDeepStrictEqual((await backups.api.listBackups({})).backups, [{ vm: "db", vmId, policy: "" }]);
});

scenario("an operator cannot cancel the job of a policy", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.addPolicy();
  const { id } = await scene.until("its job", async () => (await backups.listJobs())[0]);
  await assert.rejects(scene.client(BackupService, OPERATOR).cancelBackupJob({ name: id }), {
    code: "PERMISSION_DENIED",
  });
});

scenario(
  "a restore fails if the settings on a target without encryption grant more than it has shown",
  async (scene) => {
    const backups = await addTarget(scene);
    await scene.createVm("db", { ...WITH_DISK, network: { kind: { case: "user", value: {} } } });
    const made = await backups.make("db");
    const { spec, ...rest } = JSON.parse(made.settings) as { spec: object };
    const settings = JSON.stringify({ ...rest, spec: { ...spec, network: { user: { egress: true } } } });
    // The request reads the settings first, and its job reads them again.
    const job = await backups.restore("db", "db-2");
    backups.stored.set(made.id, { ...made, settings });
    assert.equal(await backups.result(job), "VM_STATE_CONFLICT");
    assert.match((await backups.job(job)).message, /would now also give the VM egress/);
    assert.deepEqual(await scene.vmNames(), ["db"]);
  },
);

scenario("the place of a target is cleared only when its last backup is gone", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  const { id } = await backups.make("db");
  const clear = async () => (await backups.api.clearBackupTarget({ name: "nas" })).isRemoved;
  assert.equal(await clear(), false);
  await backups.result(await backups.api.deleteBackup({ name: id }));
  assert.deepEqual([await clear(), await clear(), scene.cluster.targets.places.size], [true, true, 0]);
});
