/** Links fail for a moment, flap, or lose one direction. A node that answers again keeps its VMs. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { flap, peersOf } from "../world/bad-links.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const delayOf = (seconds: number) => ({ failoverDelay: { seconds: BigInt(seconds) } });

function cutOff({ cluster }: Scene, { id }: SimulatedMachine): () => void {
  return cluster.network.cut([id], peersOf(cluster, id));
}

async function cutOffFor(scene: Scene, machine: SimulatedMachine, durationMs: number): Promise<void> {
  const heal = cutOff(scene, machine);
  await scene.pass(durationMs);
  heal();
}

function verdictOn({ cluster }: Scene, { id }: SimulatedMachine) {
  return cluster.view().node(id)?.verdict;
}

function setClusterDelay(scene: Scene, seconds: number): Promise<unknown> {
  return scene.client(ClusterService).updateCluster(delayOf(seconds));
}

/** The first guest of the scene is the only one that has booted, and it runs. */
async function expectUnmoved(scene: Scene, vm: string, home: SimulatedMachine): Promise<void> {
  await scene.expectVm(vm, { state: "running", nodeId: home.id });
  const frozen = [...home.host.guests.values()].map(({ isFrozen }) => isFrozen);
  assert.deepEqual([scene.boots, frozen], [1, [false]]);
}

describe("a node that answers again", () => {
  scenario("loses no VM to a verdict that is stored late", async (scene) => {
    const { first } = await scene.createCopiedVm();
    // Its daemon is too slow to refute the verdict.
    first.pauseDaemon(5000);
    await cutOffFor(scene, first, 100);
    const view = scene.cluster.view();
    const isStored = await createNodeRepository(scene.cluster.store).recordVerdict({
      judgement: { nodeId: first.id, verdict: "dead" },
      previous: undefined,
      registration: view.registrations.get(first.id),
      heartbeatRevision: view.heartbeats.get(first.id)?.revision ?? 0n,
      term: undefined,
    });
    assert.ok(isStored);
    await scene.pass();
    assert.equal(verdictOn(scene, first), undefined);
    await expectUnmoved(scene, "db", first);
  });

  scenario("is no longer dead, even without its daemon", async (scene) => {
    const { first } = await scene.createCopiedVm(delayOf(10));
    first.killDaemon();
    await cutOffFor(scene, first, 4000);
    assert.equal(verdictOn(scene, first), "dead");
    await scene.pass(500);
    assert.equal(verdictOn(scene, first), "daemon_silent");
    await scene.pass(60_000);
    await expectUnmoved(scene, "db", first);
  });

  scenario("still loses a frozen guest that no daemon thaws", async (scene) => {
    await scene.createVm("lock", delayOf(25));
    const home = await scene.machineOf("lock");
    home.killDaemon();
    await cutOffFor(scene, home, 20_000);
    await scene.pass(20_000);
    await scene.expectVm("lock", { state: "lost", reason: "failover_delayed" });
    await scene.pass(12_000);
    assert.deepEqual([(await scene.vm("lock")).state, scene.boots], ["running", 2]);
  });
});

describe("a failover delay", () => {
  scenario("lets a database outlast a cut link, and takes over when it has passed", async (scene) => {
    const { first, second } = await scene.createCopiedVm(delayOf(30));
    for (const durationMs of [2500, 28_000]) {
      await cutOffFor(scene, first, durationMs);
      await scene.pass();
      await expectUnmoved(scene, "db", first);
    }
    first.powerOff();
    await scene.pass(31_000);
    const message = `${first.id} does not answer. The failover begins when the cluster has waited for 30s`;
    await scene.expectVm("db", { state: "lost", reason: "failover_delayed", message });
    await scene.pass(5000);
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });

  scenario("of the cluster holds for exclusive guests, until it is removed", async (scene) => {
    await setClusterDelay(scene, 600);
    assert.equal((await scene.client(ClusterService).getClusterStatus({})).failoverDelay?.seconds, 600n);
    await scene.createVm("lock");
    const home = await scene.machineOf("lock");
    await cutOffFor(scene, home, 40_000);
    await scene.pass();
    await expectUnmoved(scene, "lock", home);
    cutOff(scene, home);
    await scene.pass(3000);
    // The guest still has its lease, and the checkers would see it run twice.
    await setClusterDelay(scene, 0);
    await scene.pass();
    assert.deepEqual([(await scene.vm("lock")).state, scene.boots], ["running", 2]);
  });

  scenario("of a VM takes precedence, and can change while the VM waits", async (scene) => {
    await setClusterDelay(scene, 10);
    const { first, second } = await scene.createCopiedVm(delayOf(20));
    cutOff(scene, first);
    await scene.pass(15_000);
    await scene.settle(scene.vms.updateVm({ vm: "db", spec: delayOf(600) }));
    await scene.expectVm("db", { state: "lost", reason: "failover_delayed" });
    await scene.vms.updateVm({ vm: "db", resetFields: ["failoverDelay"] });
    await scene.pass(5000);
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });

  scenario("of a group keeps its members from being replaced", async (scene) => {
    const web = await startWeb(scene, {}, delayOf(20));
    const home = scene.otherThan(web.leader);
    await cutOffFor(scene, home, 18_000);
    await web.untilOnly(1);
    assert.equal(scene.boots, 3);
    home.powerOff();
    await scene.pass(30_000);
    assert.equal(scene.boots, 4);
  });

  scenario("does not hold for a node that was removed", async (scene) => {
    const { first, second } = await scene.createCopiedVm(delayOf(600));
    first.destroy();
    await scene.pass();
    await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });

  scenario("is refused outside its limits", { nodes: 1 }, async (scene) => {
    const cluster = scene.client(ClusterService);
    for (const request of [{}, delayOf(-1), delayOf(3601), { failoverDelay: { nanos: 5_000_000 } }])
      await assert.rejects(cluster.updateCluster(request), { code: "INVALID_ARGUMENT" });
  });
});

describe("a link that flaps", () => {
  scenario("moves nothing while each outage is shorter than the delay", async (scene) => {
    const { first } = await scene.createCopiedVm(delayOf(5));
    const end = flap(scene.cluster, first.id, (isDown) => (isDown ? 4000 : 1000));
    await scene.pass(60_000);
    end();
    await scene.pass();
    await expectUnmoved(scene, "db", first);
  });

  scenario("costs a database one failover without a delay", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const end = flap(scene.cluster, first.id, (isDown) => (isDown ? 4000 : 1000));
    await scene.pass(60_000);
    end();
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: second.id });
    assert.equal(scene.boots, 2);
  });
});

for (const direction of ["from", "to"] as const) {
  scenario(`the VMs of a node fail over if all packets ${direction} it are lost`, { servers: 1 }, async (scene) => {
    const home = scene.machine("node-2");
    await scene.createVm("lock");
    await scene.createCopiedVm();
    for (const vm of ["lock", "db"])
      if ((await scene.machineOf(vm)) !== home) await scene.settle(scene.vms.migrateVm({ vm, node: home.id }));
    const { network } = scene.cluster;
    const [own, others] = [[home.id], peersOf(scene.cluster, home.id)];
    const heal = direction === "from" ? network.cutOneWay(own, others) : network.cutOneWay(others, own);
    await scene.pass(60_000);
    for (const vm of ["lock", "db"]) await scene.expectVm(vm, { state: "running", lastMove: { reason: "node_lost" } });
    heal();
    await scene.pass();
    assert.deepEqual([verdictOn(scene, home), home.host.guests.size, scene.boots], [undefined, 0, 4]);
  });
}

scenario("the log says why a VM leaves a machine whose kernel answers", { servers: 1 }, async (scene) => {
  const home = scene.machine("node-2");
  await scene.createVm("lock");
  await scene.settle(scene.vms.migrateVm({ vm: "lock", node: home.id }));
  // The server hears neither its daemon nor its guardian, as if all its processes stood still.
  scene.cluster.network.cut([home.id], ["node-1"]);
  await scene.pass(40_000);
  assert.notEqual((await scene.vm("lock")).nodeId, home.id);
  const lines = scene.telemetry.logs
    .map(({ message }) => message)
    .filter((line) => line.startsWith(`${home.id} has a`));
  assert.deepEqual(
    new Set(lines),
    new Set([
      `${home.id} has a silent daemon, but its machine answers; its VMs move only if their guests have ended, are frozen or stand still`,
      `${home.id} has a silent daemon, and guests that cannot be running; 1 of its VMs start on other nodes`,
    ]),
  );
});
