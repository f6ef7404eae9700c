/** A backup brings back the secrets that open its data, and never gives them to a target without encryption. */
import assert from "node:assert/strict";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { addTarget } from "./backup-steps.ts";
import { listTrash, restoreFromTrash } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";
import { deletePassword, passwordsIn, secrets, setPassword } from "./secret-steps.ts";

const ONE = { nodes: 1 };
const KEY = "k".repeat(44);
const RIGHT = "opens the data";

/** Afterwards, the cluster has only the target. */
async function backUpAndLoseAll(scene: Scene, key = KEY) {
  const backups = await addTarget(scene, { key });
  await setPassword(scene, "create", RIGHT);
  await scene.createVm("db", { ...WITH_DISK, secrets });
  // The guest still has the earlier value.
  await setPassword(scene, "update", "pending");
  const made = await backups.make("db");
  await scene.purge("db");
  await purgePassword(scene);
  return { ...backups, made };
}

async function purgePassword(scene: Scene): Promise<void> {
  await deletePassword(scene);
  await scene.client(TrashService).purgeFromTrash({ item: "password" });
}

async function secretNames(scene: Scene): Promise<readonly string[]> {
  return (await scene.client(SecretService).listSecrets({})).items.map(({ metadata }) => metadata?.name ?? "");
}

scenario("a restore brings back the value with which the guest ran, and a test leaves none", ONE, async (scene) => {
  const backups = await backUpAndLoseAll(scene);
  assert.equal(await backups.result(await backups.test("db")), "succeeded");
  assert.deepEqual(await scene.storeKeysWith("objects/secret"), []);
  assert.equal(await scene.settle(backups.result(await backups.restore("db", ""))), "succeeded");
  assert.deepEqual([passwordsIn(scene), await secretNames(scene)], [[RIGHT], ["password"]]);
});

scenario("a secret with another value stays, and restored VMs share the right one", ONE, async (scene) => {
  const backups = await backUpAndLoseAll(scene);
  await setPassword(scene, "create", "new");
  await scene.createVm("web", { secrets });
  for (const name of ["db", "db-2"]) {
    const begun = await backups.restore("db", name);
    assert.match(begun.restore?.changes.join() ?? "", /password has another value.* restored as password-2$/);
    assert.equal(await scene.settle(backups.result(begun)), "succeeded");
  }
  assert.deepEqual(
    [passwordsIn(scene), await secretNames(scene)],
    [
      ["new", RIGHT, RIGHT],
      ["password", "password-2"],
    ],
  );
});

scenario("only a complete restore replaces a secret, whose earlier value goes to the trash", ONE, async (scene) => {
  const backups = await backUpAndLoseAll(scene);
  await setPassword(scene, "create", "new");
  const restore = () => backups.api.restoreBackup({ backup: { name: "db" }, replaceSecrets: true });
  const cancelled = await restore();
  await backups.halfDone(cancelled);
  await backups.api.cancelBackupJob({ name: cancelled.id });
  assert.equal(await backups.result(cancelled), "CANCELLED");
  assert.deepEqual([await secretNames(scene), await listTrash(scene)], [["password"], []]);

  const { boots } = scene;
  assert.equal(await scene.settle(backups.result(await restore())), "succeeded");
  assert.deepEqual([scene.boots - boots, await secretNames(scene)], [1, ["password"]]);
  const [earlier = ""] = await listTrash(scene);
  await restoreFromTrash(scene, earlier, "earlier");
  await scene.createVm("web", { secrets: { PASSWORD: "earlier" } });
  assert.deepEqual(passwordsIn(scene), [RIGHT, "new"]);
});

scenario("a restore fails if its secret gets another value while it waits", ONE, async (scene) => {
  const backups = await backUpAndLoseAll(scene);
  const begun = await backups.restore("db", "");
  await setPassword(scene, "create", "new");
  assert.deepEqual([await backups.result(begun), passwordsIn(scene)], ["OBJECT_CHANGED", []]);
});

scenario("the backup of a detached volume has the secrets of its last VM", ONE, async (scene) => {
  const backups = await addTarget(scene, { key: KEY });
  await setPassword(scene, "create", RIGHT);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["data"], secrets });
  await scene.change("delete", "db");
  await backups.make("data");
  await purgePassword(scene);
  assert.equal(await backups.result(await backups.restore("data", "copy")), "succeeded");
  await scene.createVm("reader", { secrets });
  assert.deepEqual(passwordsIn(scene), [RIGHT]);
});

scenario(
  "another project gets a volume from the newest backup with it, but no secret that it keeps",
  ONE,
  async (scene) => {
    const backups = await addTarget(scene, { key: KEY });
    await setPassword(scene, "create", RIGHT);
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    await scene.createVm("db", { volumes: ["data"], secrets });
    await backups.make("db");
    const newest = await backups.make("db");
    // This backup is newer, but its disk with the same name is not the volume.
    await scene.createVm("other", {
      disks: [{ name: "data", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } }],
    });
    await backups.make("other");
    const project = "staging";
    await scene.client(ProjectService).createProject({ name: project });
    const request = { project, sourceProject: "default", volume: "data", keptSecrets: ["password"] };
    const listJobs = async () => (await backups.api.listBackupJobs({ project })).jobs;
    assert.equal((await backups.api.restoreBackup({ ...request, preview: true })).backupId, newest.id);
    assert.deepEqual(await listJobs(), []);

    await backups.api.restoreBackup(request);
    await scene.until("the end of the restore", async () => (await listJobs()).some(hasEnded));
    assert.match(
      (await listJobs())[0]?.message ?? "",
      new RegExp(`^volume data is restored from backup ${newest.id}[^;]*$`),
    );
    assert.equal((await scene.volumes.getVolume({ project, name: "data" })).status?.state, "detached");
    assert.deepEqual((await scene.client(SecretService).listSecrets({ project })).items, []);
  },
);

scenario("a target without encryption gets no secret, says so, and cannot plant one", ONE, async (scene) => {
  const { made, stored, ...backups } = await backUpAndLoseAll(scene, "");
  assert.doesNotMatch(made.settings, new RegExp(`${RIGHT}|${btoa(RIGHT).slice(0, 12)}`));
  assert.match((await backups.listJobs())[0]?.message ?? "", /lacks secret password, because the target is not encr/);
  const planted = `{"secrets":[{"name":"password","value":"${btoa("planted")}"}],${made.settings.slice(1)}`;
  stored.set(made.id, { ...made, settings: planted });
  await assert.rejects(backups.restore("db", ""), { code: "OBJECT_NOT_FOUND" });
  await setPassword(scene, "create", "new");
  const begun = await backups.restore("db", "");
  assert.match(begun.restore?.changes.join() ?? "", /lacks the value of secret password/);
  assert.equal(await scene.settle(backups.result(begun)), "succeeded");
  assert.deepEqual(passwordsIn(scene), ["new"]);
});
