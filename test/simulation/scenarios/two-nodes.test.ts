/** More machines never mean less: with one server, a service is down only while its own machine is. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { loseQuorum } from "../world/cluster.ts";
import { peersOf } from "../world/bad-links.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario, WITH_COPY, WITH_DISK } from "./scene.ts";

const PAIR = { nodes: 2, servers: 1 };
const [SERVER, AGENT] = ["node-1", "node-2"];
/** Every lease is over long before this. */
const OUTAGE_MS = 40_000;

/** Switches the server off, together with its store, until the result is called. */
function switchServerOff(scene: Scene): () => void {
  const regainQuorum = loseQuorum(scene.cluster);
  scene.machine(SERVER).powerOff();
  return () => (regainQuorum(), scene.machine(SERVER).start());
}

/** Returns the names of the guests that run on a machine now, and whose writes are confirmed. */
async function listWorking(scene: Scene, { host }: SimulatedMachine): Promise<readonly string[]> {
  const guests = [...host.guests.values()];
  const before = guests.map(({ disks }) => disks.map(({ content }) => content));
  await scene.pass(2000);
  return guests
    .filter(({ state, isFrozen }) => state === "ready" && !isFrozen)
    .filter((guest) => guest.disks.every(({ content }, index) => content !== before[guests.indexOf(guest)]?.[index]))
    .map(({ request }) => request.vmName)
    .toSorted();
}

async function createOnAgent(scene: Scene, name: string): Promise<void> {
  await scene.createVm(name);
  await scene.settle(scene.vms.migrateVm({ vm: name, node: AGENT }));
  await scene.expectVm(name, { state: "running", nodeId: AGENT });
}

describe("with two nodes", () => {
  scenario("every kind of VM runs on the server, and outlives the agent without a boot", PAIR, async (scene) => {
    await scene.createVm("lock");
    await scene.createVm("files", WITH_DISK);
    const { second } = await scene.createCopiedVm();
    assert.equal(second.id, AGENT);
    second.powerOff();
    await scene.pass(5000);
    assert.deepEqual(await listWorking(scene, scene.machine(SERVER)), ["db", "files", "lock"]);
    await scene.pass(OUTAGE_MS);
    assert.deepEqual([await listWorking(scene, scene.machine(SERVER)), scene.boots], [["db", "files", "lock"], 3]);
  });

  scenario("the first member of each version runs on the server, and the next on the agent", PAIR, async (scene) => {
    const web = await startWeb(scene, { count: 1, canary: { seconds: 1n } });
    await web.release("good");
    await web.untilOnly(2);
    assert.equal(web.member(2).node, SERVER);
    await web.update({ count: 2 });
    await web.untilOnly(2, 2);
    assert.deepEqual(web.spread(), [1, 1]);
  });

  scenario("an exclusive guest on the agent runs and restarts while the server is off", PAIR, async (scene) => {
    await createOnAgent(scene, "lock");
    const agent = scene.machine(AGENT);
    const switchOn = switchServerOff(scene);
    await scene.pass(OUTAGE_MS);
    assert.deepEqual(await listWorking(scene, agent), ["lock"]);
    for (const guest of agent.host.guests.values()) guest.end("panic");
    await scene.pass();
    assert.deepEqual(await listWorking(scene, agent), ["lock"]);
    switchOn();
    await scene.pass();
    await scene.expectVm("lock", { state: "running", nodeId: AGENT });
  });

  scenario("an exclusive guest on a silent agent starts elsewhere only on an operator's word", PAIR, async (scene) => {
    await createOnAgent(scene, "lock");
    const agent = scene.machine(AGENT);
    scene.cluster.network.cut([AGENT], peersOf(scene.cluster, AGENT));
    await scene.pass(OUTAGE_MS);
    await scene.expectVm("lock", { state: "lost", reason: "node_not_fenced", nodeId: AGENT });
    assert.deepEqual(await listWorking(scene, agent), ["lock"]);
    agent.destroy();
    await scene.settle(scene.nodes.removeNode({ node: AGENT, force: true }));
    await scene.expectVm("lock", { state: "running", nodeId: SERVER });
  });

  scenario("VMs that were placed on the agent move to the server while they run", PAIR, async (scene) => {
    await scene.nodes.cordonNode({ node: SERVER });
    await scene.createVm("lock");
    await scene.createVm("files", WITH_DISK);
    await scene.createVm("db", WITH_COPY);
    const switchOn = switchServerOff(scene);
    await scene.pass(OUTAGE_MS);
    assert.deepEqual(await listWorking(scene, scene.machine(AGENT)), ["db", "files", "lock"]);
    switchOn();
    await scene.until("the server", () => scene.machine(SERVER).daemon);
    await scene.nodes.uncordonNode({ node: SERVER });
    await scene.pass(OUTAGE_MS);
    const moved = { state: "running", nodeId: SERVER, lastMove: { reason: "only_server" } };
    await scene.expectVm("lock", moved);
    await scene.expectVm("db", { ...moved, diskCopy: { nodeId: AGENT, state: "complete" } });
    await scene.expectVm("files", { state: "running", nodeId: AGENT });
    assert.equal(scene.boots, 3);
  });

  scenario("a VM with two copies that a user has moved to the agent stays, and fails over", PAIR, async (scene) => {
    const { second } = await scene.createCopiedVm();
    await scene.settle(scene.vms.migrateVm({ vm: "db", node: AGENT }));
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: AGENT });
    second.powerOff();
    await scene.pass(6000);
    await scene.expectVm("db", { state: "running", nodeId: SERVER });
  });

  scenario("a return that was cancelled is not tried again", PAIR, async (scene) => {
    await scene.nodes.cordonNode({ node: SERVER });
    await scene.createVm("lock");
    await scene.nodes.uncordonNode({ node: SERVER });
    await scene.until("its move", async () => (await scene.vm("lock")).migration, { stepMs: 10 });
    await scene.settle(scene.vms.cancelVmMigration({ vm: "lock" }));
    await scene.expectVm("lock", {
      state: "running",
      nodeId: AGENT,
      migration: { failure: "it was cancelled on request" },
    });
  });
});

describe("with one server and several agents", () => {
  scenario("a third node brings leases and failovers", { nodes: 3, servers: 1, started: 2 }, async (scene) => {
    await createOnAgent(scene, "lock");
    scene.machine("node-3").start();
    await scene.pass();
    scene.cluster.network.cut([AGENT], peersOf(scene.cluster, AGENT));
    await scene.pass(OUTAGE_MS);
    assert.deepEqual(await listWorking(scene, scene.machine(AGENT)), []);
    assert.deepEqual([(await scene.vm("lock")).state, scene.boots], ["running", 2]);
  });

  scenario("the agent that is left after a removal gives up its lease", { servers: 1 }, async (scene) => {
    await createOnAgent(scene, "lock");
    scene.machine("node-3").destroy();
    await scene.pass();
    await scene.settle(scene.nodes.removeNode({ node: "node-3" }));
    switchServerOff(scene);
    await scene.pass(OUTAGE_MS);
    assert.deepEqual(await listWorking(scene, scene.machine(AGENT)), ["lock"]);
  });

  scenario("a VM on an agent has its copy on another agent, and outlives the server", { servers: 1 }, async (scene) => {
    await scene.nodes.cordonNode({ node: SERVER });
    await scene.vms.createVm({ name: "db", spec: { image: "small", ...WITH_COPY } });
    await scene.until("its node", async () => (await scene.vm("db")).nodeId, { stepMs: 10 });
    await scene.settle(scene.nodes.uncordonNode({ node: SERVER }));
    await scene.expectVm("db", { nodeId: AGENT, diskCopy: { nodeId: "node-3", state: "complete" } });
    switchServerOff(scene);
    await scene.pass(OUTAGE_MS);
    assert.deepEqual(await listWorking(scene, scene.machine(AGENT)), ["db"]);
  });
});
