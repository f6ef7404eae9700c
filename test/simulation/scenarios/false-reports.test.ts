/**
 * A stolen agent reports about VMs and volumes that it does not have. The real loops act on what the store accepts.
 * Only the lies know how reports are stored.
 */
import assert from "node:assert/strict";
import { imagesOfNode } from "#control/access/node-rights.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { nameOf } from "#kinds/kind.ts";
import { dataOf, volumeKind } from "#kinds/volume.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aReportOrder, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { listOlderDisks } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const THIEF = "stolen";

/** Like each lie, it resolves with whether the store has accepted it. */
async function report(scene: Scene, status: Partial<VmStatus>): Promise<boolean> {
  const statuses = createStatusRepository(scene.cluster.store);
  return (await scene.settle(statuses.report(aStatus({ ...status, nodeId: THIEF }), aReportOrder()))) !== undefined;
}

function claimOrphan(scene: Scene, vmName: string): Promise<boolean> {
  const { id: vmId, imageDigest } = scene.cluster.view().findVm(vmName)?.intent ?? assert.fail();
  const description = { project: "default", vmName, spec: aSpec(), imageDigest };
  return report(scene, { vmId, epoch: 0, orphan: { description, diskBytes: 0 } });
}

function claimManyDisks(scene: Scene, vmId: string, as: "assigned" | "orphan"): Promise<boolean> {
  const setAsideDisks = Array.from({ length: 1000 }, (_, index) => ({ epoch: 10 + index, hasRun: true }));
  const asOrphan = { epoch: 0, orphan: { description: undefined, diskBytes: 0 } };
  return report(scene, { vmId, setAsideDisks, ...(as === "orphan" && asOrphan) });
}

function claimVolume(scene: Scene, name: string): Promise<boolean> {
  const volume = scene.cluster.view().object(volumeKind, "default", name) ?? assert.fail();
  const stored = {
    kind: "stored",
    volumeId: volume.metadata.id,
    version: Number(dataOf(volume).version) || 1,
  } as const;
  return scene.settle(createVolumeRepository(scene.cluster.store).change(nameOf(volumeKind, volume), THIEF, stored));
}

scenario("a node that calls a VM of another node its orphan gets neither its settings nor its image", async (scene) => {
  const { id, status } = await scene.createVm("web", {
    userData: "#cloud-config\npassword: marked\n",
    commandLine: "marked=1",
  });
  await claimOrphan(scene, "web");
  const assignment = scene.cluster.view().assignment(THIEF, id)?.value;
  assert.equal(assignment?.desiredState, "deleted");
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
