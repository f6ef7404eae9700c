/** What runs keeps running: the cluster itself never causes an outage. */
import assert from "node:assert/strict";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { vmFrozen, vmThawed } from "#gen/telemetry/events.ts";
import { vmFreezes } from "#gen/telemetry/metrics.ts";
import { vmFreeze } from "#gen/telemetry/spans.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import { loseQuorum } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { STORE } from "../world/remote-store.ts";
import { saveStore } from "./recovery.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

/** Every limit of the cluster is shorter than the default. A whole day takes minutes to simulate. */
const LONG_MS = Number(process.env["BLIXARD_TEST_OUTAGE_MINUTES"] ?? 7) * 60_000;

function guestsOf(...machines: readonly SimulatedMachine[]): readonly SimulatedGuest[] {
  return machines.flatMap(({ host }) => [...host.guests.values()]);
}

/** Returns a function that checks that these guests have run without a pause. */
function watchGuests(guests: readonly SimulatedGuest[]): () => void {
  assert.ok(guests.length > 0);
  const describe = ({ request, state, freeze }: SimulatedGuest) => [request.vmName, state, freeze];
  const expected = guests.map(({ request }) => [request.vmName, "ready", undefined]);
  return () => assert.deepEqual(guests.map(describe), expected);
}

function cutOff(scene: Scene, { id }: SimulatedMachine): () => void {
  return scene.cluster.network.cut([id], [STORE, ...scene.machines.map((each) => each.id)]);
}

/** The VM `lock` is exclusive. */
async function createLock(scene: Scene, nodeId?: string) {
  const others = scene.machines.filter(({ id }) => nodeId !== undefined && id !== nodeId);
  for (const { id } of others) await scene.nodes.cordonNode({ node: id });
  const { id } = await scene.createVm("lock", { liveCommand: "true" });
  for (const other of others) await scene.nodes.uncordonNode({ node: other.id });
  const home = await scene.machineOf("lock");
  return { home, guest: home.host.guests.get(id) ?? assert.fail() };
}

scenario("without a quorum, no guest is ended or frozen, and writes go on", async (scene) => {
  await startWeb(scene);
  await createLock(scene);
  await scene.createCopiedVm();
  await scene.createVm("files", WITH_DISK);
  const expectUntouched = watchGuests(guestsOf(...scene.machines));
  const contents = () => guestsOf(...scene.machines).flatMap(({ disks }) => disks.map(({ content }) => content));
  const heal = loseQuorum(scene.cluster);
  await scene.pass(LONG_MS);
  const before = contents();
  await scene.pass(2000);
  assert.ok(before.length > 1 && contents().every((content, index) => content > (before[index] ?? Infinity)));
  heal();
  await scene.pass();
  expectUntouched();
});

scenario("while no daemon runs at all, no guest is ended or frozen", async (scene) => {
  await startWeb(scene);
  await createLock(scene);
  await scene.createCopiedVm();
  const expectUntouched = watchGuests(guestsOf(...scene.machines));
  for (const machine of scene.machines) machine.killDaemon();
  await scene.pass(LONG_MS);
  for (const machine of scene.machines) machine.start();
  await scene.pass(90_000);
  expectUntouched();
});

for (const how of ["is killed", "hangs"] as const) {
  scenario(
    `a daemon that ${how} loses no guest, and its members go only when their successors serve`,
    async (scene) => {
      const web = await startWeb(scene);
      const home = scene.otherThan(web.leader);
      const [member] = guestsOf(home);
      await createLock(scene, home.id);
      const expectUntouched = watchGuests(guestsOf(...scene.machines));
      const { boots } = scene;
      if (how === "hangs") home.pauseDaemon(LONG_MS);
      else home.killDaemon();
      await scene.pass(240_000);
      assert.equal(scene.boots, boots);
      await scene.pass(LONG_MS - 250_000);
      assert.deepEqual([scene.boots, web.fewestServing], [boots + 1, 3]);
      await scene.expectVm("lock", { state: "running", nodeId: home.id });
      expectUntouched();
      home.start();
      await scene.pass(60_000);
      assert.deepEqual([member?.state, guestsOf(home).map(({ request }) => request.vmName)], ["halted", ["lock"]]);
    },
  );
}

scenario("a daemon that gets little processor time loses no guest", async (scene) => {
  const web = await startWeb(scene);
  const home = web.leader;
  await createLock(scene, home.id);
  await scene.createCopiedVm();
  const expectUntouched = watchGuests(guestsOf(...scene.machines));
  const { boots } = scene;
  for (const pauseMs of [3000, 8000, 14_000, 25_000, 40_000, 5000, 25_000]) {
    home.pauseDaemon(pauseMs);
    await scene.pass(pauseMs + 300);
  }
  await scene.pass();
  expectUntouched();
  assert.equal(scene.boots, boots);
});

for (const [servers, off] of [
  [3, 2],
  [1, 1],
] as const) {
  scenario(`with ${off} of ${servers} servers off, members serve on and restart`, { servers }, async (scene) => {
    await startWeb(scene);
    const survivor = scene.machine("node-3");
    const [member] = guestsOf(survivor);
    const expectUntouched = watchGuests(guestsOf(survivor));
    loseQuorum(scene.cluster);
    for (const machine of scene.machines.slice(0, off)) machine.powerOff();
    await scene.pass(LONG_MS);
    expectUntouched();
    member?.end("panic");
    await scene.pass();
    assert.equal(survivor.host.guests.get(member?.vmId ?? "")?.state, "ready");
  });
}

scenario(
  "new members replace those of a node that is cut off, even at the quota, and it ends them later",
  async (scene) => {
    const web = await startWeb(scene);
    await scene.client(ProjectService).updateProject({ name: "default", spec: { maxVms: 3 } });
    const home = scene.otherThan(web.leader);
    const [old] = guestsOf(home);
    const expectUntouched = watchGuests(guestsOf(home));
    const heal = cutOff(scene, home);
    await scene.pass(60_000);
    const others = guestsOf(...scene.machines.filter((each) => each !== home));
    assert.equal(new Set([old, ...others].map((guest) => guest?.vmId)).size, 4, "no VM has moved");
    assert.equal((await scene.vmNames()).length, 3, "the old member's record does not wait for its node");
    expectUntouched();
    heal();
    await scene.pass(60_000);
    assert.deepEqual([guestsOf(home), (await scene.vmNames()).length], [[], 3]);
  },
);

scenario("an exclusive guest that is cut off and has not moved continues without a boot", async (scene) => {
  const { home, guest } = await createLock(scene);
  for (const { id } of scene.machines.filter((each) => each !== home)) await scene.nodes.cordonNode({ node: id });
  const heal = cutOff(scene, home);
  await scene.pass(12_000);
  assert.equal(guest.isFrozen, true);
  await scene.pass(LONG_MS);
  heal();
  await scene.pass(60_000);
  assert.deepEqual([guest.state, scene.boots], ["ready", 1]);
  await scene.expectVm("lock", { state: "running", restarts: 0 });

  const { telemetry } = scene;
  const [span, ...more] = telemetry.spansNamed(vmFreeze.name);
  assert.deepEqual([span?.attributes["blixard.vm.freeze_outcome"], more], ["thawed", []]);
  for (const event of [vmFrozen, vmThawed])
    assert.deepEqual(
      telemetry.logs.flatMap(({ eventName, context }) => (eventName === event.name ? [context?.traceId] : [])),
      [span?.traceId],
    );
  assert.deepEqual(
    telemetry.series(vmFreezes).map(({ value }) => value),
    [1],
  );
});

scenario("an exclusive guest that has moved is ended without a thaw, also by a new daemon", async (scene) => {
  const { home, guest } = await createLock(scene);
  const heal = cutOff(scene, home);
  await scene.pass();
  assert.notEqual(await scene.machineOf("lock"), home);
  home.killDaemon();
  heal();
  await scene.pass();
  assert.equal(guest.isFrozen, true, "the answers of its witnesses do not thaw it");
  home.start();
  await scene.pass();
  assert.deepEqual([guestsOf(home), guest.isFrozen], [[], true]);
});

scenario("a member without overlap is frozen before it starts elsewhere", async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  await web.update({ overlap: false });
  await web.expectSuccess();
  await web.untilOnly(2);
  const home = scene.machine(web.member(2).node);
  const heal = cutOff(scene, home);
  const running = () => guestsOf(...scene.machines).filter(({ state }) => state !== "halted");
  await scene.until("its start elsewhere", () => {
    assert.ok(running().length <= 1);
    return running().some((guest) => !guestsOf(home).includes(guest));
  });
  heal();
  await web.untilOnly(2);
  const refused = scene.client(GroupService).updateGroup({ name: "web", spec: { surge: 1 } });
  await assert.rejects(refused, { code: "INVALID_ARGUMENT", message: /a surge would let members overlap/ });
});

scenario("the frozen run of a job never thaws beside the next one", async (scene) => {
  const jobs = scene.client(JobService);
  await scene.settle(jobs.createJob({ name: "report", spec: { vm: { image: "small" } } }));
  const home = scene.machines.find((machine) => guestsOf(machine).length > 0) ?? assert.fail();
  const [first] = guestsOf(home);
  const heal = cutOff(scene, home);
  await scene.pass(40_000);
  await scene.settle(jobs.runJob({ name: "report" }));
  assert.equal(guestsOf(...scene.machines).filter(({ state }) => state === "ready").length, 1);
  heal();
  await scene.pass();
  assert.deepEqual([guestsOf(home), first?.isFrozen], [[], true]);
});

scenario(
  "a recovered store takes no guest from a node that has not registered again",
  { servers: 1 },
  async (scene) => {
    const { home } = await createLock(scene, "node-3");
    const server = scene.machine("node-1");
    const recover = await saveStore(scene, [server]);
    const heal = cutOff(scene, home);
    await recover();
    server.start();
    await scene.pass(120_000);
    await scene.expectVm("lock", { state: "lost", reason: "node_not_fenced", nodeId: home.id });
    heal();
    await scene.pass();
    assert.deepEqual([guestsOf(home)[0]?.state, scene.boots], ["ready", 1]);
  },
);
