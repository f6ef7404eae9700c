/** Volumes with the real loops and agents. Hosts report two guests that can write to one, and a guest that gets old data. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { dataOf, statusOfVolume, volumeKind } from "#kinds/volume.ts";
import { completeDiskCopy } from "#model/vm/disk-copy.ts";
import { TRASH_MS } from "#model/vm/vm-intent.ts";
import type { SimulatedCluster } from "./support/cluster.ts";
import { change, createVm, memberOf, request, startCluster, vmOf } from "./support/copied-vms.ts";
import type { SimulatedNode } from "./support/simulated-node.ts";
import { volumeCopyMissing, volumeSize } from "#gen/telemetry/metrics.ts";

const MEBIBYTE = 2n ** 20n;
const FAILOVER_MS = 60_000;

async function startWithVolume(t: TestContext, copies: number, seed = 1): Promise<SimulatedCluster> {
  const cluster = await startCluster(t, { seed, hasVolumes: true });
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
  await request(cluster, ({ trash }) => trash.restore({ item: "db", newName: "old" }), 1000);
  await request(cluster, ({ trash }) => trash.restore({ item: "data" }), 1000);
  await request(cluster, attach("old"), 1000);
  await change(cluster, "start", "old");
  assert.equal(vmOf(cluster, "old").status.state, "running");
  assert.equal(host.disksOf(intent.id)[0], disks);

  await deleteBoth("old");
  assert.equal(cluster.serving()?.trash.list("default").length, 2);
  for (const member of cluster.members) member.stepClock(TRASH_MS);
  await cluster.pass(30_000);
  assert.deepEqual(host.disksOf(intent.id), []);
  assert.deepEqual(cluster.serving()?.cache.snapshot().objects(volumeKind).toArray(), []);
});

for (const seed of [2, 3]) {
  test(`through faults, a volume never has two writers and never loses data (seed ${seed})`, async (t) => {
    const cluster = await startWithVolume(t, seed === 2 ? 2 : 1, seed);
    const { random, members } = cluster;
    const names = ["left", "right"];
    const requests: readonly ((vm: string) => (node: SimulatedNode) => Promise<unknown>)[] = [
      ...[attach, attach, attach, detach, detach],
      ...(["stop", "start", "start", "restart", "delete"] as const).map(
        (kind) => (vm: string) => (node: SimulatedNode) => node.admission.changeVm(kind, { vm }),
      ),
      (name) => (node) => node.admission.createVm({ name, spec: { image: "demo", restartPolicy: "always" } }),
      (vm) => (node) => node.migrations.migrate({ vm, node: "" }),
    ];
    for (const name of names) await createUser(cluster, name, []);
    for (let step = 0; step < 80; step++) {
      // Most requests are refused in some states, and a daemon may die before it answers.
      const node = cluster.serving();
      void (node && random.pick(requests)(random.pick(names))(node))?.catch((error: unknown) => {
        assert.ok(error instanceof BlixardError, String(error));
      });
      await cluster.pass(random.pick([100, 100, 500, 2000, 6000]));
      const member = random.pick(members);
      if (random.chance(0.15)) random.pick([member.kill, member.crash, () => member.cutOff(25_000)])();
      if (random.chance(0.4)) member.start();
    }
    for (const member of members) member.start();
    await cluster.pass(FAILOVER_MS);
    const { vm, id } = volumeOf(cluster);
    if (vm !== "") await change(cluster, "delete", vm);
    assert.equal((await createUser(cluster, "last")).status.state, "running");
    assert.ok((cluster.writes.get(id) ?? 0) > 2, "several guests have had the volume");
  });
}
