/** Disks are deleted only after their successor has proved good. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { ReadinessSource } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmOlderDisks } from "#gen/telemetry/metrics.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import {
  deleteOlderDisks,
  expectEarlierData,
  listOlderDisks,
  restoreFromTrash,
  restoreOlderDisks,
  saveStore,
} from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const TWO = { nodes: 2 };

const remove = (scene: Scene, { id }: SimulatedMachine) =>
  scene.settle(scene.nodes.removeNode({ node: id, force: true }));
const nodesWithOlderDisks = async (scene: Scene) => (await listOlderDisks(scene, "db")).map(({ nodeId }) => nodeId);
const allocatedOn = async (scene: Scene, { id }: SimulatedMachine) =>
  (await scene.nodes.getNode({ node: id })).node?.allocated;
const untilCopying = (scene: Scene) =>
  scene.until("the new copy", async () => (await scene.vm("db")).diskCopy?.state === "copying");

/** Returns the last write that it has got. */
function powerOff(machine: SimulatedMachine): number {
  machine.powerOff();
  return contentsOn(machine).at(-1) ?? assert.fail(`${machine.id} has no disk`);
}

/** The VM runs there with a complete copy, and no node has anything else. */
async function assertWhole(scene: Scene, { id, host }: SimulatedMachine): Promise<void> {
  await scene.pass(40_000);
  await scene.expectVm("db", { state: "running", nodeId: id, diskCopy: { state: "complete" } });
  assert.deepEqual(await listOlderDisks(scene, "db"), []);
  const [guest] = host.guests.values();
  const last = guest?.disks[0]?.content;
  assert.deepEqual(scene.machines.flatMap(contentsOn), [last, last]);
}

/** The VM has written on the second node, which is lost, too. The first one is back. */
async function loseBoth(scene: Scene) {
  const { first, second } = await scene.createCopiedVm();
  const older = powerOff(first);
  await scene.until("the failover", () => !contentsOn(second).includes(older));
  const newer = powerOff(second);
  // Its lease expires. Otherwise, the first node would begin a new copy.
  await scene.pass();
  first.start();
  await scene.pass(100_000);
  return { first, second, older, newer };
}

describe("the last good disks", () => {
  scenario(
    "stay if the copy is found unusable only after the failover, and the VM goes back to them",
    TWO,
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      await scene.change("stop", "db");
      first.powerOff();
      await scene.until("the failover", async () => (await scene.machineOf("db")) === second);
      scene.damage(second, "corrupt");
      await scene.change("start", "db");
      await scene.expectVm("db", { state: "failed", reason: "copy_unusable" });
      assert.match((await scene.vm("db")).message, /goes back to the disks on its previous node/);
      first.start();
      await assertWhole(scene, first);
    },
  );

  scenario("are not given up for a copy that was damaged while it was idle", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    scene.damage(second, "corrupt");
    first.powerOff();
    await scene.pass(60_000);
    await scene.expectVm("db", { state: "lost", reason: "copy_incomplete" });
    assert.match((await listOlderDisks(scene, "db"))[0]?.reason ?? "", /reports that \S+ was overwritten/);
    first.start();
    await assertWhole(scene, first);
  });

  scenario(
    "stay and are shown after two failures in a row, until the newer ones are back and copied",
    TWO,
    async (scene) => {
      const { first, second, older } = await loseBoth(scene);
      assert.deepEqual(contentsOn(first), [older]);
      const { state, message } = await scene.vm("db");
      assert.equal(state, "lost", "the VM does not go back by itself, because it has run since");
      assert.match(message, new RegExp(`${first.id} has older disks`));
      const { entries } = await scene.client(ExplainService).explainVm({ vm: "db" });
      assert.ok(entries.some(({ kind }) => kind === "older_disks"));
      const diskBytes = (await allocatedOn(scene, second))?.diskBytes;
      assert.partialDeepStrictEqual(await allocatedOn(scene, first), { diskBytes, memoryBytes: 0n });
      assert.ok(scene.telemetry.series(vmOlderDisks).some(({ value }) => value === 1));
      await assert.rejects(deleteOlderDisks(scene, "db"), /may be the only good ones/);
      second.start();
      await untilCopying(scene);
      await scene.pass(200);
      assert.ok(contentsOn(first).includes(older), "the new copy is made beside them");
      await assertWhole(scene, second);
    },
  );

  scenario(
    "can be restored by a user, and the newer ones then stay until there is a complete copy",
    TWO,
    async (scene) => {
      const { first, second, older, newer } = await loseBoth(scene);
      await remove(scene, second);
      await restoreOlderDisks(scene, "db");
      await scene.expectVm("db", { state: "running", nodeId: first.id });
      assert.equal(scene.foundOn("own"), older);
      second.start();
      await untilCopying(scene);
      await scene.pass(200);
      assert.ok(contentsOn(second).includes(newer), "the new copy is made beside them");
      await assertWhole(scene, first);
    },
  );

  scenario("are restored, not the empty copy that was begun beside them", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const older = powerOff(first);
    await scene.pass(40_000);
    first.start();
    await scene.until("the new copy", () => contentsOn(first).length === 2);
    second.powerOff();
    await scene.pass(40_000);
    await remove(scene, second);
    await restoreOlderDisks(scene, "db");
    assert.equal(scene.foundOn("own"), older);
  });

  scenario("are the VM's own if its disk is missing, and end when its copy has proved good", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.change("stop", "db");
    const [last] = contentsOn(first);
    scene.damage(first, "destroy");
    await scene.change("start", "db");
    assert.equal(scene.foundOn("own"), last);
    await assertWhole(scene, second);
  });

  scenario("end when the VM is deleted, also on a node that returns only afterwards", TWO, async (scene) => {
    const { first } = await scene.createCopiedVm();
    const { id } = await scene.vm("db");
    first.powerOff();
    await scene.pass(40_000);
    await scene.purge("db");
    first.start();
    await scene.pass(30_000);
    assert.deepEqual(scene.holders(), []);
    assert.deepEqual(await scene.storeKeysWith(id), []);
    assert.equal((await allocatedOn(scene, first))?.diskBytes, 0n);
  });

  scenario("stay on a node that was removed by force and returns", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const older = powerOff(first);
    await scene.pass(100_000);
    await assert.rejects(scene.nodes.removeNode({ node: first.id }), /has disks that VM db may need/);
    await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
    first.start();
    await scene.until("the new copy", () => contentsOn(first).length === 2);
    assert.ok(contentsOn(first).includes(older));
    assert.deepEqual(await nodesWithOlderDisks(scene), [first.id]);
    await assertWhole(scene, second);
  });

  scenario("include the copy that a drain ends, and the drained node keeps them", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.nodes.drainNode({ node: first.id });
    await scene.pass(40_000);
    await scene.expectVm("db", { state: "running", nodeId: second.id });
    const reason = `the copy ended: ${first.id} was drained, and no other node is suitable`;
    assert.deepEqual(await listOlderDisks(scene, "db"), [{ nodeId: first.id, reason, unknown: false }]);
    assert.deepEqual([contentsOn(first).length, contentsOn(second).length], [1, 1]);
    await scene.nodes.uncordonNode({ node: first.id });
    await assertWhole(scene, second);
  });

  scenario("of a VM that accepts their loss stay until it has booted elsewhere", TWO, async (scene) => {
    await scene.createVm("db", { ...WITH_DISK, acceptDiskLoss: true });
    const first = await scene.machineOf("db");
    const second = scene.otherThan(first);
    scene.cluster.hostFaults.launch_fails = 1;
    const older = powerOff(first);
    await scene.pass(40_000);
    first.start();
    await scene.pass();
    await scene.expectVm("db", { nodeId: second.id });
    assert.deepEqual(contentsOn(first), [older]);
    scene.cluster.hostFaults.launch_fails = 0;
    await scene.change("start", "db");
    await scene.pass(60_000);
    await scene.expectVm("db", { state: "running" });
    assert.deepEqual(scene.holders(), [second.id]);
  });

  scenario(
    "stay if a guest that used to report is silent after the failover, although it counts as running",
    TWO,
    async (scene) => {
      const { first, second } = await scene.createCopiedVm({ bootTimeout: { seconds: 30n } });
      const untilBootTimeout = () =>
        scene.until("the boot timeout", async () => (await scene.vm("db")).readiness === ReadinessSource.HYPERVISOR);
      scene.quirks.silentGuests = true;
      const older = powerOff(first);
      await scene.pass(30_000);
      first.start();
      await untilBootTimeout();
      await scene.pass();
      await scene.expectVm("db", { diskCopy: { state: "complete" } });
      assert.deepEqual(contentsOn(first), [older, older], "it has the older disk and the new copy");
      await deleteOlderDisks(scene, "db");
      await scene.change("stop", "db");
      await scene.change("start", "db");
      await untilBootTimeout();
      // The user has accepted that the guest is silent.
      await assertWhole(scene, second);
    },
  );

  scenario("are named when their node is drained while the VM does not run", TWO, async (scene) => {
    const { first } = await loseBoth(scene);
    await scene.nodes.drainNode({ node: first.id });
    const { switchOff } = await scene.nodes.getDrain({ node: first.id });
    assert.match(String(switchOff?.warnings), /db is lost, and its older disks on node-\d may be the only good ones/);
  });
});

describe("restored older disks", () => {
  scenario(
    "bring back no end of the guest that their node noticed only after the VM had left it",
    TWO,
    async (scene) => {
      const { second } = await loseBoth(scene);
      await assert.rejects(restoreOlderDisks(scene, "db"), /the guest may still run there/);
      await remove(scene, second);
      await restoreOlderDisks(scene, "db");
      const { state, lastExit } = await scene.vm("db");
      // After the next migration, it would count as a new end, and `vm migrate --wait` would fail.
      assert.deepEqual([state, lastExit], ["running", undefined]);
    },
  );

  scenario("leave only sets in the list that exist, with and without a boot in between", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.nodes.drainNode({ node: first.id });
    await scene.pass(40_000);
    async function restore(index: number): Promise<void> {
      await restoreOlderDisks(scene, "db", index);
      assert.equal((await listOlderDisks(scene, "db")).length, scene.machines.flatMap(contentsOn).length - 1);
    }
    await scene.change("stop", "db");
    await restore(0);
    await restore((await nodesWithOlderDisks(scene)).indexOf(second.id));
    await scene.change("start", "db");
    await scene.change("stop", "db");
    for (let round = 0; round < 3; round++) await restore(-1);
  });

  scenario("can come from the trash with the VM's settings, after their removed node has returned", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const { spec } = await scene.vm("db");
    // The third node only serves requests. With a new copy there, the older disks would be deleted.
    await scene.nodes.cordonNode({ node: scene.otherThan(first, second).id });
    const older = powerOff(first);
    await scene.pass(100_000);
    await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
    second.powerOff();
    await scene.change("delete", "db");
    first.start();
    await scene.pass(40_000);
    await scene.settle(scene.nodes.removeNode({ node: second.id, force: true }));
    expectEarlierData(scene);
    await restoreFromTrash(scene, "db");
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running", nodeId: first.id, spec });
    assert.equal(scene.foundOn("own"), older);
  });
});

describe("disks that a restored store does not know", () => {
  scenario("stay if the store is restored from before the VM started from its copy", TWO, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const restoreStore = await saveStore(scene);
    const older = powerOff(first);
    await scene.pass(40_000);
    const newest = powerOff(second);
    await restoreStore();
    expectEarlierData(scene);
    for (const machine of scene.machines) machine.start();
    await scene.pass(100_000);
    await scene.expectVm("db", { diskCopy: { state: "complete" } });
    assert.equal(scene.foundOn("own"), older);
    assert.deepEqual(
      (await listOlderDisks(scene, "db")).map(({ nodeId, unknown }) => [nodeId, unknown]),
      [[second.id, true]],
    );
    await scene.change("stop", "db");
    await restoreOlderDisks(scene, "db");
    await scene.change("start", "db");
    assert.equal(scene.foundOn("own"), newest);
    await assertWhole(scene, second);
  });

  scenario(
    "stay if they are a copy that is newer than the restored store, and the VM's node is destroyed",
    TWO,
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const restoreStore = await saveStore(scene);
      await scene.endGuest("db", "crash");
      await assertWhole(scene, first);
      const [last] = scene.machines.map(powerOff);
      await restoreStore();
      second.start();
      await scene.pass(100_000);
      assert.deepEqual(contentsOn(second), [last]);
      assert.match((await listOlderDisks(scene, "db"))[0]?.reason ?? "", /no record of this copy/);
      await remove(scene, first);
      await restoreOlderDisks(scene, "db");
      await scene.expectVm("db", { state: "running" });
      assert.equal(scene.foundOn("own"), last);
    },
  );

  scenario(
    "stay if they are a copy that became complete after the snapshot, and the VM's node is destroyed",
    TWO,
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      await scene.endGuest("db", "crash");
      await untilCopying(scene);
      const restoreStore = await saveStore(scene);
      await assertWhole(scene, first);
      const [last] = scene.machines.map(powerOff);
      await restoreStore();
      second.start();
      await scene.pass(10_000);
      assert.deepEqual(contentsOn(second), [last]);
      assert.match((await listOlderDisks(scene, "db")).at(-1)?.reason ?? "", /may be incomplete/);
      await remove(scene, first);
      await restoreOlderDisks(scene, "db", -1);
      await scene.expectVm("db", { state: "running" });
      assert.equal(scene.foundOn("own"), last);
    },
  );

  scenario(
    "are not restored while the guest may still run on a node that the recovered store has not heard from",
    TWO,
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const restoreStore = await saveStore(scene);
      for (const machine of scene.machines) machine.powerOff();
      await restoreStore();
      second.start();
      await scene.pass(90_000);
      await assert.rejects(restoreOlderDisks(scene, "db"), /the guest may still run there/);
      await remove(scene, first);
      await restoreOlderDisks(scene, "db");
      await scene.expectVm("db", { state: "running" });
    },
  );
});

scenario("older disks stay if a guest that used to report is silent after the trash", TWO, async (scene) => {
  const { first } = await scene.createCopiedVm({ bootTimeout: { seconds: 30n } });
  scene.quirks.silentGuests = true;
  powerOff(first);
  await scene.pass(30_000);
  await scene.change("delete", "db");
  first.start();
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  await scene.until("a copy", async () => (await scene.vm("db")).diskCopy?.state === "complete");
  await scene.pass();
  assert.deepEqual(await nodesWithOlderDisks(scene), [first.id]);
});

for (const owner of ["a VM", "a deleted VM"]) {
  scenario(`${owner} cannot go back to disks that its returning node has never made`, TWO, async (scene) => {
    const spec = { image: "small", ...WITH_DISK, acceptDiskLoss: true };
    await scene.settle(scene.vms.createVm({ name: "db", spec, stopped: true }));
    const first = await scene.machineOf("db");
    first.powerOff();
    await scene.pass(40_000);
    if (owner === "a deleted VM") await scene.change("delete", "db");
    const trash = scene.client(TrashService);
    const [{ id: item } = assert.fail("the trash is empty")] = (await trash.listTrash({})).items;
    first.start();
    const messages: string[] = [];
    while ((await trash.listTrash({})).items.length > 0) {
      await assert.rejects(trash.restoreFromTrash({ item }), ({ message }: Error) => messages.push(message) > 0);
    }
    assert.match(messages.join(), new RegExp(`${first.id} has not reported`));
  });
}

scenario("a VM that a user has put on damaged disks names the way back to its good ones", TWO, async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.change("stop", "db");
  const [last] = contentsOn(first);
  scene.damage(second, "corrupt");
  await scene.pass();
  // This is allowed, because the other disks of a damaged set may be the last good ones.
  await restoreOlderDisks(scene, "db");
  await scene.change("start", "db");
  assert.match((await scene.vm("db")).message, /is unusable: .*`blixard trash restore`/);
  await restoreOlderDisks(scene, "db");
  await scene.change("start", "db");
  assert.equal(scene.foundOn("own"), last);
  await assertWhole(scene, first);
});

scenario("a lost VM names all nodes with its older disks, because the latest may be incomplete", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const third = scene.otherThan(first, second);
  first.powerOff();
  await untilCopying(scene);
  await scene.until("its disk", () => contentsOn(third).length > 0);
  const restoreStore = await saveStore(scene);
  second.powerOff();
  await restoreStore();
  for (const machine of [first, third]) machine.start();
  await scene.pass(100_000);
  assert.match((await scene.vm("db")).message, new RegExp(`${first.id} and ${third.id} have older disks`));
});
