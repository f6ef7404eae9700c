/** Restores and tests that a new leader or a recovered store finds half done. */
import assert from "node:assert/strict";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import type { Spec } from "../workload/vm-operations.ts";
import { addTarget, MINUTE_MS } from "./backup-steps.ts";
import {
  adoptOrphan,
  expectEarlierData,
  listOrphans,
  listTrash,
  restoreFromTrash,
  restoreOlderDisks,
  saveStore,
} from "./recovery.ts";
import { scenario, type Scene, WITH_DISK } from "./scene.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

/** The VM `db` has an own disk, the volume `data`, and a backup. */
async function withBackup(scene: Scene) {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
  await backups.make("db");
  return backups;
}

scenario("the restore of a volume that is cancelled between two leaders leaves no file", async (scene) => {
  const backups = await withBackup(scene);
  scene.cluster.targets.durationOf = (work) => (work === "transfer" ? 100_000 : 100);
  const job = await backups.api.restoreBackup({ backup: { name: "db" }, volume: "data", name: "copy" });
  await backups.halfDone(job);
  const writer = scene.machine((await backups.job(job)).restore?.nodeId);
  const others = scene.machines.filter((machine) => machine !== writer);
  for (const machine of others) machine.killDaemon();
  await backups.api.cancelBackupJob({ name: job.id });
  for (const machine of others) machine.start();
  assert.equal(await backups.result(job), "CANCELLED");
  await scene.pass(120_000);
  assert.deepEqual(writer.host.storedDisks(), []);
});

scenario("a restore that a recovered store repeats keeps what the guest has written to its volume", async (scene) => {
  const backups = await withBackup(scene);
  const job = await backups.restore("db", "copy");
  await scene.until("its VM", () => scene.cluster.view().findVm("copy", "default"), { stepMs: 1 });
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  const restored = scene.foundOn("data-2") ?? assert.fail("the guest has not started");
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  assert.equal(await backups.result(job), "succeeded");
  assert.ok((scene.foundOn("data-2") ?? 0) > restored);
});

scenario("a test that a recovered store repeats does not blame the backup for its earlier guest", async (scene) => {
  const backups = await withBackup(scene);
  const { boots } = scene;
  const job = await backups.test("db");
  await backups.halfDone(job);
  const recover = await saveStore(scene);
  await scene.until("its start", () => scene.boots > boots, { stepMs: 20 });
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  assert.equal(await backups.result(job), "succeeded");
});

scenario("a restore that a recovered store repeats waits for its node, however long that is away", async (scene) => {
  const backups = await withBackup(scene);
  const job = await backups.restore("db", "copy");
  await backups.halfDone(job);
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  const late = await scene.machineOf("copy");
  await recover();
  for (const machine of scene.machines) if (machine !== late) machine.start();
  await scene.pass(11 * MINUTE_MS);
  late.start();
  assert.equal(await backups.result(job), "succeeded");
});

scenario(
  "a restored VM never gets empty disks, although its daemon crashed at the end of the restore",
  async (scene) => {
    const backups = await addTarget(scene);
    await scene.createVm("db", WITH_DISK);
    await backups.make("db");
    const job = await backups.api.restoreBackup({ backup: { name: "db" }, name: "copy", stopped: true });
    await backups.halfDone(job);
    const { id, nodeId } = await scene.vm("copy");
    const machine = scene.machine(nodeId);
    const findDisk = () => machine.host.storedDisks().find(({ path }) => path === `vms/${id}/own`);
    await scene.until("its disk", findDisk, { stepMs: 1 });
    await scene.pass(4);
    machine.killDaemon();
    machine.start();
    await scene.settle(backups.result(job));
    findDisk()?.destroy();
    scene.data.acceptDamage();
    await scene.change("start", "copy");
    await scene.expectVm("copy", { state: "failed" });
  },
);

/** The store forgets that the restore of `copy` is complete. That VM's node is still away afterwards. */
async function forgetRestore(scene: Scene, spec: Spec) {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { ...spec, volumes: ["data"] });
  await backups.make("db");
  await scene.change("stop", "db");
  const job = await backups.restore("db", "copy");
  await backups.halfDone(job);
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  const late = await scene.machineOf("copy");
  const restored = scene.foundOn("data-2") ?? assert.fail("the guest has not started");
  await recover();
  for (const machine of scene.machines) if (machine !== late) machine.start();
  await scene.pass();
  return { backups, job, late, restored };
}

for (const way of ["cancelled", "deleted"]) {
  scenario(`a VM whose restore a recovered store repeats goes to the trash if it is ${way}`, async (scene) => {
    const { backups, job, late, restored } = await forgetRestore(scene, WITH_DISK);
    if (way === "cancelled") await backups.api.cancelBackupJob({ name: job.id });
    else await scene.vms.deleteVm({ vm: "copy" });
    await scene.pass();
    late.start();
    await scene.settle(backups.result(job));
    assert.deepEqual(await listTrash(scene), ["copy", "data-2"]);
    assert.match((await backups.job(job)).message, /nothing is purged/);
    await restoreFromTrash(scene, "data-2");
    await restoreFromTrash(scene, "copy");
    await scene.change("start", "copy");
    await scene.expectVm("copy", { state: "running" });
    assert.ok((scene.foundOn("data-2") ?? 0) > restored);
  });
}

scenario("a volume whose restore a recovered store repeats keeps its new data if that is cancelled", async (scene) => {
  const { backups, job, late, restored } = await forgetRestore(scene, {});
  await backups.api.cancelBackupJob({ name: job.id });
  late.start();
  await scene.settle(backups.result(job));
  await restoreFromTrash(scene, "data-2");
  await scene.createVm("next", { volumes: ["data-2"] });
  assert.ok((scene.foundOn("data-2") ?? 0) > restored);
});

scenario("half a restore that is cancelled after a recovery of the store never becomes a VM", async (scene) => {
  const backups = await withBackup(scene);
  const job = await backups.restore("db", "copy");
  await backups.halfDone(job);
  const recover = await saveStore(scene);
  await recover();
  for (const machine of scene.machines) machine.start();
  await backups.api.cancelBackupJob({ name: job.id });
  assert.equal(await scene.settle(backups.result(job)), "CANCELLED");
  assert.deepEqual([await scene.vmNames(), await listTrash(scene)], [["db"], ["data-2"]]);
});

scenario("a restore that a recovered store repeats leaves its VM alone if a user has taken it back", async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.make("db");
  const job = await backups.restore("db", "copy");
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  await recover();
  scene.cluster.targets.durationOf = () => 2 * MINUTE_MS;
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  await adoptOrphan(scene, "copy");
  await backups.api.cancelBackupJob({ name: job.id });
  assert.equal(await scene.settle(backups.result(job)), "CANCELLED");
  await scene.expectVm("copy", { state: "running" });
});

scenario("a restore that a recovered store repeats from its start keeps the volume of its guest", async (scene) => {
  const backups = await withBackup(scene);
  const job = await backups.restore("db", "copy");
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  const restored = scene.foundOn("data-2") ?? assert.fail("the guest has not started");
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  assert.equal(await scene.settle(backups.result(job)), "succeeded");
  assert.ok((scene.foundOn("data-2") ?? 0) > restored);
});

scenario("a test that a recovered store repeats from its start does not boot with an empty volume", async (scene) => {
  const backups = await withBackup(scene);
  const { boots } = scene;
  const job = await backups.test("db");
  const recover = await saveStore(scene);
  await scene.until("its start", () => scene.boots > boots, { stepMs: 20 });
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  assert.equal(await scene.settle(backups.result(job)), "succeeded");
  assert.deepEqual([await listTrash(scene), scene.holders()], [[], [(await scene.vm("db")).nodeId]]);
});

scenario("a restore that a recovered store repeats keeps disks that have become the VM's copy", async (scene) => {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createCopiedVm({ volumes: ["data"] });
  await backups.make("db");
  await scene.change("stop", "db");
  const job = await backups.restore("db", "copy");
  await backups.halfDone(job);
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  await scene.settle(scene.vms.migrateVm({ vm: "copy" }));
  await scene.change("stop", "copy");
  const moved = scene.foundOn("own") ?? assert.fail("the guest has not arrived");
  await recover();
  for (const machine of scene.machines) machine.start();
  assert.equal(await scene.settle(backups.result(job)), "succeeded");
  await scene.expectVm("copy", { state: "running" });
  assert.ok((scene.foundOn("own") ?? 0) > moved);
});

for (const left of ["a copy without disks", "an incomplete copy", "later disks"] as const) {
  scenario(`a restore that a recovered store repeats does not take ${left} for its own work`, async (scene) => {
    const backups = await addTarget(scene);
    await scene.createVm("db", WITH_DISK);
    await backups.make("db");
    const job = await backups.restore("db", "copy");
    await backups.halfDone(job);
    const recover = await saveStore(scene);
    await scene.settle(backups.result(job));
    const restored = scene.foundOn("own");
    const { id, nodeId } = await scene.vm("copy");
    const first = scene.machine(nodeId);
    await scene.settle(scene.vms.migrateVm({ vm: "copy" }));
    await scene.vms.migrateVm({ vm: "copy", node: first.id });
    const files = first.host.createRuntime(scene.cluster.clock, strictTasks());
    await scene.until("the description of the copy", () => files.wasCopy(id), { stepMs: 1, limitMs: 2000 });
    if (left === "an incomplete copy") await scene.until("its disk", () => files.diskSets.hasDisks(id));
    if (left === "later disks") await scene.pass();
    else first.killDaemon();
    await scene.change("stop", "copy");
    await recover();
    expectEarlierData(scene);
    for (const machine of scene.machines) machine.start();
    assert.equal(await scene.settle(backups.result(job)), "succeeded");
    await scene.expectVm("copy", { state: "running", nodeId });
    assert.equal(scene.foundOn("own"), restored);
  });
}

scenario("a restore that is requested again after the store has forgotten it gets its own VM", async (scene) => {
  const backups = await withBackup(scene);
  const recover = await saveStore(scene);
  const request = { backup: { name: "db" }, name: "copy", operationId: "restore-db" };
  await scene.settle(backups.result(await backups.api.restoreBackup(request)));
  const restored = scene.foundOn("data-2") ?? assert.fail("the guest has not started");
  const { nodeId } = await scene.vm("copy");
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  await cordonOthers(scene, nodeId);
  assert.equal(await scene.settle(backups.result(await backups.api.restoreBackup(request))), "succeeded");
  assert.equal(scene.foundOn("data-2"), restored);
  assert.deepEqual(await listOrphans(scene), [{ name: "copy", nodeId, isRunning: true }]);
});

scenario("a policy's test that the store has forgotten does not leave its disks to the next one", async (scene) => {
  const backups = await withBackup(scene);
  const { nodeId } = await scene.vm("db");
  await cordonOthers(scene, nodeId);
  await backups.addPolicy({ verify: "boot" });
  const untilJob = (kind: string) =>
    scene.until(`the ${kind}`, async () => (await backups.listJobs()).find((job) => job.policy && job.kind === kind));
  await untilJob("backup");
  const recover = await saveStore(scene);
  const { boots } = scene;
  await untilJob("test");
  await scene.until("its start", () => scene.boots > boots, { stepMs: 20 });
  await recover();
  for (const machine of scene.machines) machine.start();
  assert.equal(await backups.result(await untilJob("test")), "succeeded");
  await backups.deletePolicy();
  await scene.pass();
  assert.deepEqual(await listOrphans(scene), []);
});

for (const moment of ["while it writes its disks", "while its guest runs"]) {
  scenario(`a test that the store has forgotten ${moment} leaves nothing behind`, async (scene) => {
    const backups = await withBackup(scene);
    const keptVmIds = () => scene.machines.flatMap(({ host }) => host.keptVmIds());
    const before = keptVmIds();
    const recover = await saveStore(scene);
    const { boots } = scene;
    const job = await backups.test("db");
    if (moment === "while it writes its disks") await backups.halfDone(job);
    else await scene.until("its start", () => scene.boots > boots, { stepMs: 20 });
    await recover();
    assert.notDeepEqual(keptVmIds(), before);
    for (const machine of scene.machines) machine.start();
    await scene.pass(MINUTE_MS);
    assert.deepEqual([(await scene.client(TrashService).listTrash({})).items, keptVmIds()], [[], before]);
  });
}

/** The next VM then comes to the node that has the forgotten disks. */
async function cordonOthers(scene: Scene, nodeId: string): Promise<void> {
  for (const { id } of scene.machines) if (id !== nodeId) await scene.nodes.cordonNode({ node: id });
}

for (const returns of [false, true]) {
  const move = returns ? "has left its node and come back" : "has moved";
  scenario(`a restore that a recovered store repeats leads to the newest data if its VM ${move}`, async (scene) => {
    const backups = await withBackup(scene);
    await scene.change("stop", "db");
    const job = await backups.restore("db", "copy");
    await backups.halfDone(job);
    const recover = await saveStore(scene);
    await scene.settle(backups.result(job));
    const { nodeId: node } = await scene.vm("copy");
    await scene.settle(scene.vms.migrateVm({ vm: "copy" }));
    if (returns) await scene.settle(scene.vms.migrateVm({ vm: "copy", node }));
    await scene.change("stop", "copy");
    const moved = scene.foundOn("data-2") ?? assert.fail("the guest has not arrived");
    await recover();
    for (const machine of scene.machines) machine.start();
    assert.equal(await scene.settle(backups.result(job)), "succeeded");
    // It never runs with the data of the backup in place of the newer one.
    await scene.expectVm("copy", { state: returns ? "failed" : "stopped" });
    if (returns) await scene.change("stop", "copy");
    await restoreOlderDisks(scene, "copy");
    await scene.change("start", "copy");
    assert.ok((scene.foundOn("data-2") ?? 0) > moved);
  });
}

/** The store goes back to the middle of the restore of `copy`, after `meanwhile` has happened to that VM. */
async function forgetAfter(scene: Scene, meanwhile: () => Promise<unknown>) {
  const backups = await withBackup(scene);
  await scene.change("stop", "db");
  const job = await backups.restore("db", "copy");
  await backups.halfDone(job);
  const recover = await saveStore(scene);
  await scene.settle(backups.result(job));
  await meanwhile();
  await recover();
  return { backups, job };
}

scenario("a restore that a recovered store repeats waits for the node to which its VM has moved", async (scene) => {
  let nodeId = "";
  const { backups, job } = await forgetAfter(scene, async () => {
    await scene.settle(scene.vms.migrateVm({ vm: "copy" }));
    await scene.change("stop", "copy");
    ({ nodeId } = await scene.vm("copy"));
  });
  const moved = scene.foundOn("data-2") ?? assert.fail("the guest has not arrived");
  for (const machine of scene.machines) if (machine.id !== nodeId) machine.start();
  await scene.pass(11 * MINUTE_MS);
  assert.match((await backups.job(job)).message, new RegExp(`^waits for ${nodeId}`));
  scene.machine(nodeId).start();
  assert.equal(await scene.settle(backups.result(job)), "succeeded");
  assert.deepEqual(await listOrphans(scene), []);
  await restoreOlderDisks(scene, "copy");
  await scene.change("start", "copy");
  assert.ok((scene.foundOn("data-2") ?? 0) > moved);
});

scenario("a restore that a recovered store repeats fails if no node has its VM's disks any more", async (scene) => {
  const { backups, job } = await forgetAfter(scene, () => scene.purge("copy"));
  for (const machine of scene.machines) machine.start();
  assert.equal(await scene.settle(backups.result(job)), "DISK_MISSING");
  assert.deepEqual(await scene.vmNames(), ["db"]);
});
