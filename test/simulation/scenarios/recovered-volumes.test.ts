/** A store that has gone back to a snapshot lists the files of volumes, and never mixes two states of one. */
import assert from "node:assert/strict";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { volumesOf } from "#disks/rules/vm-volumes.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { giveUp } from "../workload/permits.ts";
import { addTarget } from "./backup-steps.ts";
import { expectEarlierData, listItems, restoreFromTrash, saveStore } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

async function forgetVolume(scene: Scene) {
  const recover = await saveStore(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: 2n * MEBIBYTE, copies: 2 } });
  await scene.createVm("db", { volumes: ["data"] });
  await scene.purge("db");
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass(80_000);
  const items = await listItems(scene, "found");
  const listed = items.map(({ kind, name, project, sizeBytes, nodeIds }) => [
    kind,
    name,
    project,
    sizeBytes,
    nodeIds.length,
  ]);
  assert.deepEqual(listed, [["volume", "data", "default", 2n * MEBIBYTE, 2]]);
  return items[0]?.id ?? "";
}

scenario(
  "a volume that the store has forgotten is found, and comes back with its data",
  { nodes: 2 },
  async (scene) => {
    const item = await forgetVolume(scene);
    const [written] = scene.machines.flatMap(contentsOn);
    await restoreFromTrash(scene, item, "saved");
    await scene.createVm("next", { volumes: ["saved"] });
    assert.equal(scene.foundOn("saved"), written);
  },
);

for (const isKnown of [true, false]) {
  const rule = isKnown ? "is listed in its project" : "of a project that was created again is for admins to hand over";
  scenario(`a forgotten volume ${rule}`, { nodes: 1 }, async (scene) => {
    const [project, trash] = ["shop", scene.client(TrashService)];
    const createProject = () => scene.client(ProjectService).createProject({ name: project });
    const list = async (name: string) => (await trash.listTrash({ project: name })).items;
    await scene.client(ImageService).shareImage({ name: "small" });
    if (isKnown) await createProject();
    const recover = await saveStore(scene);
    if (!isKnown) await createProject();
    await scene.volumes.createVolume({ project, name: "data", spec: { sizeBytes: MEBIBYTE } });
    await scene.settle(scene.vms.createVm({ project, name: "db", spec: { image: "small", volumes: ["data"] } }));
    await scene.settle(scene.vms.deleteVm({ project, vm: "db" }));
    const [written] = scene.machines.flatMap(contentsOn);
    await recover();
    for (const machine of scene.machines) machine.start();
    if (!isKnown) await createProject();
    await scene.pass(80_000);
    const [own, others] = [await list(project), await list("default")];
    assert.deepEqual([own.length, others.length], isKnown ? [1, 0] : [0, 1]);
    await trash.restoreFromTrash({ project, item: [...own, ...others][0]?.id ?? "" });
    await scene.settle(scene.vms.createVm({ project, name: "next", spec: { image: "small", volumes: ["data"] } }));
    assert.equal(scene.foundOn("data"), written);
  });
}

scenario(
  "the data of a forgotten attach is in the trash when the VM gets that volume again",
  { nodes: 1 },
  async (scene) => {
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    await scene.createVm("db", WITH_DISK);
    await scene.change("stop", "db");
    const recover = await saveStore(scene);
    await scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } });
    await scene.change("start", "db");
    await scene.change("stop", "db");
    const disks = scene.machine("node-1").host.storedDisks();
    const written = disks.find(({ path }) => path.endsWith("/data"))?.content ?? assert.fail();
    await recover();
    expectEarlierData(scene);
    for (const machine of scene.machines) machine.start();
    await scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }));
    await scene.change("start", "db");
    await scene.pass(60_000);
    const items = await listItems(scene, "found");
    assert.deepEqual(
      items.map(({ kind, name, project }) => [kind, name, project]),
      [["volume", "data", "default"]],
    );
    await restoreFromTrash(scene, items[0]?.id ?? "", "saved");
    const { metadata, status } = await scene.volumes.getVolume({ name: "saved" });
    const file = scene
      .machine("node-1")
      .host.storedDisks()
      .find(({ path }) => path.startsWith(`volumes/${metadata?.id}`));
    assert.deepEqual([status?.state, file?.content], ["detached", written]);
  },
);

scenario("a volume that the store has forgotten can be purged", { nodes: 2 }, async (scene) => {
  const item = await forgetVolume(scene);
  giveUp([...scene.ledger.disks.values()]);
  await scene.settle(scene.client(TrashService).purgeFromTrash({ item }));
  assert.deepEqual([scene.holders(), await scene.storeKeysWith("objects/volume")], [[], []]);
});

for (const state of ["leaving", "released"]) {
  scenario(
    `an outdated file is no copy if the store goes back to when its volume was ${state}`,
    { nodes: 2 },
    async (scene) => {
      await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
      const { second } = await scene.createCopiedVm({ volumes: ["data"], diskCopies: 1 });
      const gate = Promise.withResolvers<void>();
      Object.assign(scene.quirks, state === "leaving" ? { busyVolumes: true } : { beforeRelease: gate.promise });
      await scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));
      const vm = scene.cluster.view().findVm("db", "default") ?? assert.fail();
      assert.equal(volumesOf(vm).find(({ name }) => name === "data")?.volume.state, state);
      const recover = await saveStore(scene);
      scene.quirks.busyVolumes = false;
      gate.resolve();
      await scene.pass(60_000);
      await scene.change("stop", "db");
      second.powerOff();
      await scene.pass(60_000);
      await scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } });
      await scene.change("start", "db");
      await scene.change("stop", "db");

      await recover();
      expectEarlierData(scene);
      for (const machine of scene.machines) machine.start();
      await scene.pass(120_000);
      const { assigned } = await scene.volumes.getVolume({ name: "data" });
      const contents = assigned?.diskSets
        .filter((set) => set.state === "current")
        .map(
          ({ id, nodeId }) =>
            scene
              .machine(nodeId)
              .host.storedDisks()
              .find(({ path }) => path.includes(id))?.content,
        );
      assert.equal(contents?.length, 2);
      assert.equal(contents[0], contents[1]);
    },
  );
}

scenario(
  "a repeated restore can be cancelled although the data of its volume has moved away with its VM",
  async (scene) => {
    const backups = await addTarget(scene);
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
    await backups.make("db");
    const job = await backups.restore("db", "copy");
    await backups.halfDone(job);
    const recover = await saveStore(scene);
    await scene.settle(backups.result(job));
    await scene.settle(scene.vms.migrateVm({ vm: "copy" }));
    await scene.change("stop", "copy");
    const moved = scene.foundOn("data-2") ?? assert.fail("the guest has not arrived");
    await recover();
    expectEarlierData(scene);
    for (const machine of scene.machines) machine.start();
    await backups.api.cancelBackupJob({ name: job.id });
    assert.equal(await backups.result(job), "CANCELLED");
    assert.match((await backups.job(job)).message, /the VM stays until you restore or purge its disks/);
    const [found] = await listItems(scene, "found");
    await restoreFromTrash(scene, found?.id ?? "");
    await scene.createVm("next", { volumes: ["data-2"] });
    assert.ok((scene.foundOn("data-2") ?? 0) > moved);
  },
);
