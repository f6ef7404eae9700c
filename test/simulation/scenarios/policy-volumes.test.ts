/** A policy backs up each volume that it stands for, wherever that volume is. */
import assert from "node:assert/strict";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { isDamaged } from "#kinds/declared/backup/backup-records.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { giveUp } from "../workload/permits.ts";
import { OPERATOR } from "../world/cluster.ts";
import { filesIn, table } from "./apply-steps.ts";
import { addTarget, DAY_MS, MINUTE_MS, skipTime, TRANSFER_MS } from "./backup-steps.ts";
import { saveStore } from "./recovery.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";
import { secrets, setPassword } from "./secret-steps.ts";

const ONE = { nodes: 1 };
const KEY = "k".repeat(44);
const labels = { tier: "db" };

async function withNightlyPolicy(scene: Scene, settings: object = {}) {
  const backups = await addTarget(scene, { key: KEY });
  await backups.addPolicy({ schedule: "@daily", select: ["tier=db"], noScrub: true, ...settings });
  const activeJobs = () => [...scene.cluster.view().backups.activeJobs.values()];

  /** Resolves with the first job of the next run. */
  function beginNight() {
    skipTime(scene, DAY_MS);
    return scene.until("the run", () => activeJobs().find(({ kind }) => kind === "backup"));
  }

  return {
    ...backups,
    beginNight,
    addVolume: (name: string, own = {}) =>
      scene.volumes.createVolume({ name, labels: own, spec: { sizeBytes: MEBIBYTE } }),
    /** Resolves with the names of what the next run has backed up. */
    async night(): Promise<readonly string[]> {
      const earlier = new Set(backups.stored.keys());
      skipTime(scene, DAY_MS);
      await scene.pass().then(backups.untilQuiet);
      const made = [...backups.stored.values()].filter(({ id }) => !earlier.has(id));
      return made.map(({ vmName }) => vmName).toSorted();
    },
    newest: () => [...backups.stored.values()].at(-1) ?? assert.fail("there is no backup"),
  };
}

/** The job `report` has the volume `data`. A run lasts until the story ends it. */
async function addJob(scene: Scene, ownLabels: Record<string, string> = labels) {
  const jobs = scene.client(JobService);
  await setPassword(scene, "create", "first");
  const spec = {
    vm: { image: "small", volumes: ["data"], secrets },
    onDemand: true,
    timeLimit: { seconds: 2_000_000n },
  };
  await jobs.createJob({ name: "report", labels: ownLabels, spec });
  return {
    jobs,
    async run(): Promise<void> {
      const { boots } = scene;
      await jobs.runJob({ name: "report" });
      await scene.until("its guest", () => scene.boots > boots, { limitMs: TRANSFER_MS / 2 });
      await scene.pass(2000);
    },
    end: () => jobs.cancelJob({ name: "report" }),
  };
}

scenario("the volume of a job is backed up during a run and between runs, and can be filled", ONE, async (scene) => {
  const { api, addVolume, night, newest, result, stored, listJobs } = await withNightlyPolicy(scene, {
    keepLast: 2,
    verify: "boot",
  });
  await addVolume("data");
  const { run, end } = await addJob(scene);
  await run();
  await night();
  const during = newest();
  assert.deepEqual([during.vmName, during.guest, [...during.contents.keys()]], ["data", "none", ["data"]]);
  assert.match(during.settings, /"password"/);
  await scene.settle(end());
  assert.deepEqual(await night(), ["data"]);
  assert.ok((newest().contents.get("data") ?? 0) > (during.contents.get("data") ?? Infinity));
  assert.equal(stored.size, 2, "the earliest one has expired");
  const outcomes = (await listJobs()).map(({ kind, failure }) => failure?.message ?? kind);
  assert.deepEqual(new Set(outcomes), new Set(["backup", "verify", "prune"]));

  const filling = await api.fillVolumes({ volumes: [{ volume: "data", backup: { name: during.id } }] });
  assert.equal(await result(filling), "succeeded");
  await run();
  assert.equal(scene.foundOn("data"), during.contents.get("data"));
});

scenario("a backup neither holds up a run of its job, nor fails when a run begins or ends", ONE, async (scene) => {
  const { addVolume, beginNight, halfDone, result, job, untilQuiet } = await withNightlyPolicy(scene);
  await addVolume("data");
  const { run, end } = await addJob(scene);
  await run();
  await scene.pass().then(untilQuiet);
  const interrupted = await beginNight();
  await halfDone(interrupted);
  await end();
  assert.equal(await result(interrupted), "succeeded");

  const overtaken = await beginNight();
  await scene.pass(1000);
  await run();
  assert.deepEqual([await result(overtaken), (await job(overtaken)).attempts], ["succeeded", 1]);
});

scenario("a volume stays in its policy when it is detached, and leaves it with another VM", ONE, async (scene) => {
  const { addVolume, night, beginNight, halfDone, result, problems } = await withNightlyPolicy(scene);
  await Promise.all([addVolume("data"), addVolume("cache"), addVolume("own", labels), addVolume("empty", labels)]);
  await scene.createVm("db", { labels, volumes: ["data"] });
  await scene.createVm("other", { volumes: ["cache", "own"] });
  // The VM is gone before the policy has seen it once.
  await scene.purge("db");
  assert.deepEqual(await night(), ["data", "own"]);
  const { status } = await scene.client(BackupPolicyService).getBackupPolicy({ name: "often" });
  assert.partialDeepStrictEqual(status, { selectedCount: 0, volumeCount: 2, failedCount: 0 });

  await scene.createVm("db", { labels, volumes: ["data"] });
  assert.deepEqual(await night(), ["db", "own"]);
  await scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));
  await scene.settle(scene.vms.updateVm({ vm: "other", spec: { volumes: ["data"] }, removedVolumes: ["own"] }));
  await scene.purge("db");
  const last = await beginNight();
  await halfDone(last);
  await scene.volumes.deleteVolume({ name: "own" });
  assert.equal(await result(last), "OBJECT_NOT_FOUND");
  assert.deepEqual([await night(), await problems()], [[], []]);
});

scenario("a policy that leaves a VM out leaves out its volumes too", ONE, async (scene) => {
  const { addVolume, night } = await withNightlyPolicy(scene, { select: ["tier!=test"] });
  await addVolume("data");
  await scene.createVm("trial", { labels: { tier: "test" }, volumes: ["data"] });
  assert.deepEqual(await night(), []);
  await scene.purge("trial");
  assert.deepEqual(await night(), []);
});

scenario(
  "the volume of a group is backed up although a release replaces its member, and without members",
  ONE,
  async (scene) => {
    const { addVolume, night, beginNight, halfDone, result, stored, untilQuiet } = await withNightlyPolicy(scene, {
      select: ["group=web"],
    });
    await addVolume("data");
    const web = await startWeb(scene, { count: 1, canary: { seconds: 0n } }, { volumes: ["data"] });
    const first = await beginNight();
    await halfDone(first);
    await web.release("good");
    assert.equal(await result(first), "VM_NOT_FOUND");
    await web.expectSuccess();
    await scene.pass().then(untilQuiet);
    assert.deepEqual(
      [...stored.values()].map(({ contents }) => [...contents.keys()]),
      [["data"]],
    );
    await scene.settle(web.groups.scaleGroup({ name: "web", count: 0 }));
    assert.deepEqual(await night(), ["data"]);
  },
);

scenario("a detached volume without a recent backup is a problem that names it", ONE, async (scene) => {
  const { addVolume, night, problems } = await withNightlyPolicy(scene);
  await addVolume("data");
  await scene.createVm("db", { labels, volumes: ["data"] });
  assert.deepEqual(await night(), ["db"]);
  await scene.purge("db");
  scene.cluster.targets.fault = "BACKUP_TARGET_FULL";
  await night();
  skipTime(scene, DAY_MS / 12);
  const texts = async () => (await problems()).map(({ title, reason }) => `${title}: ${reason}`).toSorted();
  await scene.until("both problems", async () => (await texts()).length === 2, { stepMs: 5000 });
  assert.match(
    (await texts()).join("\n"),
    /late: No backup of volume data has .*\nThe backup of volume data has failed/,
  );
  scene.cluster.targets.fault = undefined;
  await night();
  await scene.until("their end", async () => (await texts()).length === 0, { stepMs: 5000 });
});

scenario("neither a fill nor an operator's change of labels takes a volume out of its policy", ONE, async (scene) => {
  const { api, addVolume, night, result } = await withNightlyPolicy(scene);
  await Promise.all([addVolume("data"), addVolume("own", labels)]);
  await scene.createVm("db", { labels, volumes: ["data"] });
  await scene.purge("db");
  assert.deepEqual(await night(), ["data"]);
  assert.equal(await result(await api.fillVolumes({ volumes: [{ volume: "data" }] })), "succeeded");
  assert.deepEqual(await night(), ["data"]);
  await assert.rejects(scene.client(VolumeService, OPERATOR).updateVolume({ name: "own", removedLabels: ["tier"] }), {
    code: "PERMISSION_DENIED",
    message: /take volume own out of backup policy often/,
  });
});

scenario("a job that borrows a volume does not take it out of its policy", ONE, async (scene) => {
  const { addVolume, night, untilQuiet } = await withNightlyPolicy(scene);
  await addVolume("data");
  await scene.createVm("db", { labels, volumes: ["data"] });
  await scene.purge("db");
  const { run, end } = await addJob(scene, { tier: "batch" });
  await run();
  await scene.settle(end()).then(untilQuiet);
  assert.deepEqual(await night(), ["data"]);
});

scenario("a job that runs each minute neither starves nor multiplies slower backups", ONE, async (scene) => {
  const { stored, addPolicy, listJobs } = await addTarget(scene);
  scene.cluster.targets.durationOf = (work) => (work === "transfer" ? 70_000 : 10);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const spec = { vm: { image: "small", volumes: ["data"] }, schedule: "* * * * *", timeLimit: { seconds: 50n } };
  await scene.client(JobService).createJob({ name: "report", spec });
  await addPolicy({ schedule: "*/3 * * * *", noScrub: true });
  await scene.pass(12 * MINUTE_MS);
  const backups = (await listJobs()).filter(({ kind }) => kind === "backup");
  assert.deepEqual(
    backups.flatMap(({ failure }) => failure?.message ?? []),
    [],
  );
  assert.ok(stored.size === 3 || stored.size === 4, `the policy has made ${stored.size} backups`);
  assert.deepEqual(new Set(stored.values().map(({ vmName }) => vmName)), new Set(["data"]));
  assert.ok(scene.boots >= 11, "no run was held up");
});

scenario("the policy of a stack covers its volumes, whatever their last VM was", ONE, async (scene) => {
  const { night } = await withNightlyPolicy(scene, { select: ["compose.data=shop"] });
  const { apply } = filesIn(scene);
  // Like a volume that release 0.2.0 has detached, it learns no label from its VM.
  await apply(table("volume", "data", { size: "1MiB" }) + table("vm", "db", { volumes: ["data"] }));
  await apply(table("volume", "other", { size: "1MiB" }) + table("vm", "web", { volumes: ["other"] }), { set: "blog" });
  await apply(table("vm", "db"), { deleteDisks: false });
  await scene.pass();
  assert.deepEqual(await night(), ["data"]);
});

scenario("the name of a volume stands for its newest backup, also if that is one of a VM", ONE, async (scene) => {
  const { addVolume, night, newest, restore, result } = await withNightlyPolicy(scene);
  await addVolume("data");
  await scene.createVm("db", { labels, volumes: ["data"] });
  await night();
  assert.equal(await result(await restore("data", "first")), "succeeded");
  await scene.purge("db");
  assert.deepEqual(await night(), ["data"]);
  await scene.createVm("db", { labels, volumes: ["data"] });
  assert.deepEqual(await night(), ["db"]);
  assert.equal(await result(await restore("data", "copy")), "succeeded");
  await scene.createVm("reader", { volumes: ["copy"] });
  assert.deepEqual([await scene.vmNames(), scene.foundOn("copy")], [["db", "reader"], newest().contents.get("data")]);
});

scenario(
  "a new cluster restores a single volume with its secret, and a restore of its VM names it",
  ONE,
  async (scene) => {
    const forget = await saveStore(scene);
    const first = await withNightlyPolicy(scene);
    await first.addVolume("data", { owner: "shop" });
    await setPassword(scene, "create", "first");
    await scene.createVm("db", { labels, secrets, volumes: ["data"] });
    await first.night();
    await scene.purge("db");
    assert.deepEqual(await first.night(), ["data"]);
    const content = first.newest().contents.get("data");
    giveUp([...scene.ledger.disks.values()]);
    await scene.volumes.deleteVolume({ name: "data" });
    await scene.settle(scene.client(TrashService).purgeFromTrash({ item: "data" }));
    await forget();
    for (const [id, backup] of first.stored) first.stored.set(id, { ...backup, clusterId: "first" });
    for (const machine of scene.machines) machine.start();
    await scene.pass();

    const { api, restore, result } = await addTarget(scene, { key: KEY });
    const preview = await api.restoreBackup({ backup: { name: "db" }, preview: true });
    assert.match(preview.restore?.changes.join() ?? "", /data has a newer backup of its own, .*volume fill data/);
    assert.equal(await result(await restore("data", "")), "succeeded");
    assert.deepEqual((await scene.volumes.getVolume({ name: "data" })).metadata?.labels, { owner: "shop" });
    await scene.createVm("db", { secrets, volumes: ["data"] });
    await scene.expectVm("db", { state: "running" });
    assert.equal(scene.foundOn("data"), content);
  },
);

scenario("volumes are backed up and repaired after a move and a failover", { servers: 3 }, async (scene) => {
  const { api, addPolicy, make, restore, result, stored, untilQuiet } = await addTarget(scene);
  const pause = (paused: boolean) =>
    scene
      .client(BackupPolicyService)
      .updateBackupPolicy({ name: "often", ...(paused ? { spec: { paused } } : { resetFields: ["paused"] }) });
  const newestOf = (name: string) => api.getBackup({ backup: { name } });
  await scene.volumes.createVolume({ name: "uploads", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.createVm("shop", { volumes: ["uploads"] });
  await scene.settle(scene.vms.migrateVm({ vm: "shop" }));
  const lost = await scene.machineOf("shop");
  lost.powerOff();
  await scene.pass();
  assert.notEqual(await scene.machineOf("shop"), lost);
  assert.equal(await result(await restore((await make("shop")).id, "again")), "succeeded");
  await scene.pass();
  await scene.change("delete", "again");

  const names = ["uploads", "uploads-2"];
  for (const name of names) await scene.volumes.updateVolume({ name, labels });
  await addPolicy({ select: ["tier=db"] });
  await scene.until("both backups", () => stored.size === 3);
  await pause(true).then(untilQuiet);
  const [attached = "", detached = ""] = await Array.fromAsync(names, async (name) => (await newestOf(name)).id);
  // Only the detached volume still has what has rotted.
  scene.cluster.targets.rot.push(
    { backupIds: new Set([attached]), share: 0 },
    { backupIds: new Set([detached]), share: 0, stillIn: "uploads-2" },
  );
  for (const name of names) assert.equal(await result(await api.verifyBackup({ backup: { name } })), "BACKUP_DAMAGED");
  await pause(false);
  await scene.until("the repair", async () => (await newestOf(detached)).dataCheck?.failure === "");
  await scene.until("a new backup", async () => (await newestOf("uploads")).id !== attached);
  await pause(true);
  assert.ok(isDamaged(await newestOf(attached)));
  // The problem advises this command.
  const last = await make("uploads");

  assert.equal(await result(await restore("uploads", "attached")), "succeeded");
  assert.equal(await result(await restore(detached, "detached")), "succeeded");
  await scene.createVm("reader", { volumes: ["attached", "detached"] });
  assert.deepEqual(
    [scene.foundOn("attached"), scene.foundOn("detached")],
    [last.contents.get("uploads"), stored.get(detached)?.contents.get("uploads-2")],
  );
});
