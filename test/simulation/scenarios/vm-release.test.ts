/** A single VM that served returns to its earlier settings if the new ones fail. */
import assert from "node:assert/strict";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { allowNewRoot } from "../workload/permits.ts";
import type { Spec } from "../workload/vm-operations.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { failWorker, hang } from "./release-steps.ts";
import { scenario, type Scene, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1 };

/** Afterwards, the new guest has run for more than ten seconds. */
async function release(scene: Scene, spec: Spec): Promise<void> {
  await scene.vms.updateVm({ vm: "db", spec, replaceRootDisk: true });
  await scene.vms.restartVm({ vm: "db" });
  await scene.pass(13_000);
  await scene.expectVm("db", { release: { state: "proving" } });
}

/** Without earlier settings, only the fifth exit fails a release. */
async function keepCrashing(scene: Scene): Promise<void> {
  for (let exits = 0; exits < 5; exits++) {
    await scene.until("its next guest", async () => (await scene.vm("db")).state === "running");
    await scene.endGuest("db", "program_failed");
    await scene.pass(500);
  }
}

const crash = (scene: Scene) => scene.settle(scene.endGuest("db", "program_failed"));

scenario("after a crash, the old image returns with its root disk and the volume's data", ONE, async (scene) => {
  for (const name of ["disk", "silent"]) await scene.importImage(name);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const { id } = await scene.createVm("db", { image: "disk", volumes: ["data"] });
  allowNewRoot(scene.ledger.ownDisksOf(id));
  const deleteOldImage = () => scene.client(ImageService).deleteImage({ name: "disk" });
  await release(scene, { image: "silent" });
  assert.equal(scene.foundOn("root"), EMPTY);
  await assert.rejects(deleteOldImage(), { code: "IMAGE_IN_USE" });
  await crash(scene);
  await scene.expectVm("db", { state: "running", spec: { image: "disk" }, pending: { fields: ["image"] } });
  assert.notEqual(scene.foundOn("root"), EMPTY);
  assert.match((await scene.vm("db")).warnings.join(), /returned to its earlier settings.*the program failed/);
  assert.match(
    JSON.stringify((await scene.client(ExplainService).explainVm({ vm: "db" })).entries.map(({ message }) => message)),
    /gave db its earlier settings/,
  );

  await scene.change("restart", "db");
  await scene.pass();
  await scene.expectVm("db", { state: "running", spec: { image: "silent" } });
  const proved = await scene.vm("db");
  assert.deepEqual([proved.release, proved.warnings], [undefined, []]);
  assert.equal((await scene.machineOf("db")).host.storedDisks().length, 2, "the old root disk is deleted");
  await deleteOldImage();
  await crash(scene);
  await scene.expectVm("db", { state: "running", spec: { image: "silent" } });
});

scenario("a worker that keeps failing takes new settings back, but not those that fix it", ONE, async (scene) => {
  await scene.createVm("db");
  await release(scene, { vcpus: 2 });
  await failWorker(scene, "db", 3);
  await scene.pass();
  await scene.expectVm("db", { state: "running", spec: { vcpus: 1 }, release: { state: "undone" } });
  assert.match((await scene.vm("db")).warnings.join(), /failed 3 times, and last worker ended with exit code 1/);

  await failWorker(scene, "db", 3);
  await release(scene, { vcpus: 3 });
  await failWorker(scene, "db", 2);
  await scene.pass();
  await scene.expectVm("db", { state: "running", spec: { vcpus: 3 } });
  assert.equal((await scene.vm("db")).release, undefined);
});

scenario("a new leader finds a crash that no daemon has seen", ONE, async (scene) => {
  const { id, nodeId } = await scene.createVm("db");
  await release(scene, { vcpus: 2 });
  const machine = scene.machine(nodeId);
  machine.killDaemon();
  machine.host.guests.get(id)?.end("panic");
  await scene.pass(60_000);
  machine.start();
  await scene.pass(40_000);
  await scene.expectVm("db", { state: "running", spec: { vcpus: 1 }, release: { state: "undone" } });
});

scenario("a power loss is no fault of the new settings", async (scene) => {
  await scene.createVm("db", WITH_DISK);
  await release(scene, { vcpus: 2 });
  const machine = await scene.machineOf("db");
  machine.powerOff();
  await scene.pass(150_000);
  machine.start();
  await scene.pass(60_000);
  await scene.expectVm("db", { state: "running", spec: { vcpus: 2 } });
  assert.equal((await scene.vm("db")).release, undefined);
});

scenario("a second release returns to what has served, and keeps what needed no start", ONE, async (scene) => {
  await scene.createVm("db");
  await release(scene, { vcpus: 2 });
  await release(scene, { vcpus: 3, labels: { tier: "back" } });
  await crash(scene);
  await scene.expectVm("db", { spec: { vcpus: 1, labels: { tier: "back" } }, pending: { spec: { vcpus: 3 } } });
  const { vm } = await scene.vms.updateVm({ vm: "db", spec: { vcpus: 1 } });
  assert.deepEqual([vm?.pending, vm?.release], [undefined, undefined]);
});

scenario("the earlier network and address wait for the VM", ONE, async (scene) => {
  const networks = scene.client(NetworkService);
  await networks.createNetwork({ name: "shop", spec: { range: "10.9.0.0/24" } });
  const fixed: Spec = { network: { kind: { case: "private", value: { network: "shop", address: "10.9.0.9" } } } };
  await scene.createVm("db", fixed);
  await release(scene, { network: { kind: { case: "none", value: {} } } });
  await assert.rejects(networks.deleteNetwork({ name: "shop" }), { code: "OBJECT_IN_USE" });
  await assert.rejects(scene.createVm("other", fixed), { code: "VALUE_TAKEN" });
  await crash(scene);
  await scene.expectVm("db", { state: "running", address: "10.9.0.9" });
});

scenario("a VM that its user has stopped keeps the new settings, also if they fail", ONE, async (scene) => {
  await scene.createVm("db");
  await release(scene, { vcpus: 2 });
  await scene.change("stop", "db");
  await scene.expectVm("db", { state: "stopped", spec: { vcpus: 2 } });
  await release(scene, { vcpus: 3 });
  await keepCrashing(scene);
  await scene.expectVm("db", { spec: { vcpus: 3 }, release: { state: "failed" } });
  await scene.pass(50_000);
  assert.equal((await scene.vm("db")).release, undefined, "it has served after all");
});

scenario("the old value of a secret returns, and the new one is pending", ONE, async (scene) => {
  const secrets = scene.client(SecretService);
  await secrets.createSecret({ name: "key", spec: { value: "the right one" } });
  const { id } = await scene.createVm("db", { secrets: { "/run/secrets/key": "key" } });
  await secrets.updateSecret({ name: "key", spec: { value: "the wrong one" } });
  assert.equal((await scene.vms.startVm({ vm: "db" })).vm?.release, undefined, "it runs already");
  scene.quirks.silentGuests = true;
  await scene.vms.restartVm({ vm: "db" });
  // The leader would have removed a value that nothing holds.
  await scene.pass(110_000);
  scene.quirks.silentGuests = false;
  await crash(scene);
  await scene.expectVm("db", { state: "running", release: { state: "undone" } });
  assert.partialDeepStrictEqual(scene.cluster.view().vm(id)?.intent, {
    secretVersions: { key: 1 },
    pending: { secretVersions: { key: 2 } },
  });
});

for (const [program, reason] of [
  ["hangs", /^its check fails: no answer/],
  ["fails-check", /^after 30s, its check fails: status 503/],
] as const) {
  scenario(`the earlier settings return if the new program is "${program}"`, ONE, async (scene) => {
    runPrograms(scene.cluster);
    const service = table("service", "db", { network: "shop", select: "app=db", port: 80, check: "http:/" });
    await filesIn(scene).apply(
      `${table("network", "shop")}${service}${table("vm", "db", { network: "shop" })}labels = { app = "db" }`,
    );
    await scene.vms.updateVm({ vm: "db", spec: { commandLine: `program=${program}`, bootTimeout: { seconds: 30n } } });
    await scene.vms.restartVm({ vm: "db" });
    await scene.pass(45_000);
    await scene.expectVm("db", { state: "running", spec: { commandLine: "" } });
    assert.match((await scene.vm("db")).release?.reason ?? "", reason);
  });
}

scenario("a liveness check that fails first does not delay the return", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const service = table("service", "db", { network: "shop", select: "app=db", port: 80, check: "http:/" });
  await filesIn(scene).apply(
    `${table("network", "shop")}${service}${table("vm", "db", { network: "shop" })}labels = { app = "db" }`,
  );
  await scene.vms.updateVm({ vm: "db", spec: { commandLine: "program=good", livePort: 80, livePath: "/" } });
  await scene.vms.restartVm({ vm: "db" });
  await scene.pass(4000);
  await hang(scene, "db");
  await scene.pass(30_000);
  await scene.expectVm("db", { state: "running", spec: { commandLine: "" } });
  assert.match((await scene.vm("db")).release?.reason ?? "", /^its check fails/);
});

scenario(
  "each apply learns of failed settings that a VM has kept, and a restart tries them again",
  ONE,
  async (scene) => {
    runPrograms(scene.cluster);
    const { begin, call, ended } = filesIn(scene);
    const service = table("service", "db", { network: "shop", select: "app=db", port: 80, check: "http:/" });
    const fileWith = (vcpus: number) => {
      const vm = table("vm", "db", {
        network: "shop",
        vcpus,
        command_line: "program=fails-check",
        boot_timeout: "30s",
      });
      return `${table("network", "shop")}${service}${vm}labels = { app = "db" }`;
    };
    for (const vcpus of [1, 2]) await ended(await begin(fileWith(vcpus), { keepFailed: true }));
    assert.equal((await ended(await begin(fileWith(2)))).result, "failed");
    const readState = async () => (await call("diff", fileWith(2))).unsettledVms[0]?.release?.state;
    assert.equal(await readState(), "failed");
    await scene.vms.restartVm({ vm: "db" });
    assert.equal(await readState(), "proving");
    await scene.pass(80_000);
    assert.equal(await readState(), "failed");
  },
);

const database = (values: object, copies = 1) =>
  table("volume", "data", { size: "1MiB", copies }) + table("vm", "db", { volumes: ["data"], ...values });
const BAD = { image: "silent" };

for (const [what, file, state] of [
  ["a second copy", database(BAD, 2), "undone"],
  ["its port", database(BAD) + table("vm", "web", { publish: ["8080:80"] }), "undone"],
  [
    "its port, and loses its volume",
    database({ ...BAD, volumes: [] }) + table("vm", "web", { publish: ["8080:80"] }),
    "failed",
  ],
] as const) {
  scenario(`a bad release is ${state} if an apply stops the VM for ${what}`, { nodes: 2 }, async (scene) => {
    const { apply, begin } = filesIn(scene);
    for (const name of ["disk", "silent"]) await scene.importImage(name);
    await scene.settle(apply(database({ image: "disk", publish: ["8080:80"] })));
    allowNewRoot(scene.ledger.ownDisksOf((await scene.vm("db")).id));
    await begin(file, { replaceRootDisk: true, keepFailed: true });
    const isApplied = async () => {
      const { state, spec } = await scene.vm("db");
      return state === "running" && spec?.image === BAD.image;
    };
    await scene.until("the apply", isApplied, { stepMs: 1000 });
    await scene.pass(13_000);
    await (state === "undone" ? scene.endGuest("db", "program_failed") : keepCrashing(scene));
    await scene.pass(25_000);
    const spec = state === "undone" ? { image: "disk", volumes: ["data"] } : BAD;
    await scene.expectVm("db", { state: "running", spec, release: { state } });
  });
}

scenario("a setting that a request resets has its default after the next restart", ONE, async (scene) => {
  await scene.createVm("db", { vcpus: 2, antiAffinity: ["app=db"] });
  await scene.vms.updateVm({ vm: "db", resetFields: ["vcpus", "antiAffinity"] });
  await scene.change("restart", "db");
  const { spec } = await scene.vm("db");
  assert.deepEqual([spec?.vcpus, spec?.antiAffinity], [1, []]);
});

for (const isGood of [false, true]) {
  const end = isGood ? "until its new settings are good" : "for its way back";
  scenario(`a VM that shrinks keeps its room ${end}`, ONE, async (scene) => {
    const capacityBytes = scene.cluster.view().node("node-1")?.capacity.memoryBytes ?? assert.fail();
    const large = { memoryBytes: BigInt(capacityBytes) };
    await scene.createVm("db", large);
    await release(scene, { memoryBytes: 256n * MEBIBYTE });
    await scene.vms.createVm({ name: "other", spec: { image: "small", memoryBytes: 256n * MEBIBYTE } });
    await scene.pass(2_000);
    await scene.expectVm("other", { state: "pending" });
    if (!isGood) await crash(scene);
    await scene.pass();
    await scene.expectVm("db", { state: "running", spec: isGood ? {} : large });
    await scene.expectVm("other", { state: isGood ? "running" : "pending" });
  });
}
