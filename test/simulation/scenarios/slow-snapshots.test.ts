/** A move begins while a snapshot is under way. */
import assert from "node:assert/strict";
import { succeeds } from "#base/waiting.ts";
import { STORE } from "../world/remote-store.ts";
import { scenario, WITH_DISK } from "./scene.ts";

scenario("a slow snapshot does not let a guest run again that has been sent to its copy", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const { network } = scene.cluster;
  const guest = first.host.guests.get((await scene.vm("db")).id);
  const turn = Promise.withResolvers<void>();
  scene.quirks.beforeSnapshot = turn.promise;
  const snapshot = scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  await scene.pass(100);
  await scene.vms.migrateVm({ vm: "db", node: second.id });
  await succeeds(scene.until("the halt", () => guest?.state === "halted", { stepMs: 1, limitMs: 4000 }));
  // The snapshot comes before the store decides, and the first node hears late of that decision.
  const heal = network.cut([first.id], [STORE]);
  turn.resolve();
  await scene.pass(200);
  heal();
  const hasMoved = () => scene.cluster.view().findVm("db")?.placement?.nodeId === second.id;
  await scene.until("the decision", hasMoved, { stepMs: 0.1, limitMs: 10_000 });
  first.pauseDaemon(2000);
  await scene.settle(snapshot);
  await scene.expectVm("db", { state: "running", nodeId: second.id, snapshots: ["before"] });
});

scenario("a snapshot that is deleted slowly does not come back when its VM moves", async (scene) => {
  const { id, nodeId } = await scene.createVm("db", WITH_DISK);
  const first = scene.machine(nodeId);
  const second = scene.otherThan(first);
  await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  const turn = Promise.withResolvers<void>();
  scene.quirks.beforeSnapshot = turn.promise;
  const deletion = scene.vms.deleteVmSnapshot({ vm: "db", name: "before" });
  await scene.pass(100);
  await scene.vms.migrateVm({ vm: "db", node: second.id });
  await succeeds(scene.until("the new machine", () => second.host.guests.has(id), { limitMs: 4000 }));
  await scene.pass(500);
  turn.resolve();
  await scene.settle(deletion);
  const vm = await scene.vm("db");
  assert.deepEqual([vm.state, vm.nodeId, vm.snapshots], ["running", second.id, []]);
});
