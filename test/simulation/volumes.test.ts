/** Volumes with the real loops and agents. Hosts report two guests that can write to one, and a guest that gets old data. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { dataOf, statusOfVolume, volumeKind } from "#kinds/volume.ts";
import { revertVolume } from "#kinds/volume-changes.ts";
import { completeDiskCopy } from "#model/vm/disk-copy.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import { TRASH_MS } from "#model/vm/vm-intent.ts";
import type { SimulatedCluster } from "./support/cluster.ts";
import { change, createVm, memberOf, request, startCluster, vmOf } from "./support/copied-vms.ts";
import type { SimulatedNode } from "./support/simulated-node.ts";
import { volumeCopyMissing, volumeSize } from "#gen/telemetry/metrics.ts";

const MEBIBYTE = 2n ** 20n;
const FAILOVER_MS = 60_000;

async function startWithVolume(t: TestContext, copies: number): Promise<SimulatedCluster> {
  const cluster = await startCluster(t, { hasVolumes: true });
  const spec = create(VolumeSpecSchema, { sizeBytes: MEBIBYTE, copies });
  await request(
    cluster,
    ({ objects }) => objects.create(volumeKind, { name: "data", spec, operationId: "data" }),
    8000,
  );
  t.after(() => assert.deepEqual(cluster.violations, []));
  return cluster;
}

function volumeOf(cluster: SimulatedCluster) {
  const view = cluster.serving()?.cache.snapshot() ?? assert.fail("no node answers");
  const volume = view.object(volumeKind, "default", "data") ?? assert.fail("there is no volume");
  return { ...statusOfVolume(view, volume), id: volume.metadata.id, files: dataOf(volume).files };
}

const createUser = (cluster: SimulatedCluster, name: string, volumes = ["data"]) =>
  createVm(cluster, name, { disks: [], volumes });
const attach =
  (vm: string) =>
  ({ admission }: SimulatedNode) =>
    admission.updateVm({ vm, spec: { volumes: ["data"] }, removedLabels: [] });
const detach =
  (vm: string) =>
  ({ admission }: SimulatedNode) =>
    admission.updateVm({ vm, spec: {}, removedLabels: [], removedVolumes: ["data"] });

test("a volume outlives its VM, and the next VM is placed where the data is", async (t) => {
  const cluster = await startWithVolume(t, 1);
  await createUser(cluster, "filler", []);
  const { nodeId } = (await createUser(cluster, "first")).status;
  await assert.rejects(createUser(cluster, "rival"), /VM first uses volume data, and only one VM can/);
  await change(cluster, "delete", "first");
  await change(cluster, "delete", "filler");
  assert.partialDeepStrictEqual(volumeOf(cluster), { state: "detached", nodeIds: [nodeId] });
  assert.partialDeepStrictEqual((await createUser(cluster, "second")).status, { state: "running", nodeId });
  assert.partialDeepStrictEqual(volumeOf(cluster), { state: "attached", vm: "second" });
  assert.deepEqual(volumeOf(cluster).files, []);
});

test("a VM gets and gives up several volumes at once", async (t) => {
  const cluster = await startWithVolume(t, 2);
  const spec = create(VolumeSpecSchema, { sizeBytes: MEBIBYTE });
  await request(cluster, ({ objects }) => objects.create(volumeKind, { name: "logs", spec }), 1000);
  assert.equal((await createUser(cluster, "db", ["data", "logs"])).status.state, "running");
  await change(cluster, "delete", "db");
  assert.equal(cluster.serving()?.cache.snapshot().findVm("db"), undefined);
});

test("a volume goes to a guest that runs on another node, and both guests keep running", async (t) => {
  const cluster = await startWithVolume(t, 2);
  const [first, second] = [await createUser(cluster, "first"), await createUser(cluster, "second", [])];
  await request(cluster, detach("first"));
  assert.partialDeepStrictEqual(vmOf(cluster, "first").intent.spec, { diskCopies: 1, onNodeLoss: "restart" });
  await request(cluster, attach("second"));
  assert.partialDeepStrictEqual(volumeOf(cluster), { state: "attached", vm: "second", hasAllCopies: true });
  for (const { intent, status } of [first, second]) {
    assert.equal(vmOf(cluster, intent.name).status.startTimeMs, status.startTimeMs);
  }
});

test("a volume with two copies survives the loss of a node, attached, while its VM is deleted, and detached", async (t) => {
  const cluster = await startWithVolume(t, 2);
  async function lose(nodeId: string | undefined, meanwhile: () => Promise<void>): Promise<void> {
    assert.equal(volumeOf(cluster).hasAllCopies, true);
    memberOf(cluster, nodeId).crash();
    await meanwhile();
    await cluster.pass(FAILOVER_MS);
    assert.partialDeepStrictEqual(volumeOf(cluster), { hasAllCopies: true, message: "" });
    memberOf(cluster, nodeId).start();
    await cluster.pass(20_000);
  }
  await lose((await createUser(cluster, "db")).status.nodeId, async () => {});
  await lose(vmOf(cluster, "db").status.nodeId, () => change(cluster, "delete", "db"));
  await lose(volumeOf(cluster).nodeIds[0], async () => {});
  assert.equal(volumeOf(cluster).files.length, 2, "the node that has returned deletes the third copy");
  assert.equal((await createUser(cluster, "next")).status.state, "running");
});

test("a volume whose only node is lost waits for it, and is never replaced by an empty one", async (t) => {
  const cluster = await startWithVolume(t, 1);
  const holder = memberOf(cluster, (await createUser(cluster, "first")).status.nodeId);
  await change(cluster, "delete", "first");
  holder.crash();
  await cluster.pass(FAILOVER_MS);
  assert.partialDeepStrictEqual((await createUser(cluster, "second")).status, { reason: "waiting_for_volume" });
  assert.equal(volumeOf(cluster).state, "unavailable");
  assert.partialDeepStrictEqual(cluster.telemetry.series(volumeCopyMissing), [{ value: 1 }]);
  assert.partialDeepStrictEqual(cluster.telemetry.series(volumeSize), [{ value: 2 ** 20 }]);
  holder.start();
  await cluster.pass(30_000);
  assert.equal(vmOf(cluster, "second").status.state, "running");
  const waits = cluster.telemetry
    .spansNamed("vm.wait")
    .filter(({ attributes }) => attributes["blixard.vm.name"] === "second");
  assert.ok(waits.some(({ attributes }) => attributes["blixard.vm.wait_reason"] === "volume"));
});

test("a drain moves a detached volume, and a node with the only copy of one is not removed without force", async (t) => {
  const cluster = await startWithVolume(t, 1);
  const { nodeId: node = "" } = (await createUser(cluster, "first")).status;
  await change(cluster, "delete", "first");
  await request(cluster, ({ admission }) => admission.drainNode({ node }));
  const [file, ...others] = volumeOf(cluster).files;
  assert.ok(file?.state === "complete" && file.nodeId !== node && others.length === 0);
  memberOf(cluster, file.nodeId).crash();
  await cluster.pass(FAILOVER_MS);
  const removal = request(cluster, ({ admission }) => admission.removeNode({ node: file.nodeId, force: false }), 1000);
  await assert.rejects(removal, /has the only copy of volume data/);
});

test("a volume that was removed with its node is lost, and no VM gets it", async (t) => {
  const cluster = await startWithVolume(t, 1);
  const holder = memberOf(cluster, (await createUser(cluster, "first")).status.nodeId);
  holder.crash();
  await cluster.pass(FAILOVER_MS);
  await request(cluster, ({ admission }) => admission.removeNode({ node: holder.id, force: true }));
  await change(cluster, "delete", "first");
  assert.equal(cluster.serving()?.cache.snapshot().findVm("first"), undefined);
  await assert.rejects(createUser(cluster, "second"), /volume data is lost/);
});

test("a guest that is not fenced never gets a second copy, from which it could start twice", async (t) => {
  const cluster = await startWithVolume(t, 2);
  await createVm(cluster, "db", { disks: [{ name: "own", sizeBytes: 1 << 20, kind: "persistent" }] });
  await assert.rejects(request(cluster, attach("db")), /must be stopped to get a volume with two/);
  await change(cluster, "stop", "db");
  await request(cluster, attach("db"));
  await change(cluster, "start", "db");
  assert.ok(completeDiskCopy(vmOf(cluster, "db").placement));
});

test("a deleted VM and a deleted volume come back with their data for a day, and then their nodes delete it", async (t) => {
  const cluster = await startWithVolume(t, 1);
  const own = [{ name: "own", sizeBytes: 1 << 20, kind: "persistent" }];
  const { intent, status } = await createVm(cluster, "db", { disks: own, volumes: ["data"] });
  const { host } = memberOf(cluster, status.nodeId);
  const [disks] = host.disksOf(intent.id);
  const deleteBoth = async (vm: string): Promise<void> => {
    await request(cluster, ({ admission }) => admission.changeVm("delete", { vm }));
    await request(cluster, ({ objects }) => objects.delete(volumeKind, { name: "data" }), 1000);
  };
  await deleteBoth("db");
  await request(cluster, ({ admission }) => admission.createVm({ name: "db", spec: { image: "demo" } }), 1000);
  await assert.rejects(
    request(cluster, ({ trash }) => trash.restore({ item: "db" }), 1000),
    /already exists/,
  );
  const restored = await request(cluster, ({ trash }) => trash.restore({ item: "db", newName: "old" }), 1000);
  assert.deepEqual(restored.missingVolumes, ["data"]);
  await request(cluster, ({ trash }) => trash.restore({ item: "data" }), 1000);
  await request(cluster, attach("old"), 1000);
  await change(cluster, "start", "old");
  assert.equal(vmOf(cluster, "old").status.state, "running");
  assert.equal(host.disksOf(intent.id)[0], disks);

  await request(cluster, ({ admission }) => admission.changeVm("delete", { vm: "old" }));
  await request(cluster, ({ trash }) => trash.restore({ item: "old" }), 1000);
  await change(cluster, "start", "old");
  assert.equal(vmOf(cluster, "old").status.state, "running");
  assert.partialDeepStrictEqual(volumeOf(cluster), { state: "attached", vm: "old" }, "it has its volume again");

  await deleteBoth("old");
  assert.equal(cluster.serving()?.trash.list("default").length, 2);
  for (const member of cluster.members) member.stepClock(TRASH_MS);
  await cluster.pass(30_000);
  assert.deepEqual(host.disksOf(intent.id), []);
  assert.deepEqual(cluster.serving()?.cache.snapshot().objects(volumeKind).toArray(), []);
});

/** The guest has had the volume for a moment. Its disks have no complete copy. */
async function untilUnprotected(
  cluster: SimulatedCluster,
  work: (node: SimulatedNode) => Promise<unknown>,
): Promise<void> {
  const before = cluster.writes.get(volumeOf(cluster).id);
  await request(cluster, work, 100);
  while (cluster.writes.get(volumeOf(cluster).id) === before) await cluster.pass(100);
  assert.equal(volumeOf(cluster).hasAllCopies, false);
}

async function destroy(cluster: SimulatedCluster, node = ""): Promise<void> {
  memberOf(cluster, node).crash();
  await cluster.pass(FAILOVER_MS);
  await request(cluster, ({ admission }) => admission.removeNode({ node, force: true }), 5000);
}

function restoreOlderDisks(cluster: SimulatedCluster, vm: string): Promise<unknown> {
  const { nodeId: node, epoch } =
    olderDisksOf(vmOf(cluster, vm).placement).at(-1) ?? assert.fail("there are older disks");
  return request(cluster, ({ olderDisks }) => olderDisks.restore({ vm, node, epoch }));
}

function revert(cluster: SimulatedCluster): Promise<unknown> {
  const { earlierVersion } = volumeOf(cluster);
  return request(cluster, ({ objects }) =>
    objects.act(volumeKind, {
      name: "data",
      action: "revert",
      plan: (view, volume) => revertVolume(view, volume, earlierVersion),
    }),
  );
}

test("a VM does not go back to older disks that lack one of its volumes", async (t) => {
  const cluster = await startWithVolume(t, 2);
  const disks = [{ name: "own", sizeBytes: 1 << 20, kind: "persistent" }];
  const { intent } = await createVm(cluster, "db", { disks, diskCopies: 2 });
  await untilUnprotected(cluster, attach("db"));
  await request(cluster, ({ admission }) => admission.changeVm("stop", { vm: "db", force: true }));
  await assert.rejects(restoreOlderDisks(cluster, "db"), {
    message: /from before volume data was attached/,
    hint: /blixard volume detach data/,
  });
  await request(cluster, detach("db"));
  await restoreOlderDisks(cluster, "db");
  await change(cluster, "delete", intent.name);
  assert.equal((await createUser(cluster, "next")).status.state, "running");
});

test("if a node is destroyed just after an attach, the volume can go back to the data that it had before", async (t) => {
  const cluster = await startWithVolume(t, 2);
  await createUser(cluster, "first");
  await change(cluster, "delete", "first");
  const { id } = volumeOf(cluster);
  const detached = cluster.writes.get(id) ?? 0;
  await assert.rejects(revert(cluster), /is detached, and its present data would be lost/);
  await createUser(cluster, "db", []);
  await untilUnprotected(cluster, attach("db"));
  await destroy(cluster, vmOf(cluster, "db").status.nodeId);
  assert.match(volumeOf(cluster).message, /node-\d has it as of .*volume detach data.*volume revert data/);
  await assert.rejects(revert(cluster), /is among the disks of VM db/);
  await change(cluster, "delete", "db");
  await revert(cluster);
  cluster.ledger.accepted.set(id, detached);
  assert.equal((await createUser(cluster, "next")).status.state, "running");
  assert.equal(volumeOf(cluster).hasAllCopies, true);
});

test("if only the older disks of its VM have a volume, neither a detach nor the VM's deletion gives them up", async (t) => {
  const cluster = await startWithVolume(t, 2);
  const { intent, status } = await createUser(cluster, "db");
  const { id } = volumeOf(cluster);
  const copied = cluster.writes.get(id) ?? 0;
  await untilUnprotected(cluster, ({ admission }) => admission.changeVm("restart", { vm: "db", force: true }));
  await destroy(cluster, status.nodeId);
  await assert.rejects(change(cluster, "delete", "db"), /the last data of volume data is in its older disks/);
  await request(cluster, detach("db"));
  assert.match(volumeOf(cluster).message, /Older disks on node-\d have it as of .*vm older-disks restore db/);
  await change(cluster, "stop", "db");
  await restoreOlderDisks(cluster, "db");
  await change(cluster, "delete", intent.name);
  cluster.ledger.accepted.set(id, copied);
  assert.equal((await createUser(cluster, "next")).status.state, "running");
});

/** The VM has moved to its copy and is being deleted. The node that it has left is down, and the third one is cordoned. */
async function deleteWithoutSecondNode(t: TestContext) {
  const cluster = await startWithVolume(t, 2);
  await createUser(cluster, "db");
  const { nodeIds } = volumeOf(cluster);
  const [down = "", last = ""] = nodeIds;
  const third = cluster.members.find(({ id }) => !nodeIds.includes(id))?.id ?? "";
  await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: third, cordoned: true }));
  const copied = cluster.writes.get(volumeOf(cluster).id) ?? 0;
  memberOf(cluster, down).crash();
  await cluster.pass(FAILOVER_MS);
  await change(cluster, "delete", "db");
  assert.partialDeepStrictEqual(volumeOf(cluster), { state: "detaching", nodeIds: [last] });
  return { cluster, down, last, copied };
}

test("while no node can take the second copy of a volume, its VM keeps the earlier one", async (t) => {
  const { cluster, down, last, copied } = await deleteWithoutSecondNode(t);
  await destroy(cluster, last);
  memberOf(cluster, down).start();
  await cluster.pass(FAILOVER_MS);
  assert.match(volumeOf(cluster).message, /vm older-disks restore db/);
  await restoreOlderDisks(cluster, "db");
  cluster.ledger.accepted.set(volumeOf(cluster).id, copied);
  assert.equal((await createUser(cluster, "next")).status.state, "running");
});

test("a user who accepts one copy of a volume does not have to wait for a second node", async (t) => {
  const { cluster } = await deleteWithoutSecondNode(t);
  assert.match(volumeOf(cluster).message, /VM db keeps it .*blixard volume update data --copies 1/);
  const spec = create(VolumeSpecSchema, { copies: 1 });
  await request(cluster, ({ objects }) => objects.update(volumeKind, { name: "data", spec }));
  assert.equal(volumeOf(cluster).state, "detached");
  assert.equal((await createUser(cluster, "next")).status.state, "running");
});

test("the last node with a volume is not removed without force, also if the other one was removed before", async (t) => {
  const cluster = await startWithVolume(t, 2);
  await createUser(cluster, "first");
  await change(cluster, "delete", "first");
  const [first = "", last = ""] = volumeOf(cluster).nodeIds;
  for (const node of [first, last]) memberOf(cluster, node).crash();
  await cluster.pass(FAILOVER_MS);
  const remove = (node: string) =>
    request(cluster, ({ admission }) => admission.removeNode({ node, force: false }), 1000);
  await remove(first);
  await assert.rejects(remove(last), /has the only copy of volume data/);
});

test("a detached volume gets its second copy again after one of its nodes was removed", async (t) => {
  for (const index of [0, 1]) {
    const cluster = await startWithVolume(t, 2);
    await createUser(cluster, "db");
    await change(cluster, "delete", "db");
    const { nodeIds } = volumeOf(cluster);
    const lost = memberOf(cluster, nodeIds[index]);
    const spare = cluster.members.find(({ id }) => !nodeIds.includes(id)) ?? assert.fail("no node is left");
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: spare.id, cordoned: true }), 1000);
    lost.crash();
    await cluster.pass(FAILOVER_MS);
    await request(cluster, ({ admission }) => admission.removeNode({ node: lost.id, force: true }));
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node: spare.id, cordoned: false }));
    assert.partialDeepStrictEqual(volumeOf(cluster), { hasAllCopies: true, message: "" });
  }
});
