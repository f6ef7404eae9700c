/** A deleted secret can be restored, and stays for as long as the data that it opens. */
import assert from "node:assert/strict";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { parseSealed } from "#store/secret/sealed-record.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { OPERATOR } from "../world/cluster.ts";
import { filesIn, table } from "./apply-steps.ts";
import { listItems, listTrash, passDay, restoreFromTrash } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";
import { deletePassword, passwordsIn, secrets, setPassword } from "./secret-steps.ts";

const ONE = { nodes: 1 };

async function createAndDeleteBoth(scene: Scene): Promise<void> {
  await setPassword(scene, "create", "opens the data");
  await scene.createVm("db", { ...WITH_DISK, secrets });
  await scene.change("delete", "db");
  await deletePassword(scene);
}

async function restoreAndStart(scene: Scene) {
  const { item } = await scene.client(TrashService).restoreFromTrash({ item: "db" });
  await scene.change("start", "db");
  return item;
}

scenario("a deleted secret is listed without its size, and comes back under any free name", ONE, async (scene) => {
  await setPassword(scene, "create", "first");
  await deletePassword(scene);
  assert.partialDeepStrictEqual(await listItems(scene, "deleted"), [
    { kind: "secret", name: "password", sizeBytes: 0n },
  ]);
  assert.deepEqual((await scene.client(SecretService).listSecrets({ allProjects: true })).items, []);
  await setPassword(scene, "create", "second");
  await assert.rejects(restoreFromTrash(scene, "password"), { code: "OBJECT_NAME_TAKEN" });
  await restoreFromTrash(scene, "password", "earlier");
  await scene.createVm("web", { secrets: { PASSWORD: "earlier" } });
  assert.deepEqual([passwordsIn(scene), await listTrash(scene)], [["first"], []]);
});

scenario("a VM comes back with the secret that a prune has deleted with it", ONE, async (scene) => {
  const { apply } = filesIn(scene);
  const disks = '[[vm.disks]]\nname = "own"\nsize = "1MiB"\npersistent = true\n';
  const vm = `${table("vm", "db")}secrets = { PASSWORD = "db" }\n${disks}`;
  await apply(table("secret", "db", { generate: true }) + vm);
  const before = passwordsIn(scene);
  await apply(table("network", "rest"));
  assert.deepEqual(await listTrash(scene), ["db", "db"]);
  assert.partialDeepStrictEqual(await restoreAndStart(scene), { restoredObjects: [{ kind: "secret", name: "db" }] });
  assert.deepEqual(passwordsIn(scene), before);
});

scenario("a restored VM gets its own secret, and leaves the one that has the name by now", ONE, async (scene) => {
  await createAndDeleteBoth(scene);
  await setPassword(scene, "create", "new");
  await scene.createVm("successor", { secrets });
  const restoredObjects = [{ name: "password-2", formerName: "password" }];
  assert.partialDeepStrictEqual(await restoreAndStart(scene), { restoredObjects });
  assert.deepEqual(passwordsIn(scene), ["new", "opens the data"]);
});

scenario("a VM whose secret is purged needs another one, and says that it gets that", ONE, async (scene) => {
  await createAndDeleteBoth(scene);
  await scene.client(TrashService).purgeFromTrash({ item: "password" });
  assert.deepEqual(await scene.storeKeysWith("objects/secret"), []);
  await assert.rejects(restoreAndStart(scene), { code: "OBJECT_NOT_FOUND" });
  await setPassword(scene, "create", "new");
  assert.partialDeepStrictEqual(await restoreAndStart(scene), { replacedSecrets: ["password"] });
});

scenario("a secret leaves the trash after a day, but never before a volume of its VM", ONE, async (scene) => {
  await scene.client(SecretService).createSecret({ name: "unused", spec: { generate: true } });
  await scene.client(SecretService).deleteSecret({ name: "unused" });
  await setPassword(scene, "create", "opens the data");
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["data"], secrets });
  await scene.change("delete", "db");
  await deletePassword(scene);
  await passDay(scene);
  const reason = "the data of volume data may need it";
  assert.deepEqual(
    (await listItems(scene, "deleted")).map((item) => [item.name, item.reason]),
    [["password", reason]],
  );
  await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
  assert.deepEqual(await listTrash(scene), ["data", "password"]);
  await passDay(scene);
  assert.deepEqual(await scene.storeKeysWith("objects/"), []);
});

scenario("a deleted secret is encrypted, and follows the cluster's key", ONE, async (scene) => {
  await createAndDeleteBoth(scene);
  const { keyId } = await scene.client(ClusterService).replaceClusterKey({});
  const [record] = (await scene.cluster.store.range(`${kindPrefix("objects")}secret/`)).entries;
  assert.ok(record !== undefined && !Buffer.from(record.value).includes("opens the data"));
  assert.equal(parseSealed(record)?.seal.keyId, keyId);
  await restoreAndStart(scene);
  assert.deepEqual(passwordsIn(scene), ["opens the data"]);
});

scenario(
  "deleted secrets count for their project, and a later one with its name does not get them",
  ONE,
  async (scene) => {
    const [projects, api] = [scene.client(ProjectService), scene.client(SecretService)];
    const project = "shop";
    await projects.createProject({ name: project, spec: { maxRecordBytes: MEBIBYTE } });
    async function createAndDelete(): Promise<void> {
      await api.createSecret({ name: "large", project, spec: { value: "x".repeat(64 * 1024) } });
      await api.deleteSecret({ name: "large", project });
    }
    for (let count = 0; count < 15; count++) await createAndDelete();
    await assert.rejects(createAndDelete(), { code: "QUOTA_EXCEEDED" });
    await projects.deleteProject({ name: project });
    await projects.createProject({ name: project });
    assert.deepEqual((await scene.client(TrashService).listTrash({ project })).items, []);
  },
);

scenario("an operator cannot bring back the key of a backup target", ONE, async (scene) => {
  const api = scene.client(SecretService);
  await api.createSecret({ name: "key", spec: { value: "k".repeat(44), purpose: "backup-key" } });
  await api.deleteSecret({ name: "key" });
  const restoring = scene.client(TrashService, OPERATOR).restoreFromTrash({ item: "key" });
  await assert.rejects(restoring, { code: "PERMISSION_DENIED", message: /may not restore a secret/ });
});
