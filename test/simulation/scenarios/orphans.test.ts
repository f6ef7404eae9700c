/** The store is lost or restored, while the guests go on running. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeLossPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { restoreLossText } from "#view/trash-texts.ts";
import { giveUp } from "../workload/permits.ts";
import type { Spec } from "../workload/vm-operations.ts";
import {
  adoptOrphan,
  deleteOlderDisks,
  deleteOrphan,
  listItems,
  listOlderDisks,
  listOrphans,
  restoreOlderDisks,
  saveStore,
} from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_COPY, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1 };
const TWO = { nodes: 2 };

const guestsOf = ({ machines }: Scene): readonly string[] => machines.flatMap(({ host }) => [...host.guests.keys()]);

/** The result starts all daemons again, with a store that has forgotten everything since now. */
async function prepareForgetting(scene: Scene): Promise<() => Promise<void>> {
  const restoreStore = await saveStore(scene);
  return async () => {
    await restoreStore();
    for (const machine of scene.machines) machine.start();
    await scene.pass(80_000);
  };
}

scenario(
  "a VM that was moved is removed from its first node, even if that node returns after the VM was deleted",
  TWO,
  async (scene) => {
    const { id, nodeId } = await scene.createVm("web");
    const first = scene.machine(nodeId);
    first.powerOff();
    await scene.pass(120_000);
    await scene.expectVm("web", { state: "running", nodeId: scene.otherThan(first).id });
    await scene.change("delete", "web");
    assert.deepEqual(await scene.vmNames(), []);
    assert.deepEqual(scene.holders(), [first.id], "its node is away");
    first.start();
    await scene.pass();
    assert.deepEqual([scene.holders(), guestsOf(scene), await scene.storeKeysWith(id)], [[], [], []]);
  },
);

describe("a store without records of the VMs on its node", () => {
  scenario(
    "deletes none of them: they keep running, are listed, and can be adopted with their settings",
    ONE,
    async (scene) => {
      const forget = await prepareForgetting(scene);
      const web = await scene.createVm("web", { vcpus: 2 });
      const idle = await scene.createVm("idle", WITH_DISK);
      await scene.change("stop", "idle");
      await forget();
      assert.deepEqual(guestsOf(scene), [web.id]);
      assert.deepEqual(await listOrphans(scene), [
        { name: "idle", nodeId: "node-1", isRunning: false },
        { name: "web", nodeId: "node-1", isRunning: true },
      ]);

      await adoptOrphan(scene, "web");
      await adoptOrphan(scene, idle.id, "lazy");
      await scene.expectVm("web", { state: "running", spec: { vcpus: 2 } });
      await scene.expectVm("lazy", { state: "stopped" });
      assert.equal(scene.boots, 2, "its guest is the same one");
      const story = (await scene.client(ExplainService).explainVm({ vm: "web" })).entries.map(({ message }) => message);
      assert.ok(story.includes("restored web from the trash"));
      assert.doesNotMatch(story.join(), /created/);
      assert.deepEqual(await listOrphans(scene), []);
      await scene.change("start", "lazy");
      await scene.change("delete", "web");
      assert.deepEqual(guestsOf(scene), [idle.id]);
      assert.deepEqual(scene.machine("node-1").host.keptVmIds(), [idle.id]);
    },
  );

  scenario("lets a user pause and resume a guest that was adopted", ONE, async (scene) => {
    const forget = await prepareForgetting(scene);
    await scene.createVm("web");
    await forget();
    await adoptOrphan(scene, "web");
    await scene.change("pause", "web");
    await scene.change("start", "web");
    await scene.expectVm("web", { state: "running" });
  });

  scenario("lets a user delete one completely", ONE, async (scene) => {
    const forget = await prepareForgetting(scene);
    const { id } = await scene.createVm("web");
    await forget();
    await deleteOrphan(scene, "web");
    assert.deepEqual(await listOrphans(scene), []);
    await scene.pass();
    assert.deepEqual([scene.holders(), await scene.storeKeysWith(id)], [[], []]);
  });

  scenario("says why a VM cannot be adopted", ONE, async (scene) => {
    await scene.client(ImageService).deleteImage({ name: "small" });
    const forgetImage = await prepareForgetting(scene);
    await scene.importImage();
    const forget = await prepareForgetting(scene);
    const { id } = await scene.createVm("web");
    await forget();
    await scene.createVm("web");
    await assert.rejects(adoptOrphan(scene, "web"), { code: "VM_NAME_TAKEN" });
    await assert.rejects(adoptOrphan(scene, "nobody"), { code: "OBJECT_NOT_FOUND" });
    await adoptOrphan(scene, "web", "old-web");
    await forgetImage();
    await assert.rejects(adoptOrphan(scene, id), { code: "IMAGE_NOT_FOUND" });
  });
});

describe("a store that was restored from before a VM moved", () => {
  /** Resolves with the machine to which the VM has moved. */
  async function forgetMove(scene: Scene, settings: Spec) {
    const { nodeId } = await scene.createVm("web", {
      ...settings,
      onNodeLoss: NodeLossPolicy.RESTART,
      acceptDiskLoss: true,
    });
    const second = scene.otherThan(scene.machine(nodeId));
    const forget = await prepareForgetting(scene);
    await scene.settle(scene.nodes.drainNode({ node: nodeId }));
    assert.deepEqual(scene.holders(), [second.id]);
    await forget();
    return second;
  }

  scenario("does not let it run twice", TWO, async (scene) => {
    await forgetMove(scene, {});
    assert.equal(guestsOf(scene).length, 1);
    assert.deepEqual(await listOrphans(scene), []);
  });

  scenario("ends its guest when a user deletes it, but keeps the disks of that guest", TWO, async (scene) => {
    const second = await forgetMove(scene, WITH_DISK);
    await scene.change("delete", "web");
    assert.deepEqual(guestsOf(scene), []);
    assert.partialDeepStrictEqual(await listItems(scene, "found"), [{ name: "web", nodeIds: [second.id] }]);
  });

  scenario("keeps its latest persistent disks, and lets a user continue with them", TWO, async (scene) => {
    const second = await forgetMove(scene, WITH_DISK);
    const found = await listOlderDisks(scene, "web");
    assert.partialDeepStrictEqual(found, [{ nodeId: second.id, unknown: true }]);
    assert.equal(second.host.guests.size, 1);
    await scene.change("stop", "web");
    await restoreOlderDisks(scene, "web");
    const latest = contentsOn(second);
    await scene.change("start", "web");
    await scene.expectVm("web", { state: "running", nodeId: second.id });
    assert.deepEqual([scene.foundOn("own")], latest);
  });
});

scenario("the purge of an orphan without a project gives its other disks to no project", TWO, async (scene) => {
  const forget = await prepareForgetting(scene);
  await scene.createCopiedVm();
  const { id } = await scene.vm("db");
  await scene.change("delete", "db");
  await forget();
  assert.partialDeepStrictEqual(await listItems(scene, "orphaned"), [{ id, project: "" }]);
  giveUp(scene.ledger.ownDisksOf(id));
  await scene.settle(deleteOrphan(scene, id));
  const [other] = await listItems(scene, "found");
  assert.equal(other?.project, "");
  await scene.settle(deleteOrphan(scene, other.id));
  assert.deepEqual(scene.holders(), []);
});

scenario("the purge of an orphan leaves its other disks to its project", TWO, async (scene) => {
  const forget = await prepareForgetting(scene);
  await scene.createCopiedVm();
  const { id } = await scene.vm("db");
  await scene.change("stop", "db");
  await forget();
  giveUp(scene.ledger.ownDisksOf(id));
  await scene.settle(deleteOrphan(scene, id));
  assert.partialDeepStrictEqual(await listItems(scene, "found"), [{ project: "default" }]);
});

for (const forgotten of ["stop", "restart"] as const) {
  scenario(
    `a request that has the generation of a forgotten ${forgotten} is carried out`,
    { nodes: 2, servers: 1 },
    async (scene) => {
      const server = scene.machine("node-1");
      await scene.nodes.cordonNode({ node: server.id });
      await scene.createVm("db", WITH_DISK);
      const recover = await saveStore(scene, [server]);
      await scene.change(forgotten, "db");
      const { boots } = scene;
      const heal = scene.cluster.network.cut(["node-2"], [server.id]);
      await recover();
      server.start();
      await scene.pass(2000);
      await scene.change("restart", "db");
      heal();
      await scene.pass();
      assert.equal(scene.boots, boots + 1);
    },
  );
}

scenario("a user is warned before a restore takes one of two orphans on which guests have run", TWO, async (scene) => {
  const forget = await prepareForgetting(scene);
  const { first, second } = await scene.createCopiedVm();
  first.powerOff();
  await scene.pass(90_000);
  await scene.change("stop", "db");
  await forget();
  const [item = assert.fail()] = await listItems(scene, "orphaned");
  const other = item.nodeIds[0] === first.id ? second : first;
  assert.match(restoreLossText(item) ?? "", new RegExp(`data on ${other.id} may be newer`));
});

scenario("the copy of an orphan causes no warning", TWO, async (scene) => {
  const forget = await prepareForgetting(scene);
  await scene.createCopiedVm();
  await scene.change("stop", "db");
  await forget();
  assert.deepEqual((await listItems(scene, "orphaned")).map(restoreLossText), [undefined]);
});

scenario("a user is warned before a restore takes a deleted VM whose found disks are newer", TWO, async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.change("stop", "db");
  const forget = await prepareForgetting(scene);
  first.powerOff();
  await scene.pass(90_000);
  await scene.change("start", "db");
  await scene.change("stop", "db");
  await forget();
  await scene.change("delete", "db");
  assert.partialDeepStrictEqual(await listItems(scene, "found"), [{ nodeIds: [second.id] }]);
  const [item = assert.fail()] = await listItems(scene, "deleted");
  assert.match(restoreLossText(item) ?? "", new RegExp(`data on ${second.id} may be newer`));
});

/** The VM `db` runs on node-1. The store has forgotten that it has run on node-2. */
async function forgetMove(scene: Scene) {
  await scene.nodes.cordonNode({ node: "node-2" });
  const { id, nodeId } = await scene.createVm("db", WITH_COPY);
  await scene.change("stop", "db");
  await scene.nodes.uncordonNode({ node: "node-2" });
  const forget = await prepareForgetting(scene);
  await scene.change("start", "db");
  await scene.settle(scene.vms.migrateVm({ vm: "db" }));
  await scene.change("stop", "db");
  await forget();
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", nodeId });
  return { id, nodeId };
}

scenario("a VM says that found disks keep it from getting a copy, until they are purged", TWO, async (scene) => {
  const { id } = await forgetMove(scene);
  const copy = () => scene.cluster.view().vm(id)?.placement?.diskCopy;
  assert.match(copy()?.reason ?? "", /node-2 \(keeps found disks of the VM in the trash\)/);
  await deleteOlderDisks(scene, "db");
  assert.equal(copy()?.state, "complete");
});

scenario("a move and a drain say that found disks are in their way, until those are purged", TWO, async (scene) => {
  const { nodeId: node } = await forgetMove(scene);
  const refusal = /node-2 keeps found disks of this VM in the trash/;
  await assert.rejects(scene.vms.migrateVm({ vm: "db" }), refusal);
  await scene.settle(scene.nodes.drainNode({ node }));
  const { vms } = await scene.nodes.getDrain({ node });
  assert.match(String(vms[0]?.refusals), refusal);
  await deleteOlderDisks(scene, "db");
  await scene.expectVm("db", { state: "running", nodeId: "node-2" });
});
