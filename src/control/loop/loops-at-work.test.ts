/** The control loops at work: over a store in memory, with an agent and simulated machines below. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { schedulerQueueAge, schedulerQueueSize, vmCount, vmPlacementAttempts } from "#gen/telemetry/metrics.ts";
import { cliCommand } from "#gen/telemetry/spans.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { createTimedHost } from "#test/support/simulated-hosts.ts";
import { createAssignmentRepository } from "#store/repositories/assignment-repository.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { leadershipKey, placementKey, STORE_PREFIX, vmKey, vmNameKey } from "#store/kv/keys.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createVmRepository } from "#store/repositories/vm-repository.ts";
import { createSimulatedNode } from "#test/simulation/support/simulated-node.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aCreateVm, aDiskFile, anImage } from "#test/support/store-fixtures.ts";

async function createBench(t: { after(fn: () => Promise<void>): void }) {
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry({ now: () => clock.now() });
  const store = createMemoryKeyValueStore({ clock });
  await createImageRepository(store).create(anImage());
  const node = createSimulatedNode({
    nodeId: "node-1",
    instanceId: "daemon-1",
    store,
    runtime: createTimedHost(clock, { launch: 10, boot: 50 }).createRuntime(clock),
    clock,
    random: () => 0.5,
    telemetry,
  });
  const started = node.start();
  await clock.advance(500);
  await started;
  t.after(async () => {
    const stopped = node.stop();
    await clock.advance(5000);
    await stopped;
    await store.close();
  });
  return {
    clock,
    telemetry,
    store,
    node,
    admission: node.admission,
    stateOf: (name: string) => node.cache.snapshot().findVm(name)?.status,
    async keysOf(text: string) {
      const { entries } = await store.range(STORE_PREFIX);
      return entries.map((entry) => entry.key).filter((key) => key.includes(text));
    },
  };
}

const demo = { image: "demo" };
const huge = { image: "demo", memoryBytes: 1024 ** 4 };

describe("the control loops", () => {
  test("continue one trace from the call to the guest", async (t) => {
    const bench = await createBench(t);
    const { tracing } = bench.telemetry;
    await tracing.span(cliCommand, { attributes: { "blixard.cli.command": "vm create" } }, () =>
      bench.admission.createVm({ name: "web", spec: demo }),
    );
    await bench.clock.advance(1000);
    assert.equal(bench.stateOf("web")?.state, "running");
    const [root] = bench.telemetry.spansNamed("cli.command");
    const names = new Set(
      bench.telemetry.spans.filter((span) => span.traceId === root?.traceId).map((span) => span.name),
    );
    for (const name of ["vm.admit", "vm.place", "vm.start", "vm.image", "guest.boot", "guest.ready"]) {
      assert.ok(names.has(name), `${name} is missing of ${[...names].join(", ")}`);
    }
    const [place] = bench.telemetry.spansNamed("vm.place");
    assert.equal(place?.parentSpanId, root?.spanId);
    assert.equal(bench.telemetry.spansNamed("vm.start")[0]?.parentSpanId, place?.spanId);
    assert.equal(place?.attributes["blixard.scheduler.outcome"], "placed");
  });

  test("show in the trace how long a VM has waited for a suitable node", async (t) => {
    const bench = await createBench(t);
    await bench.admission.setNodeCordoned({ node: "node-1", cordoned: true });
    await bench.telemetry.tracing.span(cliCommand, { attributes: { "blixard.cli.command": "vm create" } }, () =>
      bench.admission.createVm({ name: "web", spec: demo }),
    );
    await bench.clock.advance(30_000);
    await bench.admission.setNodeCordoned({ node: "node-1", cordoned: false });
    await bench.clock.advance(1_000);
    const waits = bench.telemetry
      .spansNamed("vm.wait")
      .filter(({ attributes }) => attributes["blixard.vm.wait_reason"] === "suitable_node");
    const waitedNano = waits.reduce((sum, wait) => sum + Number(wait.endUnixNano - wait.startUnixNano), 0);
    assert.equal(Math.round(waitedNano / 1e9), 30);
    assert.equal(waits[0]?.traceId, bench.telemetry.spansNamed("vm.start")[0]?.traceId);
  });

  test("keep a VM pending that fits on no node, say why, and place it when there is space", async (t) => {
    const bench = await createBench(t);
    await bench.admission.setNodeCordoned({ node: "node-1", cordoned: true });
    await bench.admission.createVm({ name: "web", spec: demo });
    await bench.clock.advance(30_000);
    const pending = bench.stateOf("web");
    assert.deepEqual(
      [pending?.state, pending?.reason, pending?.message],
      ["pending", "cordoned", "node-1 is cordoned"],
    );
    assert.equal(bench.telemetry.value(schedulerQueueSize, {}), 1);
    assert.equal(bench.telemetry.value(vmCount, { "blixard.vm.state": "pending" }), 1);
    assert.ok((bench.telemetry.value(schedulerQueueAge, {}) ?? 0) >= 15);
    assert.equal(
      bench.telemetry.value(vmPlacementAttempts, { "error.type": "cordoned" }),
      1,
      "the same refusal is no news",
    );
    await bench.admission.setNodeCordoned({ node: "node-1", cordoned: false });
    await bench.clock.advance(1000);
    assert.equal(bench.stateOf("web")?.state, "running");
    assert.equal(bench.telemetry.value(schedulerQueueSize, {}), 0);
    assert.equal(bench.telemetry.value(vmCount, { "blixard.vm.state": "pending" }), 0);
  });

  test("place a VM that fits, however many older ones do not", async (t) => {
    const bench = await createBench(t);
    const vms = createVmRepository(bench.store);
    for (let index = 0; index < 2100; index++) {
      await vms.create(aCreateVm({ name: `huge-${index}`, operationId: `huge-${index}`, spec: parseVmSpec(huge) }));
    }
    await bench.clock.advance(1000);
    assert.equal(bench.telemetry.value(schedulerQueueSize, {}), 2100);
    await bench.admission.createVm({ name: "web", spec: demo });
    await bench.clock.advance(1000);
    assert.equal(bench.stateOf("web")?.state, "running");
    assert.match(bench.stateOf("huge-2099")?.message ?? "", /memory free/);
    const refused = () => bench.telemetry.value(vmPlacementAttempts, { "error.type": "insufficient_memory" });
    assert.equal(refused(), 2100, "each refusal is written once");
  });

  test("list the stopped VMs that occupy the missing resources, and place the new VM when they are deleted", async (t) => {
    const bench = await createBench(t);
    const spec = { image: "demo", vcpus: 8 };
    await bench.admission.createVm({ name: "db", spec });
    await bench.clock.advance(1000);
    await bench.admission.changeVm("stop", { vm: "db" });
    await bench.clock.advance(1000);
    await bench.admission.createVm({ name: "web", spec });
    await bench.clock.advance(1000);
    assert.match(bench.stateOf("web")?.message ?? "", /; 1 stopped VM holds 8 \(db\)$/);
    await bench.admission.changeVm("delete", { vm: "db" });
    await bench.clock.advance(1000);
    assert.equal(bench.stateOf("web")?.state, "running");
  });

  test("do not place a VM whose disk may grow beyond the node's disk", async (t) => {
    const bench = await createBench(t);
    const files = [aDiskFile({ virtualSizeBytes: 10 * 1024 ** 4 })];
    await createImageRepository(bench.store).create(anImage({ name: "vast", files }));
    await bench.admission.createVm({ name: "web", spec: { image: "vast" } });
    await bench.clock.advance(1000);
    assert.equal(bench.stateOf("web")?.reason, "insufficient_disk");
    assert.match(bench.stateOf("web")?.message ?? "", /10 TiB are needed$/);
  });

  test("delete a VM that was never placed immediately, and a running one when its node has removed it", async (t) => {
    const bench = await createBench(t);
    const waiting = await bench.admission.createVm({ name: "huge", spec: huge });
    const running = await bench.admission.createVm({ name: "web", spec: demo });
    await bench.clock.advance(1000);
    assert.match(bench.stateOf("huge")?.message ?? "", /memory free/);
    await bench.admission.changeVm("delete", { vm: "huge" });
    await bench.admission.changeVm("delete", { vm: "web" });
    await bench.clock.advance(1000);
    assert.deepEqual(await bench.keysOf(waiting.intent.id), []);
    assert.deepEqual(await bench.keysOf(running.intent.id), []);
    assert.deepEqual(await bench.keysOf("vm-names"), []);
    assert.deepEqual(bench.node.agent.vms, []);
  });

  test("pass stop, start, pause, resume and restart to the node", async (t) => {
    const bench = await createBench(t);
    await bench.admission.createVm({ name: "web", spec: demo, stopped: true });
    await bench.clock.advance(500);
    assert.equal(bench.stateOf("web")?.state, "stopped");
    const steps = [
      ["start", "running"],
      ["pause", "paused"],
      ["resume", "running"],
      ["restart", "running"],
      ["stop", "stopped"],
      ["restart", "running"],
    ] as const;
    for (const [kind, state] of steps) {
      const vm = await bench.admission.changeVm(kind, { vm: "web" });
      await bench.clock.advance(1000);
      const status = bench.stateOf("web");
      assert.deepEqual([kind, status?.state, status?.observedGeneration], [kind, state, vm.intent.generation]);
      assert.equal(status?.observedRestartGeneration, vm.intent.restartGeneration);
    }
  });

  test("withdraw the assignment of a missing VM, and let users decide about its disks", async (t) => {
    const bench = await createBench(t);
    const vmId = (await bench.admission.createVm({ name: "web", spec: demo })).intent.id;
    await bench.clock.advance(1000);
    const lost = [vmKey(vmId), vmNameKey("web"), placementKey(vmId)];
    await bench.store.transact({ compare: [], success: lost.map((key) => ({ kind: "delete", key })) });
    await bench.clock.advance(1000);
    assert.deepEqual(await bench.keysOf("assign/"), []);
    assert.deepEqual(
      bench.node.orphans.list().map((orphan) => orphan.vmId),
      [vmId],
    );
  });

  test("write nothing after another server has become leader", async (t) => {
    const bench = await createBench(t);
    const stale = {
      nodeId: "node-1",
      instanceId: "daemon-0",
      key: leadershipKey("control"),
      createRevision: 1n,
      signal: AbortSignal.timeout(60_000),
    };
    const vm = await bench.admission.createVm({ name: "web", spec: demo });
    await bench.clock.advance(1000);
    const intent = bench.node.cache.snapshot().intents.get(vm.intent.id);
    assert.ok(intent !== undefined);
    const write = {
      nodeId: "node-1",
      vm: intent,
      previous: undefined,
      assignment: anAssignment({ vmId: vm.intent.id }),
    };
    await assert.rejects(createAssignmentRepository(bench.store).apply(stale, [write]), { code: "NOT_LEADER" });
  });
});

describe("an operation id", () => {
  test("belongs to one VM: a late retry of its deletion does not delete a new VM with the same name", async (t) => {
    const { admission, clock, keysOf, stateOf } = await createBench(t);
    const create = { name: "web", spec: demo, operationId: "C" };
    const created = await admission.createVm(create);
    await clock.advance(1000);
    const deleted = await admission.changeVm("delete", { vm: "web", operationId: "D" });
    await clock.advance(1000);
    assert.deepEqual(await keysOf(created.intent.id), []);
    assert.deepEqual(await admission.createVm(create), created, "and nothing is created again");
    assert.deepEqual(await keysOf("vm-names"), []);
    assert.deepEqual(await admission.changeVm("delete", { vm: "web", operationId: "D" }), deleted);

    const successor = await admission.createVm({ name: "web", spec: demo });
    await clock.advance(60_000);
    assert.deepEqual(await admission.changeVm("delete", { vm: "web", operationId: "D" }), deleted);
    assert.deepEqual(await admission.changeVm("delete", { vm: created.intent.id, operationId: "D" }), deleted);
    const { id } = successor.intent;
    await assert.rejects(admission.changeVm("delete", { vm: id, operationId: "D" }), { code: "OPERATION_ID_REUSED" });
    await assert.rejects(admission.changeVm("delete", { vm: "web", operationId: "D", force: true }), {
      code: "OPERATION_ID_REUSED",
    });
    await assert.rejects(admission.changeVm("stop", { vm: "web", operationId: "D" }), { code: "OPERATION_ID_REUSED" });
    await clock.advance(1000);
    assert.equal(stateOf("web")?.state, "running");
  });

  test("is kept, however many other operations follow", async (t) => {
    const { admission, clock, node } = await createBench(t);
    await admission.createVm({ name: "web", spec: demo });
    await clock.advance(1000);
    const stopped = await admission.changeVm("stop", { vm: "web", operationId: "S" });
    for (let count = 0; count < 17; count++) await admission.changeVm("restart", { vm: "web" });
    assert.deepEqual(await admission.changeVm("stop", { vm: "web", operationId: "S" }), stopped);
    assert.equal(node.cache.snapshot().findVm("web")?.intent.desiredState, "running");
  });

  test("prevents that a request without an effect has one later", async (t) => {
    const { admission, clock, stateOf } = await createBench(t);
    await admission.createVm({ name: "web", spec: demo });
    await clock.advance(1000);
    await admission.changeVm("delete", { vm: "web" });
    await admission.changeVm("delete", { vm: "web", operationId: "D" });
    await clock.advance(1000);
    await admission.createVm({ name: "web", spec: demo });
    await clock.advance(1000);
    await admission.changeVm("delete", { vm: "web", operationId: "D" });
    await clock.advance(1000);
    assert.equal(stateOf("web")?.state, "running");
  });

  test("also applies to nodes: a late cordon does not cordon again", async (t) => {
    const { admission, node } = await createBench(t);
    const cordon = { node: "node-1", cordoned: true, operationId: "N" };
    assert.equal((await admission.setNodeCordoned(cordon)).cordoned, true);
    await admission.setNodeCordoned({ node: "node-1", cordoned: false });
    assert.equal((await admission.setNodeCordoned(cordon)).cordoned, true, "the first answer");
    assert.equal(node.cache.snapshot().node("node-1")?.cordoned, false);
    await assert.rejects(admission.setNodeCordoned({ ...cordon, cordoned: false }), { code: "OPERATION_ID_REUSED" });
  });
});
