/** The leader carries a fill out, and starts what it has stopped, however the fill ends. */
import assert from "node:assert/strict";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { addTarget, DAY_MS, skipTime } from "./backup-steps.ts";
import { type Scene, scenario } from "./scene.ts";
import { secrets, setPassword } from "./secret-steps.ts";

const ONE = { nodes: 1 };
const request = { volumes: [{ volume: "pgdata" }, { volume: "uploads" }] };

/** A database with two volumes, and a group of clients. The data and their password have changed since the backup. */
async function startShop(scene: Scene) {
  const backups = await addTarget(scene, { key: "k".repeat(44) });
  await setPassword(scene, "create", "first");
  for (const { volume: name } of request.volumes)
    await scene.volumes.createVolume({ name, spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["pgdata", "uploads"], secrets });
  const { contents } = await backups.make("db");
  await setPassword(scene, "update", "second");
  const spec = { vm: { image: "small", secrets }, min: 2, max: 3, cpuTarget: 70, canary: { seconds: 0n } };
  await scene.settle(scene.client(GroupService).createGroup({ name: "web", spec }));
  const view = () => scene.cluster.view();
  const web = () => view().object(groupKind, "default", "web") ?? assert.fail("the group is gone");
  const before = web().spec;
  const jobOf = ({ id }: BackupJob) => view().backups.jobs.get(id);
  const membersOf = () => [...view().vmsOwnedBy(web().metadata.id)];

  /** Resolves with the job, when it has ended and everything runs as before. */
  async function ended(begun: BackupJob): Promise<BackupJob> {
    await scene.until("the end of the fill", () => hasEnded(jobOf(begun) ?? begun), { limitMs: 1_200_000 });
    await scene.expectVm("db", { state: "running", spec: { volumes: ["pgdata", "uploads"] } });
    assert.deepEqual(web().spec, before);
    assert.deepEqual(
      membersOf().map(({ status }) => status.state),
      ["running", "running"],
    );
    return jobOf(begun) ?? assert.fail("the job is gone");
  }

  return { ...backups, backedUp: contents, jobOf, membersOf, ended };
}

scenario("a fill needs no caller, and outlasts its leader in each of its steps", { servers: 3 }, async (scene) => {
  const { api, backedUp, jobOf, membersOf, ended } = await startShop(scene);
  const begun = await api.fillVolumes(request);
  await assert.rejects(api.fillVolumes(request), { code: "OBJECT_IN_USE", hint: new RegExp(begun.id) });
  for (const step of [/stops VM db/, /restores volume uploads/, /starts VM db/]) {
    await scene.until(step.source, () => step.test(jobOf(begun)?.message ?? ""), { stepMs: 5 });
    assert.deepEqual(membersOf(), [], "the clients stop before the database, and start after it");
    const leader = scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);
    leader.killDaemon();
    await scene.pass(2000);
    leader.start();
  }
  assert.equal((await ended(begun)).message, "these are filled: pgdata, uploads");
  for (const { volume } of request.volumes) assert.equal(scene.foundOn(volume), backedUp.get(volume));
  assert.deepEqual(
    membersOf().map(({ intent }) => Object.values(intent.secretVersions ?? {})),
    [[3], [3]],
  );
});

scenario("a cancelled fill starts everything again, with the data that it had", ONE, async (scene) => {
  const { api, backedUp, jobOf, ended } = await startShop(scene);
  for (const step of [/stops group web/, /stops VM db/, /restores volume pgdata/]) {
    const begun = await api.fillVolumes(request);
    await scene.until(step.source, () => step.test(jobOf(begun)?.message ?? ""), { stepMs: 5 });
    await api.cancelBackupJob({ name: begun.id });
    const { failure, fill } = await ended(begun);
    assert.deepEqual([failure?.detail?.code, fill?.problems], ["CANCELLED", []]);
  }
  assert.ok((scene.foundOn("pgdata") ?? 0) > (backedUp.get("pgdata") ?? Infinity));
});

scenario("a fill whose second restore fails says what it has filled, and starts everything", ONE, async (scene) => {
  const { api, stored, backedUp, jobOf, ended } = await startShop(scene);
  const begun = await api.fillVolumes(request);
  await scene.until("the second restore", () => jobOf(begun)?.message.includes("volume uploads"), { stepMs: 5 });
  const [[id, backup] = assert.fail()] = stored;
  stored.delete(id);
  const { failure, fill } = await ended(begun);
  stored.set(id, backup);
  assert.equal(failure?.detail?.code, "BACKUP_NOT_FOUND");
  assert.deepEqual(
    fill?.volumes.map(({ result }) => result !== ""),
    [true, false],
  );
  assert.equal(scene.foundOn("pgdata"), backedUp.get("pgdata"));
  assert.ok((scene.foundOn("uploads") ?? 0) > (backedUp.get("uploads") ?? Infinity));
});

scenario("the databases of a fill stop and start together, also after a cancellation", ONE, async (scene) => {
  const { api, make } = await addTarget(scene);
  const names = ["a", "b", "c"];
  for (const name of names) {
    await scene.volumes.createVolume({ name, spec: { sizeBytes: MEBIBYTE } });
    await scene.createVm(name, { volumes: [name] });
    await make(name);
  }
  const view = () => scene.cluster.view();
  const allRun = () =>
    view()
      .vmsByName("default")
      .every(({ status }) => status.state === "running");
  for (const isCancelled of [true, false]) {
    const { id } = await api.fillVolumes({ volumes: names.map((volume) => ({ volume })) });
    const job = () => view().backups.jobs.get(id);
    await scene.until("the stops", () => job()?.message === "stops VM a and 2 more", { stepMs: 5 });
    if (isCancelled) await api.cancelBackupJob({ name: id });
    await scene.until("the starts", () => job()?.fill?.isStarting, { stepMs: 5 });
    await scene.until("all guests", allRun, { stepMs: 5 });
    assert.equal(job()?.fill?.stoppedCount, 3, "none has waited until another one has proved to work");
    await scene.until("the end of the fill", () => hasEnded(job() ?? assert.fail()), { limitMs: 600_000 });
    assert.deepEqual(
      [job()?.failure?.detail?.code, job()?.fill?.problems],
      [isCancelled ? "CANCELLED" : undefined, []],
    );
    for (const name of names) await scene.expectVm(name, { state: "running", spec: { volumes: [name] } });
  }
});

/** A worker shares `uploads` with the main program, and a cleaner mounts nothing else. */
async function startSharingVm(scene: Scene) {
  const backups = await addTarget(scene);
  await scene.importImage("app");
  for (const { volume: name } of request.volumes)
    await scene.volumes.createVolume({ name, spec: { sizeBytes: 64n * MEBIBYTE } });
  const programs = [
    { name: "cleaner", volumes: ["uploads:/old"] },
    { name: "worker", volumes: ["pgdata", "uploads:/in"] },
  ];
  const { spec } = await scene.createVm("shop", { image: "app", volumes: ["pgdata:/db", "uploads:/up"], programs });
  const { contents } = await backups.make("shop");
  return {
    ...backups,
    backedUp: contents.get("uploads"),
    fill: () => backups.api.fillVolumes({ volumes: [{ volume: "uploads" }] }),
    async expectAsBefore(): Promise<void> {
      const vm = await scene.vm("shop");
      assert.deepEqual([vm.state, vm.spec, vm.pending], ["running", spec, undefined]);
    },
  };
}

scenario("a volume that programs share is filled, and each program gets its mounts back", ONE, async (scene) => {
  const { fill, result, backedUp, expectAsBefore } = await startSharingVm(scene);
  const begun = await fill();
  const view = () => scene.cluster.view();
  const volumeCount = () => view().findVm("shop", "default")?.intent.spec.volumes.length;
  for (const count of [1, 2]) {
    await scene.until("the change of the VM", () => volumeCount() === count, { stepMs: 1 });
    for (const machine of scene.machines) machine.killDaemon();
    for (const machine of scene.machines) machine.start();
  }
  assert.equal(await result(begun), "succeeded");
  await expectAsBefore();
  assert.equal(scene.foundOn("uploads"), backedUp);
});

scenario("a fill that is cancelled in the middle of a detach starts its VM again", ONE, async (scene) => {
  const { api, fill, result, backedUp, expectAsBefore } = await startSharingVm(scene);
  const release = Promise.withResolvers<void>();
  scene.quirks.beforeRelease = release.promise;
  const begun = await fill();
  await scene.pass(5000);
  await api.cancelBackupJob({ name: begun.id });
  await scene.pass(5000);
  release.resolve();
  assert.equal(await result(begun), "CANCELLED");
  await expectAsBefore();
  assert.ok((scene.foundOn("uploads") ?? 0) > (backedUp ?? Infinity));
});

scenario("a policy's run waits for a fill, and no other VM takes a volume meanwhile", ONE, async (scene) => {
  const { fill, result, addPolicy, stored, expectAsBefore } = await startSharingVm(scene);
  await addPolicy({ schedule: "@daily" });
  scene.quirks.beforeShutdown = scene.pass();
  const begun = await fill();
  skipTime(scene, DAY_MS);
  await assert.rejects(scene.createVm("early", { volumes: ["uploads"] }), /a fill job needs volume uploads/);
  assert.equal(await result(begun), "succeeded");
  await expectAsBefore();
  await scene.until("the policy's backup", () => stored.size === 2);
  assert.deepEqual(
    [...stored.values()].map(({ contents }) => contents.has("uploads")),
    [true, true],
  );
});

scenario("secrets go to another project only with consent", ONE, async (scene) => {
  const { api, make } = await addTarget(scene, { key: "k".repeat(44) });
  await setPassword(scene, "create", "first");
  await scene.volumes.createVolume({ name: "pgdata", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["pgdata"], secrets });
  await make("db");
  const project = "staging";
  await scene.client(ProjectService).createProject({ name: project });
  const fill = { project, sourceProject: "default", volumes: [{ volume: "pgdata" }] };
  const refusal = { message: /copy secrets of project default to project staging: password$/, hint: /--yes/ };
  await assert.rejects(api.fillVolumes(fill), refusal);
  await assert.rejects(api.restoreBackup({ project, sourceProject: "default", backup: { name: "db" } }), refusal);
  const secretNames = async () =>
    (await scene.client(SecretService).listSecrets({ project })).items.map(({ metadata }) => metadata?.name);
  await scene.settle(api.fillVolumes({ ...fill, keptSecrets: ["password"] }));
  assert.deepEqual(await secretNames(), []);
  await scene.settle(api.fillVolumes({ ...fill, copySecrets: true }));
  assert.deepEqual(await secretNames(), ["password"]);
});
