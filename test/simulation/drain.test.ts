/** Simulates drains, and checks when the cluster says that the machine can be switched off. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { judgeSwitchOff, type SwitchOff } from "#control/moves/judge-switch-off.ts";
import { explainDrain } from "#control/moves/plan-drain.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import { ask, createSimulatedCluster } from "./support/cluster.ts";
import type { SimulatedNode, SimulatedNodeOptions } from "./support/simulated-node.ts";

const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];

/** A cluster with one running VM, `db`. */
async function aCluster(
  t: TestContext,
  nodes: number,
  spec: Partial<VmSpecInput>,
  hypervisors: readonly SimulatedNodeOptions["hypervisor"][] = [],
) {
  const cluster = await createSimulatedCluster({ seed: 1, nodes, hypervisors });
  t.after(() => cluster.end());
  for (const member of cluster.members) member.start();
  await cluster.pass(10_000);
  const view = () => cluster.serving()?.cache.snapshot() ?? assert.fail("a node serves");
  const db = () => view().findVm("db") ?? assert.fail("the VM exists");
  const memberOf = (id: string | undefined) => cluster.members.find((one) => one.id === id) ?? assert.fail(id);
  const said = new Set<string>();

  async function request(call: (admission: SimulatedNode["admission"]) => Promise<unknown>): Promise<void> {
    const answered = ask(cluster, ({ admission }) => call(admission));
    await cluster.pass(100);
    await answered;
  }

  /** As `node drain --wait`. */
  async function wait(nodeId: string): Promise<SwitchOff> {
    for (let passedMs = 0; passedMs < 120_000; passedMs += 100) {
      const images = { here: [], onServers: [] };
      const facts = { remaining: explainDrain(view(), nodeId, 1000), answers: true, members: [], images };
      const verdict = judgeSwitchOff(view(), view().node(nodeId) ?? assert.fail(nodeId), facts);
      for (const { message } of verdict.obstacles) said.add(message);
      if (verdict.obstacles.every(({ temporary }) => !temporary)) return verdict;
      await cluster.pass(100);
    }
    return assert.fail(`the drain does not end: ${[...said].join("; ")}`);
  }

  async function drain(node: string): Promise<SwitchOff> {
    await request((admission) => admission.drainNode({ node }));
    return wait(node);
  }

  await request((admission) => admission.createVm({ name: "db", spec: { image: "demo", ...spec } }));
  await cluster.pass(20_000);
  const home = memberOf(db().status.nodeId);
  const attempts = (): number => cluster.telemetry.spansNamed("vm.migrate").length;
  return { cluster, db, home, memberOf, said, attempts, request, wait, drain };
}

const reasonsOf = ({ obstacles }: SwitchOff): readonly string[] => obstacles.map(({ reason }) => reason);

test("a machine can be switched off when its guest runs elsewhere, and none is left on it", async (t) => {
  const { cluster, db, home, drain } = await aCluster(t, 3, { disks });
  assert.equal((await drain(home.id)).safe, true);
  assert.equal(home.host.runningVmIds.size, 0);
  home.crash();
  await cluster.pass(30_000);
  assert.deepEqual([db().status.state, db().placement?.exits, cluster.violations], ["running", [], []]);
});

test("a drain tries again after a failed migration, on another node, and says so", async (t) => {
  const { db, home, memberOf, said, request, wait } = await aCluster(t, 4, { disks });
  await request((admission) => admission.drainNode({ node: home.id }));
  const target = memberOf(db().placement?.migration?.toNodeId);
  target.crash();
  assert.equal((await wait(home.id)).safe, true);
  assert.match([...said].join("\n"), /db could not move while it ran \(attempt 1 of 4\): .*The drain tries again/);
  assert.ok(![home.id, target.id].includes(db().status.nodeId ?? ""));
  assert.deepEqual(db().placement?.exits, [], "its guest has not ended");
});

test("a machine cannot be switched off when every migration has failed, until the VM is stopped", async (t) => {
  const { cluster, db, home, attempts, request, wait, drain } = await aCluster(t, 3, { disks });
  home.host.snapshotVmIds.add(db().intent.id);
  const startMs = cluster.clock.now();
  const verdict = await drain(home.id);
  assert.deepEqual([reasonsOf(verdict), attempts()], [["migration_failed"], 4]);
  assert.ok(cluster.clock.now() - startMs >= 35_000, "it waits between the attempts");
  assert.match(verdict.obstacles[0]?.hint ?? "", /repeat the drain.*blixard vm stop db/);
  await drain(home.id);
  assert.equal(attempts(), 8);
  await request((admission) => admission.changeVm("stop", { vm: "db" }));
  assert.deepEqual((await wait(home.id)).warnings, [`VMs that do not run stay on ${home.id}: db`]);
  assert.equal(home.host.runningVmIds.size, 0);
});

test("a VM that may start elsewhere is stopped for a drain only after the last attempt to move it", async (t) => {
  const { db, home, attempts, drain } = await aCluster(t, 3, {});
  home.host.snapshotVmIds.add(db().intent.id);
  assert.deepEqual([(await drain(home.id)).safe, attempts()], [true, 4]);
  assert.notEqual(db().status.nodeId, home.id);
});

test("a VM whose move is cancelled runs on where it is, until the drain is repeated", async (t) => {
  const { cluster, db, home, request, wait, drain } = await aCluster(t, 3, {});
  const { startTimeMs } = db().status;
  await request((admission) => admission.drainNode({ node: home.id }));
  const cancelled = ask(cluster, ({ migrations }) => migrations.cancel({ vm: "db" }));
  await cluster.pass(60_000);
  await cancelled;
  assert.deepEqual([db().status.nodeId, db().status.startTimeMs], [home.id, startTimeMs]);
  assert.match((await wait(home.id)).obstacles[0]?.message ?? "", /db still runs on .* cancelled on request/);
  assert.equal((await drain(home.id)).safe, true);
  assert.deepEqual(db().placement?.exits, [], "its guest has not ended");
});

test("a drain ends at once if the guest can continue on no other node", async (t) => {
  const hypervisors = ["7.2.22", "10.0.13"].map((hypervisorVersion) => ({ hypervisorVersion }));
  const { home, drain } = await aCluster(t, 2, { disks }, hypervisors);
  assert.match((await drain(home.id)).obstacles[0]?.message ?? "", /db still runs on .* has hypervisor/);
});

test("a drain fails if the machine loses its power meanwhile", async (t) => {
  const { home, request, wait } = await aCluster(t, 3, {});
  await request((admission) => admission.drainNode({ node: home.id }));
  home.crash();
  assert.deepEqual(reasonsOf(await wait(home.id)), ["node_lost"]);
});

test("a drain fails if somebody ends it", async (t) => {
  const { home, request, wait } = await aCluster(t, 3, { disks });
  await request((admission) => admission.drainNode({ node: home.id }));
  await request((admission) => admission.setNodeCordoned({ node: home.id, cordoned: false }));
  assert.deepEqual(reasonsOf(await wait(home.id)), ["not_drained"]);
});

test("the only node can be switched off when its VMs are suspended", async (t) => {
  const { home, request, wait, drain } = await aCluster(t, 1, {});
  assert.match((await drain(home.id)).obstacles[0]?.hint ?? "", /blixard vm suspend db/);
  await request((admission) => admission.changeVm("suspend", { vm: "db" }));
  assert.equal((await wait(home.id)).safe, true);
});

test("a machine cannot be switched off if a paused or suspended VM would lose its memory", async (t) => {
  const { cluster, home, request, wait, drain } = await aCluster(t, 3, {});
  await request((admission) => admission.changeVm("pause", { vm: "db" }));
  assert.deepEqual(reasonsOf(await drain(home.id)), ["guest_running"]);
  await request((admission) => admission.changeVm("suspend", { vm: "db" }));
  assert.deepEqual(reasonsOf(await wait(home.id)), ["saved_memory"]);
  await request((admission) => admission.changeVm("resume", { vm: "db" }));
  await cluster.pass(10_000);
  assert.equal((await wait(home.id)).safe, true);
});

for (const holder of ["VM", "copy"]) {
  test(`a drain of the node with the ${holder} ends when the disks are complete on two other nodes`, async (t) => {
    const { db, home, drain } = await aCluster(t, 3, { disks, diskCopies: 2 });
    const drained = holder === "VM" ? home.id : (db().placement?.diskCopy?.toNodeId ?? "");
    assert.deepEqual(await drain(drained), { safe: true, obstacles: [], warnings: [] });
    const { state, fromNodeId, toNodeId } = db().placement?.diskCopy ?? assert.fail("it has a copy");
    assert.deepEqual([state, [fromNodeId, toNodeId].includes(drained)], ["complete", false]);
  });
}

test("a drain warns if no node can take a disk copy", async (t) => {
  const { db, drain } = await aCluster(t, 2, { disks, diskCopies: 2 });
  const { safe, warnings } = await drain(db().placement?.diskCopy?.toNodeId ?? "");
  assert.equal(safe, true);
  assert.match(warnings.join(), /db has no second copy of its disks/);
});
