/** A VM's own disk is a volume that ends with it. */
import assert from "node:assert/strict";
import { NodeLossPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { REPLACEABLE } from "../checker/data-checker.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { allow } from "../workload/permits.ts";
import { listTrash, restoreFromTrash } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

function setDisk(scene: Scene, name: string, { sizeBytes = MEBIBYTE } = {}) {
  const disks = [{ name, sizeBytes, kind: { case: "persistent", value: {} } } as const];
  return scene.settle(scene.vms.updateVm({ vm: "db", spec: { disks } }));
}

scenario("a running VM gets and grows a disk at once, keeps its copy, and fails over with it", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const { diskCopy, startTime } = await scene.vm("db");
  await setDisk(scene, "more");
  await setDisk(scene, "own", { sizeBytes: 2n * MEBIBYTE });
  await scene.expectVm("db", { diskCopy, startTime, volumesSettled: true });
  assert.equal((await scene.vm("db")).pending, undefined);
  const written = contentsOn(first);
  first.powerOff();
  await scene.pass(60_000);
  await scene.expectVm("db", { state: "running", nodeId: second.id });
  assert.deepEqual(new Set([scene.foundOn("own"), scene.foundOn("more")]), new Set(written));
});

scenario("a VM waits for its node from the moment that it has a persistent disk, which ends with it", async (scene) => {
  const { nodeId } = await scene.createVm("db");
  await setDisk(scene, "more");
  await scene.expectVm("db", { spec: { onNodeLoss: NodeLossPolicy.HOLD } });
  scene.machine(nodeId).powerOff();
  await scene.pass(60_000);
  await scene.expectVm("db", { state: "lost", nodeId });
  scene.machine(nodeId).start();
  await scene.pass(60_000);
  await scene.change("delete", "db");
  assert.deepEqual(await listTrash(scene), ["db"]);
});

scenario("the new disk of a suspended VM waits for the next boot", async (scene) => {
  await scene.createVm("db", WITH_DISK);
  await scene.change("suspend", "db");
  await setDisk(scene, "more");
  await scene.change("resume", "db");
  assert.equal(scene.foundOn("more"), undefined);
  await scene.change("restart", "db");
  assert.notEqual(scene.foundOn("more"), undefined);
});

scenario("a paused VM does not wait for its disks after its daemon has restarted", async (scene) => {
  await scene.createVm("db", WITH_DISK);
  await scene.change("pause", "db");
  const machine = await scene.machineOf("db");
  machine.killDaemon();
  machine.start();
  await scene.pass();
  await scene.expectVm("db", { state: "paused", volumesSettled: true });
});

scenario("a VM from the trash does not start with an empty disk in the place of a lost one", async (scene) => {
  const { nodeId } = await scene.createVm("db", WITH_DISK);
  await scene.change("delete", "db");
  scene.damage(scene.machine(nodeId), "destroy");
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  assert.match((await scene.vm("db")).message, /disk own of this VM is missing/);
});

scenario("a drain waits for a new disk, and then moves the running guest", async (scene) => {
  const { nodeId } = await scene.createVm("db");
  await scene.vms.updateVm({ vm: "db", spec: { disks: [{ name: "scratch", sizeBytes: MEBIBYTE }] } });
  await scene.settle(scene.nodes.drainNode({ node: nodeId }));
  assert.notEqual((await scene.vm("db")).nodeId, nodeId);
  assert.equal(scene.boots, 1);
});

scenario("a power loss does not bring back a root disk whose successor has served", async (scene) => {
  for (const name of ["disk", "silent"]) await scene.importImage(name);
  const { id, nodeId } = await scene.createVm("db", { image: "disk" });
  allow(scene.ledger.ownDisksOf(id), () => REPLACEABLE);
  await scene.vms.updateVm({ vm: "db", spec: { image: "silent" }, replaceRootDisk: true });
  await scene.change("restart", "db");
  await scene.pass();
  scene.machine(nodeId).powerOff();
  await scene.change("stop", "db");
  scene.machine(nodeId).start();
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { image: "disk" }, replaceRootDisk: true }));
  await scene.change("start", "db");
  assert.equal(scene.foundOn("root"), EMPTY);
});
