/** Backups, policies and restores work while daemons die, leaders change and VMs move. */
import assert from "node:assert/strict";
import { type BackupJob, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { BackupTargetService } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { backupAge, backupFailed, backupOverdue, backupPolicyPaused } from "#gen/telemetry/metrics.ts";
import { backupsText } from "#view/backup-texts.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { importRequests } from "../workload/object-operations.ts";
import { addTarget, MINUTE_MS, TRANSFER_MS } from "./backup-steps.ts";
import { listTrash, saveStore } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const publishing = (port: number, egress = false) => ({
  kind: { case: "user" as const, value: { egress, ports: [{ hostPort: port, guestPort: port }] } },
});

async function networkOf(scene: Scene, vm: string) {
  const kind = (await scene.vm(vm)).spec.network?.kind;
  assert.equal(kind?.case, "user");
  return { egress: kind.value.egress, hostPorts: kind.value.ports.map(({ hostPort }) => hostPort) };
}

/** The target has two backups from a policy of another cluster. This one knows nothing yet. */
async function fillTargetElsewhere(scene: Scene): Promise<void> {
  const forget = await saveStore(scene);
  const { stored, addPolicy } = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await addPolicy();
  await scene.until("two backups", () => stored.size === 2);
  await scene.purge("db");
  await forget();
  for (const [id, backup] of stored) stored.set(id, { ...backup, clusterId: "first" });
  for (const machine of scene.machines) machine.start();
  await scene.pass();
}

scenario("a backup whose credentials expire continues if they were replaced meanwhile", async (scene) => {
  const { begin, halfDone, job, result } = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  const begun = await begin("db");
  await halfDone(begun);
  await scene.client(BackupTargetService).updateBackupTarget({ name: "nas", spec: { sessionToken: "new" } });
  scene.cluster.targets.fault = "BACKUP_TARGET_REFUSED";
  await scene.until("the refusal", async () => (await job(begun)).message.includes("has a fault"), { stepMs: 50 });
  scene.cluster.targets.fault = undefined;
  assert.equal(await result(begun), "succeeded");
});

scenario(
  "a change of a target's server-side encryption is tried at once, and other changes only read",
  async (scene) => {
    await addTarget(scene);
    const update = (spec: { sse?: string; region?: string }) =>
      scene.settle(scene.client(BackupTargetService).updateBackupTarget({ name: "nas", spec }));
    scene.cluster.targets.fault = "BACKUP_TARGET_FULL";
    await assert.rejects(update({ sse: "AES256" }), /has a fault/);
    await update({ region: "eu-west-3" });
    scene.cluster.targets.fault = undefined;
    await update({ sse: "AES256" });
  },
);

scenario("a new leader finds a backup still running, and a restarted node begins it again", async (scene) => {
  const backups = await addTarget(scene);
  const { targets } = scene.cluster;
  const leader = scene.machine((await scene.client(ClusterService).getClusterStatus({})).leaderNodeId);
  await scene.nodes.cordonNode({ node: leader.id });
  await scene.createVm("db", WITH_DISK);
  const first = await backups.begin("db");
  await backups.halfDone(first);
  leader.killDaemon();
  assert.equal(await backups.result(first), "succeeded");
  assert.deepEqual([targets.begunWrites, (await backups.job(first)).attempts], [1, 1]);

  leader.start();
  const second = await backups.begin("db");
  await backups.halfDone(second);
  const home = await scene.machineOf("db");
  home.killDaemon();
  await scene.pass(2000);
  assert.equal(backups.stored.size, 1, "half a backup is not listed");
  home.start();
  assert.equal(await backups.result(second), "succeeded");
  assert.deepEqual([targets.begunWrites, (await backups.job(second)).attempts], [3, 2]);
  assert.equal((await backups.api.listBackups({ vm: "db" })).backups.length, 2);
});

scenario("a backup that is cancelled between two leaders does not appear", async (scene) => {
  const backups = await addTarget(scene);
  const leader = scene.machine((await scene.client(ClusterService).getClusterStatus({})).leaderNodeId);
  await scene.nodes.cordonNode({ node: leader.id });
  await scene.createVm("db", WITH_DISK);
  scene.cluster.targets.durationOf = (work) => (work === "transfer" ? 100_000 : 100);
  const job = await backups.begin("db");
  await backups.halfDone(job);
  leader.killDaemon();
  await backups.api.cancelBackupJob({ name: job.id });
  assert.equal(await backups.result(job), "CANCELLED");
  await scene.pass(2 * MINUTE_MS);
  assert.equal(backups.stored.size, 0);
});

scenario("a backup follows its VM to another node, and a node runs two at a time", async (scene) => {
  const backups = await addTarget(scene);
  const { nodeId } = await scene.createVm("db", { ...WITH_DISK, labels: { app: "db" } });
  const moving = await backups.begin("db");
  await backups.halfDone(moving);
  await scene.vms.migrateVm({ vm: "db" });
  assert.equal(await backups.result(moving), "succeeded");
  assert.notEqual((await backups.job(moving)).nodeId, nodeId);

  for (const name of ["b", "c"]) await scene.createVm(name, { ...WITH_DISK, affinity: ["app=db"] });
  const jobs = [await backups.begin("db"), await backups.begin("b"), await backups.begin("c")];
  await scene.pass(3000);
  const { RUNNING, WAITING } = BackupJobState;
  assert.deepEqual(await Array.fromAsync(jobs, async (job) => (await backups.job(job)).state), [
    RUNNING,
    RUNNING,
    WAITING,
  ]);
  for (const job of jobs) assert.equal(await backups.result(job), "succeeded");
});

scenario("a backup that waits for its turn on its node has the volume that is attached meanwhile", async (scene) => {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "pgdata", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", WITH_DISK);
  scene.quirks.beforeBackup = scene.pass(TRANSFER_MS);
  const job = await backups.begin("db");
  await backups.halfDone(job);
  await scene.vms.updateVm({ vm: "db", spec: { volumes: ["pgdata"] } });
  assert.equal(await backups.result(job), "succeeded");
  assert.match(backups.stored.get(job.backupId)?.settings ?? "", /pgdata/);
});

scenario("the backup of a stopped VM with a new image fails at once, and works after a start", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await scene.change("stop", "db");
  await scene.client(ImageService).importImage(ReadableStream.from(importRequests("disk", "default")));
  await scene.vms.updateVm({ vm: "db", spec: { image: "disk" }, replaceRootDisk: true });
  assert.equal(await backups.result(await backups.begin("db")), "DISK_MISSING");
  await scene.change("start", "db");
  await backups.make("db");
});

scenario("a stopped VM that has lost its node is backed up from its copy, unless that is damaged", async (scene) => {
  const backups = await addTarget(scene);
  const { first, second } = await scene.createCopiedVm();
  await scene.change("stop", "db");
  first.powerOff();
  await scene.until("the failover", async () => (await scene.machineOf("db")) === second);
  await backups.make("db");
  scene.damage(second, "corrupt");
  const job = await backups.begin("db");
  assert.equal(await backups.result(job), "DISK_MISSING");
  assert.match((await backups.job(job)).message, /the copy of the disks of VM db is damaged/);
});

scenario(
  "a restore creates new volumes, and its VM cannot start or change before its data is complete",
  async (scene) => {
    const backups = await addTarget(scene);
    await scene.volumes.createVolume({ name: "pgdata", spec: { sizeBytes: MEBIBYTE, copies: 2, protect: true } });
    const kept = { labels: { tier: "db" }, protect: true };
    await scene.createVm("db", { ...kept, volumes: ["pgdata"], network: publishing(5432) });
    await backups.make("db");
    const job = await backups.restore("db", "db-2");
    await backups.halfDone(job);
    await scene.expectVm("db-2", { state: "preparing", reason: "restoring" });
    await assert.rejects(scene.vms.startVm({ vm: "db-2" }), /being restored/);
    await assert.rejects(scene.vms.updateVm({ vm: "db-2", spec: { vcpus: 2 } }), /being restored/);
    assert.equal(await scene.settle(backups.result(job)), "succeeded");
    await scene.expectVm("db-2", {
      state: "running",
      spec: { ...kept, volumes: ["pgdata-2"] },
      effectiveDiskCopies: 2,
    });
    assert.equal((await scene.vm("db-2")).backups?.restoreJobId ?? "", "");
    assert.deepEqual((await networkOf(scene, "db-2")).hostPorts, [0]);
    const { entries } = await scene.client(ExplainService).explainVm({ vm: "db-2" });
    assert.ok(entries.some(({ message }) => message.includes("a restore as db-2")));

    // Each way to fail leaves nothing, although the VM and its volume are protected.
    const ways = {
      BACKUP_DAMAGED: () => void (scene.cluster.targets.fault = "BACKUP_DAMAGED"),
      CANCELLED: ({ id }: BackupJob) => backups.api.cancelBackupJob({ name: id }),
      VM_NOT_FOUND: () => scene.purge("db-3"),
    };
    for (const [code, interfere] of Object.entries(ways)) {
      const failing = await backups.restore("db", "db-3");
      await backups.halfDone(failing);
      await interfere(failing);
      assert.equal(await backups.result(failing), code);
      scene.cluster.targets.fault = undefined;
      assert.deepEqual(await scene.vmNames(), ["db", "db-2"]);
      const volumes = (await scene.volumes.listVolumes({})).items.map(({ metadata }) => metadata?.name);
      assert.deepEqual(volumes, ["pgdata", "pgdata-2"]);
      assert.deepEqual(await listTrash(scene), []);
    }
  },
);

scenario("a restore and a test leave nothing behind if all daemons are killed at any time", async (scene) => {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "pgdata", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["pgdata"] });
  await backups.make("db");
  const names = ["db"];
  for (const afterMs of [0, 150, 300, 5000, 10_500, 11_500]) {
    const test = await backups.test("db");
    const restore = await backups.restore("db", `db-${afterMs}`);
    await scene.pass(afterMs);
    for (const machine of scene.machines) machine.killDaemon();
    for (const machine of scene.machines) machine.start();
    assert.deepEqual([await backups.result(restore), await backups.result(test)], ["succeeded", "succeeded"]);
    names.push(`db-${afterMs}`);
  }
  await scene.pass();
  for (const name of names) await scene.expectVm(name, { state: "running" });
  assert.deepEqual(await scene.vmNames(), names.toSorted());
  assert.equal((await scene.volumes.listVolumes({})).items.length, names.length);
  assert.deepEqual(await listTrash(scene), []);
});

scenario("a restore without room fails with the scheduler's reasons", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.make("db");
  for (const { id } of scene.machines) await scene.nodes.cordonNode({ node: id });
  const job = await backups.restore("db", "db-2");
  assert.equal(await backups.result(job), "RESOURCES_EXHAUSTED");
  assert.match((await backups.job(job)).message, /no node can take VM db-2: .*cordoned/);
  assert.deepEqual(await scene.vmNames(), ["db"]);
});

scenario(
  "a test boots a sealed copy that no policy selects, and a guest that does not boot fails it",
  async (scene) => {
    const backups = await addTarget(scene);
    await scene.createVm("db", {
      ...WITH_DISK,
      network: publishing(80, true),
      cpu: "host,+svm",
      labels: { tier: "db" },
    });
    await backups.addPolicy({ verify: "boot", schedule: "*/5 * * * *" });
    const copy = await scene.until("the copy", async () => (await scene.vmNames())[1], {
      stepMs: 1000,
      limitMs: 6 * MINUTE_MS,
    });
    const { labels, cpu } = (await scene.vm(copy)).spec;
    assert.deepEqual([await networkOf(scene, copy), labels, cpu], [{ egress: false, hostPorts: [] }, {}, "host"]);
    await backups.untilQuiet();
    const jobs = await backups.listJobs();
    assert.deepEqual(jobs.map(({ kind, failure }) => failure?.message ?? kind).toSorted(), ["backup", "prune", "test"]);
    assert.equal(new Set(jobs.map(({ created }) => created?.trace?.traceId)).size, 1, "they are one trace");
    const readText = async () => backupsText((await scene.vm("db")).backups, scene.cluster.clock.now());
    assert.match(await readText(), /^last backup \d\d:\d\d; restore tested \d\d:\d\d, ready after \d+ s$/);

    await backups.spoil(await backups.test("db"));
    assert.match(await readText(), /restore test failed \d\d:\d\d: the restored guest did not become ready/);
    assert.deepEqual(await scene.vmNames(), ["db"]);
  },
);

scenario("missed runs become one, nothing expires while the target is full, and the metrics say so", async (scene) => {
  const { stored, ...backups } = await addTarget(scene);
  const { targets } = scene.cluster;
  await scene.createVm("db", WITH_DISK);
  const manual = await backups.make("db");
  await backups.addPolicy({ keepLast: 2 });
  await scene.pass(4 * MINUTE_MS);
  await backups.untilQuiet();
  assert.deepEqual([...stored.values().map(({ policy }) => policy)], ["", "often", "often"]);

  async function measure() {
    const { collect, series } = scene.telemetry;
    await collect();
    return {
      failed: series(backupFailed).find(({ attributes }) => attributes["blixard.backup.job.kind"] === "backup")?.value,
      isOld: series(backupAge).some(({ value }) => value > 120),
      isOverdue: series(backupOverdue).some(({ value }) => value > 60),
    };
  }
  assert.deepEqual(await measure(), { failed: 0, isOld: false, isOverdue: false });
  const before = [...stored.keys()];
  targets.fault = "BACKUP_TARGET_FULL";
  await scene.pass(3 * MINUTE_MS);
  assert.deepEqual([...stored.keys()], before);
  await scene.expectVm("db", { state: "running" });
  assert.deepEqual(await measure(), { failed: 1, isOld: true, isOverdue: true });

  targets.fault = undefined;
  const { begunWrites } = targets;
  for (const machine of scene.machines) machine.stepClock(24 * 60 * MINUTE_MS);
  await scene.until("the next backup", () => targets.begunWrites > begunWrites);
  await scene.pass(TRANSFER_MS);
  assert.deepEqual([targets.begunWrites - begunWrites, stored.has(manual.id)], [1, true]);
});

scenario("a paused policy makes and deletes nothing, is not overdue, and catches up once", async (scene) => {
  const { stored, ...backups } = await addTarget(scene);
  const policies = scene.client(BackupPolicyService);
  const { collect, series } = scene.telemetry;
  const measure = () =>
    collect().then(() =>
      [series(backupPolicyPaused), series(backupOverdue)].map(([only]) => Math.floor(only?.value ?? -1)),
    );
  await scene.createVm("db", WITH_DISK);
  await backups.addPolicy({ schedule: "@every 1m" });
  await scene.until("two backups", () => stored.size === 2).then(backups.untilQuiet);
  await policies.updateBackupPolicy({ name: "often", spec: { paused: true, keepLast: 1 } });
  await backups.api.pruneBackups({ name: "nas" });
  await scene.pass(3 * MINUTE_MS);
  assert.deepEqual([scene.cluster.targets.begunWrites, stored.size, await measure()], [2, 2, [1, 0]]);
  await policies.updateBackupPolicy({ name: "often", resetFields: ["paused"] });
  assert.deepEqual(await measure(), [0, 0]);
  await scene.pass(3 * TRANSFER_MS);
  assert.deepEqual([scene.cluster.targets.begunWrites, stored.size], [3, 1]);
});

scenario("the history of a VM has the request of a backup and its end, each with its time", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.make("db");
  const [job] = await backups.listJobs();
  const { entries } = await scene.client(ExplainService).explainVm({ vm: "db" });
  assert.partialDeepStrictEqual(entries, [
    { message: "requested a backup to nas", time: job?.created?.time },
    { message: "completed a backup to nas", time: job?.endTime },
  ]);
});

scenario("a new policy leaves the backups of a deleted one with its name alone", async (scene) => {
  const { stored, ...backups } = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.addPolicy();
  await scene.until("two backups", () => stored.size === 2);
  await backups.deletePolicy();
  const earlier = [...stored.keys()];
  await backups.addPolicy({ keepLast: 1 });
  await scene.until("two more", () => stored.size === 4, { stepMs: 50 });
  await backups.untilQuiet();
  assert.deepEqual([...stored.keys()].slice(0, -1), earlier);
});

scenario("a second cluster restores from the target, and its policy deletes no backup of the first", async (scene) => {
  await fillTargetElsewhere(scene);
  const { stored, ...backups } = await addTarget(scene);
  const foreign = [...stored.keys()];
  assert.equal(await backups.result(await backups.restore("db", "")), "succeeded");
  await backups.addPolicy({ keepLast: 1 });
  await scene.pass(3 * MINUTE_MS);
  await backups.untilQuiet();
  assert.deepEqual([...stored.keys()].slice(0, -1), foreign);
});

scenario("a restore on a new cluster waits until a large target has been read", async (scene) => {
  await fillTargetElsewhere(scene);
  const backups = await addTarget(scene, { listingMs: 2 * MINUTE_MS });
  assert.equal(await backups.result(await backups.restore("db", "")), "succeeded");
});

scenario("the snapshots of a VM cannot change while it is restored or tests a backup", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.make("db");
  for (const job of [await backups.restore("db", "copy"), await backups.test("db")]) {
    const vm = job.restore?.name ?? "";
    await scene.until("its VM", () => scene.cluster.view().findVm(vm, "default"));
    for (const verb of ["create", "restore", "delete"] as const)
      await assert.rejects(scene.vms[`${verb}VmSnapshot`]({ vm, name: "early" }), /being restored from a backup/);
  }
});

scenario("a restore fails at once if its node is removed, says so, and leaves no VM", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.make("db");
  const job = await backups.restore("db", "copy");
  await backups.halfDone(job);
  const machine = await scene.machineOf("copy");
  machine.powerOff();
  await scene.pass(MINUTE_MS);
  assert.match((await backups.job(job)).message, /which is unavailable/);
  await scene.settle(scene.nodes.removeNode({ node: machine.id, force: true }));
  assert.match((await backups.job(job)).message, new RegExp(`${machine.id} was removed`));
  assert.equal(await backups.result(job), "VM_STATE_CONFLICT");
  assert.deepEqual(await scene.vmNames(), ["db"]);
});
