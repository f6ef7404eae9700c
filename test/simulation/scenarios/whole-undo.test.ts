/** A VM comes back from the trash with everything that it needs, or says what it lacks. */
import assert from "node:assert/strict";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { listItems, listTrash, restoreFromTrash } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1 };

async function createVolume(scene: Scene): Promise<void> {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
}

/** Resolves with the last writes to the two disks of the VM. */
async function createAndDeleteVm(scene: Scene): Promise<ReadonlySet<number>> {
  await createVolume(scene);
  await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
  await scene.change("delete", "db");
  return new Set(scene.machines.flatMap(contentsOn));
}

for (const name of ["data", "data-2"]) {
  scenario(`a VM comes back with its deleted volume, under the name ${name}`, ONE, async (scene) => {
    const lastWrites = await createAndDeleteVm(scene);
    await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
    if (name !== "data") await createVolume(scene);
    const { item } = await scene.client(TrashService).restoreFromTrash({ item: "db" });
    assert.partialDeepStrictEqual(item?.restoredObjects, [{ kind: "volume", name, formerName: "data" }]);
    await scene.change("start", "db");
    assert.deepEqual(new Set([scene.foundOn("own"), scene.foundOn(name)]), lastWrites);
    assert.deepEqual(await listTrash(scene), []);
  });
}

scenario("a VM comes back without a volume only if its user accepts that", ONE, async (scene) => {
  await createAndDeleteVm(scene);
  await scene.createVm("other", { volumes: ["data"] });
  assert.partialDeepStrictEqual(await listItems(scene, "deleted"), [{ name: "db", missingVolumes: ["data"] }]);
  await assert.rejects(restoreFromTrash(scene, "db"), { code: "VM_STATE_CONFLICT", message: /without volume data/ });
  assert.deepEqual(await restoreFromTrash(scene, "db", "", true), { missingVolumes: ["data"] });
});

scenario("a VM and its volume stay in the trash if the quota has no room for both", ONE, async (scene) => {
  await createAndDeleteVm(scene);
  await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
  const projects = scene.client(ProjectService);
  const { status } = await projects.getProject({ name: "default" });
  const maxDiskBytes = ((status?.diskBytes ?? 0n) / MEBIBYTE + 2n) * MEBIBYTE;
  await projects.updateProject({ name: "default", spec: { maxDiskBytes } });
  await assert.rejects(restoreFromTrash(scene, "db"), { code: "QUOTA_EXCEEDED" });
  assert.deepEqual(await listTrash(scene), ["data", "db"]);
});
