/** A policy backs up each volume that it stands for, wherever that volume is. */
import assert from "node:assert/strict";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { OPERATOR } from "../world/cluster.ts";
import { addTarget, DAY_MS, skipTime, TRANSFER_MS } from "./backup-steps.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";
import { secrets, setPassword } from "./secret-steps.ts";

const ONE = { nodes: 1 };
const labels = { tier: "db" };

async function withNightlyPolicy(scene: Scene, settings: object = {}) {
  const backups = await addTarget(scene, { key: "k".repeat(44) });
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
async function addJob(scene: Scene) {
  const jobs = scene.client(JobService);
  await setPassword(scene, "create", "first");
  const spec = {
    vm: { image: "small", volumes: ["data"], secrets },
    onDemand: true,
    timeLimit: { seconds: 2_000_000n },
  };
  await jobs.createJob({ name: "report", labels, spec });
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
