/** Simulates VMs with a copy of their disks on a second node. The hosts check that no VM starts without its last data. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { vmDiskCopyDiffering, vmDiskCopyMissing } from "#gen/telemetry/metrics.ts";
import { succeeds } from "#base/waiting.ts";
import { completeDiskCopy, DEFAULT_SCRUB_INTERVAL_MS, nextScrubTimeMs } from "#model/vm/disk-copy.ts";
import { COPY_CHANNEL } from "#runtime/runtime.ts";
import { ask } from "./support/cluster.ts";
import { change, createVm, memberOf, request, startCluster, vmOf } from "./support/copied-vms.ts";

const SEEDS = Number(process.env["BLIXARD_SIMULATION_SEEDS"] ?? 2);
const chosenSeed = process.env["BLIXARD_SIMULATION_SEED"];

describe("a VM with two disk copies", () => {
  test("starts on the second node with its data when its node is lost, and gets another copy", async (t) => {
    const cluster = await startCluster(t);
    const { placement, status } = await createVm(cluster, "db");
    assert.equal(placement?.diskCopy?.state, "complete");
    const [first, second] = [status.nodeId, placement.diskCopy.toNodeId].map((id) => memberOf(cluster, id));
    assert.ok(first !== undefined && second !== undefined);
    first.crash();
    await cluster.pass(60_000);
    const moved = vmOf(cluster, "db");
    assert.deepEqual([moved.status.state, moved.status.nodeId], ["running", second.id]);
    assert.equal(moved.placement?.diskCopy?.state, "complete");
    first.start();
    await cluster.pass(30_000);
    const holders = cluster.members.filter(({ host }) => host.keptVmIds.size > 0).map(({ id }) => id);
    assert.deepEqual(holders.toSorted(), [second.id, moved.placement.diskCopy.toNodeId].toSorted());
    assert.deepEqual(cluster.violations, []);
  });

  test("obeys its user also if no other node can have the copy", async (t) => {
    const cluster = await startCluster(t);
    for (const { id: node } of cluster.members.slice(1)) {
      const cordoned = ask(cluster, ({ admission }) => admission.setNodeCordoned({ node, cordoned: true }));
      await cluster.pass(500);
      await cordoned;
    }
    const { placement, status } = await createVm(cluster, "db");
    assert.deepEqual([status.state, placement?.diskCopy?.state], ["running", "ended"]);
    await change(cluster, "stop", "db");
    assert.equal(vmOf(cluster, "db").status.state, "stopped");
    await change(cluster, "start", "db");
    assert.equal(vmOf(cluster, "db").status.state, "running");
    await change(cluster, "delete", "db");
    assert.deepEqual([...(cluster.members[0]?.host.keptVmIds ?? [])], []);
    assert.deepEqual(cluster.violations, []);
  });

  test("starts from its copy after both nodes failed, also if the second one was drained meanwhile", async (t) => {
    const cluster = await startCluster(t);
    const { placement, status } = await createVm(cluster, "db");
    const second = memberOf(cluster, placement?.diskCopy?.toNodeId);
    memberOf(cluster, status.nodeId).crash();
    second.crash();
    await cluster.pass(30_000);
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: second.id }));
    await cluster.pass(5000);
    await drained;
    second.start();
    await cluster.pass(30_000);
    const { status: now } = vmOf(cluster, "db");
    assert.equal(now.state, "running", now.message);
    assert.deepEqual(cluster.violations, []);
  });

  test("gets another copy when the second node is lost, and waits for its node until that is complete", async (t) => {
    const cluster = await startCluster(t);
    const { placement, status } = await createVm(cluster, "db");
    for (const { id } of cluster.members) if (id !== status.nodeId) memberOf(cluster, id).crash();
    await cluster.pass(60_000);
    const alone = memberOf(cluster, status.nodeId);
    assert.ok(alone.host.runningVmIds.has(vmOf(cluster, "db").intent.id));
    const { state, reason } = vmOf(cluster, "db").placement?.diskCopy ?? assert.fail("it had a copy");
    assert.equal(state, "ended");
    assert.match(reason, /no other node is suitable|does not answer/);
    assert.equal(cluster.telemetry.series(vmDiskCopyMissing).filter(({ value }) => value === 1).length, 1);
    alone.crash();
    memberOf(cluster, placement?.diskCopy?.toNodeId).start();
    await cluster.pass(60_000);
    const waiting = vmOf(cluster, "db");
    assert.deepEqual([waiting.status.state, waiting.status.reason], ["lost", "copy_incomplete"]);
    alone.start();
    await cluster.pass(60_000);
    const back = vmOf(cluster, "db");
    assert.deepEqual([back.status.state, back.placement?.diskCopy?.state], ["running", "complete"]);
    assert.deepEqual(cluster.violations, []);
  });

  test("waits longer and longer for the next copy if they keep failing, and not after one that has lasted", async (t) => {
    const cluster = await startCluster(t, { nodes: 2 });
    const { intent, placement } = await createVm(cluster, "db");
    const { host } = memberOf(cluster, placement?.diskCopy?.toNodeId);
    const copy = () => vmOf(cluster, "db").placement?.diskCopy ?? assert.fail("it had a copy");
    async function secondsWithoutCopy(): Promise<number> {
      const { epoch } = copy();
      host.damageDisks(intent.id);
      let seconds = 0;
      for (; copy().epoch === epoch && seconds < 600; seconds++) await cluster.pass(1000);
      await cluster.pass(10_000);
      assert.equal(copy().state, "complete");
      return seconds;
    }
    for (const pause of [0, 10, 20, 40, 80]) {
      const seconds = await secondsWithoutCopy();
      assert.ok(seconds >= pause && seconds < pause + 20, `${seconds} s instead of ${pause} s`);
    }
    await cluster.pass(600_000);
    assert.ok((await secondsWithoutCopy()) < 10);
    assert.deepEqual(cluster.violations, []);
  });
});

describe("a VM with a complete copy", () => {
  test("moves to the node with its copy and back, and has a complete copy all the time", async (t) => {
    const cluster = await startCluster(t);
    const { intent } = await createVm(cluster, "db");
    for (let round = 0; round < 3; round++) {
      const { fromNodeId, toNodeId } = vmOf(cluster, "db").placement?.diskCopy ?? assert.fail("it has a copy");
      const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node: "" }));
      for (let step = 0; step < 100; step++) {
        await cluster.pass(100);
        const { state, reason = "" } = vmOf(cluster, "db").placement?.diskCopy ?? {};
        assert.equal(state, "complete", reason);
      }
      await asked;
      const { status, placement } = vmOf(cluster, "db");
      assert.deepEqual([status.state, status.nodeId, placement?.diskCopy?.toNodeId], ["running", toNodeId, fromNodeId]);
      assert.deepEqual([placement?.olderDisks ?? [], placement?.diskCopy?.formerEpoch], [[], undefined]);
      assert.equal(memberOf(cluster, fromNodeId).host.disksOf(intent.id).length, 1);
    }
    memberOf(cluster, vmOf(cluster, "db").status.nodeId).crash();
    await cluster.pass(60_000);
    assert.equal(vmOf(cluster, "db").status.state, "running");
    assert.deepEqual(cluster.violations, []);
  });

  test("starts from the disks that it has just left, also if their node has not heard that they are the copy", async (t) => {
    const cluster = await startCluster(t);
    const { status, placement } = await createVm(cluster, "db");
    const [first, second] = [memberOf(cluster, status.nodeId), memberOf(cluster, placement?.diskCopy?.toNodeId)];
    const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node: second.id }));
    while (vmOf(cluster, "db").placement?.nodeId === first.id) await cluster.pass(5);
    await asked;
    first.crash();
    second.crash();
    assert.notEqual(vmOf(cluster, "db").placement?.diskCopy?.formerEpoch, undefined);
    first.start();
    await cluster.pass(90_000);
    assert.deepEqual([vmOf(cluster, "db").status.state, vmOf(cluster, "db").status.nodeId], ["running", first.id]);
    assert.deepEqual(cluster.violations, []);
  });

  test("keeps its copy when a move to it is cancelled, and can move there afterwards", async (t) => {
    const cluster = await startCluster(t);
    const { status, placement } = await createVm(cluster, "db");
    const { toNodeId: node, epoch } = placement?.diskCopy ?? assert.fail("it has a copy");
    const { host } = memberOf(cluster, node);
    const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node }));
    while (host.launches === 0) await cluster.pass(10);
    const cancelled = ask(cluster, ({ migrations }) => migrations.cancel({ vm: "db" }));
    await cluster.pass(10_000);
    await Promise.all([asked, cancelled]);
    const stayed = vmOf(cluster, "db");
    assert.deepEqual([stayed.status.nodeId, completeDiskCopy(stayed.placement)?.epoch], [status.nodeId, epoch]);
    const again = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node }));
    await cluster.pass(10_000);
    await again;
    assert.deepEqual([vmOf(cluster, "db").status.state, vmOf(cluster, "db").status.nodeId], ["running", node]);
    assert.deepEqual(cluster.violations, []);
  });

  test("keeps it through a reboot, and through a stop and a start, but not through a crash", async (t) => {
    const cluster = await startCluster(t);
    const { intent, status, placement } = await createVm(cluster, "db");
    const { host } = memberOf(cluster, status.nodeId);
    host.endGuest(intent.id, "reboot");
    await cluster.pass(20_000);
    await change(cluster, "stop", "db");
    await change(cluster, "start", "db");
    assert.deepEqual([host.launches, vmOf(cluster, "db").placement?.diskCopy], [3, placement?.diskCopy]);
    host.endGuest(intent.id, "crash");
    await cluster.pass(20_000);
    assert.ok((completeDiskCopy(vmOf(cluster, "db").placement)?.epoch ?? 0) > (placement?.diskCopy?.epoch ?? 0));
    assert.deepEqual(cluster.violations, []);
  });

  test("lets only its own node connect to that copy", async (t) => {
    const cluster = await startCluster(t);
    const { intent, status, placement } = await createVm(cluster, "db");
    const { agent } = memberOf(cluster, placement?.diskCopy?.toNodeId).node ?? assert.fail("it runs");
    const mayConnect = ({ id }: { id: string }) => succeeds(agent.openChannel(intent.id, id, COPY_CHANNEL));
    assert.deepEqual(
      await Promise.all(cluster.members.map(mayConnect)),
      cluster.members.map(({ id }) => id === status.nodeId),
    );
  });

  test("is drained to the node of its copy, although another one has more room", async (t) => {
    const cluster = await startCluster(t, { nodes: 4 });
    const { status, placement } = await createVm(cluster, "db");
    await request(cluster, ({ admission }) => admission.drainNode({ node: status.nodeId ?? "" }), 40_000);
    const moved = vmOf(cluster, "db");
    assert.deepEqual(
      [moved.status.nodeId, moved.placement?.diskCopy?.state],
      [placement?.diskCopy?.toNodeId, "complete"],
    );
    assert.notEqual(moved.placement?.diskCopy?.toNodeId, status.nodeId);
    assert.deepEqual(cluster.violations, []);
  });

  test("takes its own disks along when it moves to a copy that differs, and keeps that copy", async (t) => {
    const cluster = await startCluster(t, { nodes: 2 });
    const { intent, placement } = await createVm(cluster, "db");
    const { id, host } = memberOf(cluster, placement?.diskCopy?.toNodeId);
    host.rotDisks(intent.id);
    await request(cluster, ({ requestScrub }) => requestScrub({ vm: "db", repair: false }));
    await request(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node: "" }), 60_000);
    const rotted = host.disksOf(intent.id).map(({ hasRotted }) => hasRotted);
    assert.deepEqual([vmOf(cluster, "db").status.nodeId, rotted], [id, [false, true]]);
    assert.deepEqual(cluster.violations, []);
  });

  test("gets its next copy on the node that has the last one, after a crash and after a move to a third node", async (t) => {
    const cluster = await startCluster(t, { nodes: 4 });
    const { intent, status, placement } = await createVm(cluster, "db");
    const keeper = placement?.diskCopy?.toNodeId;
    for (let round = 0; round < 3; round++) {
      memberOf(cluster, status.nodeId).host.endGuest(intent.id, "crash");
      await cluster.pass(20_000);
      assert.equal(completeDiskCopy(vmOf(cluster, "db").placement)?.toNodeId, keeper);
    }
    const node = cluster.members.find(({ id }) => id !== keeper && id !== status.nodeId)?.id ?? "";
    const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node }));
    await cluster.pass(30_000);
    await asked;
    assert.equal(completeDiskCopy(vmOf(cluster, "db").placement)?.toNodeId, status.nodeId);
    assert.deepEqual(cluster.violations, []);
  });

  test("reports copies that differ, and a repair keeps the one that it replaces until a user deletes it", async (t) => {
    const cluster = await startCluster(t, { nodes: 2 });
    const { intent, placement } = await createVm(cluster, "db");
    const { toNodeId: node, epoch } = placement?.diskCopy ?? assert.fail("it has a copy");
    const { host } = memberOf(cluster, node);
    async function scrub(repair: boolean) {
      const asked = ask(cluster, ({ requestScrub }) => requestScrub({ vm: "db", repair }));
      await cluster.pass(20_000);
      await asked;
      return completeDiskCopy(vmOf(cluster, "db").placement) ?? assert.fail("it has a complete copy");
    }
    const differing = () => cluster.telemetry.series(vmDiskCopyDiffering).map(({ value }) => value);
    assert.deepEqual([(await scrub(false)).scrub?.differences, differing()], [[], []]);
    host.rotDisks(intent.id);
    const found = await scrub(false);
    assert.deepEqual(
      [found.scrub?.differences, found.scrubRequestTimeMs],
      [[{ disk: "data", bytes: 4096 }], undefined],
    );
    assert.deepEqual(differing(), [4096]);
    assert.equal(nextScrubTimeMs(found, DEFAULT_SCRUB_INTERVAL_MS) - (found.scrub?.timeMs ?? 0), 7 * 24 * 3_600_000);
    const repaired = await scrub(true);
    assert.deepEqual([repaired.isRepair, repaired.scrub, differing()], [true, undefined, []]);
    await cluster.pass(60_000);
    assert.deepEqual(
      host.disksOf(intent.id).map(({ hasRotted }) => hasRotted),
      [false, true],
    );
    const deleted = ask(cluster, ({ olderDisks }) => olderDisks.delete({ vm: "db", node, epoch }));
    await cluster.pass(10_000);
    await deleted;
    assert.equal(host.disksOf(intent.id).length, 1);
    assert.deepEqual(cluster.violations, []);
  });

  test("keeps its copy while it is stopped, and leaves nothing when it is deleted", async (t) => {
    const cluster = await startCluster(t);
    const { status } = await createVm(cluster, "db");
    await change(cluster, "stop", "db");
    memberOf(cluster, status.nodeId).crash();
    await cluster.pass(40_000);
    assert.deepEqual([vmOf(cluster, "db").status.state], ["stopped"]);
    await change(cluster, "start", "db");
    assert.equal(vmOf(cluster, "db").status.state, "running");
    memberOf(cluster, status.nodeId).start();
    await cluster.pass(20_000);
    await change(cluster, "delete", "db");
    await cluster.pass(20_000);
    assert.deepEqual(
      cluster.members.flatMap(({ host }) => [...host.keptVmIds]),
      [],
    );
    assert.deepEqual(cluster.violations, []);
  });
});

test("no VM starts without its last data, whatever happens to the nodes", async (t) => {
  const seeds =
    chosenSeed === undefined ? Array.from({ length: SEEDS }, (_, index) => index + 2) : [Number(chosenSeed)];
  let moves = 0;
  for (const seed of seeds) {
    const cluster = await startCluster(t, { seed });
    const { random, members } = cluster;
    const names = ["ada", "bob"];
    for (const name of names) await createVm(cluster, name);
    for (let round = 0; round < 12; round++) {
      const member = random.pick([...members]);
      const fault = random.pick(["kill", "crash", "crash", "cut", "guest"] as const);
      if (random.chance(0.5)) {
        void succeeds(ask(cluster, ({ migrations }) => migrations.migrate({ vm: random.pick(names), node: "" })));
        await cluster.pass(random.between(0, 60) * 100);
      }
      const cause = round % 2 === 0 ? "crash" : "reboot";
      if (fault === "kill") member.kill();
      if (fault === "crash") member.crash();
      if (fault === "cut") member.cutOff(random.between(100, 40_000));
      if (fault === "guest") for (const vmId of member.host.runningVmIds) member.host.endGuest(vmId, cause);
      await cluster.pass(random.between(0, 600) * 100);
      member.start();
      await cluster.pass(random.between(0, 200) * 100);
    }
    await cluster.pass(120_000);
    const vms = names.map((name) => vmOf(cluster, name));
    moves += vms
      .flatMap(({ placement }) => placement?.history ?? [])
      .filter(({ move }) => move?.reason === "node_lost").length;
    assert.deepEqual(cluster.violations, [], `seed ${seed}`);
    for (const { intent, status, placement } of vms) {
      const seen = [status.state, placement?.diskCopy?.state];
      assert.deepEqual(seen, ["running", "complete"], `seed ${seed}: ${intent.name}, ${status.message}`);
    }
    await cluster.end();
  }
  assert.ok(moves > seeds.length, `only ${moves} VMs have started elsewhere`);
});
