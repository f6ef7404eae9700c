import assert from "node:assert/strict";
import { test } from "node:test";
import { vmDiskCopyMissing } from "#gen/telemetry/metrics.ts";
import { createTurns } from "#base/turns.ts";
import { vmKey } from "#store/kv/keys.ts";
import { vmIntentCodec } from "#store/records/codecs.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createCacheScene, intentOf } from "#test/support/cache-scene.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createDiskCopyReconciler } from "./disk-copy-reconciler.ts";

test("a VM without its second copy is no longer reported when it is deleted", async () => {
  await using scene = createCacheScene();
  const { store, telemetry } = scene;
  const clock = createSystemClock();
  const term = await takeOffice(store);
  const intent = intentOf("vm-1", 1);
  await scene.put(vmKey("vm-1"), vmIntentCodec.encode({ ...intent, spec: { ...intent.spec, diskCopies: 2 } }));
  const cache = await scene.openCache();
  const reconciler = createDiskCopyReconciler(
    { placements: createPlacementRepository(store), clock, telemetry, maximumVmsPerNode: 10 },
    ({ durationMs }) => durationMs,
  );
  const view = () => cache.snapshot();
  const reported = async (): Promise<unknown[]> => {
    await reconciler.reconcile({ term, view, vmIds: undefined, nodesChanged: true, turns: createTurns(clock) });
    return telemetry.series(vmDiskCopyMissing).map(({ attributes }) => attributes["blixard.vm.id"]);
  };

  assert.deepEqual(await reported(), ["vm-1"]);
  await cache.waitForRevision(await scene.remove(vmKey("vm-1")));
  assert.deepEqual(await reported(), []);
});
