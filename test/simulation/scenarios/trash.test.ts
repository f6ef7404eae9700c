/** VMs come back from the trash after they were deleted or forgotten at an awkward moment. */
import assert from "node:assert/strict";
import { adoptOrphan, saveStore } from "./recovery.ts";
import { scenario, WITH_DISK } from "./scene.ts";

scenario("an orphan that was about to move is restored on the node of its guest", { servers: 1 }, async (scene) => {
  const server = scene.machine("node-1");
  for (const node of ["node-1", "node-2"]) await scene.nodes.cordonNode({ node });
  const recover = await saveStore(scene, [server]);
  await scene.createVm("db", WITH_DISK);
  await scene.nodes.uncordonNode({ node: "node-2" });
  await scene.vms.migrateVm({ vm: "db" });
  await scene.until("the machine for the guest", () => scene.machine("node-2").host.guests.size > 0);
  await recover();
  server.start();
  await scene.pass(80_000);
  await adoptOrphan(scene, "db");
  await scene.expectVm("db", { state: "running", nodeId: "node-3" });
  assert.equal(scene.machine("node-2").host.guests.size, 0);
});

scenario("a stopped orphan is not restored from the disks of a move that has failed", { nodes: 2 }, async (scene) => {
  const recover = await saveStore(scene);
  const first = scene.machine((await scene.createVm("db", WITH_DISK)).nodeId);
  const second = scene.otherThan(first);
  await scene.vms.migrateVm({ vm: "db" });
  await scene.until("the machine for the guest", () => second.host.guests.size > 0);
  second.powerOff();
  await scene.pass(60_000);
  await scene.change("stop", "db");
  await recover();
  second.start();
  await scene.pass(5000);
  first.start();
  await scene.pass(80_000);
  await adoptOrphan(scene, "db");
  await scene.expectVm("db", { nodeId: first.id });
});
