/** A run of a job starts at most once, and its result says what is known. `job-checker.ts` watches every story. */
import assert from "node:assert/strict";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { JobService, type JobSpecSchema } from "#gen/api/blixard/v1/job_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { jobFailed } from "#gen/telemetry/metrics.ts";
import { runStateName } from "#kinds/declared/job/job-texts.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { filesIn, table } from "./apply-steps.ts";
import { saveStore } from "./recovery.ts";
import { type Scene, scenario, TRACED } from "./scene.ts";

const name = "migrate";
const ONE = { nodes: 1 };

async function createJob(scene: Scene, settings: MessageInitShape<typeof JobSpecSchema> = {}): Promise<void> {
  const spec = Object.assign({ vm: { image: "small" } }, settings);
  await scene.settle(scene.client(JobService).createJob({ name, spec }, TRACED));
}

async function runsOf(scene: Scene) {
  const { assigned } = await scene.client(JobService).getJob({ name });
  return (assigned?.runs ?? []).map((run) => ({ ...run, state: runStateName(run) }));
}

const statesOf = async (scene: Scene) => (await runsOf(scene)).map(({ state }) => state);
const lastRun = async (scene: Scene) => (await runsOf(scene))[0] ?? assert.fail("the job has no run");

async function endRun(scene: Scene, cause: VmExitCause): Promise<void> {
  await scene.settle(scene.endGuest((await lastRun(scene)).vmName, cause));
}

scenario("a job runs when it is created and on request, but not when it is changed", ONE, async (scene) => {
  const jobs = scene.client(JobService);
  await createJob(scene);
  await assert.rejects(jobs.runJob({ name }), { code: "JOB_RUNNING" });
  await assert.rejects(scene.vms.restartVm({ vm: (await lastRun(scene)).vmName }), /starts only once/);
  await endRun(scene, "completed");
  assert.partialDeepStrictEqual(await lastRun(scene), { state: "succeeded", exitCode: 0 });
  assert.equal(scene.telemetry.spansNamed("job.run")[0]?.traceId, createTrace.traceId);
  await scene.settle(jobs.updateJob({ name, spec: { vm: { vcpus: 2 } } }));
  assert.deepEqual(await scene.vmNames(), []);

  await scene.settle(jobs.runJob({ name, operationId: "again" }));
  await scene.settle(jobs.cancelJob({ name }));
  await scene.settle(jobs.runJob({ name, operationId: "again" }));
  assert.deepEqual(await statesOf(scene), ["cancelled", "succeeded"]);
  assert.deepEqual(await scene.vmNames(), []);
});

scenario("a failed run is repeated as often as the job allows, and is then reported", ONE, async (scene) => {
  const isReported = () => scene.telemetry.collect().then(() => scene.telemetry.series(jobFailed)[0]?.value === 1);
  await createJob(scene, { retries: 1 });
  await endRun(scene, "program_failed");
  assert.equal(await isReported(), false);
  await endRun(scene, "program_failed");
  assert.deepEqual(await statesOf(scene), ["failed", "failed"]);
  assert.equal(await isReported(), true);
});

scenario("a run says why it has no VM, and its time limit includes that wait", ONE, async (scene) => {
  await scene.client(ProjectService).updateProject({ name: "default", spec: { maxVms: 1 } });
  await scene.createVm("other");
  await createJob(scene, { timeLimit: { seconds: 70n }, retries: 1 });
  assert.match((await lastRun(scene)).message, /its VM cannot be created: .*project/);
  await scene.purge("other");
  assert.deepEqual(await statesOf(scene), ["running"]);
  await scene.pass(40_000);
  assert.deepEqual(await statesOf(scene), ["timed out"]);
  assert.deepEqual(await scene.vmNames(), []);
});

scenario("a run waits for its volume, and hands the data on to the next one", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["data"] });
  await createJob(scene, { vm: { image: "small", volumes: ["data"] }, retries: 1 });
  assert.match((await lastRun(scene)).message, /VM db uses volume data/);
  await scene.settle(scene.change("delete", "db"));
  await scene.settle(endRun(scene, "program_failed"));
  assert.notEqual(scene.foundOn("data") ?? EMPTY, EMPTY);
  await endRun(scene, "completed");
  assert.deepEqual([await statesOf(scene), await scene.vmNames()], [["succeeded", "failed"], []]);
});

scenario("scheduled runs do not overlap, and missed ones become one", ONE, async (scene) => {
  await createJob(scene, { schedule: "@every 2m" });
  await scene.until("the first run", () => scene.boots === 1);
  await scene.pass(250_000);
  await endRun(scene, "completed");
  assert.deepEqual(await statesOf(scene), ["succeeded"]);
  await scene.machine("node-1").stopDaemon();
  await scene.pass(460_000);
  scene.machine("node-1").start();
  await scene.pass();
  await endRun(scene, "completed");
  assert.deepEqual(await statesOf(scene), ["succeeded", "succeeded"]);
});

scenario("a run keeps its result if it ends while no daemon runs", ONE, async (scene) => {
  const machine = scene.machine("node-1");
  await scene.client(JobService).createJob({ name, spec: { vm: { image: "small" } } });
  await scene.until("its guest", () => scene.boots === 1, { stepMs: 1 });
  machine.killDaemon();
  await scene.pass();
  for (const guest of machine.host.guests.values()) guest.end("program_failed");
  machine.start();
  await scene.pass(40_000);
  assert.partialDeepStrictEqual(await lastRun(scene), { state: "failed", exitCode: 1 });
});

scenario("a run continues through a drain and a new leader", async (scene) => {
  await createJob(scene);
  const first = await scene.machineOf((await lastRun(scene)).vmName);
  await scene.settle(scene.nodes.drainNode({ node: first.id }));
  assert.equal(first.host.guests.size, 0);
  for (const machine of scene.machines) await scene.settle(machine.stopDaemon().then(() => machine.start()));
  await endRun(scene, "completed");
  assert.deepEqual(await statesOf(scene), ["succeeded"]);
});

for (const result of ["succeeded", "timed out"]) {
  scenario(`a drain waits until a run that cannot move has ${result}`, { nodes: 2 }, async (scene) => {
    await createJob(scene, { timeLimit: { seconds: 180n } });
    const { id: node, host } = await scene.machineOf((await lastRun(scene)).vmName);
    scene.quirks.refusedCopies = true;
    await scene.nodes.drainNode({ node });
    await scene.pass(100_000);
    const { switchOff } = await scene.nodes.getDrain({ node });
    const obstacle = switchOff?.obstacles.find(({ reason, temporary }) => reason === "job_running" && temporary);
    assert.match(obstacle?.message ?? "", /waits for the run of job migrate, whose time limit is 3m/);
    await (result === "succeeded" ? endRun(scene, "completed") : scene.pass(100_000));
    assert.deepEqual([await statesOf(scene), scene.boots, host.guests.size], [[result], 1, 0]);
  });
}

const losses: Readonly<Record<string, (scene: Scene, machine: SimulatedMachine) => unknown>> = {
  "was lost": (_scene, machine) => machine.powerOff(),
  "the guest rebooted": (scene) => endRun(scene, "reboot"),
  "the guest ended together with the node"(_scene, machine) {
    machine.powerOff();
    machine.start();
  },
};

for (const [reason, lose] of Object.entries(losses)) {
  scenario(`a run has an unknown result that says "${reason}", and only a user repeats it`, async (scene) => {
    await createJob(scene, { retries: 3 });
    await lose(scene, await scene.machineOf((await lastRun(scene)).vmName));
    await scene.until("its result", async () => (await lastRun(scene)).state !== "running", { stepMs: 5000 });
    await scene.pass();
    assert.deepEqual(await statesOf(scene), ["unknown"]);
    assert.match((await lastRun(scene)).message, new RegExp(reason));
    assert.equal(scene.boots, 1);
    await scene.settle(scene.client(JobService).runJob({ name }));
    assert.equal(scene.boots, 2);
  });
}

for (const [state, volumes] of [
  ["failing", []],
  ["failing", ["data"]],
  ["hanging", ["data"]],
] as const) {
  scenario(
    `a run with ${volumes.length} volumes ends on a ${state} drive, and the next one runs elsewhere`,
    async (scene) => {
      for (const volume of volumes)
        await scene.volumes.createVolume({ name: volume, spec: { sizeBytes: MEBIBYTE, copies: 2 } });
      await createJob(scene, { vm: { image: "small", volumes: [...volumes] } });
      await scene.pass();
      const broken = await scene.machineOf((await lastRun(scene)).vmName);
      broken.host.setDrive(state);
      await scene.until("its result", async () => (await lastRun(scene)).state === "unknown", { limitMs: 15_000 });
      assert.match((await lastRun(scene)).message, new RegExp(`^the drive of ${broken.id} failed: `));
      await scene.client(JobService).runJob({ name });
      await scene.until("the next run", async () => (await lastRun(scene)).state === "running", { limitMs: 60_000 });
      await scene.pass(5000);
      assert.notEqual(await scene.machineOf((await lastRun(scene)).vmName), broken);
      for (const volume of volumes) assert.notEqual(scene.foundOn(volume) ?? EMPTY, EMPTY);
    },
  );
}

scenario("a recovered store does not repeat a run that was pending in its snapshot", ONE, async (scene) => {
  await scene.nodes.cordonNode({ node: "node-1" });
  await createJob(scene);
  const recover = await saveStore(scene);
  await scene.settle(scene.nodes.uncordonNode({ node: "node-1" }));
  await endRun(scene, "completed");
  await recover();
  scene.machine("node-1").start();
  await scene.settle(scene.nodes.uncordonNode({ node: "node-1" }));
  assert.deepEqual(await statesOf(scene), ["unknown"]);
  assert.equal(scene.boots, 1);
});

scenario("each version runs the job of its own file once, and going back runs none", ONE, async (scene) => {
  const groups = scene.client(GroupService);
  const newest = async () => (await groups.getGroup({ name: "web" })).assigned?.versions[0]?.release;
  const fileOf = (vcpus: number, onDemand = true) =>
    table("group", "web", { vcpus, before: name, canary: "0s" }) + table("job", name, { vcpus, on_demand: onDemand });
  async function release(vcpus: number, cause: VmExitCause): Promise<void> {
    const { boots } = scene;
    assert.deepEqual((await scene.settle(filesIn(scene).call("apply", fileOf(vcpus)))).problems, []);
    const { vmName, requested } = await lastRun(scene);
    await scene.expectVm(vmName, { spec: { vcpus } });
    assert.equal(requested?.trace?.traceId, (await newest())?.trace?.traceId ?? "none");
    assert.equal(scene.boots, boots + 1);
    await scene.settle(endRun(scene, cause));
  }

  assert.match((await filesIn(scene).call("apply", fileOf(1, false))).problems[0]?.message ?? "", /run it again/);
  await release(1, "completed");
  await release(2, "program_failed");
  assert.match((await newest())?.message ?? "", /run 2 of job migrate failed/);
  await release(2, "completed");
  await scene.settle(filesIn(scene).call("apply", fileOf(2)));
  await scene.settle(groups.undoGroup({ name: "web" }));
  assert.deepEqual(await statesOf(scene), ["succeeded", "failed", "succeeded"]);
});
