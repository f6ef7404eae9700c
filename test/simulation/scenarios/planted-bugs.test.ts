/** Random runs rarely meet these races. Each story finds one of `planted-bugs.ts`, and passes without it. */
import assert from "node:assert/strict";
import { STORE } from "../world/remote-store.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { contentsOn, type Scene, scenario } from "./scene.ts";

function cutOff({ cluster, machines }: Scene, { id }: SimulatedMachine): () => void {
  return cluster.network.cut([id], [STORE, ...machines.map((each) => each.id)]);
}

scenario("a guest that has moved stays frozen while its old node takes long to end it", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const heal = cutOff(scene, first);
  await scene.pass(10_000);
  await scene.expectVm("db", { state: "running", nodeId: second.id });
  const shutdown = Promise.withResolvers<void>();
  scene.quirks.beforeShutdown = shutdown.promise;
  heal();
  await scene.pass();
  assert.deepEqual(
    [...first.host.guests.values()].map(({ isFrozen }) => isFrozen),
    [true],
  );
  shutdown.resolve();
  await scene.until("the end of the old guest", () => first.host.guests.size === 0);
});

scenario("a write that only the lost node has got is undone when that node gets the copy", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.nodes.cordonNode({ node: scene.otherThan(first, second).id });
  const heal = cutOff(scene, first);
  await scene.pass(1_000);
  // The new guest would soon overwrite every block.
  scene.quirks.idleGuests = true;
  assert.notDeepEqual(contentsOn(first), contentsOn(second));
  await scene.pass(10_000);
  const requests: Buffer[] = [];
  scene.quirks.onCopyRequest = (bytes) => void requests.push(bytes);
  heal();
  await scene.pass(30_000);
  await scene.expectVm("db", { nodeId: second.id, diskCopy: { state: "complete", nodeId: first.id } });
  assert.ok(!requests.some((bytes) => bytes.includes('"kind":"windows"')), "only the logged regions are compared");
  scene.quirks.idleGuests = false;
  await scene.pass(1_000);
  assert.deepEqual(contentsOn(first), contentsOn(second));
});

scenario("a VM does not stay down with a machine that has lost its power", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  first.powerOff();
  await scene.until("the takeover", () => second.host.guests.size > 0, { stepMs: 1_000 });
});
