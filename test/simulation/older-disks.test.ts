/** Disks are deleted only after their successor has proved good. The hosts check that no VM starts without its last data. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { vmOlderDisks } from "#gen/telemetry/metrics.ts";
import { explainVm } from "#control/explain/explain-vm.ts";
import { judgeSwitchOff } from "#control/moves/judge-switch-off.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import { exitsOf } from "#model/vm/vm-history.ts";
import type { OlderDisks } from "#model/vm/vm-placement.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { createDiskCopyRepository } from "#store/repositories/disk-copy-repository.ts";
import type { ClusterMember, SimulatedCluster } from "./support/cluster.ts";
import { change, createVm, memberOf, request, startCluster, vmOf } from "./support/copied-vms.ts";

/** VM db runs on `first`, and `second` has a complete copy. */
async function startScene(t: TestContext, nodes = 2) {
  const cluster = await startCluster(t, { nodes });
  const { intent, placement, status } = await createVm(cluster, "db");
  assert.equal(placement?.diskCopy?.state, "complete");
  const [first, second] = [memberOf(cluster, status.nodeId), memberOf(cluster, placement.diskCopy.toNodeId)];
  return { cluster, vmId: intent.id, first, second };
}

const olderOf = (cluster: SimulatedCluster): readonly OlderDisks[] => olderDisksOf(vmOf(cluster, "db").placement);
const viewOf = (cluster: SimulatedCluster) => cluster.serving()?.cache.snapshot() ?? assert.fail("no node serves");
const writesOn = ({ host }: ClusterMember, vmId: string) => host.disksOf(vmId).map(({ lastWrite }) => lastWrite);

function named({ nodeId: node, epoch }: OlderDisks | undefined = assert.fail("there are older disks")) {
  return { vm: "db", node, epoch };
}

async function until(
  cluster: SimulatedCluster,
  what: string,
  isReached: () => boolean,
  limitMs = 120_000,
): Promise<void> {
  for (let passedMs = 0; !isReached(); passedMs += 100) {
    assert.ok(passedMs < limitMs, `waited in vain for ${what}`);
    await cluster.pass(100);
  }
}

/** The VM runs there with a complete copy, and no node has anything else. */
async function assertWhole(cluster: SimulatedCluster, node?: ClusterMember): Promise<void> {
  await cluster.pass(40_000);
  const { intent, status, placement } = vmOf(cluster, "db");
  const seen = [status.state, status.nodeId, placement?.diskCopy?.state, olderOf(cluster)];
  assert.deepEqual(seen, ["running", node?.id ?? status.nodeId, "complete", []], status.message);
  const last = cluster.writes.get(intent.id);
  assert.deepEqual(
    cluster.members.flatMap((member) => writesOn(member, intent.id)),
    [last, last],
  );
  assert.deepEqual(cluster.violations, []);
}

/** The VM has started on the second node, which is lost, too. The first one is back. */
async function loseBoth(t: TestContext) {
  const scene = await startScene(t);
  const { cluster, vmId, first, second } = scene;
  const [before] = writesOn(first, vmId);
  first.crash();
  await until(cluster, "the failover", () => second.host.runningVmIds.has(vmId));
  second.crash();
  first.start();
  await cluster.pass(100_000);
  return { ...scene, before };
}

/** Takes a snapshot of the store. The result restores it, like `cluster recover`. */
async function saveStore({ store, clock }: SimulatedCluster): Promise<() => Promise<void>> {
  const prefixes = (["placements", "assign", "status"] as const).map(kindPrefix);
  const saved = (await Promise.all(prefixes.map((prefix) => store.range(prefix)))).flatMap(({ entries }) => entries);
  return async () => {
    await store.transact({ compare: [], success: saved.map(({ key, value }) => ({ kind: "put", key, value })) });
    await createDiskCopyRepository(store).endAll("the cluster was recovered", clock.now());
  };
}

describe("the last good disks", () => {
  test("stay if the copy is found unusable only after the failover, and the VM goes back to them", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    await change(cluster, "stop", "db");
    first.crash();
    await until(cluster, "the failover", () => vmOf(cluster, "db").placement?.nodeId === second.id);
    second.host.damageDisks(vmId);
    await change(cluster, "start", "db");
    const { status } = vmOf(cluster, "db");
    assert.deepEqual([status.state, status.reason], ["failed", "copy_unusable"]);
    assert.match(status.message, /goes back to the disks on its previous node/);
    first.start();
    await assertWhole(cluster, first);
  });

  test("are not given up for a copy that was damaged while it was idle", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    second.host.damageDisks(vmId);
    first.crash();
    await cluster.pass(60_000);
    const { status } = vmOf(cluster, "db");
    assert.deepEqual([status.state, status.reason], ["lost", "copy_incomplete"]);
    assert.match(olderOf(cluster)[0]?.reason ?? "", /reports that \S+\/data was overwritten/);
    first.start();
    await assertWhole(cluster, first);
  });

  test("stay and are shown after two failures in a row, until the newer ones are back and copied", async (t) => {
    const { cluster, vmId, first, second, before } = await loseBoth(t);
    assert.deepEqual(writesOn(first, vmId), [before]);
    const vm = vmOf(cluster, "db");
    assert.equal(vm.status.state, "lost", "the VM does not go back by itself, because it has run since");
    assert.match(vm.status.message, new RegExp(`${first.id} has older disks`));
    assert.ok(explainVm(viewOf(cluster), vm).entries.some(({ kind }) => kind === "older_disks"));
    const { diskBytes, memoryBytes } = viewOf(cluster).allocation(first.id);
    assert.deepEqual([diskBytes, memoryBytes], [viewOf(cluster).allocation(second.id).diskBytes, 0]);
    assert.ok(cluster.telemetry.series(vmOlderDisks).some(({ value }) => value === 1));
    const deletion = request(cluster, ({ olderDisks }) => olderDisks.delete(named(olderOf(cluster)[0])), 1000);
    await assert.rejects(deletion, /may be the only good ones/);
    second.start();
    await until(cluster, "the new copy", () => vmOf(cluster, "db").placement?.diskCopy?.state === "copying");
    await cluster.pass(200);
    assert.ok(writesOn(first, vmId).includes(before), "the new copy is made beside them");
    await assertWhole(cluster, second);
  });

  test("can be restored by a user, and the newer ones then stay until there is a complete copy", async (t) => {
    const { cluster, vmId, first, second, before = 0 } = await loseBoth(t);
    const [newer] = writesOn(second, vmId);
    cluster.writes.set(vmId, before);
    await request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])));
    const { status } = vmOf(cluster, "db");
    assert.deepEqual([status.state, status.nodeId], ["running", first.id]);
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: second.id, cordoned: true }), 1000);
    second.start();
    await cluster.pass(30_000);
    assert.deepEqual([writesOn(second, vmId), olderOf(cluster).length], [[newer], 1]);
    const again = request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])), 1000);
    await assert.rejects(again, /it is running on/);
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: second.id, cordoned: false }), 1000);
    await assertWhole(cluster, first);
  });

  test("are restored, not the empty copy that was begun beside them", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    const [before = 0] = writesOn(first, vmId);
    first.crash();
    await cluster.pass(40_000);
    first.start();
    await until(cluster, "the new copy", () => writesOn(first, vmId).length === 2);
    second.crash();
    await cluster.pass(40_000);
    cluster.writes.set(vmId, before);
    await request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])));
    second.start();
    await assertWhole(cluster, first);
  });

  test("are those of the copy if the VM's own disk is missing, and the hints lead to them", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    await change(cluster, "stop", "db");
    first.host.damageDisks(vmId);
    await change(cluster, "start", "db");
    assert.equal(vmOf(cluster, "db").status.errorCode, "DISK_MISSING");
    const restore = () => request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])), 1000);
    await assert.rejects(restore(), { hint: "Stop it first: `blixard vm stop db --wait`." });
    await change(cluster, "stop", "db");
    await restore();
    await change(cluster, "start", "db");
    await assertWhole(cluster, second);
  });

  test("end when the VM is deleted, also on a node that returns only afterwards", async (t) => {
    const { cluster, first, second } = await startScene(t);
    first.crash();
    await cluster.pass(40_000);
    await change(cluster, "delete", "db");
    first.start();
    await cluster.pass(30_000);
    assert.deepEqual([...first.host.keptVmIds, ...second.host.keptVmIds], []);
    assert.deepEqual(
      [viewOf(cluster).assignmentsOf(first.id).size, viewOf(cluster).allocation(first.id).diskBytes],
      [0, 0],
    );
  });

  test("stay on a node that was removed by force and returns", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    const before = writesOn(first, vmId);
    first.crash();
    await cluster.pass(100_000);
    const remove = (force: boolean) =>
      request(cluster, ({ admission }) => admission.removeNode({ node: first.id, force }));
    await assert.rejects(remove(false), /has disks that VM db may need/);
    await remove(true);
    first.start();
    await until(cluster, "the new copy", () => writesOn(first, vmId).length === 2);
    assert.deepEqual(
      [writesOn(first, vmId).slice(1), olderOf(cluster).map(({ nodeId }) => nodeId)],
      [before, [first.id]],
    );
    await assertWhole(cluster, second);
  });

  test("include the copy that a drain ends, and the drained node keeps them", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    await request(cluster, ({ admission }) => admission.drainNode({ node: first.id }), 40_000);
    assert.deepEqual([vmOf(cluster, "db").status.state, vmOf(cluster, "db").status.nodeId], ["running", second.id]);
    assert.deepEqual(
      olderOf(cluster).map(({ nodeId, reason }) => [nodeId, reason]),
      [[first.id, `the copy ended: ${first.id} was drained`]],
    );
    assert.deepEqual([writesOn(first, vmId).length, writesOn(second, vmId).length], [1, 1]);
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: first.id, cordoned: false }), 1000);
    await assertWhole(cluster, second);
  });

  test("of a VM that accepts their loss stay until it has booted elsewhere", async (t) => {
    const cluster = await startCluster(t, { nodes: 2 });
    const { intent, status } = await createVm(cluster, "db", { acceptDiskLoss: true });
    const first = memberOf(cluster, status.nodeId);
    const second = cluster.members.find((member) => member !== first) ?? assert.fail("there are two");
    second.host.unusableMemoryVmIds.add(intent.id);
    first.crash();
    await cluster.pass(40_000);
    first.start();
    await cluster.pass(20_000);
    assert.deepEqual([vmOf(cluster, "db").status.nodeId, writesOn(first, intent.id)], [second.id, [1]]);
    second.host.unusableMemoryVmIds.clear();
    await change(cluster, "start", "db");
    await cluster.pass(60_000);
    assert.deepEqual([vmOf(cluster, "db").status.state, [...first.host.keptVmIds]], ["running", []]);
  });

  test("stay if a guest that used to report is silent after the failover, although it counts as running", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    const [before] = writesOn(first, vmId);
    second.host.silentVmIds.add(vmId);
    first.crash();
    await cluster.pass(30_000);
    first.start();
    await until(cluster, "the boot timeout", () => vmOf(cluster, "db").status.readiness === "hypervisor", 900_000);
    await cluster.pass(20_000);
    assert.equal(vmOf(cluster, "db").placement?.diskCopy?.state, "complete");
    assert.ok(writesOn(first, vmId).includes(before));
    await request(cluster, ({ olderDisks }) => olderDisks.delete(named(olderOf(cluster)[0])), 2000);
    await change(cluster, "stop", "db");
    await change(cluster, "start", "db");
    await until(cluster, "the boot timeout", () => vmOf(cluster, "db").status.readiness === "hypervisor", 900_000);
    // The user has accepted that the guest is silent.
    await assertWhole(cluster, second);
  });

  test("are named when their node is drained while the VM does not run", async (t) => {
    const { cluster, first } = await loseBoth(t);
    await request(cluster, ({ admission }) => admission.drainNode({ node: first.id }), 1000);
    const view = viewOf(cluster);
    const facts = { remaining: [], answers: true, members: [], images: { here: [], onServers: [] } };
    const { warnings } = judgeSwitchOff(view, view.node(first.id) ?? assert.fail("it is a node"), facts);
    assert.match(warnings.join(), /db is lost, and its older disks on node-\d may be the only good ones/);
  });
});

describe("restored older disks", () => {
  test("bring back no end of the guest that their node noticed only after the VM had left it", async (t) => {
    const { cluster } = await loseBoth(t);
    await request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])));
    const vm = vmOf(cluster, "db");
    // After the next migration, it would count as a new end, and `vm migrate --wait` would fail.
    assert.deepEqual([vm.status.state, exitsOf(vm.status)], ["running", []]);
  });

  test("leave only sets in the list that exist, with and without a boot in between", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    await request(cluster, ({ admission }) => admission.drainNode({ node: first.id }), 40_000);
    const writes = new Map(cluster.members.map((member) => [member.id, writesOn(member, vmId)]));
    async function restore(older: OlderDisks | undefined): Promise<void> {
      await request(cluster, ({ olderDisks }) => olderDisks.restore(named(older)));
      const sets = cluster.members.flatMap((member) => writesOn(member, vmId));
      assert.equal(olderOf(cluster).length, sets.length - 1, JSON.stringify(olderOf(cluster)));
    }
    const onSecond = () => olderOf(cluster).find(({ nodeId }) => nodeId === second.id);
    await change(cluster, "stop", "db");
    await restore(olderOf(cluster)[0]);
    await restore(onSecond());
    cluster.writes.set(vmId, writes.get(second.id)?.at(-1) ?? 0);
    await change(cluster, "start", "db");
    await change(cluster, "stop", "db");
    for (let round = 0; round < 3; round++) await restore(olderOf(cluster).at(-1));
  });

  test("can come from the trash with the VM's settings, after their removed node has returned", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t, 3);
    const { spec } = vmOf(cluster, "db").intent;
    const before = writesOn(first, vmId);
    // The third node only serves requests. With a new copy there, the older disks would be deleted.
    const third = cluster.members.find((member) => member !== first && member !== second) ?? assert.fail();
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: third.id, cordoned: true }), 1000);
    first.crash();
    await cluster.pass(100_000);
    await request(cluster, ({ admission }) => admission.removeNode({ node: first.id, force: true }));
    second.crash();
    await request(cluster, ({ admission }) => admission.changeVm("delete", { vm: "db" }));
    first.start();
    await cluster.pass(40_000);
    await request(cluster, ({ admission }) => admission.removeNode({ node: second.id, force: true }));
    await request(cluster, ({ trash }) => trash.restore({ item: "db" }));
    assert.deepEqual(writesOn(first, vmId), before);
    await change(cluster, "start", "db");
    const { intent, status } = vmOf(cluster, "db");
    assert.deepEqual([status.state, status.nodeId, intent.spec], ["running", first.id, spec]);
  });
});

describe("disks that a restored store does not know", () => {
  test("stay if the store is restored from before the VM started from its copy", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    const restoreStore = await saveStore(cluster);
    first.crash();
    await cluster.pass(40_000);
    const [newest = 0] = writesOn(second, vmId);
    second.crash();
    await restoreStore();
    cluster.writes.set(vmId, writesOn(first, vmId)[0] ?? 0);
    for (const member of cluster.members) member.start();
    await cluster.pass(100_000);
    assert.equal(vmOf(cluster, "db").placement?.diskCopy?.state, "complete");
    assert.deepEqual(
      olderOf(cluster).map(({ nodeId, isUnknown }) => [nodeId, isUnknown]),
      [[second.id, true]],
    );
    await change(cluster, "stop", "db");
    await request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])));
    cluster.writes.set(vmId, newest);
    await change(cluster, "start", "db");
    await assertWhole(cluster, second);
  });

  test("stay if they are a copy that is newer than the restored store, and the VM's node is destroyed", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    const restoreStore = await saveStore(cluster);
    first.host.endGuest(vmId, "crash");
    await cluster.pass(20_000);
    await assertWhole(cluster, first);
    for (const member of cluster.members) member.crash();
    await cluster.pass(40_000);
    await restoreStore();
    second.start();
    await cluster.pass(100_000);
    assert.deepEqual(writesOn(second, vmId), [cluster.writes.get(vmId)]);
    assert.match(olderOf(cluster)[0]?.reason ?? "", /no record of this copy/);
    await request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])));
    assert.deepEqual([vmOf(cluster, "db").status.state, cluster.violations], ["running", []]);
  });

  test("stay if they are a copy that became complete after the snapshot, and the VM's node is destroyed", async (t) => {
    const { cluster, vmId, first, second } = await startScene(t);
    first.host.endGuest(vmId, "crash");
    await until(cluster, "the new copy", () => vmOf(cluster, "db").placement?.diskCopy?.state === "copying");
    const restoreStore = await saveStore(cluster);
    await assertWhole(cluster, first);
    for (const member of cluster.members) member.crash();
    await cluster.pass(40_000);
    await restoreStore();
    second.start();
    await cluster.pass(10_000);
    const restore = () => request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster).at(-1))));
    assert.deepEqual(writesOn(second, vmId), [cluster.writes.get(vmId)]);
    assert.match(olderOf(cluster).at(-1)?.reason ?? "", /may be incomplete/);
    await cluster.pass(60_000);
    await restore();
    assert.deepEqual([vmOf(cluster, "db").status.state, cluster.violations], ["running", []]);
  });

  test("are not restored while the guest may still run on a node that the server has not seen yet", async (t) => {
    const { cluster, first, second } = await startScene(t);
    const restoreStore = await saveStore(cluster);
    for (const member of cluster.members) member.crash();
    await cluster.pass(40_000);
    await restoreStore();
    second.start();
    await cluster.pass(10_000);
    const restore = () => request(cluster, ({ olderDisks }) => olderDisks.restore(named(olderOf(cluster)[0])));
    await assert.rejects(restore(), new RegExp(`has not heard from ${first.id} yet`));
    await cluster.pass(40_000);
    await restore();
    assert.equal(vmOf(cluster, "db").status.state, "running");
  });
});

test("the last write is always on some node, whatever happens to five nodes and their copies", async (t) => {
  const seed = Number(process.env["BLIXARD_SIMULATION_SEED"] ?? 2);
  const cluster = await startCluster(t, { seed, nodes: 5 });
  const { random, members } = cluster;
  const { id: vmId } = (await createVm(cluster, "db")).intent;
  const holders = (): readonly ClusterMember[] => members.filter(({ host }) => host.disksOf(vmId).length > 0);
  const hasLastWrite = (member: ClusterMember): boolean => writesOn(member, vmId).includes(cluster.writes.get(vmId));
  for (let round = 0; round < 16; round++) {
    const member = random.pick([...holders()]);
    const fault = random.pick(["kill", "crash", "crash", "crash", "cut", "damage", "migrate"] as const);
    if (fault === "kill") member.kill();
    if (fault === "crash") member.crash();
    if (fault === "cut") member.cutOff(random.between(100, 30_000));
    if (fault === "migrate")
      void cluster
        .serving()
        ?.migrations.migrate({ vm: "db", node: "" })
        .catch(() => undefined);
    const isCopy = cluster.serving()?.cache.snapshot().findVm("db")?.placement?.diskCopy?.toNodeId === member.id;
    const hasOther = members.some((other) => other !== member && hasLastWrite(other));
    if (fault === "damage" && isCopy && hasOther) member.host.damageDisks(vmId);
    for (let passedMs = random.between(0, 30_000); passedMs > 0; passedMs -= 100) {
      await cluster.pass(100);
      assert.ok(members.some(hasLastWrite), `seed ${seed}, round ${round}: ${fault} on ${member.id}`);
    }
    for (const other of members) if (random.chance(0.5) || cluster.serving() === undefined) other.start();
  }
  for (const member of members) member.start();
  await cluster.pass(80_000);
  await assertWhole(cluster);
});
