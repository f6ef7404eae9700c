/** A drain and a move to a third node replace the copy of a VM's disks, and the VM has a complete one all the time. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { completeDiskCopy, nextDiskCopyOf } from "#disks/rules/disk-copy.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { play, type Scene, scenario } from "./scene.ts";

const placementIn = (scene: Scene) => scene.cluster.view().findVm("db")?.placement;
type Places = Awaited<ReturnType<typeof createProtectedVm>>;

/** From then on, the scenario fails at any revision without a complete copy, until a machine is destroyed. */
async function createProtectedVm(scene: Scene) {
  const { first, second } = await scene.createCopiedVm();
  const { id } = await scene.vm("db");
  scene.cluster.observers.add({
    onStoreChanged() {
      if (completeDiskCopy(placementIn(scene)) || scene.machines.some(({ power }) => power === "destroyed")) return;
      scene.cluster.history.violate(`VM ${id} has no complete copy: ${placementIn(scene)?.diskCopy?.reason}`, id);
    },
  });
  return { first, second, third: scene.otherThan(first, second) };
}

/** Each makes its request, and returns the nodes on which the VM and its copy should end up. */
const CHANGES = {
  async "a drain of the copy's node"(scene: Scene, { first, second, third }: Places) {
    await scene.nodes.drainNode({ node: second.id });
    return { nodeId: first.id, diskCopy: { nodeId: third.id } };
  },
  async "a drain of the VM's node"(scene: Scene, { first, second, third }: Places) {
    await scene.nodes.drainNode({ node: first.id });
    return { nodeId: second.id, diskCopy: { nodeId: third.id } };
  },
  async "a move to a third node"(scene: Scene, { first, third }: Places) {
    await scene.vms.migrateVm({ vm: "db", node: third.id });
    return { nodeId: third.id, diskCopy: { nodeId: first.id } };
  },
};

/** Resolves when the next copy gets the guest's writes, but is incomplete. */
async function untilHalfFilled(scene: Scene): Promise<void> {
  await scene.until("the next copy", () => nextDiskCopyOf(placementIn(scene)));
  await scene.pass(1000);
  await scene.expectVm("db", { nextDiskCopy: { state: "copying" } });
}

async function destroyOwnNode(scene: Scene): Promise<void> {
  const lost = scene.machine(placementIn(scene)?.nodeId);
  lost.destroy();
  scene.data.acceptDamage();
  await scene.until("the VM to run on another node", async () => {
    const { state, nodeId } = await scene.vm("db");
    return state === "running" && nodeId !== lost.id;
  });
}

/** Plays the story once for each revision that a change writes for the VM, and interrupts the change after it. */
async function afterEachRevision(
  change: (scene: Scene, places: Places) => Promise<unknown>,
  interrupt: (scene: Scene) => Promise<void>,
): Promise<void> {
  const progress = { revisions: 0, isOver: false };
  while (!progress.isOver) {
    let left = ++progress.revisions;
    await play({}, async (scene) => {
      const places = await createProtectedVm(scene);
      const reached = Promise.withResolvers<boolean>();
      scene.cluster.observers.add({
        onStoreChanged(vmIds) {
          if ([...vmIds].length > 0 && --left === 0) reached.resolve(false);
        },
      });
      await change(scene, places);
      progress.isOver = await Promise.race([reached.promise, scene.pass().then(() => true)]);
      await interrupt(scene);
    });
  }
  assert.ok(progress.revisions > 4, `only ${progress.revisions} revisions`);
}

for (const [name, change] of Object.entries(CHANGES)) {
  describe(`during ${name}`, () => {
    scenario("the VM has a complete copy at every revision, and leaves nothing behind", async (scene) => {
      const expected = await scene.settle(change(scene, await createProtectedVm(scene)));
      await scene.expectVm("db", { ...expected, state: "running" });
      assert.deepEqual(scene.holders(), [expected.nodeId, expected.diskCopy.nodeId].toSorted());
      assert.equal(scene.boots, 1);
    });

    test("the VM survives the destruction of its node after any revision", () =>
      afterEachRevision(change, destroyOwnNode));

    scenario("the VM survives the destruction of its node while the next copy is filled", async (scene) => {
      await change(scene, await createProtectedVm(scene));
      await untilHalfFilled(scene);
      await destroyOwnNode(scene);
    });

    test("the VM stays protected if its daemon is killed after any revision", () =>
      afterEachRevision(change, async (scene) => {
        const own = scene.machine(placementIn(scene)?.nodeId);
        // A guest that has arrived but has not run yet ends with its daemon, which counts as a crash.
        await scene.until("its guest", () => own.host.guests.values().every(({ state }) => state !== "arriving"), {
          stepMs: 1,
        });
        own.killDaemon();
        own.start();
        await scene.pass(30_000);
        assert.equal(nextDiskCopyOf(placementIn(scene)), undefined);
        await destroyOwnNode(scene);
      }));

    scenario("the loss of the next copy's node ends only that copy", async (scene) => {
      const places = await createProtectedVm(scene);
      await change(scene, places);
      await untilHalfFilled(scene);
      places.third.powerOff();
      await scene.pass(60_000);
      await scene.expectVm("db", { state: "running" });
      await destroyOwnNode(scene);
    });
  });
}

// The guest is frozen for a fraction of a second, and its jobs are checked once in a second.
for (const delayMs of [0, 250, 500, 750]) {
  scenario(`the complete copy outlasts a freeze for a next copy that is lost after ${delayMs} ms`, async (scene) => {
    const places = await createProtectedVm(scene);
    await CHANGES["a drain of the VM's node"](scene, places);
    await untilHalfFilled(scene);
    await scene.pass(delayMs);
    places.third.powerOff();
    await scene.pass(10_000);
    await scene.expectVm("db", { state: "running", diskCopy: { nodeId: places.first.id, state: "complete" } });
  });
}

for (const [drained, name] of [
  ["second", "a drain of the copy's node"],
  ["first", "a drain of the VM's node"],
] as const) {
  scenario(`${name} ends with a warning if the only node for the next copy stays away`, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const places = { first, second, third: scene.otherThan(first, second) };
    const node = places[drained].id;
    await CHANGES[name](scene, places);
    await untilHalfFilled(scene);
    places.third.powerOff();
    await scene.pass(4 * 60_000);
    await scene.expectVm("db", { diskCopy: { state: "complete", nodeId: node } });

    await scene.pass(2 * 60_000);
    const { obstacles = [], warnings = [] } = (await scene.nodes.getDrain({ node })).switchOff ?? {};
    assert.doesNotMatch(obstacles.map(({ message }) => message).join(), /copy/);
    assert.match(warnings.join(), /db has no second copy of its disks/);
    assert.ok((await scene.vm("db")).olderDisks.some(({ nodeId }) => nodeId === node));

    places.third.start();
    await scene.pass(60_000);
    await scene.expectVm("db", { state: "running", diskCopy: { state: "complete", nodeId: places.third.id } });
  });
}

describe("the copy on a drained node", () => {
  const drain = CHANGES["a drain of the copy's node"];

  test("passes on a snapshot that is taken after any revision", () =>
    afterEachRevision(drain, async (scene) => {
      await scene.settle(scene.vms.createVmSnapshot({ vm: "db", name: "between" }));
      await destroyOwnNode(scene);
      await scene.expectVm("db", { snapshots: ["between"] });
    }));

  scenario("is replaced although the guest reboots meanwhile", async (scene) => {
    const expected = await drain(scene, await createProtectedVm(scene));
    await untilHalfFilled(scene);
    await scene.settle(scene.endGuest("db", "reboot"));
    await scene.expectVm("db", expected);
    await destroyOwnNode(scene);
  });

  scenario("stays while the VM is stopped", async (scene) => {
    const places = await createProtectedVm(scene);
    await scene.change("stop", "db");
    const expected = await scene.settle(drain(scene, places));
    await scene.change("start", "db");
    await scene.expectVm("db", expected);
  });

  scenario("ends if there is no other node, and its disks are kept", { nodes: 2 }, async (scene) => {
    const { second } = await scene.createCopiedVm();
    await scene.settle(scene.nodes.drainNode({ node: second.id }));
    await scene.expectVm("db", { diskCopy: { state: "ended" }, olderDisks: [{ nodeId: second.id }] });
  });
});

scenario("a move to a third node that is cancelled leaves the copy where it is", async (scene) => {
  const places = await createProtectedVm(scene);
  await CHANGES["a move to a third node"](scene, places);
  await untilHalfFilled(scene);
  await scene.settle(scene.vms.cancelVmMigration({ vm: "db" }));
  assert.deepEqual(scene.holders(), [places.first.id, places.second.id].toSorted());
  await destroyOwnNode(scene);
});

scenario("a VM does not move while the daemon of its copy's node is away, and a drain then goes on", async (scene) => {
  const { first, second, third } = await createProtectedVm(scene);
  second.killDaemon();
  await scene.pass(60_000);
  await assert.rejects(scene.vms.migrateVm({ vm: "db", node: third.id }), /has the copy of its disks, does not answer/);
  await scene.settle(scene.nodes.drainNode({ node: first.id }));
  const { switchOff } = await scene.nodes.getDrain({ node: first.id });
  assert.ok(switchOff?.obstacles.some(({ message }) => message.includes("has the copy of its disks")));
  second.start();
  await scene.pass(60_000);
  assert.deepEqual(scene.holders(), [second.id, third.id].toSorted());
});

scenario("a VM moves after the silent node of its copy is drained", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  second.killDaemon();
  await scene.pass(60_000);
  await scene.settle(scene.nodes.drainNode({ node: second.id }));
  await scene.settle(scene.vms.migrateVm({ vm: "db" }));
  await scene.expectVm("db", { nodeId: scene.otherThan(first, second).id, diskCopy: { state: "complete" } });
});

scenario("a VM with a complete copy moves only between nodes with the same release", async (scene) => {
  async function upgrade(machine: SimulatedMachine): Promise<void> {
    await machine.stopDaemon();
    machine.install("0.3.0");
    machine.start();
    await scene.pass();
  }
  const { first, second } = await createProtectedVm(scene);
  await upgrade(second);
  await assert.rejects(scene.vms.migrateVm({ vm: "db", node: second.id }), /has release 0.3.0, not 0.2.0/);
  await upgrade(first);
  await scene.settle(scene.vms.migrateVm({ vm: "db" }));
  await scene.expectVm("db", { nodeId: second.id });
});
