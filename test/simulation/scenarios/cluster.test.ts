/** What happens to VMs when a machine is lost, stopped or removed, or the store has no quorum. */
import assert from "node:assert/strict";
import { NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { NodeLossPolicy, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Spec } from "../workload/vm-operations.ts";
import { loseQuorum } from "../world/cluster.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

/** They are named vm-1, vm-2 and so on. Resolves with their nodes. */
async function createVms(scene: Scene, count: number, settings: Spec = {}): Promise<readonly string[]> {
  for (let number = 1; number <= count; number++) {
    await scene.vms.createVm({ name: `vm-${number}`, spec: { image: "small", ...settings } });
    await scene.pass(300);
  }
  await scene.pass(8000);
  return placesOf(scene);
}

async function placesOf(scene: Scene): Promise<readonly string[]> {
  return (await scene.vms.listVms({})).vms.map(({ status }) =>
    status?.state === VmState.RUNNING ? status.nodeId : "nowhere",
  );
}

async function assertAllRunOn(scene: Scene, ...nodeIds: readonly string[]): Promise<void> {
  assert.deepEqual(new Set(await placesOf(scene)), new Set(nodeIds));
}

scenario("a VM is never shown as running between a power failure and its next boot", async (scene) => {
  const before = await scene.createVm("web", { onNodeLoss: NodeLossPolicy.HOLD });
  scene.machine(before.nodeId).powerOff();
  await scene.pass(30_000);
  for await (const { event } of scene.vms.watchVms({}, { timeoutMs: 30_000 })) {
    if (event.case === "synced") scene.machine(before.nodeId).start();
    if (event.case !== "changed" || event.value.status?.state !== VmState.RUNNING) continue;
    assert.notDeepEqual(event.value.status.startTime, before.startTime);
    break;
  }
  await scene.pass();
  assert.equal(scene.boots, 2);
});

scenario(
  "the VMs of a lost machine start on other nodes when its lease has expired, and then the cluster rests",
  async (scene) => {
    const { spans } = scene.telemetry;
    await createVms(scene, 6);
    scene.machine("node-1").powerOff();
    await scene.pass(30_000);
    await assertAllRunOn(scene, "node-2", "node-3");
    const { lastMove } = await scene.vm("vm-1");
    assert.equal(lastMove?.reason, "node_lost");
    // The move has its own trace, with a link to the loss.
    const place = spans.find(({ spanId }) => lastMove.trace?.spanId === spanId);
    const relations = place?.links.map(({ attributes }) => attributes["blixard.link.relation"]);
    assert.deepEqual(
      relations?.filter((relation) => relation !== "origin"),
      ["cause"],
    );
    assert.equal(scene.telemetry.spansNamed("node.lost")[0]?.attributes["blixard.node.moved_vm_count"], 2);

    const places = await placesOf(scene);
    scene.machine("node-1").start();
    await scene.pass(30_000);
    assert.deepEqual(await placesOf(scene), places);
    assert.deepEqual(scene.holders(), ["node-2", "node-3"]);
    const count = spans.length;
    await scene.pass(30_000);
    assert.deepEqual(spans.slice(count), []);
  },
);

scenario(
  "a waiting VM is placed when its new settings fit, and a stopped one starts with them only on request",
  { nodes: 1 },
  async (scene) => {
    const gibibyte = 2n ** 30n;
    const { id } = await scene.createVm("web", { memoryBytes: 16n * gibibyte });
    const update = (spec: Spec) => scene.settle(scene.vms.updateVm({ vm: "web", spec }));
    async function assertRunsWith(vcpus: number): Promise<void> {
      await scene.expectVm("web", { state: "running" });
      assert.partialDeepStrictEqual(scene.cluster.view().assignment("node-1", id)?.value.spec, {
        vcpus,
        memoryBytes: 2 ** 30,
      });
    }
    await update({ memoryBytes: 12n * gibibyte });
    assert.match((await scene.vm("web")).message, /12 GiB are needed/);
    await update({ memoryBytes: gibibyte });
    await assertRunsWith(1);
    await scene.change("stop", "web");
    await update({ vcpus: 2 });
    await scene.expectVm("web", { state: "stopped" });
    await scene.change("start", "web");
    await assertRunsWith(2);
  },
);

scenario(
  "a VM that returns to a node begins afresh there, which does not count as a restart",
  { nodes: 2 },
  async (scene) => {
    assert.deepEqual(await createVms(scene, 2), ["node-1", "node-2"]);
    scene.machine("node-1").powerOff();
    await scene.pass(30_000);
    // The other node is lost before the first one knows that its VM has moved.
    scene.machine("node-2").powerOff();
    await scene.pass(1000);
    scene.machine("node-1").start();
    await scene.pass(60_000);
    await assertAllRunOn(scene, "node-1");
    await scene.expectVm("vm-1", { restarts: 0, lastMove: { fromNodeId: "node-2" } });
  },
);

scenario("a node whose daemon was stopped for a moment gets no VMs until it is back", async (scene) => {
  const readState = async () => (await scene.nodes.getNode({ node: "node-1" })).node?.state;
  assert.equal(await readState(), NodeState.READY);
  await scene.machine("node-1").stopDaemon();
  assert.equal(await readState(), NodeState.STOPPED);
  await createVms(scene, 4);
  await assertAllRunOn(scene, "node-2", "node-3");
  scene.machine("node-1").start();
  await scene.pass(10_000);
  assert.equal(await readState(), NodeState.READY);
});

scenario(
  "a failover takes no longer if the lost machine led the store, although this renews every lease",
  async (scene) => {
    assert.ok((await createVms(scene, 6)).includes("node-1"));
    scene.machine("node-1").powerOff();
    await scene.pass(8000);
    scene.cluster.store.restartLeases();
    // The leases would last until second 23.
    await scene.pass(11_000);
    await assertAllRunOn(scene, "node-2", "node-3");
  },
);

scenario(
  "VMs that wait for their node run on through ten minutes without a quorum, and do not move afterwards",
  async (scene) => {
    const places = await createVms(scene, 6, WITH_DISK);
    const regainQuorum = loseQuorum(scene.cluster);
    await scene.pass(600_000);
    regainQuorum();
    await scene.pass(30_000);
    await assertAllRunOn(scene, "node-1", "node-2", "node-3");
    assert.deepEqual([await placesOf(scene), scene.boots], [places, 6]);
  },
);

scenario("other VMs restart on the same nodes after a lost quorum", async (scene) => {
  const places = await createVms(scene, 6);
  const regainQuorum = loseQuorum(scene.cluster);
  await scene.pass(60_000);
  regainQuorum();
  await scene.pass(40_000);
  assert.deepEqual(await placesOf(scene), places);
});

scenario("a VM whose disks are on a lost machine does not move, and says why", async (scene) => {
  const places = await createVms(scene, 3, WITH_DISK);
  scene.machine("node-1").powerOff();
  await scene.pass(40_000);
  await scene.expectVm("vm-1", { state: "lost", reason: "waits_for_node" });
  assert.match((await scene.vm("vm-1")).message, /node-1 does not answer. The VM waits for it/);
  scene.machine("node-1").start();
  await scene.pass(30_000);
  assert.deepEqual(await placesOf(scene), places);
});

scenario("a drained node loses all its VMs, and is forgotten when it is removed", async (scene) => {
  await createVms(scene, 9);
  await scene.nodes.drainNode({ node: "node-1" });
  await scene.pass(60_000);
  await assertAllRunOn(scene, "node-2", "node-3");
  assert.equal(scene.machine("node-1").host.guests.size, 0);
  scene.machine("node-1").killDaemon();
  await scene.pass();
  await scene.settle(scene.nodes.removeNode({ node: "node-1" }));
  await assert.rejects(scene.nodes.getNode({ node: "node-1" }), { code: "NODE_NOT_FOUND" });
});
