/** All clocks are a month ahead for a while. Afterwards, nothing is lost and nothing waits for that month. */
import assert from "node:assert/strict";
import { createClient } from "@connectrpc/connect";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { backupAge, backupFailed, backupOverdue, schedulerQueueAge } from "#gen/telemetry/metrics.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { ADMIN } from "../world/cluster.ts";
import { addTarget, MINUTE_MS } from "./backup-steps.ts";
import { listTrash, restoreFromTrash } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1, servers: 1 };
const HOUR_MS = 60 * MINUTE_MS;
const MONTH_MS = 30 * 24 * HOUR_MS;

async function whileAhead<T>(scene: Scene, work: () => Promise<T>): Promise<T> {
  for (const machine of scene.machines) machine.stepClock(MONTH_MS);
  const result = await work();
  for (const machine of scene.machines) machine.stepClock(-MONTH_MS);
  return result;
}

scenario("a policy goes on, keeps the good backups, and reports those from the future", ONE, async (scene) => {
  const { stored, ...backups } = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.addPolicy({ keepLast: 2 });
  await whileAhead(scene, () => scene.until("a backup", () => stored.size === 1).then(backups.untilQuiet));
  await scene.pass(3 * MINUTE_MS);
  await backups.untilQuiet();
  const nowMs = scene.cluster.clock.now();
  assert.deepEqual([...stored.values().map(({ timeMs }) => timeMs > nowMs)], [true, false, false]);
  const { status } = await scene.client(BackupPolicyService).getBackupPolicy({ name: "often" });
  assert.equal(status?.futureBackupCount, 1);
  assert.ok(timeFromMessage(status.nextRunTime) <= nowMs + MINUTE_MS);
});

scenario("the metrics show that backups fail, although one from the future has succeeded", ONE, async (scene) => {
  const { stored, ...backups } = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.addPolicy();
  await scene.until("a backup", () => stored.size === 1);
  await whileAhead(scene, () => scene.until("another", () => stored.size === 2).then(backups.untilQuiet));
  scene.cluster.targets.fault = "BACKUP_TARGET_FULL";
  await scene.pass(3 * MINUTE_MS);
  const { collect, series } = scene.telemetry;
  await collect();
  const minutes = [series(backupAge), series(backupOverdue)].map(([only]) => Math.floor((only?.value ?? 0) / 60));
  assert.deepEqual(minutes, [3, 2]);
  assert.ok(series(backupFailed).some(({ value }) => value === 1));
});

scenario("a policy and a VM that were created in the future get their backups, which expire", ONE, async (scene) => {
  const { stored, ...backups } = await addTarget(scene);
  await whileAhead(scene, () => scene.createVm("db", WITH_DISK).then(() => backups.addPolicy({ keepLast: 1 })));
  await scene.until("three backups", () => scene.cluster.targets.begunWrites === 3);
  await backups.untilQuiet();
  assert.equal(stored.size, 1);
});

scenario("a restore takes the backup that was made last", ONE, async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  const first = await whileAhead(scene, () => backups.make("db"));
  const second = await backups.make("db");
  const listed = (await backups.api.listBackups({ refresh: true })).backups.map(({ id }) => id);
  assert.deepEqual(listed, [first.id, second.id]);
  assert.equal((await backups.restore("db", "db-2")).backupId, second.id);
});

for (const restarts of [false, true]) {
  scenario(
    `lifetimes and the trash outlast a clock that ${restarts ? "starts" : "jumps"} ahead`,
    ONE,
    async (scene) => {
      await scene.createVm("brief", { lifetime: { seconds: 3600n } });
      await scene.createVm("db", WITH_DISK);
      await scene.change("delete", "db");
      await whileAhead(scene, async () => {
        for (const machine of restarts ? scene.machines : []) await machine.stopDaemon().then(() => machine.start());
        await scene.pass(15 * MINUTE_MS);
      });
      assert.deepEqual([await scene.vmNames(), await listTrash(scene)], [["brief"], ["db"]]);
      await restoreFromTrash(scene, "db");
    },
  );
}

scenario("a lifetime and a time in the trash do not end early if their clock was behind", ONE, async (scene) => {
  const machine = scene.machine("node-1");
  await scene.createVm("db", WITH_DISK);
  machine.stepClock(-MONTH_MS);
  await scene.createVm("brief", { lifetime: { seconds: 900n } });
  await scene.change("delete", "db");
  machine.stepClock(MONTH_MS);
  await scene.pass(13 * MINUTE_MS);
  assert.deepEqual([await scene.vmNames(), await listTrash(scene)], [["brief"], ["db"]]);
  await machine.stopDaemon().then(() => machine.start());
  await scene.pass(3 * MINUTE_MS);
  assert.deepEqual([await scene.vmNames(), await listTrash(scene)], [[], ["db"]]);
});

for (const [how, errorMs] of Object.entries({ ahead: MONTH_MS, behind: -MONTH_MS })) {
  scenario(`users see when a lifetime and the trash end, although their clock was ${how}`, ONE, async (scene) => {
    const machine = scene.machine("node-1");
    await scene.createVm("db", WITH_DISK);
    const startMs = scene.cluster.clock.now();
    machine.stepClock(errorMs);
    await scene.createVm("brief", { lifetime: { seconds: 3600n } });
    await scene.change("delete", "db");
    machine.stepClock(-errorMs);
    await scene.pass(2 * MINUTE_MS);
    // These minutes do not count.
    await machine.stopDaemon();
    await scene.pass(10 * MINUTE_MS);
    machine.start();
    await scene.pass(MINUTE_MS);

    const { vms } = await scene.vms.listVms({});
    const { items } = await scene.client(TrashService).listTrash({});
    const { summary } = await scene.client(ExplainService).explainVm({ vm: "brief" });
    const explainedMs = Date.parse(/lifetime ends at (\S+),/.exec(summary)?.[1] ?? "");
    const endsMs = [timeFromMessage(vms[0]?.expireTime), explainedMs, timeFromMessage(items[0]?.purgeTime)];
    const tensOfMinutes = endsMs.map((endMs) => Math.round((endMs - startMs) / (10 * MINUTE_MS)) * 10);
    assert.deepEqual(tensOfMinutes, [70, 70, 24 * 60 + 10]);
  });
}

scenario("a lifetime that a VM gets later counts from its creation", ONE, async (scene) => {
  await scene.createVm("brief");
  await scene.pass(MINUTE_MS);
  await scene.vms.updateVm({ vm: "brief", spec: { lifetime: { seconds: 120n } } });
  await scene.pass(30_000);
  assert.deepEqual(await scene.vmNames(), ["brief"]);
  await scene.pass(20_000);
  assert.deepEqual(await scene.vmNames(), []);
});

for (const [when, errorsMs] of Object.entries({ "its creation": [-HOUR_MS, 0], "that update": [0, HOUR_MS] })) {
  for (const nodes of [1, 3]) {
    scenario(
      `a later lifetime is not shortened by a wrong clock at ${when}, on ${nodes === 1 ? "the leader" : "another server"}`,
      { nodes, servers: nodes },
      async (scene) => {
        const [atCreationMs = 0, atUpdateMs = 0] = errorsMs;
        // With three servers, the leader's clock stays right.
        const { leaderNodeId: leader } = await scene.client(ClusterService).getClusterStatus({});
        const machine = scene.machines.find(({ id }) => id !== leader) ?? scene.machine("node-1");
        const vms = createClient(VmService, scene.cluster.transportTo(machine.id, ADMIN));
        machine.stepClock(atCreationMs);
        await scene.pass(6 * MINUTE_MS);
        await scene.settle(vms.createVm({ name: "brief", spec: { image: "small" } }));
        machine.stepClock(atUpdateMs - atCreationMs);
        await vms.updateVm({ vm: "brief", spec: { lifetime: { seconds: 3720n } } });
        await scene.pass(4 * MINUTE_MS);
        assert.deepEqual(await scene.vmNames(), ["brief"]);
      },
    );
  }
}

scenario("a protected VM whose lifetime seems to be over stays when its protection is removed", ONE, async (scene) => {
  await scene.createVm("brief", { lifetime: { seconds: 3600n }, protect: true });
  await whileAhead(scene, () => scene.settle(scene.vms.updateVm({ vm: "brief", spec: { protect: false } })));
  await scene.pass();
  assert.deepEqual(await scene.vmNames(), ["brief"]);
});

scenario("the last job of a deleted VM is not forgotten because the clock is ahead", ONE, async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await backups.make("db");
  await scene.purge("db");
  await whileAhead(scene, () => scene.pass(MINUTE_MS));
  assert.equal((await backups.listJobs()).length, 1);
});

scenario("a VM that was created in the future lives as long as it should", ONE, async (scene) => {
  await whileAhead(scene, () => scene.createVm("brief", { lifetime: { seconds: 90n } }));
  await scene.pass(MINUTE_MS);
  assert.deepEqual(await scene.vmNames(), ["brief"]);
  await scene.pass(40_000);
  assert.deepEqual(await scene.vmNames(), []);
});

scenario("a new project does not get the trash of an earlier one with its name", ONE, async (scene) => {
  const projects = scene.client(ProjectService);
  const listShop = async () => (await scene.client(TrashService).listTrash({ project: "shop" })).items;
  await scene.client(ImageService).shareImage({ name: "small" });
  await projects.createProject({ name: "shop" });
  await scene.settle(scene.vms.createVm({ project: "shop", name: "db", spec: { image: "small", ...WITH_DISK } }));
  await whileAhead(scene, () => scene.settle(scene.vms.deleteVm({ project: "shop", vm: "db" })));
  assert.equal((await listShop()).length, 1);
  await projects.deleteProject({ name: "shop" });
  await projects.createProject({ name: "shop" });
  assert.deepEqual(await listShop(), []);
});

scenario("the history of a VM keeps the order of requests, and points out the wrong time", ONE, async (scene) => {
  await scene.createVm("db");
  await whileAhead(scene, () => scene.change("stop", "db"));
  await scene.change("start", "db");
  const { entries } = await scene.client(ExplainService).explainVm({ vm: "db" });
  const [stop, start] = entries.filter(({ kind }) => kind === "stop" || kind === "start");
  assert.deepEqual([stop?.kind, start?.kind], ["stop", "start"]);
  assert.match(stop?.reasons.join() ?? "", /in the future/);
});

scenario("the age of the queue grows while a VM from the future waits for a node", ONE, async (scene) => {
  await scene.nodes.cordonNode({ node: "node-1" });
  await whileAhead(scene, () => scene.vms.createVm({ name: "web", spec: { image: "small" } }));
  await scene.pass(1.75 * MINUTE_MS);
  assert.equal(Math.floor((scene.telemetry.value(schedulerQueueAge, {}) ?? 0) / 60), 1);
});

scenario("a pending VM from the future gets free room before a younger one", ONE, async (scene) => {
  await scene.createVm("large", { vcpus: 12 });
  await whileAhead(scene, () => scene.createVm("older", { vcpus: 12 }));
  await scene.createVm("younger", { vcpus: 12 });
  await scene.change("delete", "large");
  await scene.pass();
  assert.deepEqual([(await scene.vm("older")).state, (await scene.vm("younger")).state], ["running", "pending"]);
});

scenario("a VM that was refused in the future shows how much room its node has now", ONE, async (scene) => {
  await scene.createVm("large", { vcpus: 12 });
  const refused = await whileAhead(scene, () => scene.createVm("web", { vcpus: 8 }));
  assert.match(refused.message, /has 4 of 16 vCPUs free/);
  await scene.createVm("small", { vcpus: 1 });
  await scene.pass(MINUTE_MS);
  assert.match((await scene.vm("web")).message, /has 3 of 16 vCPUs free/);
});

scenario("jobs from the future are forgotten when newer ones have ended", ONE, async (scene) => {
  const backups = await addTarget(scene);
  await scene.createVm("db", WITH_DISK);
  await whileAhead(scene, () => backups.make("db"));
  const newer = [await backups.make("db"), await backups.make("db"), await backups.make("db")];
  await scene.pass(MINUTE_MS);
  assert.deepEqual(
    (await backups.listJobs()).map(({ backupId }) => backupId),
    newer.map(({ id }) => id),
  );
});
