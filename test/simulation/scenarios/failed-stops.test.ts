/** A node ends a machine that it has begun to end, even if the user wants the VM to run again by then. */
import assert from "node:assert/strict";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

async function startWhileStopping(scene: Scene): Promise<void> {
  scene.cluster.hostFaults.call_fails = 1;
  await scene.pass(2000);
  await scene.expectVm("db", { state: "stopping" });
  await scene.vms.startVm({ vm: "db" });
  scene.cluster.hostFaults.call_fails = 0;
  await scene.pass(60_000);
  await scene.expectVm("db", { state: "running" });
}

scenario("a suspended guest continues if it is started while its hypervisor cannot be ended", async (scene) => {
  const { id, nodeId } = await scene.createVm("db", WITH_DISK);
  await scene.vms.suspendVm({ vm: "db" });
  await scene.until("the halt", () => scene.machine(nodeId).host.guests.get(id)?.state === "halted", { stepMs: 1 });
  await startWhileStopping(scene);
  assert.equal(scene.boots, 1);
});

scenario("a VM boots again if it is started while its hypervisor cannot be ended", async (scene) => {
  await scene.createVm("db", WITH_DISK);
  // The node may act on the request before its answer arrives.
  scene.cluster.hostFaults.call_fails = 1;
  await scene.vms.stopVm({ vm: "db", force: true });
  await startWhileStopping(scene);
  assert.equal(scene.boots, 2);
});
