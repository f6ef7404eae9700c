/** Guests move between nodes while they run, also when nodes, the store or users interfere. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { MachineType, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { milan, naples, rome } from "#test/support/processors.ts";
import type { Spec } from "../workload/vm-operations.ts";
import { OPERATOR } from "../world/cluster.ts";
import { type Scene, scenario, TRACED, WITH_DISK } from "./scene.ts";

const migrate = (scene: Scene, vm: string, node = "") => scene.settle(scene.vms.migrateVm({ vm, node }));
const failureOf = async (scene: Scene, vm: string) => (await scene.vm(vm)).migration?.failure ?? "";
const countAttempts = (scene: Scene): number => scene.telemetry.spansNamed("vm.migrate").length;

async function createWeb(scene: Scene, settings: Spec = {}) {
  const from = scene.machine((await scene.createVm("web", settings)).nodeId);
  return { from, to: scene.otherThan(from) };
}

/** Each node gets a VM. The one on node-1 is named `${kind}-1`, and so on. */
async function createOnEach(scene: Scene, kind: string, settings: Spec = {}): Promise<void> {
  for (const number of [1, 2, 3])
    assert.equal((await scene.createVm(`${kind}-${number}`, settings)).nodeId, `node-${number}`);
}

function assertRefused(scene: Scene, vm: string, node: string, message: RegExp): Promise<void> {
  return assert.rejects(scene.vms.migrateVm({ vm, node }), { message, hint: /./ });
}

describe("a running VM", () => {
  scenario("moves to the node that the user names, and its guest is the same", async (scene) => {
    const { from, to } = await createWeb(scene);
    await scene.settle(scene.client(VmService, OPERATOR).migrateVm({ vm: "web", node: to.id }, TRACED));
    await scene.expectVm("web", {
      state: "running",
      nodeId: to.id,
      restarts: 0,
      lastMove: { reason: "requested", fromNodeId: from.id },
    });
    assert.equal((await scene.vm("web")).migrationPause?.seconds, 0n);
    const { summary, entries } = await scene.client(ExplainService).explainVm({ vm: "web" });
    assert.match(summary, /user ada asked for the move$/);
    const move = entries.find(({ kind }) => kind === "moved");
    assert.equal(move?.actor, "user ada");
    // Both nodes' parts belong to the trace of the move.
    const names = scene.telemetry.spans.filter(({ traceId }) => traceId === move.traceId).map(({ name }) => name);
    for (const name of ["vm.migrate", "vm.receive", "vm.migrate.pause", "vm.stop"])
      assert.ok(names.includes(name), name);
    assert.equal(scene.boots, 1);
    assert.deepEqual(scene.holders(), [to.id]);
  });

  scenario("runs on where it is if the other node is lost meanwhile, and says why", async (scene) => {
    const { from, to } = await createWeb(scene);
    to.killDaemon();
    await migrate(scene, "web", to.id);
    await scene.expectVm("web", { state: "running", nodeId: from.id });
    assert.match(await failureOf(scene, "web"), new RegExp(to.id));
    to.start();
    await scene.pass();
    assert.deepEqual(scene.holders(), [from.id]);
    await migrate(scene, "web", to.id);
    await scene.expectVm("web", { nodeId: to.id });
  });

  scenario("says that the other node was lost if the leader notices that first", async (scene) => {
    const { to } = await createWeb(scene);
    // It never hears of the migration, so the sender waits for it.
    to.powerOff();
    await migrate(scene, "web", to.id);
    await scene.expectVm("web", { message: `it could not move: ${to.id} was lost` });
  });

  scenario(
    "starts there again, and can move later, if its own node was lost meanwhile and no other had room",
    async (scene) => {
      const { from, to } = await createWeb(scene);
      await scene.vms.migrateVm({ vm: "web" });
      from.powerOff();
      for (const { id } of [to, scene.otherThan(from, to)]) await scene.nodes.cordonNode({ node: id });
      await scene.pass(26_000);
      await scene.expectVm("web", { state: "lost", migration: { failure: `${from.id} was lost` } });
      from.start();
      await scene.pass();
      await scene.expectVm("web", { state: "running", nodeId: from.id });
      await scene.nodes.uncordonNode({ node: to.id });
      await migrate(scene, "web");
      await scene.expectVm("web", { nodeId: to.id });
    },
  );

  scenario("takes its snapshots along", async (scene) => {
    const { to } = await createWeb(scene, WITH_DISK);
    await scene.settle(scene.vms.createVmSnapshot({ vm: "web", name: "one" }));
    await migrate(scene, "web", to.id);
    await scene.expectVm("web", { state: "running", nodeId: to.id });
    assert.partialDeepStrictEqual(await scene.vms.listVmSnapshots({ vm: "web" }), {
      snapshots: [{ name: "one", disks: ["own"] }],
    });
    assert.equal(scene.boots, 1);
  });

  scenario("stays if the other node cannot make its disks, also if the node is drained", async (scene) => {
    const { from } = await createWeb(scene, WITH_DISK);
    scene.quirks.refusedCopies = true;
    await migrate(scene, "web");
    assert.match(await failureOf(scene, "web"), /could not take the guest: its disk is full/);
    // The attempts end, also if the clock of the server was wrong when it got the request.
    const before = countAttempts(scene);
    for (const machine of scene.machines) machine.stepClock(3_600_000);
    const drained = scene.nodes.drainNode({ node: from.id });
    await scene.until("the drain", () => scene.cluster.view().node(from.id)?.cordoned, { stepMs: 0.01 });
    for (const machine of scene.machines) machine.stepClock(-3_600_000);
    await drained;
    await scene.pass(90_000);
    await scene.expectVm("web", { state: "running", nodeId: from.id });
    assert.match(await failureOf(scene, "web"), /could not take the guest: its disk is full/);
    assert.equal(countAttempts(scene) - before, 4);
  });

  scenario("stays, and says so soon, if its disks cannot reach a node that is alive", async (scene) => {
    const { from } = await createWeb(scene, WITH_DISK);
    const to = scene.otherThan(from);
    scene.cluster.network.cut([from.id], [to.id]);
    await scene.vms.migrateVm({ vm: "web", node: to.id });
    await scene.pass(120_000);
    assert.match(await failureOf(scene, "web"), /^node-2 cannot be reached/);
  });

  scenario("leaves a drained node without a stop, although its persistent disk is there", async (scene) => {
    const { from } = await createWeb(scene, WITH_DISK);
    await scene.settle(scene.nodes.drainNode({ node: from.id }));
    await scene.expectVm("web", { state: "running", lastMove: { reason: "drained", fromNodeId: from.id } });
    assert.deepEqual([from.host.guests.size, scene.boots, (await scene.vm("web")).lastExit], [0, 1, undefined]);
  });

  scenario("stays where it is if its move is cancelled in time, and otherwise the request fails", async (scene) => {
    await scene.createVm("web");
    const outcomes = new Set<string>();
    for (const afterMs of [0, 20, 50, 100, 200, 400, 2000, 6000]) {
      const { nodeId, startTime } = await scene.vm("web");
      await scene.vms.migrateVm({ vm: "web" });
      await scene.pass(afterMs);
      const outcome = await scene.settle(scene.vms.cancelVmMigration({ vm: "web" }).then(() => "stays", String));
      outcomes.add(outcome.replace(/node-\d/, "X"));
      const now = await scene.vm("web");
      assert.deepEqual(
        [now.state, now.nodeId === nodeId, scene.holders()],
        ["running", outcome === "stays", [now.nodeId]],
      );
      if (outcome === "stays")
        await scene.expectVm("web", { startTime, migration: { failure: "it was cancelled on request" } });
    }
    assert.deepEqual([...outcomes], ["stays", "BlixardError: VM web is not moving; it is on X"]);
  });

  scenario("obeys a request to stop while it moves", async (scene) => {
    await scene.createVm("web");
    await scene.vms.migrateVm({ vm: "web" });
    await scene.pass(500);
    await scene.change("stop", "web");
    await scene.expectVm("web", { state: "stopped" });
    assert.equal(scene.holders().length, 1);
  });
});

describe("a VM that should move", () => {
  const hypervisors = ["7.2.22", "10.0.13", "10.0.2"].map((hypervisorVersion) => ({ hypervisorVersion }));
  const withoutKvm = hypervisors.map((hypervisor) => ({ ...hypervisor, accelerator: "tcg" }) as const);

  scenario(
    "moves to a newer hypervisor, but not back, and only if its machine exists there",
    { hypervisors },
    async (scene) => {
      await createOnEach(scene, "q35", { machine: MachineType.Q35 });
      await createOnEach(scene, "any");
      await assertRefused(scene, "any-1", "node-2", /node-2 has hypervisor 10\.0, not 7\.2/);
      await migrate(scene, "q35-1", "node-2");
      await scene.expectVm("q35-1", { nodeId: "node-2" });
      await assertRefused(scene, "q35-1", "node-1", /node-1 has hypervisor 7\.2, not 10\.0/);
      // Patch releases do not matter.
      await migrate(scene, "any-2", "node-3");
      await scene.expectVm("any-2", { nodeId: "node-3" });
    },
  );

  scenario(
    "moves to a newer hypervisor without KVM, where it only has another machine on request",
    { hypervisors: withoutKvm },
    async (scene) => {
      await createOnEach(scene, "any");
      await createOnEach(scene, "microvm", { machine: MachineType.MICROVM });
      await assertRefused(scene, "microvm-1", "node-2", /node-2 has hypervisor 10\.0, not 7\.2/);
      await migrate(scene, "any-1", "node-2");
      await scene.expectVm("any-1", { nodeId: "node-2" });
    },
  );

  scenario("cannot move if it does not run, or if no other node fits", async (scene) => {
    const { from } = await createWeb(scene);
    await assertRefused(scene, "web", from.id, /is on node-\d already/);
    await assertRefused(scene, "web", "node-9", /no node node-9/);
    await scene.change("stop", "web");
    await assertRefused(scene, "web", "", /it is stopped/);
  });
});

describe("with addresses of different widths,", () => {
  const withWidths = (...widths: readonly (number | undefined)[]) => ({
    hypervisors: widths.map((addressBits) => ({ processor: { ...rome, addressBits } })),
  });

  scenario("a guest boots with the smallest one, and keeps it on each node", withWidths(39, 46, 52), async (scene) => {
    await createOnEach(scene, "web");
    for (const nodeId of ["node-1", "node-3", "node-2"]) {
      await migrate(scene, "web-2", nodeId);
      await scene.expectVm("web-2", { nodeId, machine: { addressBits: 39 } });
    }
  });

  scenario(
    "a guest moves neither to a narrower node, nor to one that does not report its width",
    withWidths(undefined, 32, 52),
    async (scene) => {
      await createOnEach(scene, "web");
      await assertRefused(scene, "web-3", "node-2", /node-2 has addresses of 32 bits, and the guest needs 3\d/);
      await assertRefused(scene, "web-2", "node-1", /node-1 has not reported the width of its addresses/);
      await migrate(scene, "web-2", "node-3");
      await scene.expectVm("web-2", { nodeId: "node-3", machine: { addressBits: 32 } });
    },
  );
});

describe("with mixed processors,", () => {
  const mixed = { hypervisors: [naples, rome, milan].map((processor) => ({ processor })) };

  scenario("a guest gets the best model of all nodes, and keeps it on each of them", mixed, async (scene) => {
    await createOnEach(scene, "web");
    for (const nodeId of ["node-1", "node-2"]) {
      await migrate(scene, "web-3", nodeId);
      await scene.expectVm("web-3", { nodeId, machine: { cpu: "EPYC-v2,+ibpb,+pdpe1gb" } });
    }
  });

  scenario(
    "a guest with its host's processor moves to a better one and back, but not to a worse one",
    mixed,
    async (scene) => {
      await createOnEach(scene, "web", { cpu: "host" });
      await migrate(scene, "web-2", "node-3");
      await scene.expectVm("web-2", { nodeId: "node-3", machine: { cpu: "host,-invpcid,-pku,-svm" } });
      await assertRefused(scene, "web-2", "node-1", /node-1 lacks amd-ssbd, clwb for the processor host/);
      await migrate(scene, "web-2", "node-2");
      await scene.expectVm("web-2", { nodeId: "node-2", machine: { cpu: "host,-svm" } });
    },
  );

  scenario("a VM with a named model is placed where it can run, or says what each node lacks", mixed, async (scene) => {
    await scene.createVm("new", { cpu: "EPYC-Milan" });
    await scene.expectVm("new", { nodeId: "node-3", machine: { cpu: "EPYC-Milan-v1" } });
    const { state, reason, message } = await scene.createVm("odd", { cpu: "EPYC-Rome,+vmx" });
    assert.deepEqual([state, reason], ["pending", "processor"]);
    assert.match(message, /lacks clwb, vmx for the processor EPYC-Rome/);
  });

  scenario(
    "a drain moves a guest to the node that fits at the first attempt, although another one is emptier",
    mixed,
    async (scene) => {
      await createOnEach(scene, "web", { cpu: "host" });
      await scene.createVm("large", { cpu: "EPYC-Milan", vcpus: 2 });
      await scene.settle(scene.nodes.drainNode({ node: "node-2" }));
      await scene.expectVm("web-2", { nodeId: "node-3", reason: "guest_arrived" });
      assert.equal(countAttempts(scene), 1);
    },
  );
});

scenario("a VM with a port at one machine's address runs only there, and says why it does not move", async (scene) => {
  const at = (hostAddress: string): Spec => ({
    network: { kind: { case: "user", value: { ports: [{ hostAddress, guestPort: 80 }] } } },
  });
  const nowhere = await scene.createVm("nowhere", at("10.0.0.9"));
  assert.match(nowhere.message, /^each of node-1, node-2 and node-3 does not have the address 10\.0\.0\.9/);
  for (const name of ["web", "shop"]) await scene.createVm(name, at("10.0.0.3"));
  async function expectBoth(state: string): Promise<void> {
    for (const name of ["web", "shop"]) await scene.expectVm(name, { state, nodeId: "node-3" });
  }
  await expectBoth("running");

  const why = /each of node-1 and node-2 does not have the address 10\.0\.0\.3, at which the VM publishes a port/;
  await assertRefused(scene, "web", "", why);
  scene.machine("node-3").powerOff();
  await scene.pass(90_000);
  await expectBoth("lost");
  assert.match((await scene.vm("web")).message, why);
  scene.machine("node-3").start();
  await scene.pass(30_000);
  await scene.nodes.drainNode({ node: "node-3" });
  await scene.pass(60_000);
  await expectBoth("running");
  assert.match(String((await scene.nodes.getDrain({ node: "node-3" })).vms[0]?.refusals), why);
});

scenario(
  "a limit that changes while a VM moves reaches its new node, and neither restarts nor ends anything",
  async (scene) => {
    const { to } = await createWeb(scene, { diskIops: 100 });
    const { id, generation } = await scene.vm("web");
    await scene.vms.migrateVm({ vm: "web", node: to.id });
    await scene.pass(500);
    await scene.settle(scene.vms.updateVm({ vm: "web", spec: { cpuLimit: 0.5, diskIops: 0 } }));
    await scene.expectVm("web", { state: "running", nodeId: to.id, restarts: 0, generation });
    assert.equal((await scene.vm("web")).pending, undefined);
    const spec = scene.cluster.view().assignment(to.id, id)?.value.spec;
    assert.deepEqual([spec?.cpuLimit, spec?.diskIops], [0.5, undefined]);
  },
);
