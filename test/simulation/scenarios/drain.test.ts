/** A drain moves what it can, and the cluster says when the machine can be switched off. */
import assert from "node:assert/strict";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import type { SwitchOff } from "#gen/api/blixard/v1/node_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { NodeLossPolicy, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Spec } from "../workload/vm-operations.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const reasonsOf = ({ obstacles }: SwitchOff): readonly string[] => obstacles.map(({ reason }) => reason);
const countAttempts = (scene: Scene): number => scene.telemetry.spansNamed("vm.migrate").length;
const createDb = async (scene: Scene, settings: Spec = {}) =>
  scene.machine((await scene.createVm("db", settings)).nodeId);

async function remainingOn(scene: Scene, { id }: SimulatedMachine) {
  return (await scene.nodes.getDrain({ node: id })).vms.map(({ name, stays, refusals }) => ({ name, stays, refusals }));
}

/** Waits as `node drain --wait` does. @param said gets the messages of all obstacles */
function verdictOn(scene: Scene, { id }: SimulatedMachine, said: string[] = []): Promise<SwitchOff> {
  return scene.until(
    "the end of the drain",
    async () => {
      const { switchOff = assert.fail("there is no verdict") } = await scene.nodes.getDrain({ node: id });
      said.push(...switchOff.obstacles.map(({ message }) => message));
      return switchOff.obstacles.some(({ temporary }) => temporary) ? undefined : switchOff;
    },
    { limitMs: 120_000 },
  );
}

async function drain(scene: Scene, machine: SimulatedMachine): Promise<SwitchOff> {
  await scene.nodes.drainNode({ node: machine.id });
  return verdictOn(scene, machine);
}

/** Resolves with the machine to which the VM has begun to move. */
async function beginDrain(scene: Scene, { id }: SimulatedMachine): Promise<SimulatedMachine> {
  await scene.nodes.drainNode({ node: id });
  return scene.machine(await scene.until("the move", async () => (await scene.vm("db")).migration?.toNodeId));
}

async function assertRunsElsewhere(scene: Scene, { id }: SimulatedMachine, { boots = 1 } = {}): Promise<void> {
  const { state, nodeId } = await scene.vm("db");
  assert.deepEqual([state, nodeId === id, scene.boots], ["running", false, boots]);
}

scenario("a machine can be switched off when its guest runs elsewhere, and none is left on it", async (scene) => {
  const home = await createDb(scene, WITH_DISK);
  assert.equal((await drain(scene, home)).safe, true);
  assert.equal(home.host.guests.size, 0);
  home.powerOff();
  await scene.pass(30_000);
  await assertRunsElsewhere(scene, home);
});

for (const nodes of [2, 3, 5]) {
  scenario(`each of ${nodes} machines is drained, switched off and started again`, { nodes }, async (scene) => {
    await createDb(scene, WITH_DISK);
    for (const { id } of scene.machines) await scene.createVm(`web-${id}`);
    for (const machine of scene.machines) {
      assert.equal((await drain(scene, machine)).safe, true);
      machine.powerOff();
      await scene.pass(30_000);
      const { vms } = await scene.vms.listVms({});
      for (const { name, status } of vms)
        assert.deepEqual([status?.state, status?.lastExit], [VmState.RUNNING, undefined], name);
      machine.start();
      await scene.pass();
      await scene.nodes.uncordonNode({ node: machine.id });
    }
    assert.equal(scene.boots, nodes + 1);
  });
}

scenario(
  "the members of a service leave one by one, and other VMs do not wait for them",
  { nodes: 2 },
  async (scene) => {
    await scene.client(NetworkService).createNetwork({ name: "shop" });
    const spec = { network: "shop", select: ["app=web"], ports: ["80"] };
    await scene.client(ServiceService).createService({ name: "web", spec });
    const home = await createDb(scene);
    const other = { node: scene.otherThan(home).id };
    await scene.nodes.cordonNode(other);
    const network = { kind: { case: "private", value: { network: "shop" } } } as const;
    for (const name of ["web-1", "web-2"])
      await scene.createVm(name, { ...WITH_DISK, network, labels: { app: "web" } });
    await scene.createVm("worker", { network });
    await scene.nodes.uncordonNode(other);
    await scene.nodes.drainNode({ node: home.id });
    const together = new Set<string>();
    await scene.until("an empty node", async () => {
      const { vms } = await scene.vms.listVms({});
      together.add(vms.flatMap(({ name, status }) => (status?.state === VmState.MIGRATING ? name : [])).join());
      return vms.every(({ status }) => status?.nodeId === other.node);
    });
    const seen = [...together].join("\n");
    assert.match(seen, /web-1,worker/);
    assert.doesNotMatch(seen, /web-1,web-2/);
  },
);

scenario(
  "the members of a service also leave one by one if two nodes are drained at once",
  { nodes: 4 },
  async (scene) => {
    await scene.client(NetworkService).createNetwork({ name: "shop" });
    await scene
      .client(ServiceService)
      .createService({ name: "web", spec: { network: "shop", select: ["app=web"], ports: ["80"] } });
    const network = { kind: { case: "private", value: { network: "shop" } } } as const;
    for (const name of ["web-1", "web-2"])
      await scene.createVm(name, { ...WITH_DISK, network, labels: { app: "web" } });
    const readStatuses = async () => (await scene.vms.listVms({})).vms.flatMap(({ status }) => status ?? []);
    const homes = new Set((await readStatuses()).map(({ nodeId }) => nodeId));
    assert.equal(homes.size, 2);
    await Promise.all(homes.values().map((node) => scene.nodes.drainNode({ node })));
    let mostAtOnce = 0;
    await scene.until("two empty nodes", async () => {
      const statuses = await readStatuses();
      mostAtOnce = Math.max(mostAtOnce, statuses.filter(({ state }) => state === VmState.MIGRATING).length);
      return statuses.every(({ nodeId }) => !homes.has(nodeId));
    });
    assert.equal(mostAtOnce, 1);
  },
);

scenario("a drain tries again after a failed migration, on another node, and says so", { nodes: 4 }, async (scene) => {
  const home = await createDb(scene, WITH_DISK);
  (await beginDrain(scene, home)).powerOff();
  const said: string[] = [];
  assert.equal((await verdictOn(scene, home, said)).safe, true);
  assert.match(said.join("\n"), /db could not move while it ran \(attempt 1 of 4\): .*The drain tries again/);
  await assertRunsElsewhere(scene, home);
});

scenario("a machine cannot be switched off when every migration has failed, until the VM is stopped", async (scene) => {
  const home = await createDb(scene, WITH_DISK);
  scene.quirks.refusedCopies = true;
  const startMs = scene.cluster.clock.now();
  const verdict = await drain(scene, home);
  assert.deepEqual([reasonsOf(verdict), countAttempts(scene)], [["migration_failed"], 4]);
  assert.ok(scene.cluster.clock.now() - startMs >= 35_000, "it waits between the attempts");
  assert.match(verdict.obstacles[0]?.hint ?? "", /repeat the drain.*blixard vm stop db/);
  await drain(scene, home);
  assert.equal(countAttempts(scene), 8);
  await scene.vms.stopVm({ vm: "db" });
  assert.deepEqual((await verdictOn(scene, home)).warnings, [`VMs that do not run stay on ${home.id}: db`]);
  assert.equal(home.host.guests.size, 0);
});

scenario(
  "a VM that may start elsewhere is stopped for a drain only after the last attempt to move it",
  async (scene) => {
    const home = await createDb(scene);
    scene.quirks.refusedCopies = true;
    assert.deepEqual([(await drain(scene, home)).safe, countAttempts(scene)], [true, 4]);
    assert.notEqual((await scene.vm("db")).nodeId, home.id);
  },
);

scenario("a VM whose move is cancelled runs on where it is, until the drain is repeated", async (scene) => {
  const home = await createDb(scene);
  await beginDrain(scene, home);
  await scene.vms.cancelVmMigration({ vm: "db" });
  await scene.pass(60_000);
  await scene.expectVm("db", { state: "running", nodeId: home.id });
  assert.match((await verdictOn(scene, home)).obstacles[0]?.message ?? "", /db still runs on .* cancelled on request/);
  assert.equal((await drain(scene, home)).safe, true);
  await assertRunsElsewhere(scene, home);
});

scenario("a move that was cancelled while the clocks were ahead does not hold up a later drain", async (scene) => {
  const home = await createDb(scene);
  for (const machine of scene.machines) machine.stepClock(86_400_000);
  await beginDrain(scene, home);
  await scene.settle(scene.vms.cancelVmMigration({ vm: "db" }));
  for (const machine of scene.machines) machine.stepClock(-86_400_000);
  assert.equal((await drain(scene, home)).safe, true);
  await assertRunsElsewhere(scene, home);
});

const hypervisors = ["7.2.22", "10.0.13"].map((hypervisorVersion) => ({ hypervisorVersion }));

scenario("a drain ends at once if the guest can continue on no other node", { hypervisors }, async (scene) => {
  const home = await createDb(scene, WITH_DISK);
  assert.match((await drain(scene, home)).obstacles[0]?.message ?? "", /db still runs on .* has hypervisor/);
});

scenario("a drain fails if the machine loses its power meanwhile", async (scene) => {
  const home = await createDb(scene);
  await beginDrain(scene, home);
  home.powerOff();
  assert.deepEqual(reasonsOf(await verdictOn(scene, home)), ["node_lost"]);
});

for (const when of ["before", "after"]) {
  scenario(`a VM keeps its disks if its drain ends during a crash, and it starts ${when} the daemon`, async (scene) => {
    const home = await createDb(scene, { ...WITH_DISK, onNodeLoss: NodeLossPolicy.RESTART, acceptDiskLoss: true });
    await scene.change("stop", "db");
    const [written] = contentsOn(home);
    await scene.nodes.drainNode({ node: home.id });
    await scene.until("its idle disks", () => home.host.storedDisks()[0]?.path.includes(".older/"), { stepMs: 1 });
    home.killDaemon();
    await scene.nodes.uncordonNode({ node: home.id });
    if (when === "before") await scene.vms.startVm({ vm: "db" });
    await scene.pass(1000);
    home.start();
    await scene.pass();
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running", nodeId: home.id });
    assert.equal(scene.foundOn("own"), written);
  });
}

scenario("a drain fails if somebody ends it", async (scene) => {
  const home = await createDb(scene, WITH_DISK);
  await beginDrain(scene, home);
  await scene.nodes.uncordonNode({ node: home.id });
  assert.deepEqual(reasonsOf(await verdictOn(scene, home)), ["not_drained"]);
});

scenario(
  "a VM cannot leave the only node, which can be switched off when the VM is suspended",
  { nodes: 1 },
  async (scene) => {
    const home = await createDb(scene);
    assert.match((await drain(scene, home)).obstacles[0]?.hint ?? "", /blixard vm suspend db/);
    assert.deepEqual((await remainingOn(scene, home))[0]?.refusals, ["the cluster has no other node"]);
    await scene.vms.suspendVm({ vm: "db" });
    assert.equal((await verdictOn(scene, home)).safe, true);
  },
);

scenario("a drain says why a VM cannot leave, and moves it when another node has room", async (scene) => {
  const home = await createDb(scene);
  for (const node of ["node-2", "node-3"]) await scene.nodes.cordonNode({ node });
  await scene.settle(scene.nodes.drainNode({ node: home.id }));
  await scene.expectVm("db", { state: "running", nodeId: home.id });
  assert.deepEqual(await remainingOn(scene, home), [
    { name: "db", stays: false, refusals: ["each of node-2 and node-3 is cordoned"] },
  ]);
  await scene.settle(scene.nodes.uncordonNode({ node: "node-3" }));
  await scene.expectVm("db", { state: "running", nodeId: "node-3" });
});

scenario("a machine cannot be switched off if a paused or suspended VM would lose its memory", async (scene) => {
  const home = await createDb(scene);
  await scene.vms.pauseVm({ vm: "db" });
  assert.deepEqual(reasonsOf(await drain(scene, home)), ["guest_running"]);
  await scene.vms.suspendVm({ vm: "db" });
  assert.deepEqual(reasonsOf(await verdictOn(scene, home)), ["saved_memory"]);
  await scene.change("resume", "db");
  assert.equal((await verdictOn(scene, home)).safe, true);
});

scenario("a paused VM stays on a drained node, and leaves when it is resumed", async (scene) => {
  const home = await createDb(scene);
  await scene.change("pause", "db");
  await scene.settle(drain(scene, home));
  assert.partialDeepStrictEqual(await remainingOn(scene, home), [{ name: "db", stays: true }]);
  await scene.expectVm("db", { state: "paused", nodeId: home.id });
  await scene.change("resume", "db");
  await assertRunsElsewhere(scene, home);
});

for (const verbs of [["suspend"], ["suspend", "stop"]] as const) {
  scenario(`after ${verbs.join(" and ")}, a VM stays with its memory, and moves when it continues`, async (scene) => {
    const home = await createDb(scene);
    for (const verb of verbs) await scene.change(verb, "db");
    await scene.settle(drain(scene, home));
    assert.partialDeepStrictEqual(await remainingOn(scene, home), [{ name: "db", stays: true }]);
    await scene.expectVm("db", { reason: "suspended", nodeId: home.id });
    await scene.change("resume", "db");
    await assertRunsElsewhere(scene, home);
  });
}

scenario("a drain keeps the memory of a VM that is still being suspended", async (scene) => {
  const { id } = await createDb(scene);
  await scene.settle(Promise.all([scene.vms.suspendVm({ vm: "db" }), scene.nodes.drainNode({ node: id })]));
  await scene.expectVm("db", { nodeId: id, reason: "suspended" });
});

scenario(
  "a drain keeps the memory of a suspended VM that cannot continue, until its user restarts it",
  async (scene) => {
    const home = await createDb(scene);
    await scene.change("suspend", "db");
    await scene.settle(drain(scene, home));
    scene.quirks.unusableMemory = true;
    await scene.change("resume", "db");
    await scene.expectVm("db", { nodeId: home.id, errorCode: "SAVED_STATE_UNUSABLE" });
    assert.equal((await remainingOn(scene, home))[0]?.stays, true);
    await scene.change("restart", "db");
    await assertRunsElsewhere(scene, home, { boots: 2 });
  },
);

for (const holder of ["VM", "copy"]) {
  scenario(
    `a drain of the node with the ${holder} ends when the disks are complete on two other nodes`,
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const drained = holder === "VM" ? first : second;
      const { safe, obstacles, warnings } = await drain(scene, drained);
      assert.deepEqual([safe, obstacles, warnings], [true, [], []]);
      const { nodeId, diskCopy } = await scene.vm("db");
      assert.deepEqual([diskCopy?.state, [nodeId, diskCopy?.nodeId].includes(drained.id)], ["complete", false]);
    },
  );
}

scenario("a drain that began while the clocks were ahead warns of a lost copy", { nodes: 2 }, async (scene) => {
  const { first } = await scene.createCopiedVm();
  for (const machine of scene.machines) machine.stepClock(86_400_000);
  await scene.nodes.drainNode({ node: first.id });
  for (const machine of scene.machines) machine.stepClock(-86_400_000);
  assert.match((await verdictOn(scene, first)).warnings.join(), /db has no second copy of its disks/);
});

scenario("a drain warns if no node can take a disk copy", { nodes: 2 }, async (scene) => {
  const { second } = await scene.createCopiedVm();
  const { safe, warnings } = await drain(scene, second);
  assert.equal(safe, true);
  assert.match(warnings.join(), /db has no second copy of its disks/);
});
