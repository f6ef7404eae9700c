/** Admission over a store in memory, without a leader or nodes. */
import type { VmStatus } from "#model/vm/vm.ts";
import { placementCodec } from "#store/records/codecs.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { assignVm } from "./assign-vm.ts";
import { createMemoryKeyValueStore } from "./memory-store/memory-key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import { placementKey } from "#store/kv/keys.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";
import { anImage, aReportOrder, aStatus } from "./store-fixtures.ts";
import { createNodeAdmission } from "#control/cluster/node-admission.ts";
import { createVmAdmission } from "#control/vm/vm-admission.ts";
import { aPlacement } from "./placement-fixtures.ts";

export async function createBench(t: { after(fn: () => Promise<void>): void }) {
  const clock = createSystemClock();
  const telemetry = createMemoryTelemetry();
  const store = createMemoryKeyValueStore({ clock });
  const cache = createWatchCache({
    store,
    clock,
    tasks: telemetry.tasks,
    random: Math.random,
    logger: telemetry.logger,
  });
  const nodes = createNodeRepository(store);
  const images = createImageRepository(store);
  let operations = 0;
  await images.create(anImage());
  await cache.start();
  t.after(async () => {
    await cache.stop();
    await store.close();
  });
  const statuses = createStatusRepository(store);

  /** As the leader would do it. */
  async function place(vmId: string): Promise<void> {
    const placement = aPlacement({ vmId });
    await store.transact({
      compare: [],
      success: [{ kind: "put", key: placementKey(vmId), value: placementCodec.encode(placement) }],
    });
  }

  const writing = { cache, clock, newOperationId: () => `fresh-${operations++}`, telemetry };
  return {
    store,
    images,
    telemetry,
    cache,
    nodes,
    admission: {
      ...createVmAdmission({ ...writing, vms: createTestVms(store), images }),
      ...createNodeAdmission({ ...writing, nodes }),
    },
    place,
    /** What a node would report. */
    async report(vmId: string, state: VmStatus["state"], reason = "guest_ready", snapshots: readonly string[] = []) {
      await place(vmId);
      await assignVm(store, vmId);
      const observedGeneration = cache.snapshot().vm(vmId)?.intent.generation ?? 0;
      const status = aStatus({ vmId, state, reason, observedGeneration, snapshots });
      const revision = await statuses.report(status, aReportOrder());
      await cache.waitForRevision(revision ?? 0n);
    },
  };
}
