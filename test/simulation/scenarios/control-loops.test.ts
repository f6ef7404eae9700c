/** The control loops of one node take requests to the guests, and a request has its effect only once. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { DesiredVmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { schedulerQueueAge, schedulerQueueSize, vmCount, vmPlacementAttempts } from "#gen/telemetry/metrics.ts";
import { leadershipKey, placementKey, vmKey, vmNameKey } from "#store/kv/keys.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { deleteKey } from "#store/writes/transaction-parts.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { aCreateVm, aDiskFile, anImage, aSpec } from "#test/support/store-fixtures.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { listOrphans } from "./recovery.ts";
import { scenario, TRACED } from "./scene.ts";

const ONE = { nodes: 1 };
const node = "node-1";
const web = { name: "web", spec: { image: "small" } };
const REUSED = { code: "OPERATION_ID_REUSED" };

describe("the control loops", () => {
  scenario("continue one trace from the call to the guest", ONE, async (scene) => {
    const { spans, spansNamed } = scene.telemetry;
    await scene.settle(scene.vms.createVm(web, TRACED));
    await scene.expectVm("web", { state: "running" });
    const names = spans.filter(({ traceId }) => traceId === createTrace.traceId).map(({ name }) => name);
    for (const name of ["vm.admit", "vm.place", "vm.start", "vm.image", "guest.boot", "guest.ready"])
      assert.ok(names.includes(name), name);
    const [place] = spansNamed("vm.place");
    assert.equal(place?.parentSpanId, createTrace.spanId);
    assert.equal(spansNamed("vm.start")[0]?.parentSpanId, place.spanId);
    assert.equal(place.attributes["blixard.scheduler.outcome"], "placed");
  });

  scenario("show in the trace how long a VM has waited for a suitable node", ONE, async (scene) => {
    const { spansNamed } = scene.telemetry;
    await scene.nodes.cordonNode({ node });
    await scene.vms.createVm(web, TRACED);
    await scene.pass(30_000);
    await scene.settle(scene.nodes.uncordonNode({ node }));
    const waits = spansNamed("vm.wait").filter(
      ({ attributes }) => attributes["blixard.vm.wait_reason"] === "suitable_node",
    );
    const waitedNano = waits.reduce((sum, wait) => sum + Number(wait.endUnixNano - wait.startUnixNano), 0);
    assert.equal(Math.round(waitedNano / 1e9), 30);
    assert.equal(waits[0]?.traceId, spansNamed("vm.start")[0]?.traceId);
  });

  scenario("keep a VM pending that fits on no node, say why, and place it when there is space", ONE, async (scene) => {
    const { value } = scene.telemetry;
    const countPending = () => [value(schedulerQueueSize, {}), value(vmCount, { "blixard.vm.state": "pending" })];
    await scene.nodes.cordonNode({ node });
    await scene.vms.createVm(web);
    await scene.pass(30_000);
    await scene.expectVm("web", { state: "pending", reason: "cordoned", message: "node-1 is cordoned" });
    assert.deepEqual(countPending(), [1, 1]);
    assert.ok((value(schedulerQueueAge, {}) ?? 0) >= 15);
    assert.equal(value(vmPlacementAttempts, { "error.type": "cordoned" }), 1, "the same refusal counts once");
    await scene.nodes.uncordonNode({ node });
    await scene.pass(1000);
    await scene.expectVm("web", { state: "running" });
    assert.deepEqual(countPending(), [0, 0]);
  });

  scenario("place a VM that fits, however many older ones do not", ONE, async (scene) => {
    const { value } = scene.telemetry;
    // So many calls of the API would be slow.
    const vms = createTestVms(scene.cluster.store);
    const spec = aSpec({ memoryBytes: 2 ** 40 });
    await createImageRepository(scene.cluster.store).create(anImage());
    for (let index = 0; index < 2100; index++)
      await vms.create(aCreateVm({ name: `huge-${index}`, operationId: `huge-${index}`, spec }));
    await scene.pass(5000);
    assert.equal(value(schedulerQueueSize, {}), 2100);
    await scene.vms.createVm(web);
    await scene.pass(1000);
    await scene.expectVm("web", { state: "running" });
    assert.match((await scene.vm("huge-2099")).message, /memory free/);
    assert.equal(
      value(vmPlacementAttempts, { "error.type": "insufficient_memory" }),
      2100,
      "each refusal is written once",
    );
  });

  scenario(
    "list the stopped VMs that occupy the missing resources, and place the new VM when they are deleted",
    ONE,
    async (scene) => {
      await scene.createVm("db", { vcpus: 16 });
      await scene.change("stop", "db");
      assert.match((await scene.createVm("web", { vcpus: 16 })).message, /; 1 stopped VM holds 16 \(db\)$/);
      await scene.vms.deleteVm({ vm: "db" });
      await scene.pass(1000);
      await scene.expectVm("web", { state: "running" });
    },
  );

  scenario("do not place a VM whose disk may grow beyond the node's disk", ONE, async (scene) => {
    const files = [aDiskFile({ virtualSizeBytes: 10 * 2 ** 40 })];
    await scene.settle(createImageRepository(scene.cluster.store).create(anImage({ name: "vast", files })));
    const { reason, message } = await scene.createVm("web", { image: "vast" });
    assert.equal(reason, "insufficient_disk");
    assert.match(message, /10 TiB are needed$/);
  });

  scenario(
    "delete a VM that was never placed immediately, and a running one when its node has removed it",
    ONE,
    async (scene) => {
      const waiting = await scene.createVm("huge", { memoryBytes: 2n ** 40n });
      const running = await scene.createVm("web");
      assert.match(waiting.message, /memory free/);
      for (const vm of ["huge", "web"]) await scene.vms.deleteVm({ vm });
      await scene.pass(1000);
      for (const text of [waiting.id, running.id, "vm-names"]) assert.deepEqual(await scene.storeKeysWith(text), []);
      assert.deepEqual(scene.machine(node).daemon?.agent.vms, []);
    },
  );

  scenario("pass stop, start, pause, resume and restart to the node", ONE, async (scene) => {
    await scene.settle(scene.vms.createVm({ ...web, stopped: true }));
    await scene.expectVm("web", { state: "stopped" });
    const steps = [
      ["start", "running"],
      ["pause", "paused"],
      ["resume", "running"],
      ["restart", "running"],
      ["stop", "stopped"],
      ["restart", "running"],
    ] as const;
    for (const [verb, state] of steps) {
      const { vm } = await scene.vms[`${verb}Vm`]({ vm: "web" });
      await scene.pass(2000);
      await scene.expectVm("web", { state, observedGeneration: vm?.generation });
    }
    await scene.expectVm("web", { observedRestartGeneration: 2n });
    assert.equal(scene.boots, 3);
  });

  scenario("withdraw the assignment of a missing VM, and let users decide about its disks", ONE, async (scene) => {
    const { id } = await scene.createVm("web");
    const lost = [vmKey(id), vmNameKey("web"), placementKey(id)];
    await scene.settle(
      scene.cluster.store.transact({ compare: [], success: lost.map((key) => ({ kind: "delete", key })) }),
    );
    assert.deepEqual(await scene.storeKeysWith("assign/"), []);
    assert.deepEqual(await listOrphans(scene), [{ name: "web", nodeId: node, isRunning: true }]);
  });

  scenario("write nothing after another server has become leader", ONE, async (scene) => {
    const { signal } = new AbortController();
    const stale = { nodeId: node, instanceId: "earlier", key: leadershipKey("control"), createRevision: 1n, signal };
    const { id } = await scene.createVm("web");
    const write = { id, compare: [], operations: [deleteKey(placementKey(id))] };
    await assert.rejects(createPlacementRepository(scene.cluster.store).apply(stale, [write]), { code: "NOT_LEADER" });
  });
});

describe("an operation ID", () => {
  const deletion = { vm: "web", operationId: "D" };

  scenario(
    "belongs to one VM: a late retry of its deletion does not delete a new VM with the same name",
    ONE,
    async (scene) => {
      const { createVm, deleteVm, stopVm } = scene.vms;
      const creation = { ...web, operationId: "C" };
      const created = await scene.settle(createVm(creation));
      const { id } = await scene.vm("web");
      const deleted = await scene.settle(deleteVm(deletion));
      assert.deepEqual(await scene.storeKeysWith(id), []);
      assert.deepEqual(await createVm(creation), created);
      assert.deepEqual(await scene.storeKeysWith("vm-names"), [], "nothing is created again");
      assert.deepEqual(await deleteVm(deletion), deleted);

      const successor = await scene.createVm("web");
      assert.deepEqual(await deleteVm(deletion), deleted);
      assert.deepEqual(await deleteVm({ ...deletion, vm: id }), deleted);
      await assert.rejects(deleteVm({ ...deletion, vm: successor.id }), REUSED);
      await assert.rejects(deleteVm({ ...deletion, force: true }), REUSED);
      await assert.rejects(stopVm(deletion), REUSED);
      await scene.pass();
      await scene.expectVm("web", { state: "running" });
    },
  );

  scenario("is kept, however many other operations follow", ONE, async (scene) => {
    await scene.createVm("web");
    const stopped = await scene.vms.stopVm({ vm: "web", operationId: "S" });
    for (let count = 0; count < 17; count++) await scene.vms.restartVm({ vm: "web" });
    assert.deepEqual(await scene.vms.stopVm({ vm: "web", operationId: "S" }), stopped);
    await scene.expectVm("web", { desiredState: DesiredVmState.RUNNING });
  });

  scenario("prevents that a request without an effect has one later", ONE, async (scene) => {
    await scene.createVm("web");
    await scene.vms.deleteVm({ vm: "web" });
    await scene.settle(scene.vms.deleteVm(deletion));
    await scene.createVm("web");
    await scene.settle(scene.vms.deleteVm(deletion));
    await scene.expectVm("web", { state: "running" });
  });

  scenario("also applies to nodes: a late cordon does not cordon again", ONE, async ({ nodes }) => {
    const cordon = { node, operationId: "N" };
    assert.equal((await nodes.cordonNode(cordon)).node?.schedulable, false);
    await nodes.uncordonNode({ node });
    assert.equal((await nodes.cordonNode(cordon)).node?.schedulable, false, "it repeats the first answer");
    assert.equal((await nodes.getNode({ node })).node?.schedulable, true);
    await assert.rejects(nodes.uncordonNode(cordon), REUSED);
  });
});
