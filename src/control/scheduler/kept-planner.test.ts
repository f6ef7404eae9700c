import assert from "node:assert/strict";
import { test } from "node:test";
import type { VmIntent } from "#model/vm/vm.ts";
import { livenessKey, nodeKey, placementKey, vmKey } from "#store/kv/keys.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { newIntent } from "#model/image/vm-from-image.ts";
import { leaseHolderCodec, nodeCodec, placementCodec, vmIntentCodec } from "#store/records/codecs.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { aCreateVm, anImage, aRegistration, aSpec } from "#test/support/store-fixtures.ts";
import { createKeptPlanner } from "./kept-planner.ts";

const PASSES = 100;
const MAXIMUM_VMS = 1000;

function aCluster() {
  const tables = createStoreTables(() => 0);
  let revision = 0n;
  const put = (key: string, value: Uint8Array): void => {
    revision++;
    tables.put({ key, value, createRevision: revision, modRevision: revision, leaseId: undefined });
  };
  for (const id of ["a", "b", "c"]) {
    const capacity = { vcpus: 12, memoryBytes: 2 ** 40, diskBytes: 2 ** 40 };
    put(nodeKey(id), nodeCodec.encode(aRegistration({ id, capacity })));
    put(livenessKey(id), leaseHolderCodec.encode({ nodeId: id, instanceId: id }));
  }
  return {
    view: tables.view,
    request(intent: VmIntent): void {
      put(vmKey(intent.id), vmIntentCodec.encode(intent));
    },
    place(vmId: string, nodeId: string): void {
      put(placementKey(vmId), placementCodec.encode(aPlacement({ vmId, nodeId })));
    },
    remove(vmId: string): void {
      tables.delete(vmKey(vmId));
      tables.delete(placementKey(vmId));
    },
  };
}

test("a planner that keeps state between passes decides like a new one, whatever happens in between", () => {
  const seed = testSeed();
  const random = createSeededRandom(seed);
  const { view, request, place, remove } = aCluster();
  const planner = createKeptPlanner(MAXIMUM_VMS);
  let placed: string[] = [];
  let count = 0;
  const createVm = (): VmIntent => {
    const intent = newIntent(
      `vm-${++count}`,
      { ...aCreateVm(), spec: aSpec({ vcpus: random.pick([1, 2, 3]) }) },
      anImage(),
    );
    request(intent);
    return intent;
  };
  for (let pass = 0; pass < PASSES; pass++) {
    const fresh = createKeptPlanner(MAXIMUM_VMS);
    for (const each of [planner, fresh]) each.begin(view, []);
    const decisions = Array.from({ length: random.pick([1, 1, 3]) }, () => {
      const vm = createVm();
      const decision = planner.place(view, vm);
      assert.equal(decision.nodeId, fresh.place(view, vm).nodeId, `pass ${pass}, seed ${seed}`);
      return decision;
    });
    for (const { vmId, nodeId } of decisions) {
      // A decision is not written if its VM has changed meanwhile.
      if (nodeId === undefined || random.chance(0.1)) remove(vmId);
      else {
        place(vmId, nodeId);
        placed.push(vmId);
      }
    }
    if (placed.length > 0 && random.chance(0.4)) {
      const gone = random.pick(placed);
      remove(gone);
      placed = placed.filter((vmId) => vmId !== gone);
    }
    if (random.chance(0.1)) {
      // Nobody asked the planner, as when an operator adopts a VM that a node has kept.
      const { id } = createVm();
      place(id, random.pick(["a", "b", "c"]));
      placed.push(id);
    }
  }
});
