/** A job that needs the volume of a running VM runs in that VM's guest. */
import assert from "node:assert/strict";
import { JobRunState, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import type { SimulatedProgram } from "#runtime/simulated/simulated-host.ts";
import { startShop } from "./program-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ONE = { nodes: 1 };

async function addJob(scene: Scene, copies = 1) {
  const shop = await startShop(scene, copies > 1 ? { diskCopies: 2 } : {}, copies);
  const jobs = scene.client(JobService);
  const vm = { image: "app", runsIn: "shop", borrowedVolumes: ["uploads:/data"], environment: ["MODE=night"] };
  await jobs.createJob({ name: "tidy", spec: { onDemand: true, vm } });
  const runsInGuest = () => [...shop.guest().programs.values()].filter(({ name }) => name.startsWith("run-"));
  const lastRun = async () => (await jobs.getJob({ name: "tidy" })).assigned?.runs[0] ?? assert.fail("it has a run");
  return {
    ...shop,
    jobs,
    runsInGuest,
    lastRun,
    async begin(): Promise<SimulatedProgram> {
      await jobs.runJob({ name: "tidy" });
      await scene.pass(5000);
      assert.equal((await lastRun()).state, JobRunState.RUNNING, (await lastRun()).message);
      const [run, ...others] = runsInGuest();
      assert.deepEqual(others, []);
      return run ?? assert.fail("the guest has the run");
    },
    async expectEnd(state: JobRunState, message: RegExp, exitCode?: number): Promise<void> {
      await scene.until("its end", async () => (await lastRun()).state !== JobRunState.RUNNING);
      const run = await lastRun();
      assert.deepEqual([run.state, run.exitCode], [state, exitCode], run.message);
      assert.match(run.message, message);
    },
  };
}

function end(program: SimulatedProgram, code: number): void {
  Object.assign(program, { state: "ended", exit: { code, signal: 0, outOfMemory: false } });
}

scenario("a run has its exit code, outlasts a release and a killed daemon, and leaves nothing", ONE, async (scene) => {
  const shop = await addJob(scene);
  end(await shop.begin(), 3);
  await shop.expectEnd(JobRunState.FAILED, /^exit code 3$/, 3);
  await scene.pass(5000);
  assert.deepEqual([shop.runsInGuest(), shop.renewed(), await scene.vmNames()], [[], [], ["shop"]]);

  const run = await shop.begin();
  await assert.rejects(scene.vms.pauseVm({ vm: (await shop.lastRun()).vmName }), /it is a program in VM shop/);
  await scene.settle(shop.release({ command: ["serve"] }));
  assert.deepEqual(shop.runsInGuest(), [run]);
  const machine = await scene.machineOf("shop");
  machine.killDaemon();
  end(run, 0);
  await scene.pass(2000);
  machine.start();
  await shop.expectEnd(JobRunState.SUCCEEDED, /^$/, 0);

  await scene.pass(5000);
  await shop.begin();
  await scene.settle(shop.jobs.cancelJob({ name: "tidy" }));
  assert.deepEqual([(await shop.lastRun()).state, shop.runsInGuest(), scene.boots], [JobRunState.CANCELLED, [], 1]);
});

scenario("a run ends when its VM stops or is suspended, and the next one waits for that VM", ONE, async (scene) => {
  const shop = await addJob(scene);
  await shop.begin();
  await scene.change("suspend", "shop");
  await shop.expectEnd(JobRunState.UNKNOWN, /has stopped, restarted or moved/);
  await scene.change("resume", "shop");
  assert.deepEqual(shop.runsInGuest(), []);

  const run = await shop.begin();
  await scene.vms.stopVm({ vm: "shop" });
  await scene.until("the stop", async () => (await scene.vm("shop")).state === "stopping", { stepMs: 20 });
  // Many programs exit with 0 after their stop signal.
  end(run, 0);
  await shop.expectEnd(JobRunState.UNKNOWN, /has stopped, restarted or moved/);
  await scene.pass(3000);
  await scene.settle(shop.jobs.runJob({ name: "tidy" }));
  assert.match((await shop.lastRun()).message, /VM shop, in which it should run, does not run/);
  await scene.change("start", "shop");
  assert.deepEqual([(await shop.lastRun()).state, shop.runsInGuest().length], [JobRunState.RUNNING, 1]);
});

scenario("a run ends when its VM moves or fails over, and the next one follows that VM", async (scene) => {
  const shop = await addJob(scene, 2);
  await shop.begin();
  const first = await scene.machineOf("shop");
  await scene.settle(scene.vms.migrateVm({ vm: "shop" }));
  await shop.expectEnd(JobRunState.UNKNOWN, /has stopped, restarted or moved/);
  const second = await scene.machineOf("shop");
  assert.deepEqual([second === first, shop.runsInGuest(), scene.boots], [false, [], 1]);

  await shop.begin();
  second.powerOff();
  await shop.expectEnd(JobRunState.UNKNOWN, new RegExp(second.id));
  await scene.until("the failover", () => first.host.guests.get(shop.id)?.state === "ready");
  await scene.pass();
  end(await shop.begin(), 0);
  await shop.expectEnd(JobRunState.SUCCEEDED, /^$/, 0);
});

scenario("a VM that runs in another one has no volumes or network of its own", ONE, async (scene) => {
  await startShop(scene);
  const create = (spec: object) =>
    scene.vms.createVm({ name: "once", spec: { image: "app", runsIn: "shop", ...spec } });
  await assert.rejects(create({ volumes: ["uploads:/a"] }), { field: "spec.volumes", hint: /borrowed_volumes/ });
  await assert.rejects(create({ borrowedVolumes: ["other:/a"] }), /does not mount volume other/);
  await assert.rejects(create({ runsIn: "shoe" }), /VM shoe, in which it should run, does not exist/);
  await assert.rejects(create({ runsIn: "", borrowedVolumes: ["uploads"] }), /no VM to borrow them from/);
});
