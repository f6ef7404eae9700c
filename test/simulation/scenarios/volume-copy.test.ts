/** A VM keeps its complete copy while its volumes change. The checkers fail each story in which a write is lost. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { succeeds } from "#base/waiting.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { allowGoingBack } from "../workload/permits.ts";
import { listOlderDisks, listTrash, restoreOlderDisks } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const FAILOVER_MS = 90_000;

const volumeOf = async (scene: Scene) => (await scene.volumes.getVolume({ name: "data" })).status ?? assert.fail();
const changes = {
  attach: (scene: Scene) => scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }),
  grow: (scene: Scene) => scene.volumes.updateVolume({ name: "data", spec: { sizeBytes: 2n * MEBIBYTE } }),
  detach: (scene: Scene) => scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }),
};

/** The volume has data and a part of the VM's snapshot, and is detached. */
async function setUp(scene: Scene) {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const machines = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  await scene.settle(changes.detach(scene));
  return machines;
}

for (const state of ["running", "stopped"]) {
  scenario(`a ${state} VM keeps the same copy through an attach, a growth and a detach`, async (scene) => {
    const { first, second } = await setUp(scene);
    const { diskCopy } = await scene.vm("db");
    for (const change of Object.values(changes)) {
      if (state === "stopped") await scene.change("stop", "db");
      await scene.settle<unknown>(change(scene));
      if (state === "stopped") await scene.change("start", "db");
      await scene.expectVm("db", { state: "running", volumesSettled: true, diskCopy });
      assert.deepEqual(contentsOn(second), contentsOn(first));
    }
    assert.deepEqual(await listTrash(scene), []);
  });
}

/** The transfer of a volume takes 2 s, and the other steps take milliseconds. */
const MOMENTS_MS = { attach: [1000, 2030, 2060, 2090, 2700], grow: [20, 40, 700], detach: [20, 40, 60, 1000] };

for (const change of ["attach", "grow", "detach"] as const) {
  for (const delayMs of MOMENTS_MS[change]) {
    scenario(
      `a VM fails over if its node is lost ${delayMs} ms after a request to ${change} a volume`,
      async (scene) => {
        const { first, second } = await setUp(scene);
        if (change !== "attach") await scene.settle(changes.attach(scene));
        await changes[change](scene);
        await scene.pass(delayMs);
        first.powerOff();
        await scene.pass(FAILOVER_MS);
        await scene.expectVm("db", { state: "running", nodeId: second.id, volumesSettled: true });
        assert.equal((await volumeOf(scene)).hasAllCopies, true);
        const { snapshots } = await scene.vms.listVmSnapshots({ vm: "db" });
        assert.deepEqual(snapshots[0]?.disks.toSorted(), change === "detach" ? ["own"] : ["data", "own"]);

        first.start();
        await scene.pass(FAILOVER_MS);
        assert.deepEqual(first.host.storedDisks(), [], "the node that has returned keeps no file");
      },
    );
  }
}

// The copy makes the volume one of its disks while the VM's node is still busy with the snapshot.
for (const delayMs of [2030, 2050, 2070]) {
  scenario(`a returning volume stays in its snapshot if another one is deleted after ${delayMs} ms`, async (scene) => {
    const { first, second } = await setUp(scene);
    await scene.vms.createVmSnapshot({ vm: "db", name: "other" });
    await changes.attach(scene);
    await scene.pass(delayMs);
    await scene.settle(scene.vms.deleteVmSnapshot({ vm: "db", name: "other" }));
    first.powerOff();
    await scene.pass(FAILOVER_MS);
    await scene.expectVm("db", { state: "running", nodeId: second.id });
    const { snapshots } = await scene.vms.listVmSnapshots({ vm: "db" });
    assert.deepEqual(snapshots[0]?.disks.toSorted(), ["data", "own"]);
  });
}

scenario("an attach waits for the daemon of the copy's node while that restarts", async (scene) => {
  const { second } = await setUp(scene);
  const { diskCopy } = await scene.vm("db");
  await changes.attach(scene);
  second.killDaemon();
  await scene.pass(5000);
  assert.match((await volumeOf(scene)).message, new RegExp(`is being copied to ${second.id}`));
  second.start();
  await scene.pass();
  await scene.expectVm("db", { volumesSettled: true, diskCopy });
});

scenario("an attach succeeds although the copy's node is lost, and the VM gets another copy", async (scene) => {
  const { first, second } = await setUp(scene);
  await changes.attach(scene);
  second.powerOff();
  await scene.pass(FAILOVER_MS);
  const diskCopy = { state: "complete", nodeId: scene.otherThan(first, second).id };
  await scene.expectVm("db", { volumesSettled: true, diskCopy });
});

scenario("a user can stop a VM, and call the attach off, while the volume is sent to the copy", async (scene) => {
  const { second } = await setUp(scene);
  const { diskCopy } = await scene.vm("db");
  await changes.attach(scene);
  await scene.pass(200);
  await scene.vms.stopVm({ vm: "db" });
  await scene.pass(1000);
  await scene.expectVm("db", { state: "stopped" });
  await scene.settle(changes.detach(scene));
  await scene.expectVm("db", { diskCopy });
  assert.equal(second.host.storedDisks().length, 2, "it has the VM's own disk, and the volume's file");
});

scenario("a VM starts from its copy when the only damaged disk there has left it", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change("stop", "db");
  first.destroy();
  for (const disk of second.host.storedDisks()) if (disk.path.endsWith("/data")) disk.corrupt();
  scene.data.acceptDamage();
  await scene.pass(FAILOVER_MS);
  await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
  await restoreOlderDisks(scene, "db");
  await scene.settle(changes.detach(scene));
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", nodeId: second.id });
});

scenario("a copy that ends just after it has got its only disk is kept", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.createVm("writer", { volumes: ["data"] });
  await scene.purge("writer");
  await scene.volumes.createVolume({ name: "other", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const second = scene.machine((await scene.createVm("db", { volumes: ["other"] })).diskCopy?.nodeId);
  await scene.change("stop", "db");
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] }, removedVolumes: ["other"] }));
  const placement = () => scene.cluster.view().findVm("db")?.placement;
  // No new copy begins before the guest is ready.
  scene.quirks.silentGuests = true;
  await scene.vms.startVm({ vm: "db" });
  await scene.until("the attach", () => placement()?.volumes[0]?.volume.state === "attached", { stepMs: 1 });
  second.killDaemon();
  await scene.until("the end of the copy", () => placement()?.diskCopy?.state === "ended");
  second.start();
  await scene.pass();
  assert.partialDeepStrictEqual(await listOlderDisks(scene, "db"), [{ nodeId: second.id }]);
});

scenario("a damaged copy is noticed although the volume that needed the copy has left", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"], diskCopies: 1 });
  await scene.change("stop", "db");
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  for (const disk of second.host.storedDisks()) if (disk.path.endsWith("/own")) disk.corrupt();
  scene.data.acceptDamage();
  await scene.settle(changes.detach(scene));
  await scene.change("start", "db");
  first.start();
  await scene.pass(FAILOVER_MS);
  await scene.expectVm("db", { state: "running", nodeId: first.id });
});

scenario("a VM does not return by itself to disks that lack a volume which it has taken since", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.volumes.createVolume({ name: "other", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.createVm("writer", { volumes: ["other"] });
  await scene.purge("writer");
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change("stop", "db");
  await changes.detach(scene);
  await scene.until("the file", async () => (await volumeOf(scene)).nodeIds.length === 1, { stepMs: 10 });
  first.powerOff();
  await scene.until("the failover", () => scene.cluster.view().findVm("db")?.placement?.nodeId === second.id, {
    stepMs: 1,
  });
  for (const disk of second.host.storedDisks()) if (disk.path.endsWith("/data")) disk.corrupt();
  scene.data.acceptDamage();
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "failed", nodeId: second.id });
  await scene.settle(scene.volumes.updateVolume({ name: "data", spec: { copies: 1 } }));
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["other"] } }));
  first.start();
  await scene.pass(FAILOVER_MS);
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", volumesSettled: true });
});

scenario("a VM goes back from a damaged copy although a new disk waits to arrive", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.change("stop", "db");
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  scene.damage(second, "corrupt");
  await scene.vms.updateVm({
    vm: "db",
    spec: { disks: [{ name: "more", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } }] },
  });
  await scene.change("start", "db");
  first.start();
  await scene.pass(FAILOVER_MS);
  await scene.expectVm("db", { state: "running", nodeId: first.id, volumesSettled: true });
});

scenario("a VM gets a new copy while it waits for a volume whose node is lost", { nodes: 4 }, async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const holder = scene.machine((await scene.createVm("writer", { volumes: ["data"] })).nodeId);
  await scene.purge("writer");
  holder.powerOff();
  await scene.settle(changes.attach(scene));
  second.powerOff();
  await scene.pass(FAILOVER_MS);
  const diskCopy = { state: "complete", nodeId: scene.otherThan(first, second, holder).id };
  await scene.expectVm("db", { diskCopy });
  holder.start();
  await scene.pass(FAILOVER_MS);
  await scene.expectVm("db", { volumesSettled: true, diskCopy });
});

scenario(
  "a volume can leave a VM whose other disk is too damaged to finish the restore of a snapshot",
  async (scene) => {
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    const { nodeId } = await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
    await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
    await scene.change("stop", "db");
    const machine = scene.machine(nodeId);
    const contents = contentsOn(machine);
    allowGoingBack([...scene.ledger.disks.values()]);
    const restore = succeeds(scene.vms.restoreVmSnapshot({ vm: "db", name: "before" }));
    await scene.until("its first disk", () => !isDeepStrictEqual(contentsOn(machine), contents), { stepMs: 1 });
    machine.killDaemon();
    for (const disk of machine.host.storedDisks()) if (disk.path.endsWith("/own")) disk.corrupt();
    machine.start();
    await scene.settle(restore);
    await scene.settle(changes.detach(scene));
    assert.equal((await volumeOf(scene)).state, "detached");
  },
);

scenario("a change of a volume's copies is refused if an attach overtakes it", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const { store } = scene.cluster;
  const transact = store.transact.bind(store);
  store.transact = async (transaction) => {
    if (transaction.success.some((one) => one.kind === "put" && one.key.endsWith("/data"))) {
      store.transact = transact;
      await scene.vms.createVm({ name: "db", spec: { image: "small", volumes: ["data"] } });
    }
    return transact(transaction);
  };
  const isChanged = await succeeds(scene.volumes.updateVolume({ name: "data", spec: { copies: 2 } }));
  await scene.pass(FAILOVER_MS);
  assert.partialDeepStrictEqual(await volumeOf(scene), { state: "attached", hasAllCopies: true });
  assert.equal(isChanged, false);
});

scenario("a volume without a copy says what it waits for, and names no migration that is over", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.vms.createVm({ name: "db", spec: { image: "small", volumes: ["data"] } });
  const placement = () => scene.cluster.view().findVm("db")?.placement;
  await scene.until("the first copy", () => placement()?.diskCopy?.state === "copying", { stepMs: 1 });
  await scene.vms.migrateVm({ vm: "db" });
  const messages = new Set<string>();
  async function hasCopy(): Promise<boolean> {
    const { message, hasAllCopies } = await volumeOf(scene);
    messages.add(message);
    return hasAllCopies;
  }
  await scene.until("the next copy", hasCopy, { stepMs: 1 });
  assert.doesNotMatch([...messages].join("\n"), /migration/);
  assert.ok(messages.has("it gets its second copy when VM db has moved"), [...messages].join("\n"));
});

scenario("a detach does not count as failed when the guest ends during it", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const { id, nodeId } = await scene.createVm("db", { volumes: ["data"] });
  const { guests } = scene.machine(nodeId).host;
  const guest = guests.get(id) ?? assert.fail();
  // The runtime has lost the guest, but has not reported that yet.
  (guests as Map<string, unknown>).delete(id);
  await changes.detach(scene);
  await scene.until("the first attempt", async () => (await volumeOf(scene)).message);
  const message = "it cannot be detached yet: the VM's guest has ended";
  assert.partialDeepStrictEqual(await volumeOf(scene), { message, hasFailed: false });
  guest.end("shutdown");
  await scene.pass();
  assert.equal((await volumeOf(scene)).state, "detached");
});
