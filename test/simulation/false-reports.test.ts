/** A stolen agent reports about VMs and volumes that it does not have. The real loops act on what the store accepts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { imagesOfNode } from "#control/access/node-rights.ts";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { nameOf } from "#kinds/kind.ts";
import { dataOf, volumeKind } from "#kinds/volume.ts";
import { keptBytesOfVm } from "#model/quota.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aReportOrder, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import type { SimulatedCluster } from "./support/cluster.ts";
import { change, createVm, request, startCluster, vmOf } from "./support/copied-vms.ts";

const THIEF = "stolen";

const viewOf = (cluster: SimulatedCluster) => cluster.serving()?.cache.snapshot() ?? assert.fail("no node serves");

function report(cluster: SimulatedCluster, status: Partial<VmStatus>) {
  const statuses = createStatusRepository(cluster.store);
  return request(cluster, () => statuses.report(aStatus({ ...status, nodeId: THIEF }), aReportOrder()));
}

test("a node that calls a VM of another node its orphan gets neither its settings nor its image", async (t) => {
  const cluster = await startCluster(t);
  const secrets = { userData: "#cloud-config\npassword: marked\n", commandLine: "marked=1" };
  const { intent, status } = await createVm(cluster, "web", { disks: [], ...secrets });
  const description = { project: "default", vmName: "web", spec: aSpec(), imageDigest: intent.imageDigest };
  await report(cluster, { vmId: intent.id, epoch: 0, orphan: { description, diskBytes: 0 } });

  const assignment = viewOf(cluster).assignment(THIEF, intent.id)?.value;
  assert.equal(assignment?.desiredState, "deleted");
  assert.doesNotMatch(JSON.stringify(assignment), /marked/);
  assert.deepEqual([...imagesOfNode(viewOf(cluster), THIEF)], []);
  assert.deepEqual(vmOf(cluster, "web").status, status);
});

test("a node cannot report for a VM that it does not have, nor use up its quota with older disks", async (t) => {
  const cluster = await startCluster(t);
  const { id: vmId } = (await createVm(cluster, "db", {})).intent;
  const setAsideDisks = Array.from({ length: 1000 }, (_, index) => ({ epoch: 10 + index, hasRun: true }));
  assert.equal(await report(cluster, { vmId, setAsideDisks }), undefined);
  assert.deepEqual(olderDisksOf(vmOf(cluster, "db").placement), []);

  // A restored store may have forgotten such disks, so users see a few of them.
  await report(cluster, { vmId, epoch: 0, setAsideDisks, orphan: { description: undefined, diskBytes: 0 } });
  const listed = olderDisksOf(vmOf(cluster, "db").placement);
  assert.ok(listed.length > 0 && listed.length <= 16 && listed.every(({ isUnknown }) => isUnknown));
  assert.equal(keptBytesOfVm(vmOf(cluster, "db")), 0);
});

test("a node cannot become a holder of a volume by saying that it has stored it", async (t) => {
  const cluster = await startCluster(t, { hasVolumes: true });
  const spec = create(VolumeSpecSchema, { sizeBytes: 2n ** 20n });
  await request(cluster, ({ objects }) => objects.create(volumeKind, { name: "data", spec }));
  const { intent } = await createVm(cluster, "db", { disks: [], volumes: ["data"] });
  const volume = () => viewOf(cluster).object(volumeKind, "default", "data") ?? assert.fail();
  async function claim(version: number): Promise<void> {
    const before = dataOf(volume());
    const stored = { kind: "stored", volumeId: volume().metadata.id, version } as const;
    const volumes = createVolumeRepository(cluster.store);
    assert.equal(await request(cluster, () => volumes.change(nameOf(volumeKind, volume()), THIEF, stored)), false);
    assert.deepEqual(dataOf(volume()), before);
  }

  // It has had the VM earlier, and never reports that it has given it up.
  await assignVm(cluster.store, intent.id, THIEF);
  await claim(1);
  await change(cluster, "delete", "db");
  assert.equal(dataOf(volume()).files.length, 1);
  await claim(Number(dataOf(volume()).version));
});
