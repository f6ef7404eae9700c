/**
 * A stolen agent reports about VMs and volumes that it does not have. The real loops act on what the store accepts.
 * Only the lies know how reports are stored.
 */
import assert from "node:assert/strict";
import { newDiskSetId } from "#disks/rules/disk-set.ts";
import { imagesOfNode } from "#control/access/node-rights.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { NodeLossPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { nameOf } from "#kinds/kind.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { liveDisksOn } from "#model/vm/move-vm.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aReportOrder, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { listOlderDisks, restoreFromTrash } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const THIEF = "node-3";

/** Like each lie, it resolves with whether the store has accepted it. */
async function report(scene: Scene, status: Partial<VmStatus>): Promise<boolean> {
  // The thief speaks in place of its daemon.
  scene.machine(THIEF).killDaemon();
  const statuses = createStatusRepository(scene.cluster.store);
  return (await scene.settle(statuses.report(aStatus({ ...status, nodeId: THIEF }), aReportOrder()))) !== undefined;
}

function claimOrphan(scene: Scene, vmName: string): Promise<boolean> {
  const { id: vmId, imageDigest } = scene.cluster.view().findVm(vmName)?.intent ?? assert.fail();
  const description = { project: "default", vmName, spec: aSpec(), imageDigest };
  return report(scene, { vmId, epoch: 0, orphan: { description, diskBytes: 0 } });
}

function claimManyDisks(scene: Scene, vmId: string, as: "assigned" | "orphan"): Promise<boolean> {
  const diskSets = Array.from(
    { length: 1000 },
    (_, index) => ({ id: newDiskSetId(index), state: "active", hasRun: true }) as const,
  );
  const asOrphan = { epoch: 0, orphan: { description: undefined, diskBytes: 0 } };
  return report(scene, { vmId, diskSets, ...(as === "orphan" && asOrphan) });
}

function claimVolume(scene: Scene, name: string): Promise<boolean> {
  const volume = scene.cluster.view().object(volumeKind, "default", name) ?? assert.fail();
  const stored = {
    kind: "stored",
    volumeId: volume.metadata.id,
    diskSetId: dataOf(volume).diskSets[0]?.id ?? newDiskSetId(0),
  } as const;
  return scene.settle(
    createVolumeRepository(scene.cluster.store).change(nameOf(volumeKind, volume), stored, {
      nodeId: THIEF,
      timeMs: 0,
    }),
  );
}

scenario("a node that calls a VM of another node its orphan gets neither its settings nor its image", async (scene) => {
  const { id, status } = await scene.createVm("web", {
    userData: "#cloud-config\npassword: marked\n",
    commandLine: "marked=1",
    // Otherwise, each node that could take the VM over may read its image.
    onNodeLoss: NodeLossPolicy.HOLD,
  });
  await claimOrphan(scene, "web");
  const assignment = scene.cluster.view().assignment(THIEF, id)?.value;
  assert.equal(assignment?.role, "former");
  assert.doesNotMatch(JSON.stringify(assignment), /marked/);
  assert.deepEqual([...imagesOfNode(scene.cluster.view(), THIEF)], []);
  assert.deepEqual((await scene.vm("web")).status, status);
});

scenario(
  "a node cannot report for a VM that it does not have, nor use up its quota with older disks",
  async (scene) => {
    const { id } = await scene.createVm("db", WITH_DISK);
    const readUsage = async () =>
      (await scene.client(ProjectService).getProject({ name: "default" })).status ?? assert.fail();
    const usage = await readUsage();
    assert.equal(await claimManyDisks(scene, id, "assigned"), false);
    assert.deepEqual(await listOlderDisks(scene, "db"), []);

    // A restored store may have forgotten such disks, so users see a few of them.
    await claimManyDisks(scene, id, "orphan");
    const listed = await listOlderDisks(scene, "db");
    assert.ok(listed.length > 0 && listed.length <= 16 && listed.every(({ unknown }) => unknown));
    assert.deepEqual(await readUsage(), usage);
  },
);

scenario("a node cannot become a holder of a volume by saying that it has stored it", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const { id, nodeId } = await scene.createVm("db", { volumes: ["data"] });
  async function assertClaimFails(): Promise<void> {
    const before = await scene.volumes.getVolume({ name: "data" });
    assert.deepEqual(before.status?.nodeIds, [nodeId]);
    assert.equal(await claimVolume(scene, "data"), false);
    assert.deepEqual(await scene.volumes.getVolume({ name: "data" }), before);
  }
  // It has had the VM earlier, and never reports that it has given it up.
  await assignVm(scene.cluster.store, id, THIEF);
  await assertClaimFails();
  await scene.purge("db");
  await assertClaimFails();
});

scenario("a report that contradicts itself does not keep the leader writing", async (scene) => {
  const { id: vmId } = await scene.createVm("db", WITH_DISK);
  const diskSets = (["missing", "active"] as const).map((state) => ({ id: newDiskSetId(0), state, hasRun: true }));
  await report(scene, { vmId, diskSets, epoch: 0, orphan: { description: undefined, diskBytes: 0 } });
  const readRevision = () => scene.cluster.view().placements.get(vmId)?.modRevision;
  const revision = readRevision();
  await scene.pass(1000);
  assert.equal(readRevision(), revision);
});

scenario("an invented orphan does not keep a user from restoring an item with the same ID", async (scene) => {
  const { metadata } = await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const vmId = metadata?.id ?? assert.fail();
  await scene.createVm("db", { volumes: ["data"] });
  await scene.purge("db");
  await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
  const description = { project: "default", vmName: "data", spec: aSpec(), imageDigest: "" };
  await report(scene, { vmId, epoch: 0, orphan: { description, diskBytes: 0 } });
  await restoreFromTrash(scene, vmId);
  assert.equal((await scene.volumes.getVolume({ name: "data" })).status?.state, "detached");
});

scenario("the node of a VM cannot make its record grow without end", async (scene) => {
  for (const node of ["node-1", "node-2"]) await scene.nodes.cordonNode({ node });
  const { id: vmId } = await scene.createVm("db", WITH_DISK);
  const readPlacement = () => scene.cluster.view().placements.get(vmId)?.value ?? assert.fail();
  for (let lies = 0; lies < 20; lies++) {
    const { id } = liveDisksOn(readPlacement(), THIEF) ?? assert.fail();
    await report(scene, { vmId, epoch: 1, hasDisks: true, diskSets: [{ id, state: "idle", hasRun: true }] });
  }
  assert.equal(readPlacement().diskSets.length, 16);
});

scenario("a purge of invented disks of a deleted VM does not make its silent guest count as booted", async (scene) => {
  await scene.nodes.cordonNode({ node: THIEF });
  const { first } = await scene.createCopiedVm({ bootTimeout: { seconds: 30n } });
  const { id: vmId } = await scene.vm("db");
  const diskSets = [{ id: newDiskSetId(1), state: "idle", hasRun: true }] as const;
  await report(scene, { vmId, epoch: 0, orphan: { description: undefined, diskBytes: 0 }, diskSets });
  scene.quirks.silentGuests = true;
  first.powerOff();
  await scene.pass(30_000);
  await scene.change("delete", "db");
  first.start();
  await scene.settle(scene.client(TrashService).purgeFromTrash({ item: diskSets[0].id }));
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  await scene.until("a copy", async () => (await scene.vm("db")).diskCopy?.state === "complete");
  await scene.pass();
  assert.partialDeepStrictEqual(await listOlderDisks(scene, "db"), [{ nodeId: first.id }]);
});
