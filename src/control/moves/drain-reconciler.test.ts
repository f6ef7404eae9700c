import assert from "node:assert/strict";
import { test } from "node:test";
import { createTurns } from "#base/turns.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { type CacheScene, createCacheScene } from "#test/support/cache-scene.ts";
import { aRegistration, aReportOrder, aStatus } from "#test/support/store-fixtures.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createDrainReconciler } from "./drain-reconciler.ts";

const removal = { nodeId: "node-1", operationId: "remove-1", timeMs: 1, caller: "owner", trace: undefined };

async function createBench({ store, telemetry }: CacheScene) {
  const clock = createSystemClock();
  const nodes = createNodeRepository(store);
  const term = await takeOffice(store);
  const reconciler = createDrainReconciler({
    expiry: ({ durationMs }) => durationMs,
    placements: createPlacementRepository(store),
    nodes,
    clock,
    telemetry,
    maximumVmsPerNode: 10,
  });
  return {
    nodes,
    arrive: () => nodes.register({ registration: aRegistration(), instanceId: "a", leaseTtlMs: 60_000 }),
    async decide(view: StoreView) {
      const pass = { term, view: () => view, vmIds: undefined, nodesChanged: true, turns: createTurns(clock) };
      return (await reconciler.reconcile(pass)).changes;
    },
  };
}

test("a removed node takes its orphans with it", async () => {
  await using scene = createCacheScene();
  const { store } = scene;
  const { nodes, arrive, decide } = await createBench(scene);
  const { leaseId } = await arrive();
  const orphan = { description: undefined, diskBytes: 4096 };
  await createStatusRepository(store).report(aStatus({ epoch: 0, orphan }), aReportOrder());
  await store.revokeLease(leaseId);
  await nodes.changePolicy({ ...removal, change: "remove" });
  const cache = await scene.openCache();
  assert.equal([...cache.snapshot().orphans()].length, 1);
  assert.deepEqual(await decide(cache.snapshot()), { forgotten: 1 });
  const { entries } = await store.range(STORE_PREFIX);
  assert.deepEqual(
    entries.map(({ key }) => key).filter((key) => key.includes("node-1")),
    [],
  );
});

test("a removed node that has just returned is not reported as gone", async () => {
  await using scene = createCacheScene();
  const { store, telemetry } = scene;
  const { nodes, arrive, decide } = await createBench(scene);
  const { leaseId } = await arrive();
  await store.revokeLease(leaseId);
  await nodes.changePolicy({ ...removal, change: "remove" });
  const cache = await scene.openCache();
  const view = cache.snapshot();
  // From now on, the view is out of date.
  await cache.stop();

  const second = await arrive();
  assert.deepEqual(await decide(view), {});
  assert.deepEqual(telemetry.logs, []);
  await store.revokeLease(second.leaseId);
  assert.deepEqual(await decide(view), { forgotten: 1 });
});
