/** Snapshots meet crashes, copies and volumes. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { succeeds } from "#base/waiting.ts";
import { outcomesOf } from "#test/support/outcomes.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { allowGoingBack } from "../workload/permits.ts";
import { addTarget } from "./backup-steps.ts";
import { restoreFromTrash } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_DISK } from "./scene.ts";

const FAILOVER_MS = 90_000;
const RESTORE = { vm: "db", name: "before", operationId: "the-restore" };

/** The daemon of a stopped VM with a copy restarts when the first of its two disks is back at the snapshot. */
async function interruptRestore(scene: Scene) {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.settle(scene.vms.createVmSnapshot({ vm: "db", name: "before" }));
  await scene.change("stop", "db");
  const contents = contentsOn(first);
  allowGoingBack([...scene.ledger.disks.values()]);
  const restore = succeeds(scene.vms.restoreVmSnapshot(RESTORE));
  await scene.until("its first disk", () => !isDeepStrictEqual(contentsOn(first), contents), { stepMs: 1 });
  first.killDaemon();
  first.start();
  await scene.settle(restore);
  await scene.expectVm("db", { nodeId: first.id });
  return { first, second };
}

const interruptions: Readonly<Record<string, (scene: Scene) => Promise<unknown>>> = {
  "a crash": async () => {},
  "a crash and a backup": async (scene) => (await addTarget(scene)).make("db"),
  "a crash and a detach": (scene) => scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] })),
};

for (const [what, meanwhile] of Object.entries(interruptions)) {
  scenario(`a restore that is repeated after ${what} also reaches the copy`, async (scene) => {
    const { first, second } = await interruptRestore(scene);
    await meanwhile(scene);
    await scene.settle(scene.vms.restoreVmSnapshot(RESTORE));
    assert.equal((await scene.vm("db")).diskCopy?.state, "complete");
    assert.deepEqual(contentsOn(second), contentsOn(first));
  });
}

scenario("a complete copy has each snapshot, at whatever moment of it the guest reboots", async (scene) => {
  const { first } = await scene.createCopiedVm();
  const { id } = await scene.vm("db");
  const names: string[] = [];
  for (let delayMs = 0; delayMs < 28; delayMs += 4) {
    const name = `after-${delayMs}`;
    names.push(name);
    scene.cluster.scheduler.after(delayMs, () => first.host.guests.get(id)?.end("reboot"));
    await scene.settle(scene.vms.createVmSnapshot({ vm: "db", name }));
    await scene.until("a complete copy", async () => (await scene.vm("db")).diskCopy?.state === "complete");
  }
  const copy = scene.machine((await scene.vm("db")).diskCopy?.nodeId);
  await scene.until("the deletion of the copy that it has replaced", () => copy.host.storedDisks().length === 1);
  assert.deepEqual(
    copy.host.storedDisks().flatMap(({ snapshots }) => snapshots()),
    names,
  );
});

scenario("a VM starts from its copy although a volume has left since a restore was interrupted", async (scene) => {
  const { first, second } = await interruptRestore(scene);
  await scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", nodeId: second.id });
});

scenario("a snapshot can be restored although the guest had not got a new volume yet", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", WITH_DISK);
  const machine = await scene.machineOf("db");
  scene.quirks.refusedPlugs = true;
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } }));
  await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  scene.quirks.refusedPlugs = false;
  await scene.pass();
  await scene.change("stop", "db");
  const contents = contentsOn(machine);
  allowGoingBack([...scene.ledger.disks.values()]);
  await scene.vms.restoreVmSnapshot(RESTORE);
  assert.equal(contentsOn(machine).filter((content) => contents.includes(content)).length, 0);
});

scenario("a restore that has changed the disks succeeds, although the VM is deleted meanwhile", async (scene) => {
  const { second } = await scene.createCopiedVm();
  await scene.settle(scene.vms.createVmSnapshot({ vm: "db", name: "before" }));
  await scene.change("stop", "db");
  allowGoingBack([...scene.ledger.disks.values()]);
  second.killDaemon();
  const [restore] = await outcomesOf([scene.vms.restoreVmSnapshot(RESTORE), scene.vms.deleteVm({ vm: "db" })]);
  assert.equal(restore, "fulfilled");
});

for (const how of ["destroy", "corrupt"] as const) {
  scenario(`a damaged volume can leave its VM although a restore was interrupted (${how})`, async (scene) => {
    const { first } = await interruptRestore(scene);
    for (const disk of first.host.storedDisks()) if (disk.path.endsWith("/data")) disk[how]();
    scene.data.acceptDamage();
    await scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running" });
  });
}

scenario(
  "a booting guest that a snapshot has left halted continues, even if the first attempt fails",
  async (scene) => {
    const { first } = await scene.createCopiedVm();
    const { id } = await scene.vm("db");
    scene.quirks.silentGuests = true;
    await scene.change("restart", "db");
    await scene.expectVm("db", { state: "starting" });
    const snapshot = succeeds(scene.vms.createVmSnapshot({ vm: "db", name: "early" }));
    await scene.until("the halt", () => first.host.guests.get(id)?.state === "halted", { stepMs: 1, limitMs: 2000 });
    first.killDaemon();
    first.start();
    await scene.until("the daemon", () => first.daemon, { stepMs: 0.1 });
    scene.cluster.hostFaults.call_fails = 1;
    await scene.pass(200);
    scene.cluster.hostFaults.call_fails = 0;
    await snapshot;
    await scene.until("the start", async () => (await scene.vm("db")).state === "running", { stepMs: 5000 });
    assert.notEqual(first.host.guests.get(id)?.state, "halted");
  },
);

scenario("the first snapshot that a restarted daemon accepts also reaches the copy", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  await scene.change("stop", "db");
  first.killDaemon();
  first.start();
  const create = () => succeeds(scene.vms.createVmSnapshot({ vm: "db", name: "before" }));
  await scene.settle(scene.until("the snapshot", create, { stepMs: 0.5 }));
  first.powerOff();
  await scene.pass(60_000);
  await scene.expectVm("db", { nodeId: second.id, snapshots: ["before"] });
});

scenario("a suspended guest keeps its memory if a snapshot is deleted before its hypervisor ends", async (scene) => {
  await scene.createCopiedVm();
  await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  const turn = Promise.withResolvers<void>();
  scene.quirks.beforeShutdown = turn.promise;
  // Meanwhile, the leader begins a new copy. With a copy, the deletion halts the guest for a moment.
  scene.quirks.beforeSuspension = scene.pass(10_000);
  await scene.change("suspend", "db");
  await scene.vms.deleteVmSnapshot({ vm: "db", name: "before" });
  turn.resolve();
  await scene.pass();
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", diskCopy: { state: "complete" } });
  assert.equal(scene.boots, 1);
});

scenario("a snapshot is not called missing while its disks come back from the trash", async (scene) => {
  await scene.createVm("db", WITH_DISK);
  await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  await scene.change("delete", "db");
  const turn = Promise.withResolvers<void>();
  scene.quirks.beforeActivation = turn.promise;
  await restoreFromTrash(scene, "db");
  await assert.rejects(scene.vms.restoreVmSnapshot(RESTORE), { code: "VM_STATE_CONFLICT", hint: /Try again/ });
  turn.resolve();
  await scene.pass();
  allowGoingBack([...scene.ledger.disks.values()]);
  await scene.vms.restoreVmSnapshot(RESTORE);
});
