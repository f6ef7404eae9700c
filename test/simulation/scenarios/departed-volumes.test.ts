/** A volume that has left a VM, or has never arrived, has no effect on that VM any more. */
import assert from "node:assert/strict";
import { MEBIBYTE } from "../workload/operation.ts";
import { addTarget } from "./backup-steps.ts";
import { deleteOlderDisks, listItems, listOlderDisks, restoreOlderDisks, revertVolume } from "./recovery.ts";
import { contentsOn, type Scene, scenario } from "./scene.ts";

const FAILOVER_MS = 90_000;

const createVolume = (scene: Scene) =>
  scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
const detach = (scene: Scene) => scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));

/** The VM fails over, gives its volume up there, and goes back to the disks that still have the volume's file. */
async function goBackWithoutVolume(scene: Scene, verb: "stop" | "suspend"): Promise<void> {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change(verb, "db");
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  // A suspended VM waits for its node, which has its memory, until its user asks for something else.
  await scene.change("stop", "db");
  await scene.expectVm("db", { nodeId: second.id });
  await detach(scene);
  first.start();
  await scene.pass(FAILOVER_MS);
  await restoreOlderDisks(scene, "db");
  await scene.expectVm("db", { nodeId: first.id });
}

scenario("a VM does not go back while its node makes the file of a detached volume", { nodes: 2 }, async (scene) => {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  const { id } = await scene.vm("db");
  second.powerOff();
  await scene.pass(FAILOVER_MS);
  await scene.change("stop", "db");
  second.start();
  await scene.pass();
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
  const volumes = () => scene.cluster.view().vm(id)?.placement?.volumes ?? [];
  await scene.until("its release", () => volumes().some(({ volume }) => volume.state === "released"), { stepMs: 1 });
  await assert.rejects(restoreOlderDisks(scene, "db"), /volume data is being detached/);
  await scene.expectVm("db", { nodeId: first.id });
});

scenario("a node that finishes a detach after its VM has failed over keeps no file of the volume", async (scene) => {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  const slowDisk = Promise.withResolvers<void>();
  scene.quirks.beforeRelease = slowDisk.promise;
  await detach(scene);
  delete scene.quirks.beforeRelease;
  first.pauseDaemon(FAILOVER_MS);
  const heal = scene.cluster.network.cut(
    [first.id],
    scene.machines.map(({ id }) => id),
  );
  await scene.pass(FAILOVER_MS);
  heal();
  // The API might answer from the cache of the node that is just waking up.
  assert.equal(scene.cluster.view().findVm("db", "default")?.placement?.nodeId, second.id);

  // The node first learns that the volume has its files elsewhere, and then makes its own.
  await scene.pass();
  slowDisk.resolve();
  await scene.pass(FAILOVER_MS);
  assert.deepEqual(scene.holders(), [second.id, scene.otherThan(first, second).id].toSorted());
});

scenario(
  "a node that gets an assignment late makes no file of a volume that was detached meanwhile",
  { nodes: 4, servers: 1 },
  async (scene) => {
    const server = scene.machine("node-1");
    await scene.nodes.cordonNode({ node: server.id });
    await createVolume(scene);
    const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
    const plane = second.daemon?.link.controlPlane ?? assert.fail();
    const watch = plane.watchAssignments.bind(plane);
    let stall = Promise.resolve();
    plane.watchAssignments = async function* (signal) {
      for await (const event of watch(signal)) {
        await stall;
        yield event;
      }
    };
    await server.stopDaemon().then(() => server.start());
    await scene.pass();
    scene.quirks.beforeRelease = Promise.withResolvers<void>().promise;
    await detach(scene);
    delete scene.quirks.beforeRelease;

    // The node wakes up, hears that the volume has its files elsewhere, and gets the assignment before it registers again.
    stall = scene.pass(3 * FAILOVER_MS + 300);
    first.powerOff();
    await scene.pass(FAILOVER_MS);
    second.pauseDaemon(2 * FAILOVER_MS);
    first.start();
    await scene.pass(FAILOVER_MS);
    await scene.nodes.removeNode({ node: second.id, force: true });
    await restoreOlderDisks(scene, "db");
    await scene.pass(2 * FAILOVER_MS);
    assert.deepEqual(
      (await listItems(scene, "found")).filter(({ kind }) => kind === "volume"),
      [],
    );
    assert.equal((await scene.volumes.getVolume({ name: "data" })).status?.state, "detached");
  },
);

scenario("a new disk is empty although the VM went back to disks that had a volume with its name", async (scene) => {
  await goBackWithoutVolume(scene, "stop");
  const disks = [{ name: "data", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } } as const];
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { disks } }));
  await scene.change("start", "db");
  assert.equal(scene.foundOn("data"), 0);
});

scenario("a VM boots from suspended older disks if their volume has left it meanwhile", async (scene) => {
  await goBackWithoutVolume(scene, "suspend");
  const { boots } = scene;
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running" });
  assert.equal(scene.boots, boots + 1);
});

for (const how of ["corrupt", "destroy"] as const) {
  const volume = how === "corrupt" ? "damaged" : "missing";
  scenario(`a stopped VM can be backed up after a ${volume} volume has left it`, async (scene) => {
    const backups = await addTarget(scene);
    await createVolume(scene);
    const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
    await scene.change("stop", "db");
    first.destroy();
    for (const disk of second.host.storedDisks()) if (disk.path.endsWith("/data")) disk[how]();
    scene.data.acceptDamage();
    await scene.pass(FAILOVER_MS);
    await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
    await restoreOlderDisks(scene, "db");
    await detach(scene);
    await backups.make("db");
  });
}

scenario("a stopped VM can be backed up after it has failed over and given a volume up", async (scene) => {
  const backups = await addTarget(scene);
  await createVolume(scene);
  const { first } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change("stop", "db");
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  await detach(scene);
  await backups.make("db");
});

scenario("an attach that is called off while the copy gets the volume leaves no file", async (scene) => {
  await createVolume(scene);
  await scene.createVm("writer", { volumes: ["data"] });
  await scene.purge("writer");
  await scene.createCopiedVm();
  const arriving = () =>
    scene.machines.flatMap(({ host }) => host.storedDisks()).filter(({ path }) => path.includes("/data."));
  await scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } });
  await scene.until("the transfer", () => arriving().length > 0, { stepMs: 10 });
  await detach(scene);
  assert.deepEqual(
    arriving().map(({ path }) => path),
    [],
  );
});

scenario("a volume that leaves goes to another node if it cannot reach the node of the VM's copy", async (scene) => {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
  await scene.pass(1000);
  scene.cluster.network.cut([first.id], [second.id]);
  await scene.pass(FAILOVER_MS);
  const { status } = await scene.volumes.getVolume({ name: "data" });
  assert.partialDeepStrictEqual(status, { state: "detached", hasAllCopies: true });
});

scenario("a VM gets a new copy if a node is lost while it gets the volume that has left the VM", async (scene) => {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
  await scene.pass(1000);
  second.powerOff();
  await scene.pass(FAILOVER_MS);
  await scene.expectVm("db", { diskCopy: { state: "complete", nodeId: scene.otherThan(first, second).id } });
});

scenario(
  "a volume keeps the file that a lost node could not report, until it has its copies",
  { nodes: 2 },
  async (scene) => {
    await createVolume(scene);
    const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
    const files = () => first.host.storedDisks().filter(({ path }) => path.startsWith("volumes/"));
    await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
    await scene.until("its file", () => files().length > 0, { stepMs: 1 });
    const reconnect = scene.cluster.network.cut([first.id], ["store", second.id]);
    await scene.pass(FAILOVER_MS);
    second.destroy();
    scene.data.acceptDamage();
    reconnect();
    await scene.pass(FAILOVER_MS);
    assert.equal(files().length, 1);
  },
);

scenario(
  "the files of a volume are equal if its VM went back during the detach, and its removed node returns",
  { nodes: 2 },
  async (scene) => {
    await createVolume(scene);
    const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
    const files = () =>
      scene.machines.flatMap(({ host }) => host.storedDisks()).filter(({ path }) => path.startsWith("volumes/"));
    second.powerOff();
    await scene.pass(FAILOVER_MS);
    await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
    await scene.until("its file", () => files().length > 0, { stepMs: 1 });
    await scene.pass();
    first.powerOff();
    await scene.pass();
    second.start();
    await scene.pass(FAILOVER_MS);
    await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
    await restoreOlderDisks(scene, "db");
    const restored = second.host.storedDisks().find(({ path }) => path.startsWith("volumes/"))?.content;
    first.start();
    await scene.pass(FAILOVER_MS);
    assert.deepEqual(
      files().map(({ content }) => content),
      [restored, restored],
    );
  },
);

scenario("a volume keeps its last file if its VM goes back before that is reported", { nodes: 2 }, async (scene) => {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  const files = () => first.host.storedDisks().filter(({ path }) => path.startsWith("volumes/"));
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] });
  const { content } = await scene.until("its file", () => files()[0], { stepMs: 1 });
  const reconnect = scene.cluster.network.cut([first.id], ["store", second.id]);
  await scene.pass(FAILOVER_MS);
  second.destroy();
  scene.data.acceptDamage();
  await scene.pass(FAILOVER_MS);
  const { store } = scene.cluster;
  const transact = store.transact.bind(store);
  store.transact = async (transaction) => {
    const isReport = transaction.success.some(
      (one) => one.kind === "put" && one.key.endsWith("/data") && transaction.compare.length === 1,
    );
    if (isReport) await scene.pass(10_000);
    return transact(transaction);
  };
  reconnect();
  await scene.until("its node", () => scene.cluster.view().node(first.id)?.alive);
  await scene.nodes.removeNode({ node: second.id, force: true });
  await restoreOlderDisks(scene, "db");
  await scene.pass(FAILOVER_MS);
  assert.equal(files()[0]?.content, content);
  await revertVolume(scene, "data");
  assert.equal((await scene.volumes.getVolume({ name: "data" })).status?.state, "detached");
});

scenario(
  "older disks keep a volume while its only file is on a lost node, even if one copy is enough",
  { nodes: 2 },
  async (scene) => {
    await createVolume(scene);
    const { first, second } = await scene.createCopiedVm({ disks: [], diskCopies: 1, volumes: ["data"] });
    first.powerOff();
    await scene.pass(FAILOVER_MS);
    await detach(scene);
    second.destroy();
    scene.data.acceptDamage();
    await scene.pass(FAILOVER_MS);
    first.start();
    await scene.pass(FAILOVER_MS);
    const [written] = contentsOn(first);
    await scene.settle(scene.volumes.updateVolume({ name: "data", spec: { copies: 1 } }));
    await scene.settle(scene.nodes.removeNode({ node: second.id, force: true }));
    await restoreOlderDisks(scene, "db");
    await scene.createVm("next", { volumes: ["data"] });
    assert.equal(scene.foundOn("data"), written);
  },
);

/** The volume's file vanishes on the VM's node just before a detach. Only the copy on `second` has it, which ends. */
async function runWithoutVolume(scene: Scene) {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  const fileOn = ({ host }: typeof first) => host.storedDisks().find(({ path }) => path.endsWith("/data"));
  const slowDisk = Promise.withResolvers<void>();
  scene.quirks.beforeRelease = slowDisk.promise;
  await detach(scene);
  const written = fileOn(second)?.content ?? assert.fail("the copy lacks the volume");
  fileOn(first)?.destroy();
  scene.data.acceptDamage();
  slowDisk.resolve();
  await scene.pass(FAILOVER_MS);
  return { first, second, written };
}

for (const nodes of [2, 3]) {
  scenario(`a VM on ${nodes} nodes gets a copy while only its older disks have a volume`, { nodes }, async (scene) => {
    const { second, written } = await runWithoutVolume(scene);
    await scene.expectVm("db", { diskCopy: { state: "complete" } });
    const { status } = await scene.volumes.getVolume({ name: "data" });
    assert.match(`${status?.state}: ${status?.message}`, new RegExp(`^lost: .*${second.id} has it as of`));

    await scene.change("stop", "db");
    await restoreOlderDisks(scene, "db");
    await scene.createVm("next", { volumes: ["data"] });
    assert.equal(scene.foundOn("data"), written);
  });
}

scenario("older disks keep the last data of a volume through a failover, until a user purges them", async (scene) => {
  const { first, second } = await runWithoutVolume(scene);
  await scene.expectVm("db", { diskCopy: { state: "complete", nodeId: second.id } });
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  await scene.expectVm("db", { state: "running", nodeId: second.id });
  first.start();
  await scene.pass(FAILOVER_MS);
  await scene.expectVm("db", { diskCopy: { state: "complete" } });
  assert.deepEqual(
    (await listOlderDisks(scene, "db")).map(({ nodeId }) => nodeId),
    [second.id],
  );

  await deleteOlderDisks(scene, "db");
  await scene.expectVm("db", { volumesSettled: true, diskCopy: { state: "complete" } });
  assert.partialDeepStrictEqual((await scene.volumes.getVolume({ name: "data" })).status, { state: "lost", vm: "" });
});

scenario("a VM starts without a damaged volume that it gives up, whose data its older disks keep", async (scene) => {
  await createVolume(scene);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change("stop", "db");
  const written = first.host.storedDisks().find(({ path }) => path.endsWith("/data"))?.content;
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  for (const disk of second.host.storedDisks()) if (disk.path.endsWith("/data")) disk.corrupt();
  scene.data.acceptDamage();
  await detach(scene);
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", diskCopy: { state: "complete" } });
  first.start();
  await scene.pass(FAILOVER_MS);
  await scene.change("stop", "db");
  await restoreOlderDisks(scene, "db");
  await scene.createVm("next", { volumes: ["data"] });
  assert.equal(scene.foundOn("data"), written);
});
