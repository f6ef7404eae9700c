/** A copy in which a scrub has found a difference protects nothing, and never takes over, until it is repaired. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { REPAIR_DELAY_MS } from "#disks/rules/disk-copy.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { GARBAGE } from "#runtime/simulated/simulated-host.ts";
import { diskCopyText } from "#view/vm-texts.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { STORE } from "../world/remote-store.ts";
import { deleteOlderDisks, restoreOlderDisks } from "./recovery.ts";
import { contentsOn, type Scene, scenario } from "./scene.ts";

async function scrubAfter(
  scene: Scene,
  side: "first" | "second",
  damage: "rot" | "loseSector",
  beforeLaunch = Promise.resolve(),
) {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const places = await scene.createCopiedVm({ disks: [], diskCopies: 1, volumes: ["data"] });
  scene.quirks.beforeLaunch = beforeLaunch;
  scene.damage(places[side], damage);
  await scene.settle(scene.vms.scrubVm({ vm: "db" }));
  return places;
}

const volumeStatus = async (scene: Scene) => (await scene.volumes.getVolume({ name: "data" })).status;
const listProblems = async (scene: Scene) => (await scene.client(ProblemService).listProblems({})).problems;
const olderStates = async (scene: Scene) => (await scene.vm("db")).olderDisks.map(({ state }) => state);

describe("a copy that differs", () => {
  scenario("is not called a protection, and is repaired without a request", { nodes: 2 }, async (scene) => {
    const { first, second } = await scrubAfter(scene, "second", "rot");
    const message = `a scrub has found that its copy on ${second.id} differs`;
    assert.partialDeepStrictEqual(await volumeStatus(scene), { hasAllCopies: false, nodeIds: [first.id], message });
    assert.match(
      diskCopyText((await scene.vms.getVm({ vm: "db" })).vm ?? assert.fail()),
      /^differing \(NOT protecting/,
    );
    await scene.pass(REPAIR_DELAY_MS + 10_000);
    assert.equal((await volumeStatus(scene))?.hasAllCopies, true);
    assert.deepEqual([contentsOn(second), scene.boots], [[GARBAGE, ...contentsOn(first)], 1]);
    // The guest may be the one with the damaged data.
    assert.partialDeepStrictEqual(await listProblems(scene), [{ kind: "copies_differ" }]);
    await deleteOlderDisks(scene, "db");
    await scene.until("the end of the problem", async () => (await listProblems(scene)).length === 0, { stepMs: 5000 });
  });

  scenario("does not take over when the VM's node is cut off", async (scene) => {
    const { first, second } = await scrubAfter(scene, "second", "rot");
    const heal = scene.cluster.network.cut([first.id], [STORE, ...scene.machines.map(({ id }) => id)]);
    await scene.pass(30_000);
    await scene.expectVm("db", { state: "lost", reason: "copy_incomplete", nodeId: first.id });
    assert.equal(second.host.guests.size, 0);
    heal();
    await scene.pass(30_000);
    await scene.expectVm("db", { state: "running", nodeId: first.id, diskCopy: { state: "complete" } });
    assert.equal(scene.boots, 1);
  });

  scenario("does not get a guest that was already moving to it", { nodes: 2 }, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    scene.damage(second, "rot");
    const launch = Promise.withResolvers<void>();
    scene.quirks.beforeLaunch = launch.promise;
    await scene.vms.scrubVm({ vm: "db" });
    await scene.vms.migrateVm({ vm: "db" });
    await scene.pass(5_000);
    launch.resolve();
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: first.id });
    assert.match((await scene.vm("db")).migration?.failure ?? "", /a scrub has found that the copy .* differs/);
  });

  scenario("can be chosen with all its writes if the VM's own disk has rotted", { nodes: 2 }, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    // A simulated guest on a rotted disk would write only garbage.
    scene.quirks.idleGuests = true;
    const contents = contentsOn(first);
    scene.damage(first, "rot");
    await scene.settle(scene.vms.scrubVm({ vm: "db" }));
    await scene.settle(scene.vms.stopVm({ vm: "db", force: true }));
    await restoreOlderDisks(scene, "db");
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running", nodeId: second.id });
    assert.deepEqual([scene.foundOn("own")], contents);
  });
});

describe("a drive that cannot read a block", () => {
  scenario("loses the copy at once, which goes to another node", async (scene) => {
    const { first, second } = await scrubAfter(scene, "second", "loseSector");
    const nodeId = scene.otherThan(first, second).id;
    await scene.expectVm("db", { nodeId: first.id, diskCopy: { state: "complete", nodeId } });
    assert.deepEqual(await olderStates(scene), []);
  });

  scenario("is never the source of a repair: the VM moves to its copy", { nodes: 2 }, async (scene) => {
    const launch = Promise.withResolvers<void>();
    const { first, second } = await scrubAfter(scene, "first", "loseSector", launch.promise);
    assert.equal((await volumeStatus(scene))?.hasAllCopies, true);
    await assert.rejects(scene.vms.scrubVm({ vm: "db", repair: true }), /cannot read a part of the VM's own disks/);
    await scene.settle(Promise.resolve(launch.resolve()));
    await scene.settle(scene.vms.scrubVm({ vm: "db" }));
    await scene.expectVm("db", { nodeId: second.id, diskCopy: { state: "complete", nodeId: first.id } });
    assert.deepEqual([(await scene.vm("db")).diskCopy?.scrub?.differences, scene.boots], [[], 1]);
  });
});
