import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { assignVm } from "#test/support/assign-vm.ts";
import { createCacheScene, intentOf } from "#test/support/cache-scene.ts";
import { type NodeRole, type VmState, vmStates } from "#model/vm/vm.ts";
import { aPlacement, primaryAssignment } from "#test/support/placement-fixtures.ts";
import { aCreateVm, anImage, aRegistration, aReportOrder, aStatus } from "#test/support/store-fixtures.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import {
  assignmentCodec,
  imageUserCodec,
  leaseHolderCodec,
  nodeCodec,
  nodePolicyCodec,
  placementCodec,
  vmIntentCodec,
  vmStatusCodec,
} from "../records/codecs.ts";
import { createImageRepository } from "../repositories/image-repository.ts";
import {
  assignmentKey,
  imageUserKey,
  livenessKey,
  nodeKey,
  nodePolicyKey,
  placementKey,
  statusKey,
  vmKey,
} from "../kv/keys.ts";
import { createStatusRepository } from "../repositories/status-repository.ts";
import type { StoreView } from "./store-view.ts";

test("a VM without a status has a reason: the missing resources of each node, or a missing report of its node", async () => {
  await using scene = createCacheScene();
  const { openCache, put, store } = scene;
  await createImageRepository(store).create(anImage());
  const cache = await openCache();
  const { vm } = await createTestVms(store).create(aCreateVm());
  const { id } = vm.value;
  const seen = async (revision: bigint): Promise<{ state: string; reason: string; message: string }> => {
    await cache.waitForRevision(revision);
    const { state, reason, message } = cache.snapshot().vm(id)?.status ?? assert.fail();
    return { state, reason, message };
  };
  assert.deepEqual(await seen(vm.modRevision), {
    state: "pending",
    reason: "not_scheduled",
    message: "waits for the scheduler",
  });
  const refusals = ["a", "b", "c", "d"].map((nodeId, index) => ({
    nodeId,
    reason: index === 0 ? ("cordoned" as const) : ("insufficient_memory" as const),
    message: "is too small",
  }));
  const refused = placementCodec.encode(aPlacement({ vmId: id, nodeId: undefined, refusals, timeMs: 5 }));
  assert.deepEqual(await seen(await put(placementKey(id), refused)), {
    state: "pending",
    reason: "insufficient_memory",
    message: "each of a, b, c and 1 more is too small",
  });
  const placed = placementCodec.encode(aPlacement({ vmId: id, nodeId: "node-1", timeMs: 6, attempts: 2 }));
  assert.equal((await seen(await put(placementKey(id), placed))).state, "scheduled");
  assert.deepEqual(cache.snapshot().allocation("node-1"), {
    vcpus: 1,
    memoryBytes: 256 * 1024 * 1024,
    diskBytes: 0,
    vmCount: 1,
    stopped: { vcpus: 0, memoryBytes: 0, diskBytes: 0, vmCount: 0 },
  });
  // Another node's leftover does not speak for this VM.
  await put(statusKey("node-9", id), vmStatusCodec.encode(aStatus({ vmId: id, nodeId: "node-9", state: "failed" })));
  const running = vmStatusCodec.encode(aStatus({ vmId: id }));
  assert.equal((await seen(await put(statusKey("node-1", id), running))).state, "running");
  assert.deepEqual(cache.snapshot().nodeIdsHolding(id).toSorted(), ["node-1", "node-9"]);
});

test("only reports of the VM's current node and placement are used", async () => {
  await using scene = createCacheScene();
  const { openCache, put, store } = scene;
  await createImageRepository(store).create(anImage());
  const cache = await openCache();
  const { vm } = await createTestVms(store).create(aCreateVm());
  const vmId = vm.value.id;
  const servers = [createStatusRepository(store), createStatusRepository(store)] as const;
  const place = async (nodeId: string, epoch: number) => {
    await assignVm(store, vmId, nodeId, epoch);
    return put(placementKey(vmId), placementCodec.encode(aPlacement({ vmId, nodeId, epoch })));
  };
  const report = async (nodeId: string, epoch: number, state: VmState, server = servers[0], order = aReportOrder()) => {
    const reported = await server.report(aStatus({ vmId, nodeId, epoch, state }), order);
    await cache.waitForRevision(reported ?? assert.fail("the VM is there"));
    const { status } = cache.snapshot().vm(vmId) ?? assert.fail();
    return [status.nodeId, status.state];
  };
  await place("node-1", 1);
  assert.deepEqual(await report("node-1", 1, "running"), ["node-1", "running"]);
  await place("node-2", 2);
  assert.deepEqual(await report("node-1", 1, "failed"), ["node-2", "scheduled"], "it was moved away from node-1");
  assert.deepEqual(await report("node-2", 2, "running"), ["node-2", "running"]);
  // It comes back to the first node, whose words of before still arrive, through any server.
  await place("node-1", 3);
  assert.deepEqual(await report("node-1", 1, "stopped"), ["node-1", "scheduled"]);
  const late = aReportOrder();
  assert.deepEqual(await report("node-1", 3, "running"), ["node-1", "running"]);
  for (const server of servers) {
    assert.deepEqual(await report("node-1", 1, "stopped", server, late), ["node-1", "running"]);
    assert.deepEqual(await report("node-1", 1, "stopped", server, aReportOrder("daemon-0")), ["node-1", "running"]);
    assert.deepEqual(await report("node-2", 2, "failed", server), ["node-1", "running"]);
  }
  // A store that was recovered has an earlier epoch again.
  await place("node-1", 1);
  assert.deepEqual(await report("node-1", 1, "paused"), ["node-1", "paused"]);
});

test("a node that gets a VM again has not removed it, even if it did so earlier", async () => {
  await using scene = createCacheScene();
  const { openCache, put } = scene;
  const cache = await openCache();
  const assign = (epoch: number, role: NodeRole) =>
    put(
      assignmentKey("node-1", "vm-1"),
      assignmentCodec.encode({ ...primaryAssignment(intentOf("vm-1", 1), epoch), role }),
    );
  await assign(1, "former");
  const gone = vmStatusCodec.encode(aStatus({ epoch: 1, state: "stopped", removed: true }));
  await cache.waitForRevision(await put(statusKey("node-1", "vm-1"), gone));
  assert.equal(cache.snapshot().hasRemoved("node-1", "vm-1"), true);
  for (const role of ["primary", "former"] as const) {
    await cache.waitForRevision(await assign(3, role));
    assert.equal(cache.snapshot().hasRemoved("node-1", "vm-1"), false, role);
  }
});

test("a node is alive while its lease exists, and shows whether it is cordoned", async () => {
  await using scene = createCacheScene();
  const { openCache, put } = scene;
  const cache = await openCache();
  await put(nodeKey("node-1"), nodeCodec.encode(aRegistration()));
  await cache.waitForRevision(
    await put(nodePolicyKey("node-1"), nodePolicyCodec.encode({ cordoned: true, draining: false, removed: false })),
  );
  const policy = { cordoned: true, draining: false, removed: false };
  assert.deepEqual(cache.snapshot().nodes(), [{ ...aRegistration(), alive: false, seenAlive: false, ...policy }]);
  const holder = leaseHolderCodec.encode({ nodeId: "node-1", instanceId: "a" });
  await cache.waitForRevision(await put(livenessKey("node-1"), holder));
  assert.equal(cache.snapshot().node("node-1")?.alive, true);
});

test("a cache that follows all changes has the same content as a new one", async () => {
  const vmIds = ["vm-1", "vm-2", "vm-3"];
  const nodeIds = ["node-1", "node-2"];
  const vmId = fc.constantFrom(...vmIds);
  const nodeId = fc.constantFrom(...nodeIds);
  const epoch = fc.constantFrom(1, 2);
  const record = fc.oneof(
    fc
      .record({ id: vmId, vcpus: fc.integer({ min: 1, max: 4 }), isTrashed: fc.boolean() })
      .map(({ id, vcpus, isTrashed }) => ({
        key: vmKey(id),
        value: vmIntentCodec.encode({
          ...intentOf(id, vcpus),
          ...(isTrashed && { desiredState: "deleted", isDeletionComplete: true }),
        }),
      })),
    fc.record({ id: vmId, node: fc.option(nodeId, { nil: undefined }), epoch }).map(({ id, node, epoch }) => ({
      key: placementKey(id),
      value: placementCodec.encode(aPlacement({ vmId: id, nodeId: node, timeMs: 5, epoch })),
    })),
    fc.record({ vmId, nodeId, epoch, state: fc.constantFrom(...vmStates) }).map((status) => ({
      key: statusKey(status.nodeId, status.vmId),
      value: vmStatusCodec.encode(aStatus(status)),
    })),
    fc.record({ id: vmId, node: nodeId }).map(({ id, node }) => ({
      key: assignmentKey(node, id),
      value: assignmentCodec.encode(primaryAssignment(intentOf(id, 1))),
    })),
    fc
      .record({ id: vmId })
      .map(({ id }) => ({ key: imageUserKey("demo", id), value: imageUserCodec.encode({ vmId: id }) })),
    nodeId.map((node) => ({ key: nodeKey(node), value: nodeCodec.encode(aRegistration({ id: node })) })),
    nodeId.map((node) => ({
      key: livenessKey(node),
      value: leaseHolderCodec.encode({ nodeId: node, instanceId: "a" }),
    })),
  );
  const step = fc.record({ record, removed: fc.boolean() });
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 40 }), async (steps) => {
      await using scene = createCacheScene();
      const cache = await scene.openCache();
      let revision = 0n;
      for (const { record: entry, removed } of steps) {
        revision = removed ? await scene.remove(entry.key) : await scene.put(entry.key, entry.value);
      }
      await cache.waitForRevision(revision);
      const fresh = await scene.openCache();
      assert.deepEqual(contentOf(cache.snapshot()), contentOf(fresh.snapshot()));
    }),
    { numRuns: 60 },
  );

  function contentOf(view: StoreView): unknown {
    return {
      vms: [...view.vms()].toSorted((left, right) => (left.intent.id < right.intent.id ? -1 : 1)),
      intents: new Map(view.intents),
      placements: new Map(view.placements),
      unplaced: [...view.unplacedVms.from()],
      listed: [...view.vmsByName("default")],
      names: vmIds.map((id) => view.findVm(`name-of-${id}`)?.intent.id),
      trashed: new Map(view.trashedVms),
      starting: new Set(view.startingVmIds),
      scattered: new Set(view.scatteredVmIds),
      holding: vmIds.map((id) => view.nodeIdsHolding(id).toSorted()),
      byNode: nodeIds.map((id) => [
        view.allocation(id),
        new Set(view.vmIdsOnNode(id)),
        new Map(view.assignmentsOf(id)),
        // Whom it saw alive is what only the cache that was there can know.
        { ...view.node(id), seenAlive: undefined },
      ]),
      users: new Set(view.imageUsers("demo")),
    };
  }
});
