/** A volume keeps its data while it goes from VM to VM, and while nodes are lost. */
import assert from "node:assert/strict";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { NodeLossPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { volumeCopyMissing, volumeSize } from "#gen/telemetry/metrics.ts";
import { VOLUME_CHANNEL } from "#runtime/other-hosts.ts";
import { placementKey, STORE_PREFIX, vmKey } from "#store/kv/keys.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { allowGoingBack } from "../workload/permits.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import {
  deleteOlderDisks,
  expectEarlierData,
  listTrash,
  passDay,
  restoreFromTrash,
  restoreOlderDisks,
  revertVolume,
} from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const FAILOVER_MS = 60_000;

const createVolume = (scene: Scene, copies: number, name = "data") =>
  scene.volumes.createVolume({ name, spec: { sizeBytes: MEBIBYTE, copies } });
const volumeOf = async (scene: Scene) => (await scene.volumes.getVolume({ name: "data" })).status ?? assert.fail();
const createUser = (scene: Scene, name: string) => scene.createVm(name, { volumes: ["data"] });
const attach = (scene: Scene, vm: string) => scene.vms.updateVm({ vm, spec: { volumes: ["data"] } });
const detach = (scene: Scene, vm: string) => scene.vms.updateVm({ vm, removedVolumes: ["data"] });
const countFiles = (scene: Scene): number => scene.machines.flatMap(contentsOn).length;

/** A VM has written to the volume, and is gone. Resolves with the machines that have the volume. */
async function createDetached(scene: Scene, copies: number) {
  await createVolume(scene, copies);
  await createUser(scene, "first");
  await scene.purge("first");
  const { nodeIds } = await volumeOf(scene);
  return { first: scene.machine(nodeIds[0]), last: scene.machine(nodeIds.at(-1)) };
}

/** The guest has written to the volume, and its disks have no complete copy. */
async function untilUnprotected(scene: Scene, request: Promise<unknown>): Promise<void> {
  const before = scene.foundOn("data");
  await request;
  await scene.until("the guest to get the volume", () => scene.foundOn("data") !== before, { stepMs: 10 });
  await scene.pass(1100);
  assert.equal((await volumeOf(scene)).hasAllCopies, false);
}

async function destroy(scene: Scene, machine: SimulatedMachine): Promise<void> {
  machine.destroy();
  scene.data.acceptDamage();
  await scene.pass(FAILOVER_MS);
  await scene.settle(scene.nodes.removeNode({ node: machine.id, force: true }));
}

async function assertNextUserFinds(scene: Scene, write: number | undefined): Promise<void> {
  assert.equal((await createUser(scene, "next")).state, "running");
  assert.equal(scene.foundOn("data"), write);
}

scenario("a volume outlives its VM, and the next VM is placed where the data is", async (scene) => {
  await createVolume(scene, 1);
  await scene.createVm("filler");
  const { nodeId } = await createUser(scene, "first");
  await assert.rejects(createUser(scene, "rival"), /VM first uses volume data, and only one VM can/);
  await scene.purge("first");
  await scene.purge("filler");
  assert.partialDeepStrictEqual(await volumeOf(scene), { state: "detached", nodeIds: [nodeId] });
  await createUser(scene, "second");
  await scene.expectVm("second", { state: "running", nodeId });
  assert.partialDeepStrictEqual(await volumeOf(scene), { state: "attached", vm: "second" });
  assert.equal(scene.machines.flatMap(({ host }) => host.storedDisks()).length, 1);
});

scenario("a VM gets and gives up several volumes at once", async (scene) => {
  await createVolume(scene, 2);
  await createVolume(scene, 1, "logs");
  assert.equal((await scene.createVm("db", { volumes: ["data", "logs"] })).state, "running");
  await scene.purge("db");
  assert.deepEqual(await scene.vmNames(), []);
});

scenario("a volume goes to a guest that runs on another node, and both guests keep running", async (scene) => {
  await createVolume(scene, 2);
  const vms = [await createUser(scene, "first"), await scene.createVm("second")];
  await scene.settle(detach(scene, "first"));
  await scene.expectVm("first", { spec: { diskCopies: 1, onNodeLoss: NodeLossPolicy.RESTART } });
  await scene.settle(attach(scene, "second"));
  assert.partialDeepStrictEqual(await volumeOf(scene), { state: "attached", vm: "second", hasAllCopies: true });
  for (const { name, startTime } of vms) await scene.expectVm(name, { state: "running", startTime });
});

scenario(
  "a volume with two copies survives the loss of a node, attached, while its VM is deleted, and detached",
  async (scene) => {
    await createVolume(scene, 2);
    await createUser(scene, "db");
    async function lose(machine: SimulatedMachine, meanwhile?: () => Promise<void>): Promise<void> {
      assert.equal((await volumeOf(scene)).hasAllCopies, true);
      machine.powerOff();
      await meanwhile?.();
      await scene.pass(FAILOVER_MS);
      assert.partialDeepStrictEqual(await volumeOf(scene), { hasAllCopies: true, message: "" });
      machine.start();
      await scene.pass();
    }
    await lose(await scene.machineOf("db"));
    await lose(await scene.machineOf("db"), () => scene.purge("db"));
    await lose(scene.machine((await volumeOf(scene)).nodeIds[0]));
    assert.equal(countFiles(scene), 2, "the node that has returned deletes the third copy");
    assert.equal((await createUser(scene, "next")).state, "running");
  },
);

scenario("a volume whose only node is lost waits for it, and is never replaced by an empty one", async (scene) => {
  const { first } = await createDetached(scene, 1);
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  assert.equal((await createUser(scene, "second")).reason, "waiting_for_volume");
  assert.equal((await volumeOf(scene)).state, "unavailable");
  assert.partialDeepStrictEqual(scene.telemetry.series(volumeCopyMissing), [{ value: 1 }]);
  assert.partialDeepStrictEqual(scene.telemetry.series(volumeSize), [{ value: 2 ** 20 }]);
  first.start();
  await scene.pass(30_000);
  await scene.expectVm("second", { state: "running" });
  const attributes = { "blixard.vm.name": "second", "blixard.vm.wait_reason": "volume" };
  assert.partialDeepStrictEqual(scene.telemetry.spansNamed("vm.wait"), [{ attributes }]);
});

scenario(
  "a drain moves a detached volume, and a node with the only copy of one is not removed without force",
  async (scene) => {
    const { first } = await createDetached(scene, 1);
    await scene.settle(scene.nodes.drainNode({ node: first.id }));
    const holder = scene.machine((await volumeOf(scene)).nodeIds[0]);
    assert.notEqual(holder.id, first.id);
    assert.deepEqual(scene.holders(), [holder.id]);
    holder.powerOff();
    await scene.pass(FAILOVER_MS);
    await assert.rejects(scene.nodes.removeNode({ node: holder.id }), /has the only copy of volume data/);
  },
);

scenario("a volume that was removed with its node is lost, and no VM gets it", async (scene) => {
  await createVolume(scene, 1);
  await createUser(scene, "first");
  await destroy(scene, await scene.machineOf("first"));
  await scene.purge("first");
  assert.deepEqual(await scene.vmNames(), []);
  await assert.rejects(createUser(scene, "second"), /volume data is lost/);
});

scenario("a guest that is not fenced never gets a second copy, from which it could start twice", async (scene) => {
  await createVolume(scene, 2);
  await scene.createVm("db", WITH_DISK);
  await assert.rejects(attach(scene, "db"), /must be stopped to get a volume with two/);
  await scene.change("stop", "db");
  await scene.settle(attach(scene, "db"));
  await scene.change("start", "db");
  await scene.expectVm("db", { diskCopy: { state: "complete" } });
});

scenario(
  "a deleted VM and a deleted volume come back with their data for a day, and then their nodes delete it",
  async (scene) => {
    const { metadata } = await createVolume(scene, 1);
    await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
    async function deleteBoth(vm: string): Promise<void> {
      await scene.change("delete", vm);
      await scene.volumes.deleteVolume({ name: "data" });
    }
    await deleteBoth("db");
    const lastWrites = new Set(scene.machines.flatMap(contentsOn));
    await scene.createVm("db");
    await assert.rejects(restoreFromTrash(scene, "db"), /already exists/);
    assert.deepEqual(await restoreFromTrash(scene, "db", "old"), { missingVolumes: [] });
    await scene.change("start", "old");
    await scene.expectVm("old", { state: "running" });
    assert.deepEqual(new Set([scene.foundOn("own"), scene.foundOn("data")]), lastWrites);

    await scene.change("delete", "old");
    await restoreFromTrash(scene, "old");
    await scene.change("start", "old");
    await scene.expectVm("old", { state: "running" });
    assert.partialDeepStrictEqual(await volumeOf(scene), { state: "attached", vm: "old" }, "it has its volume again");

    await deleteBoth("old");
    assert.deepEqual(await listTrash(scene), ["data", "old"]);
    await passDay(scene);
    assert.equal(countFiles(scene), 0);
    assert.deepEqual(await listTrash(scene), []);
    assert.deepEqual(await scene.storeKeysWith(metadata?.id ?? ""), []);
  },
);

scenario("a VM does not go back to older disks that lack one of its volumes", async (scene) => {
  await createVolume(scene, 2);
  await scene.createCopiedVm();
  await scene.vms.restartVm({ vm: "db", force: true });
  await scene.pass(200);
  await untilUnprotected(scene, attach(scene, "db"));
  await scene.settle(scene.vms.stopVm({ vm: "db", force: true }));
  const last = contentsOn(await scene.machineOf("db")).at(-1);
  await assert.rejects(restoreOlderDisks(scene, "db", -1), {
    message: /from before volume data was attached/,
    hint: /blixard volume detach data/,
  });
  await scene.settle(detach(scene, "db"));
  await restoreOlderDisks(scene, "db", -1);
  await scene.purge("db");
  await assertNextUserFinds(scene, last);
});

scenario(
  "if a node is destroyed just after an attach, the volume can go back to the data that it had before",
  async (scene) => {
    const { first } = await createDetached(scene, 2);
    const [detached] = contentsOn(first);
    await scene.createVm("db");
    await untilUnprotected(scene, attach(scene, "db"));
    await assert.rejects(revertVolume(scene, "data"), /is attached, and its present data would be lost/);
    await destroy(scene, await scene.machineOf("db"));
    assert.match((await volumeOf(scene)).message, /node-\d has it as of .*volume detach data.*trash restore \w{12}/);
    await assert.rejects(revertVolume(scene, "data"), /is among the disks of VM db/);
    await scene.purge("db");
    await revertVolume(scene, "data");
    await assertNextUserFinds(scene, detached);
    assert.equal((await volumeOf(scene)).hasAllCopies, true);
  },
);

scenario(
  "if only the older disks of its VM have a volume, neither a detach nor the VM's deletion gives them up",
  async (scene) => {
    await createVolume(scene, 2);
    await createUser(scene, "db");
    await untilUnprotected(scene, scene.vms.restartVm({ vm: "db", force: true }));
    const copied = scene.foundOn("data");
    await destroy(scene, await scene.machineOf("db"));
    await assert.rejects(scene.purge("db"), /the last data of volume data is in its older disks/);
    await scene.settle(detach(scene, "db"));
    assert.match((await volumeOf(scene)).message, /node-\d has it as of .*trash restore \w{12}/);
    await scene.change("stop", "db");
    await restoreOlderDisks(scene, "db", -1);
    await scene.purge("db");
    await assertNextUserFinds(scene, copied);
  },
);

scenario("a user can give up a lost volume without going back to the older disks that have it", async (scene) => {
  await createVolume(scene, 2);
  await createUser(scene, "db");
  await untilUnprotected(scene, scene.vms.restartVm({ vm: "db", force: true }));
  await destroy(scene, await scene.machineOf("db"));
  await scene.settle(scene.vms.deleteVm({ vm: "db", force: true }));
  assert.deepEqual(await scene.vmNames(), ["db"]);
  await deleteOlderDisks(scene, "db");
  assert.deepEqual(await scene.vmNames(), []);
});

/** The VM has moved to its copy and is being deleted. The node that it has left is down, and the third one is cordoned. */
async function deleteWithoutSecondNode(scene: Scene) {
  await createVolume(scene, 2);
  const { nodeId, diskCopy } = await createUser(scene, "db");
  const down = scene.machine(nodeId);
  const last = scene.machine(diskCopy?.nodeId);
  await scene.nodes.cordonNode({ node: scene.otherThan(down, last).id });
  down.powerOff();
  await scene.pass(FAILOVER_MS);
  await scene.purge("db");
  assert.partialDeepStrictEqual(await volumeOf(scene), { state: "detaching", nodeIds: [last.id] });
  return { down, last };
}

scenario("while no node can take the second copy of a volume, its VM keeps the earlier one", async (scene) => {
  const { down, last } = await deleteWithoutSecondNode(scene);
  const [earlier] = contentsOn(down);
  await destroy(scene, last);
  down.start();
  await scene.pass(FAILOVER_MS);
  assert.match((await volumeOf(scene)).message, /trash restore \w{12}/);
  await restoreOlderDisks(scene, "db", -1);
  await assertNextUserFinds(scene, earlier);
});

scenario("a user who accepts one copy of a volume does not have to wait for a second node", async (scene) => {
  await deleteWithoutSecondNode(scene);
  assert.match((await volumeOf(scene)).message, /VM db keeps it .*blixard volume update data --copies 1/);
  await scene.settle(scene.volumes.updateVolume({ name: "data", spec: { copies: 1 } }));
  assert.equal((await volumeOf(scene)).state, "detached");
  assert.equal((await createUser(scene, "next")).state, "running");
});

scenario(
  "the last node with a volume is not removed without force, also if the other one was removed before",
  async (scene) => {
    const { first, last } = await createDetached(scene, 2);
    first.powerOff();
    last.powerOff();
    await scene.pass(FAILOVER_MS);
    await scene.nodes.removeNode({ node: first.id });
    await assert.rejects(scene.nodes.removeNode({ node: last.id }), /has the only copy of volume data/);
  },
);

for (const lost of ["first", "last"] as const) {
  scenario(`a detached volume gets its second copy again after its ${lost} node was removed`, async (scene) => {
    const holders = await createDetached(scene, 2);
    const spare = scene.otherThan(holders.first, holders.last);
    await scene.nodes.cordonNode({ node: spare.id });
    await destroy(scene, holders[lost]);
    await scene.settle(scene.nodes.uncordonNode({ node: spare.id }));
    assert.partialDeepStrictEqual(await volumeOf(scene), { hasAllCopies: true, message: "" });
  });
}

scenario("a VM from the trash gets its own volume, and never another one with the same name", async (scene) => {
  await createVolume(scene, 1);
  await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
  await scene.change("delete", "db");
  await scene.volumes.deleteVolume({ name: "data" });
  await createVolume(scene, 1);
  await restoreFromTrash(scene, "data", "saved");
  assert.deepEqual(await restoreFromTrash(scene, "db"), { missingVolumes: [] });
  assert.deepEqual((await scene.vm("db")).spec.volumes, ["saved"]);

  await scene.change("delete", "db");
  await scene.volumes.deleteVolume({ name: "saved" });
  await createVolume(scene, 1, "saved");
  assert.deepEqual(await restoreFromTrash(scene, "db"), { missingVolumes: [] });
  assert.deepEqual((await scene.vm("db")).spec.volumes, ["saved-2"]);
});

scenario("a VM from the trash has its snapshots before it starts", async (scene) => {
  await scene.createVm("db", WITH_DISK);
  await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  await scene.change("delete", "db");
  await restoreFromTrash(scene, "db");
  await scene.expectVm("db", { state: "stopped", snapshots: ["before"] });
  assert.equal((await scene.vms.listVmSnapshots({ vm: "db" })).snapshots.length, 1);
});

scenario("a deleted VM with two copies can be restored after its node was destroyed", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.change("delete", "db");
  await destroy(scene, first);
  const kept = contentsOn(second);
  expectEarlierData(scene);
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", nodeId: second.id });
  assert.deepEqual([scene.foundOn("own")], kept);
});

scenario(
  "a snapshot is not restored without a volume that was attached again while the VM was stopped",
  async (scene) => {
    await createVolume(scene, 1);
    await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
    const snapshot = { vm: "db", name: "before" };
    await scene.vms.createVmSnapshot(snapshot);
    await scene.change("stop", "db");
    await scene.settle(detach(scene, "db"));
    await attach(scene, "db");
    await assert.rejects(scene.vms.restoreVmSnapshot(snapshot), {
      message: /volume data is not yet among the disks/,
      hint: /Start the VM once/,
    });
    await scene.change("start", "db");
    await scene.change("stop", "db");
    allowGoingBack([...scene.ledger.disks.values()]);
    assert.deepEqual((await scene.vms.restoreVmSnapshot(snapshot)).snapshot?.disks.toSorted(), ["data", "own"]);
  },
);

scenario("a snapshot of a stopped VM contains a new volume that no guest has had yet", async (scene) => {
  await createVolume(scene, 1);
  await scene.createVm("db", WITH_DISK);
  await scene.change("stop", "db");
  await scene.settle(attach(scene, "db"));
  const { snapshot } = await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  assert.deepEqual(snapshot?.disks.toSorted(), ["data", "own"]);
});

/** Says which records each write of an attach changes. */
async function writesOfAttach(scene: Scene, copies: number) {
  await createDetached(scene, copies);
  const { id } = await scene.createVm("db", { ...WITH_DISK, diskCopies: copies });
  const { store } = scene.cluster;
  const { revision: before } = await store.range(STORE_PREFIX);
  const written = new Map<bigint, string[]>();
  const over = new AbortController();
  async function watch(): Promise<void> {
    for await (const { events } of store.watch(STORE_PREFIX, before + 1n, over.signal)) {
      for (const event of events) {
        const { key, modRevision } = event.kind === "put" ? event.entry : event;
        if (key.includes(id) || key.includes("/volume/")) written.getOrInsert(modRevision, []).push(key);
      }
    }
  }
  await Promise.all([watch(), scene.settle(attach(scene, "db")).then(() => over.abort())]);
  assert.equal((await volumeOf(scene)).state, "attached");
  return [...written.values()].map((keys) => ({
    hasSpec: keys.includes(vmKey(id)),
    hasPlacement: keys.includes(placementKey(id)),
    hasVolume: keys.some((key) => key.includes("/objects/volume/")),
  }));
}

const USER = { hasSpec: true, hasPlacement: false, hasVolume: false };
const ARRIVING = { hasSpec: false, hasPlacement: true, hasVolume: false };
const ATTACHED = { hasSpec: false, hasPlacement: true, hasVolume: true };
const STATUS = { hasSpec: false, hasPlacement: false, hasVolume: false };

scenario("an attach takes four writes, and only the user's changes the VM's spec", { nodes: 1 }, async (scene) => {
  assert.deepEqual(await writesOfAttach(scene, 1), [USER, ARRIVING, ATTACHED, STATUS]);
});

scenario(
  "with two copies, an attach takes the same four writes, and three to clean up",
  { nodes: 2 },
  async (scene) => {
    const writes = await writesOfAttach(scene, 2);
    // The leader marks the earlier files as obsolete, and each node reports that its file is gone.
    const steps = writes.filter(({ hasVolume, hasPlacement }) => hasPlacement || !hasVolume);
    assert.deepEqual(steps, [USER, ARRIVING, ATTACHED, STATUS]);
    assert.deepEqual(writes.slice(0, 3), [USER, ARRIVING, ATTACHED]);
    assert.equal(writes.length, 7);
  },
);

scenario("a volume leaves a VM whose copy is unusable because another of its disks is damaged", async (scene) => {
  await createVolume(scene, 2);
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change("stop", "db");
  await destroy(scene, first);
  const fileOf = (name: string) => second.host.storedDisks().find(({ path }) => path.endsWith(`/${name}`));
  const written = fileOf("data")?.content;
  fileOf("own")?.corrupt();
  scene.data.acceptDamage();
  await scene.purge("db");
  assert.deepEqual(await scene.vmNames(), []);
  await assertNextUserFinds(scene, written);
});

scenario("a node gets the file of a volume only if the leader wants it there", async (scene) => {
  const { first } = await createDetached(scene, 1);
  const { id = "" } = (await scene.volumes.getVolume({ name: "data" })).metadata ?? {};
  const { agent } = first.daemon ?? assert.fail();
  await assert.rejects(agent.openChannel(id, scene.otherThan(first).id, VOLUME_CHANNEL), { code: "PERMISSION_DENIED" });
});

scenario("a VM gets a new copy while its guest does not let a volume go", async (scene) => {
  await createVolume(scene, 2);
  const { diskCopy } = await createUser(scene, "db");
  scene.quirks.busyVolumes = true;
  await scene.settle(detach(scene, "db"));
  await destroy(scene, scene.machine(diskCopy?.nodeId));
  assert.partialDeepStrictEqual(await volumeOf(scene), { state: "detaching", hasAllCopies: true });
  const latest = contentsOn(await scene.machineOf("db"));
  await destroy(scene, await scene.machineOf("db"));
  await scene.settle(scene.volumes.updateVolume({ name: "data", spec: { copies: 1 } }));
  await assertNextUserFinds(scene, latest[0]);
});

scenario(
  "a member with the last data of a volume outlives its group, and holds up no other deletion",
  async (scene) => {
    const groups = scene.client(GroupService);
    const staying = () => [...scene.cluster.view().vms()].filter(({ intent }) => intent.desiredState !== "deleted");
    await createVolume(scene, 2);
    await scene.settle(groups.createGroup({ name: "db", spec: { vm: { image: "small", volumes: ["data"] } } }));
    const [member = ""] = await scene.vmNames();
    await untilUnprotected(scene, scene.vms.restartVm({ vm: member, force: true }));
    await destroy(scene, await scene.machineOf(member));
    await groups.deleteGroup({ name: "db" });
    const vm = { image: "small", constraints: ["zone=none"] };
    await scene.settle(groups.createGroup({ name: "web", spec: { count: 100, vm } }));
    assert.equal(staying().length, 101);
    await groups.deleteGroup({ name: "web" });
    await scene.pass(7000);
    assert.deepEqual(
      staying().map(({ intent }) => intent.name),
      [member],
    );
  },
);
