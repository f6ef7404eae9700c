/** What `diff` and `apply` say and do about the disks of a VM that has a guest. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { doneReportOf, firstVolumesOf } from "#disks/rules/vm-volumes.ts";
import { placementKey } from "#store/kv/keys.ts";
import { placementCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { type ApplyScene, createApplyScene, vmTable } from "#test/support/apply-scene.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { aRegistration, aReportOrder, aStatus } from "#test/support/store-fixtures.ts";

const DATA = 'disks = [{ name = "data", size = "1GiB", persistent = true }]';

async function start(context: TestContext): Promise<ApplyScene> {
  const scene = await createApplyScene(context);
  await scene.apply(vmTable("web"));
  await runWeb(scene);
  return scene;
}

/** Does the work of the leader and of a node: the VM web runs, and has the disks of its spec. */
async function runWeb({ api: { store, cache, nodes } }: ApplyScene): Promise<void> {
  const { id: vmId, spec, generation } = cache.snapshot().findVm("web")?.intent ?? assert.fail("the VM exists");
  await nodes.register({ registration: aRegistration(), instanceId: "daemon-1", leaseTtlMs: 600_000 });
  const volumes = firstVolumesOf(spec);
  const placement = putRecord(placementKey(vmId), placementCodec, aPlacement({ vmId, volumes }));
  await store.transact({ compare: [], success: [placement] });
  await assignVm(store, vmId);
  const status = aStatus({ vmId, observedGeneration: generation, volumes: volumes.map(doneReportOf) });
  await cache.waitForRevision((await createStatusRepository(store).report(status, aReportOrder())) ?? 0n);
}

test("diff says that a paused or suspended VM gets its disks and volumes later", async (t) => {
  const scene = await start(t);
  const withDisk = vmTable("web", DATA);
  const withVolume = `${vmTable("web", 'volumes = ["logs"]')}[[volume]]\nname = "logs"\nsize = "1GiB"`;
  assert.match((await scene.diff(withDisk)).output, /disks: .*\(at once\)\n +on_node_loss: .*\(at once\)/);
  assert.match((await scene.diff(withVolume)).output, /volumes: .*\(at once\)/);
  await scene.succeed("vm", "pause", "web");
  assert.match((await scene.diff(withDisk)).output, /disks: .*\(at the next start\)/);
  assert.match((await scene.diff(withVolume)).output, /volumes: .*\(when the VM is resumed\)/);
  await scene.succeed("vm", "suspend", "web");
  assert.match((await scene.diff(withDisk)).output, /disks: .*\(at the next start\)/);
  assert.match((await scene.diff(withVolume)).errors, /VM web is suspended, so its volumes cannot change/);
  assert.match((await scene.apply(withDisk)).output, /pending until the next start of web/);
});

test("diff compares with what runs, so it shows the changes that are pending", async (t) => {
  const scene = await start(t);
  await scene.apply(vmTable("web", "vcpus = 2"));
  const { exitCode, output } = await scene.diff(vmTable("web", "vcpus = 2"));
  assert.equal(exitCode, 1);
  assert.match(output, /^~ vm web has pending changes\n +vcpus: 1 → 2 \(at the next start\)/);
});
