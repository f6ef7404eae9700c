/** The records of disk sets are outdated, or meet reports from another moment. No data may be lost through that. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { NodeLossPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { importRequests } from "../workload/object-operations.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { listItems, listOlderDisks, passDay, restoreFromTrash, restoreOlderDisks, saveStore } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1 };
const TWO = { nodes: 2 };
const FINELY = { stepMs: 1 };

const itemsOf = async (scene: Scene) => (await scene.client(TrashService).listTrash({ allProjects: true })).items;

async function recoverNextDay(scene: Scene, restoreStore: () => Promise<void>): Promise<void> {
  await restoreStore();
  for (const machine of scene.machines) machine.start();
  await passDay(scene);
}

describe("a store that has forgotten a restore from the trash", () => {
  scenario("does not let the VM's disks expire", ONE, async (scene) => {
    await scene.createVm("db", WITH_DISK);
    await scene.change("delete", "db");
    const restoreStore = await saveStore(scene);
    await restoreFromTrash(scene, "db");
    await scene.change("start", "db");
    await scene.change("stop", "db");
    const latest = scene.machines.flatMap(contentsOn);
    await recoverNextDay(scene, restoreStore);
    assert.deepEqual(scene.machines.flatMap(contentsOn), latest);
    await restoreFromTrash(scene, (await itemsOf(scene))[0]?.id ?? "");
    await scene.change("start", "db");
    assert.deepEqual([scene.foundOn("own")], latest);
  });

  scenario("does not let the volume expire", ONE, async (scene) => {
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    await scene.createVm("db", { volumes: ["data"] });
    await scene.purge("db");
    await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
    const restoreStore = await saveStore(scene);
    await restoreFromTrash(scene, "data");
    const latest = scene.machines.flatMap(contentsOn);
    await recoverNextDay(scene, restoreStore);
    assert.deepEqual(scene.machines.flatMap(contentsOn), latest);
    await restoreFromTrash(scene, "data");
    await scene.createVm("next", { volumes: ["data"] });
    assert.deepEqual([scene.foundOn("data")], latest);
  });
});

scenario("a VM keeps its disks if a drain ends while its guest shuts down", TWO, async (scene) => {
  const { nodeId } = await scene.createVm("db", {
    ...WITH_DISK,
    onNodeLoss: NodeLossPolicy.RESTART,
    acceptDiskLoss: true,
  });
  scene.quirks.refusedCopies = true;
  await scene.nodes.drainNode({ node: nodeId });
  await scene.until("the shutdown", async () => (await scene.vm("db")).state === "stopping", { stepMs: 20 });
  const [written = Infinity] = contentsOn(scene.machine(nodeId));
  await scene.settle(scene.nodes.uncordonNode({ node: nodeId }));
  await scene.expectVm("db", { state: "running", nodeId });
  assert.deepEqual(await listOlderDisks(scene, "db"), []);
  assert.ok((scene.foundOn("own") ?? 0) >= written);
});

scenario(
  "a VM from a template comes back from the trash with the settings that it has got since",
  ONE,
  async (scene) => {
    await scene.createVm("model", { guestAgent: true });
    await scene.settle(scene.client(TemplateService).createTemplate({ name: "ready", vm: "model" }));
    await scene.settle(scene.vms.createVm({ name: "db", template: "ready" }));
    await scene.change("stop", "db");
    await scene.vms.updateVm({ vm: "db", spec: { ...WITH_DISK, vcpus: 2 } });
    await scene.change("start", "db");
    await scene.change("delete", "db");
    await restoreFromTrash(scene, "db");
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running", spec: { vcpus: 2 } });
  },
);

scenario("a deleted VM whose node was removed says why it cannot come back", TWO, async (scene) => {
  const { nodeId } = await scene.createVm("db", WITH_DISK);
  await scene.change("delete", "db");
  scene.machine(nodeId).powerOff();
  await scene.pass(60_000);
  await scene.settle(scene.nodes.removeNode({ node: nodeId, force: true }));
  await assert.rejects(restoreFromTrash(scene, "db"), /where its disks are: it was removed/);
});

scenario(
  "a VM gets a copy again after the store has forgotten that earlier copies have ended",
  { nodes: 3, servers: 1 },
  async (scene) => {
    // The daemon of the VM's node is not restarted, so it remembers them.
    const server = scene.machine("node-1");
    await scene.nodes.cordonNode({ node: server.id });
    await scene.createCopiedVm();
    const copyOf = () => completeDiskCopy(scene.cluster.view().findVm("db", "default")?.placement);
    const recover = await saveStore(scene, [server]);
    for (let restarts = 0; restarts < 3; restarts++) {
      const { epoch = 0 } = copyOf() ?? {};
      await scene.vms.restartVm({ vm: "db", force: true });
      await scene.until("a new copy", async () => (copyOf()?.epoch ?? 0) > epoch);
    }
    await recover();
    server.start();
    assert.equal(copyOf(), undefined);
    await scene.until("a copy after the recovery", async () => copyOf() !== undefined);
  },
);

for (const was of ["empty", "attached", "detached"]) {
  scenario(
    `a volume that was ${was} in a restored snapshot gets its latest data back from the trash`,
    async (scene) => {
      const attach = () => scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }));
      const detach = () => scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));
      await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
      const { nodeId } = await scene.createVm("db");
      if (was !== "empty") await attach();
      if (was === "detached") await detach();
      const recover = await saveStore(scene);
      await attach();
      await detach();
      const latest = contentsOn(scene.machine(nodeId));
      await recover();
      for (const machine of scene.machines) machine.start();
      await scene.pass(80_000);
      if (was === "attached") await detach();
      const [found] = await listItems(scene, "found");
      await restoreFromTrash(scene, found?.id ?? assert.fail("the trash lacks the file"));
      await attach();
      assert.deepEqual([scene.foundOn("data")], latest);
    },
  );
}

scenario(
  "a guest with a forgotten volume does not seem to get it again, and its copies are retried slowly",
  async (scene) => {
    const attach = () => scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }));
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    await scene.createCopiedVm();
    const recover = await saveStore(scene);
    await attach();
    await recover();
    for (const machine of scene.machines) machine.start();
    await scene.pass();
    assert.ok(scene.cluster.view().findVm("db")?.placement?.diskCopy?.retryTimeMs);
    await attach();
    const { status } = await scene.volumes.getVolume({ name: "data" });
    assert.match(status?.message ?? "", /the guest has another disk named data/);
  },
);

scenario(
  "a daemon that keeps running reports the older disks that the store has forgotten",
  { nodes: 2, servers: 1 },
  async (scene) => {
    const server = scene.machine("node-1");
    await scene.nodes.cordonNode({ node: server.id });
    const recover = await saveStore(scene, [server]);
    const { id } = await scene.createVm("db", WITH_DISK);
    await scene.change("delete", "db");
    await recover();
    server.start();
    await scene.pass();
    assert.partialDeepStrictEqual(await listItems(scene, "orphaned"), [{ id }]);
  },
);

scenario(
  "a VM whose first start has made only some of its disks starts after a restore",
  { nodes: 1 },
  async (scene) => {
    const machine = scene.machine("node-1");
    const kind = { case: "persistent", value: {} } as const;
    const disks = ["one", "two", "three"].map((name) => ({ name, sizeBytes: MEBIBYTE, kind }));
    await scene.vms.createVm({ name: "db", spec: { image: "small", disks } });
    await scene.until("its first disk", () => contentsOn(machine).length > 0, { stepMs: 1 });
    scene.cluster.hostFaults.disk_is_full = 1;
    await scene.change("delete", "db");
    scene.cluster.hostFaults.disk_is_full = 0;
    assert.ok(contentsOn(machine).length < disks.length);
    await restoreFromTrash(scene, "db");
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running" });
  },
);

for (const diskCopies of [1, 2]) {
  scenario(`a move keeps a disk that the store has forgotten, with --disk-copies ${diskCopies}`, TWO, async (scene) => {
    const disks = [{ name: "more", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } } as const];
    const { nodeId } = await scene.createVm("db", { ...WITH_DISK, diskCopies });
    const recover = await saveStore(scene);
    await scene.settle(scene.vms.updateVm({ vm: "db", spec: { disks } }));
    await recover();
    for (const machine of scene.machines) machine.start();
    await scene.change("restart", "db");
    await scene.pass();
    await scene.settle(scene.vms.migrateVm({ vm: "db" }));
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: scene.otherThan(scene.machine(nodeId)).id });
    assert.partialDeepStrictEqual(await listOlderDisks(scene, "db"), [{ nodeId, unknown: true }]);
    assert.equal((await scene.vm("db")).diskCopy?.state, diskCopies > 1 ? "complete" : undefined);
  });
}

for (const fault of ["hears nothing more", "restarts"] as const) {
  const title = `a VM with a forgotten disk moves to its copy and loses nothing, although its old node ${fault}`;
  scenario(title, { servers: 1 }, async (scene) => {
    const disks = [{ name: "more", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } } as const];
    await scene.nodes.cordonNode({ node: "node-1" });
    const { first } = await scene.createCopiedVm();
    const { id } = await scene.vm("db");
    const recover = await saveStore(scene);
    await scene.settle(scene.vms.updateVm({ vm: "db", spec: { disks } }));
    await recover();
    for (const machine of scene.machines) machine.start();
    await scene.change("restart", "db");
    await scene.pass();
    await scene.vms.migrateVm({ vm: "db" });
    if (fault === "restarts") {
      await scene.until("the move", () => scene.cluster.view().placements.get(id)?.value.nodeId !== first.id, FINELY);
      first.killDaemon();
      await scene.pass(100);
      first.start();
    } else {
      await scene.until("the end of the old guest", () => !first.host.guests.has(id), FINELY);
      const heal = scene.cluster.network.cut([first.id], ["node-1"]);
      await scene.pass(2000);
      heal();
    }
    await scene.pass(60_000);
    await scene.nodes.uncordonNode({ node: "node-1" });
    await scene.nodes.drainNode({ node: first.id });
    await scene.pass(60_000);
    assert.partialDeepStrictEqual((await scene.vm("db")).diskCopy, { nodeId: "node-1", state: "complete" });
    assert.partialDeepStrictEqual(await listOlderDisks(scene, "db"), [{ nodeId: first.id, unknown: true }]);
  });
}

scenario("a move keeps the file of a forgotten volume that its VM has got again", TWO, async (scene) => {
  const attach = () => scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }));
  const { nodeId } = await scene.createVm("db", WITH_DISK);
  const recover = await saveStore(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await attach();
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.change("restart", "db");
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await attach();
  await scene.settle(scene.vms.migrateVm({ vm: "db" }));
  await scene.pass();
  await scene.expectVm("db", { state: "running", nodeId: scene.otherThan(scene.machine(nodeId)).id });
  await scene.pass(60_000);
  assert.partialDeepStrictEqual(await listItems(scene, "found"), [{ kind: "volume", name: "data", nodeIds: [nodeId] }]);
});

scenario("the deletion of a VM keeps its only disk, which the store has forgotten", ONE, async (scene) => {
  await scene.createVm("db");
  const recover = await saveStore(scene);
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: WITH_DISK }));
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.change("restart", "db");
  await scene.change("delete", "db");
  assert.partialDeepStrictEqual(await listItems(scene, "found"), [{ name: "db" }]);
});

scenario("a VM that has a disk, but has never started, gets its others after a restore", ONE, async (scene) => {
  await scene.client(ImageService).importImage(ReadableStream.from(importRequests("disk", "default")));
  await scene.settle(scene.vms.createVm({ name: "db", spec: { image: "disk" }, stopped: true }));
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: WITH_DISK }));
  // This makes the disk that has arrived one of the VM's files.
  await Array.fromAsync(scene.client(BackupService).exportVm({ vm: "db" })).catch(() => undefined);
  await scene.change("delete", "db");
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running" });
});

scenario("a guest keeps a volume that it has got again since the store saw it leave", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.createCopiedVm({ volumes: ["data"] });
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
  const volumes = () => scene.cluster.view().findVm("db")?.placement?.volumes ?? [];
  await scene.until("the release", () => volumes().some(({ volume }) => volume.state === "released"), FINELY);
  const recover = await scene.settle(saveStore(scene));
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }));
  await recover();
  for (const machine of scene.machines) machine.start();
  await scene.pass();
  assert.match((await scene.vm("db")).warnings.join(), /the guest has another disk named data/);
});

scenario("a store from the middle of a move keeps the disks that have since become the last copy", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const third = scene.otherThan(first, second);
  // Without a complete copy, the move sends the disks itself.
  await scene.vms.restartVm({ vm: "db", force: true });
  await scene.until("a new copy", async () => (await scene.vm("db")).diskCopy?.state === "copying", FINELY);
  await scene.vms.migrateVm({ vm: "db", node: third.id });
  const recover = await saveStore(scene, [first, third]);
  await scene.pass();
  await scene.settle(scene.vms.migrateVm({ vm: "db", node: second.id }));
  await scene.change("stop", "db");
  const latest = contentsOn(third);
  second.destroy();
  await recover();
  for (const machine of [first, third]) machine.start();
  await scene.pass(80_000);
  assert.deepEqual(contentsOn(third), latest);
  await scene.change("stop", "db");
  await restoreOlderDisks(scene, "db", -1);
  await scene.change("start", "db");
  assert.deepEqual([scene.foundOn("own")], latest);
});
