import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { assignmentCodec, placementCodec, serverPartCodec, vmIntentCodec } from "#store/records/codecs.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import { assignmentKey, placementKey, serverPartKey, vmKey } from "#store/kv/keys.ts";
import type { KeyValueStore, StoreOperation } from "#store/kv/key-value-store.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { BlixardError } from "#base/errors.ts";
import { createTurns } from "#base/turns.ts";
import { completeDiskCopy, type DiskCopyChange } from "#disks/rules/disk-copy.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { aRegistration, aReportOrder, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createNodeGateway } from "./node-gateway.ts";
import { createObjectDelivery } from "../objects/object-delivery.ts";
import { createJobRepository } from "#store/repositories/job-repository.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { newRecords, toPlacementWrite } from "#store/writes/placement-write.ts";
import { putRecord, readRecord } from "#store/writes/transaction-parts.ts";
import { aPlacement, primaryAssignment } from "#test/support/placement-fixtures.ts";

/** @param arrival changes reach the cache only afterwards */
async function aStore(context: TestContext, arrival?: Promise<void>) {
  const clock = createSystemClock();
  const store = createMemoryKeyValueStore({ clock });
  const { logger } = createMemoryTelemetry();
  const slowStore: KeyValueStore = {
    ...store,
    async *watch(...request) {
      for await (const batch of store.watch(...request)) {
        await arrival;
        yield batch;
      }
    },
  };
  const cache = createWatchCache({ store: slowStore, clock, tasks: strictTasks(), random: Math.random, logger });
  context.after(async () => {
    await cache.stop();
    await store.close();
  });
  await cache.start();
  const gateway = (nodeId: string) =>
    createNodeGateway({
      turns: createTurns(clock),
      nodeId,
      instanceId: "first",
      nodes: createNodeRepository(store),
      statuses: createStatusRepository(store),
      images: createImageRepository(store),
      placements: createPlacementRepository(store),
      jobs: createJobRepository(store),
      volumes: createVolumeRepository(store),
      clock,
      objects: createObjectDelivery({ store, cache, clock }),
      cache,
    });
  return { store, cache, gateway };
}

test("a node with an incompatible release is refused, unless the others are away", async (context) => {
  const { store, cache, gateway } = await aStore(context);
  const register = (id: string, version: string) => gateway(id).register(aRegistration({ id, version }));
  const { leaseId } = await register("old", "1.1.0");
  await register("next", "1.2.0");
  await waitFor("both to be known", () => cache.snapshot().nodes().length === 2);
  await assert.rejects(register("newest", "1.3.0"), { code: "VERSION_UNSUPPORTED" });
  await store.revokeLease(leaseId);
  await waitFor("the old node to be away", () => cache.snapshot().node("old")?.alive === false);
  await register("newest", "1.3.0");
  await waitFor("the newest to be known", () => cache.snapshot().node("newest")?.alive === true);
  await assert.rejects(register("old", "1.1.0"), { code: "VERSION_UNSUPPORTED" }, "it returns when it is upgraded");
  await register("old", "1.2.0");
});

/** The leader gives the node a consensus member. */
async function inviteTo({ store, cache }: Awaited<ReturnType<typeof aStore>>, nodeId: string): Promise<void> {
  const invitation = { memberId: nodeId, peerUrl: `https://${nodeId}:7002`, members: [] };
  const value = serverPartCodec.encode({ nodeId, invitation, changeTimeMs: 0 });
  const { revision } = await store.transact({
    compare: [],
    success: [{ kind: "put", key: serverPartKey(nodeId), value }],
  });
  await cache.waitForRevision(revision);
}

test("guests of servers survive the restart of another one while a third is off, because nobody could start them elsewhere", async (context) => {
  const scene = await aStore(context);
  const { store, cache, gateway } = scene;
  const register = (id: string) => gateway(id).register(aRegistration({ id }));
  const [first, , third] = [await register("one"), await register("two"), await register("three")];
  for (const id of ["one", "two", "three"]) await inviteTo(scene, id);
  const ttlOf = ({ ttlMs, registerAgain }: LeaseGrant) => [ttlMs, registerAgain];
  assert.deepEqual(ttlOf(await gateway("one").heartbeat(first.leaseId)), [15_000, false]);

  await store.revokeLease(third.leaseId);
  await waitFor("the third to be away", () => cache.snapshot().node("three")?.alive === false);
  assert.deepEqual(ttlOf(await gateway("one").heartbeat(first.leaseId)), [15_000, true]);
  const long = await register("one");
  assert.deepEqual(ttlOf(long), [60_000, false]);
  assert.deepEqual(ttlOf(await gateway("one").heartbeat(long.leaseId)), [60_000, false]);

  await register("three");
  await waitFor("the third to be back", () => cache.snapshot().node("three")?.alive === true);
  assert.deepEqual(ttlOf(await gateway("one").heartbeat(long.leaseId)), [15_000, true]);
});

test("a lease that a deposed leader renews without a majority extends no deadline", async (context) => {
  const { store, cache, gateway } = await aStore(context);
  const { leaseId } = await gateway("agent").register(aRegistration({ id: "agent", server: false }));
  await waitFor("the node to be known", () => cache.snapshot().heartbeats.has("agent"));
  context.mock.method(store, "get", () => Promise.reject(new BlixardError("QUORUM_LOST", "no majority")));
  await store.renewLease(leaseId);
  await assert.rejects(gateway("agent").heartbeat(leaseId), { code: "QUORUM_LOST" });
});

test("guests of the only server have no fencing deadline, because no other node could start them", async (context) => {
  const scene = await aStore(context);
  const { cache, gateway } = scene;
  const invite = (nodeId: string): Promise<void> => inviteTo(scene, nodeId);
  const mustFence = async (nodeId: string): Promise<boolean> =>
    (await gateway(nodeId).register(aRegistration({ id: nodeId }))).mustFence;
  await mustFence("server");
  await mustFence("agent");
  await waitFor("both to be known", () => cache.snapshot().nodes().length === 2);
  assert.deepEqual([await mustFence("server"), await mustFence("agent")], [true, true], "the servers are unknown");
  await invite("server");
  assert.deepEqual(
    [await mustFence("server"), await mustFence("agent")],
    [false, false],
    "nor have those of one agent",
  );
  await mustFence("third");
  await waitFor("the third to be known", () => cache.snapshot().nodes().length === 3);
  assert.deepEqual([await mustFence("server"), await mustFence("agent")], [false, true]);
  await invite("agent");
  assert.deepEqual([await mustFence("server"), await mustFence("agent")], [true, true]);
});

/** Follows the assignments of node-1 until the test ends. */
function follow(context: TestContext, { watchAssignments }: ControlPlane): readonly unknown[] {
  const ending = new AbortController();
  const seen: unknown[] = [];
  const watching = (async () => {
    for await (const event of watchAssignments(ending.signal)) {
      if (event.kind === "snapshot") seen.push(event.assignments.map(({ vmId }) => vmId));
      else if (event.kind === "assigned") seen.push(`${event.assignment.vmId}: ${event.assignment.desiredState}`);
      else seen.push(`${event.vmId}: withdrawn`);
    }
  })();
  context.after(async () => {
    ending.abort();
    await watching;
  });
  return seen;
}

function putAssignment(nodeId: string, vmId: string, desiredState: "running" | "deleted" = "running"): StoreOperation {
  const assignment = { ...primaryAssignment(intentOf(vmId, 1)), desiredState };
  return { kind: "put", key: assignmentKey(nodeId, vmId), value: assignmentCodec.encode(assignment) };
}

test("a node sees its assignments, then every change to them, and a new list after a gap", async (context) => {
  const { store, gateway } = await aStore(context);
  const write = (...success: StoreOperation[]) => store.transact({ compare: [], success });
  await write(putAssignment("node-1", "a"), putAssignment("node-2", "b"));
  const seen = follow(context, gateway("node-1"));
  await waitFor("the first list", () => seen.length === 1);
  await write(putAssignment("node-2", "c"), putAssignment("node-1", "d"));
  await waitFor("the new VM", () => seen.length === 2);
  await write(putAssignment("node-1", "a", "deleted"));
  await waitFor("the deletion", () => seen.length === 3);
  await write({ kind: "delete", key: assignmentKey("node-1", "a") });
  await waitFor("the withdrawal", () => seen.length === 4);
  assert.deepEqual(seen, [["a"], "d: running", "a: deleted", "a: withdrawn"]);
  // Both in one turn, before the cache can look: what it wants next is compacted away.
  const gap = write(putAssignment("node-1", "e"));
  store.compact(store.revision);
  await gap;
  await waitFor("a new list", () => seen.length === 5);
  assert.deepEqual(seen[4], ["d", "e"]);
});

test("a server whose cache is behind never tells a node to start a VM that has moved", async (context) => {
  const { promise: arrival, resolve: arrive } = Promise.withResolvers<void>();
  const { store, cache, gateway } = await aStore(context, arrival);
  const write = (...success: StoreOperation[]) => store.transact({ compare: [], success });
  await write(putAssignment("node-1", "moved"));
  await write({ kind: "delete", key: assignmentKey("node-1", "moved") }, putAssignment("node-2", "moved"));
  const seen = follow(context, gateway("node-1"));
  await waitFor("the first list", () => seen.length === 1);
  const { revision } = await write(putAssignment("node-1", "new"));
  arrive();
  await cache.waitForRevision(revision);
  await waitFor("the new VM", () => seen.includes("new: running"));
  assert.deepEqual(
    seen.filter((event) => event !== "moved: withdrawn"),
    [[], "new: running"],
  );
});

const COMPLETE: DiskCopyChange = { kind: "complete", epoch: 2 };
const ENDED: DiskCopyChange = { kind: "ended", epoch: 1, reason: "the guest was started again" };

/** A VM runs on node-1, which copies its disks to node-2. */
async function aCopy(context: TestContext) {
  const { store, cache, gateway } = await aStore(context);
  const vmId = "vm-1";
  const spec = aSpec({ diskCopies: 2, disks: [{ name: "data", sizeBytes: 2 ** 20, kind: "persistent" }] });
  const intent = { ...intentOf(vmId, 1), spec };
  const route = { fromNodeId: "node-1", toNodeId: "node-2", toAddress: "node-2:7001" };
  const { operations } = toPlacementWrite({
    records: newRecords(intent),
    placement: aPlacement({ diskCopy: { ...route, epoch: 2, timeMs: 0, reason: "", state: "copying" } }),
    request: primaryAssignment(intent),
    timeMs: 0,
  });
  await store.transact({ compare: [], success: [putRecord(vmKey(vmId), vmIntentCodec, intent), ...operations] });
  await createStatusRepository(store).report(
    aStatus({ vmId, nodeId: "node-2", epoch: 2, hasDisks: true }),
    aReportOrder(),
  );
  await cache.waitForRevision(store.revision);
  return {
    store,
    change: (change: DiskCopyChange, nodeId = "node-1") => gateway(nodeId).changeDiskCopy(vmId, change),
    async stored() {
      const placement = await readRecord(store, placementKey(vmId), placementCodec);
      const assignment = await readRecord(store, assignmentKey("node-1", vmId), assignmentCodec);
      assert.ok(placement !== undefined && assignment !== undefined);
      return { placement: placement.value, assignment: assignment.value };
    },
  };
}

test("only the VM's node changes its copy, and both of its records agree", async (context) => {
  const { change, stored } = await aCopy(context);
  assert.equal(await change(COMPLETE, "node-2"), false);
  assert.equal(await change(ENDED, "node-2"), false);
  assert.equal(await change(COMPLETE), true);
  assert.equal(await change(COMPLETE), true, "it may be repeated");
  const complete = await stored();
  assert.ok((completeDiskCopy(complete.placement)?.timeMs ?? 0) > 0, "it is complete from now on");
  assert.deepEqual(complete.assignment.diskCopy, complete.placement.diskCopy);
});

test("a late request does not bring back a copy that has ended", async (context) => {
  const { change, stored } = await aCopy(context);
  assert.equal(await change(ENDED), true);
  assert.equal(await change(COMPLETE), false);
  const { placement, assignment } = await stored();
  assert.deepEqual([placement.diskCopy?.state, assignment.diskCopy?.state], ["ended", "ended"]);
  assert.equal(await change({ ...ENDED, epoch: 2 }), false, "the node does not have this placement");
});

test("after a recovery of the cluster, no copy counts as complete", async (context) => {
  const { change, store, stored } = await aCopy(context);
  await change(COMPLETE);
  await createPlacementRepository(store).distrustAll({ reason: "the cluster was recovered", timeMs: 9 });
  const { diskCopy: copy } = (await stored()).placement;
  assert.deepEqual([copy?.state, copy?.timeMs, copy?.reason], ["ended", 9, "the cluster was recovered"]);
});
