/** How the servers judge a silent node. Times are simulated, so they do not depend on the machine. */
import assert from "node:assert/strict";
import { NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { DAEMON_PATIENCE_MS } from "#model/cluster/judge-silence.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { loseQuorum } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { type Scene, scenario } from "./scene.ts";

const QUICK_MS = 2_500;

/** Returns the verdicts, by node. */
function verdictsIn({ cluster }: Scene): Record<string, string> {
  const nodes = cluster.view().nodes();
  return Object.fromEntries(nodes.flatMap(({ id, verdict }) => (verdict === undefined ? [] : [[id, verdict]])));
}

async function assertNobodyDiesFor(scene: Scene, durationMs: number): Promise<void> {
  for (let passedMs = 0; passedMs < durationMs; passedMs += 100) {
    await scene.pass(100);
    assert.ok(!Object.values(verdictsIn(scene)).includes("dead"), `a node is declared dead after ${passedMs} ms`);
  }
}

async function assertDeadSoonAfterPowerLoss(scene: Scene, machine: SimulatedMachine): Promise<void> {
  machine.powerOff();
  await assertNobodyDiesFor(scene, 1_500);
  await scene.pass(QUICK_MS - 1_500);
  assert.deepEqual(verdictsIn(scene), { [machine.id]: "dead" });
}

function leaderOf(scene: Scene): SimulatedMachine {
  return scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);
}

for (const shape of [{ nodes: 3 }, { nodes: 3, servers: 1 }, { nodes: 2, servers: 1 }]) {
  scenario(`a machine without power is dead until it returns: ${JSON.stringify(shape)}`, shape, async (scene) => {
    const machine = scene.otherThan(leaderOf(scene));
    await assertDeadSoonAfterPowerLoss(scene, machine);
    assert.equal((await scene.nodes.getNode({ node: machine.id })).node?.state, NodeState.DOWN);
    for (const name of ["one", "two", "three"]) await scene.vms.createVm({ name, spec: { image: "small" } });
    await scene.pass(3_000);
    for (const name of ["one", "two", "three"]) await scene.expectVm(name, { state: "running" });
    machine.start();
    await scene.pass(5_000);
    assert.deepEqual(verdictsIn(scene), {});
  });
}

scenario("the verdict on the leader's machine also ends its term", async (scene) => {
  const machine = leaderOf(scene);
  await assertDeadSoonAfterPowerLoss(scene, machine);
  assert.notEqual(leaderOf(scene), machine);
});

scenario("an agent gets work at once when the machine of its server has died", { servers: 2 }, async (scene) => {
  await scene.nodes.cordonNode({ node: "node-2" });
  await scene.nodes.cordonNode({ node: "node-1" });
  const [server] = scene.machine("node-3").daemon?.link.servers.current.split(":") ?? [];
  await assertDeadSoonAfterPowerLoss(scene, scene.machine(server));
  await scene.vms.createVm({ name: "web", spec: { image: "small" } });
  await scene.pass(100);
  const { state = "", nodeId } = await scene.vm("web");
  assert.match(`${state} on ${nodeId}`, /^(preparing|starting) on node-3$/);
});

const faultsOfDaemons = {
  killed: (machine: SimulatedMachine) => machine.killDaemon(),
  frozen: (machine: SimulatedMachine) => machine.pauseDaemon(2 * DAEMON_PATIENCE_MS),
};

for (const [how, begin] of Object.entries(faultsOfDaemons)) {
  scenario(`a daemon that is ${how} is reported, and its node is given up only after minutes`, async (scene) => {
    begin(scene.machine("node-3"));
    await assertNobodyDiesFor(scene, 20_000);
    assert.deepEqual(verdictsIn(scene), { "node-3": "daemon_silent" });
    assert.partialDeepStrictEqual((await scene.nodes.getNode({ node: "node-3" })).node, { isDaemonSilent: true });
    await scene.pass(DAEMON_PATIENCE_MS - 20_000);
    assert.deepEqual(verdictsIn(scene), { "node-3": "daemon_silent" });
    await scene.pass(30_000);
    assert.deepEqual(verdictsIn(scene), { "node-3": "abandoned" });
    scene.machine("node-3").powerOff();
    await scene.pass(6_000);
    assert.deepEqual(verdictsIn(scene), { "node-3": "dead" });
  });
}

scenario("daemons that stand still again and again on a lossy network declare nobody dead", async (scene) => {
  Object.assign(scene.cluster.network.faults, { loss: 0.1, slowness: 0.2 });
  for (const durationMs of [1_000, 2_500, 5_000, 20_000]) {
    for (const machine of scene.machines) {
      machine.pauseDaemon(durationMs);
      await assertNobodyDiesFor(scene, durationMs / 2 + 1_000);
    }
  }
});

scenario("a node that only one of two others cannot reach is not dead", { servers: 1 }, async (scene) => {
  scene.cluster.network.cut(["node-1"], ["node-2"]);
  await assertNobodyDiesFor(scene, 30_000);
  assert.deepEqual(verdictsIn(scene), { "node-2": "daemon_silent" });
});

scenario("a node whose heartbeats arrive is not dead, even if nobody reaches it", async (scene) => {
  scene.cluster.network.cut(["node-3"], ["node-1", "node-2"]);
  await assertNobodyDiesFor(scene, 30_000);
});

scenario("a judge that reaches no witness judges nobody", async (scene) => {
  scene.machine("node-2").killDaemon();
  await scene.pass();
  scene.cluster.network.cut(["node-1"], ["node-2", "node-3"]);
  await assertNobodyDiesFor(scene, 30_000);
});

scenario("machines that fall silent together are dead only when their leases end", { nodes: 5 }, async (scene) => {
  for (const id of ["node-4", "node-5"]) scene.machine(id).powerOff();
  await assertNobodyDiesFor(scene, 13_000);
  await scene.pass(7_000);
  assert.deepEqual(verdictsIn(scene), { "node-4": "dead", "node-5": "dead" });
});

scenario("a node that returns a little later than the others is not dead", { nodes: 5, servers: 3 }, async (scene) => {
  const servers = ["node-1", "node-2", "node-3"];
  const [healFirst, healSecond] = ["node-4", "node-5"].map((id) => scene.cluster.network.cut([id], servers));
  await scene.pass(4_000);
  healFirst?.();
  await assertNobodyDiesFor(scene, 6_000);
  healSecond?.();
  await assertNobodyDiesFor(scene, 10_000);
});

scenario("the time without a store counts against nobody", { nodes: 5, servers: 3 }, async (scene) => {
  scene.machine("node-5").killDaemon();
  await scene.pass();
  const regainQuorum = loseQuorum(scene.cluster);
  await scene.pass(DAEMON_PATIENCE_MS);
  scene.machine("node-4").powerOff();
  await scene.pass(10_000);
  regainQuorum();
  await assertNobodyDiesFor(scene, 8_000);
  assert.deepEqual(verdictsIn(scene), { "node-5": "daemon_silent" });
  await scene.pass();
  assert.deepEqual(verdictsIn(scene), { "node-4": "dead", "node-5": "daemon_silent" });
});

scenario("a node that was cut off for a moment ends its verdict by itself", { servers: 1 }, async (scene) => {
  const heal = scene.cluster.network.cut(["node-3"], ["node-1", "node-2"]);
  await scene.pass(3_000);
  assert.deepEqual(verdictsIn(scene), { "node-3": "dead" });
  heal();
  await scene.pass(5_000);
  assert.deepEqual(verdictsIn(scene), {});
});

scenario("a node can be removed as soon as it is shown as down", async (scene) => {
  await assertDeadSoonAfterPowerLoss(scene, scene.machine("node-3"));
  assert.equal((await scene.nodes.removeNode({ node: "node-3" })).node?.removed, true);
});
