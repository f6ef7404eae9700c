/** The drive below a VM fails, hangs or fills up, or its file is damaged. The good copy wins, and one message says so. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { HANG_SECONDS } from "#model/cluster/drive-fault.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { addTarget } from "./backup-steps.ts";
import { createNotifier } from "./notifier-steps.ts";
import { contentsOn, type Scene, scenario, WITH_COPY, WITH_DISK } from "./scene.ts";

const TAKEOVER_MS = 5_000;
const PROBATION_MS = 60_000;

async function listProblems(scene: Scene) {
  return (await scene.client(ProblemService).listProblems({ allProjects: true })).problems;
}

async function theProblem(scene: Scene) {
  const [problem, ...others] = await listProblems(scene);
  assert.deepEqual(
    others.map(({ title }) => title),
    [],
  );
  return problem ?? assert.fail("there is no problem");
}

function awaitGuests(scene: Scene, { host }: SimulatedMachine, limitMs: number, count = 1) {
  return scene.until("the takeover", () => host.guests.size >= count, { limitMs });
}

function guestOn({ host }: SimulatedMachine) {
  return host.guests.values().next().value ?? assert.fail("there is no guest");
}

/** Lets the next VMs start on this machine. */
async function whileOnly<T>(scene: Scene, only: SimulatedMachine, work: () => Promise<T>): Promise<T> {
  const others = scene.machines.filter((machine) => machine !== only);
  for (const { id } of others) await scene.nodes.cordonNode({ node: id });
  const result = await work();
  for (const { id } of others) await scene.nodes.uncordonNode({ node: id });
  return result;
}

describe("a VM with two copies", () => {
  for (const [state, title, error, verdictMs] of [
    ["failing", "fails", "Input/output error", 0],
    ["full", "is full", "No space left on device", 0],
    ["hanging", "hangs", "a write has taken more than 10 s", HANG_SECONDS * 1000],
  ] as const) {
    scenario(`runs from its copy within 5 s when its drive ${title}, and one message says so`, async (scene) => {
      const ops = await createNotifier(scene);
      const { first, second } = await scene.createCopiedVm();
      first.host.setDrive(state);
      await awaitGuests(scene, second, verdictMs + TAKEOVER_MS);
      await scene.pass(40_000);
      await scene.expectVm("db", {
        state: "running",
        nodeId: second.id,
        lastMove: { reason: "drive_failed", fromNodeId: first.id },
        diskCopy: { state: "complete", nodeId: scene.otherThan(first, second).id },
      });
      assert.deepEqual([first.host.guests.size, scene.boots], [0, 2]);
      assert.deepEqual(ops.titles(), [`The drive of ${first.id} ${title}`]);
      const [notice] = ops.messages()[0]?.message.notices ?? [];
      const { reason, response } = notice?.problem ?? assert.fail("no message was sent");
      assert.ok(reason.includes(error), reason);
      assert.match(response, /^1 VM runs on another node now: db\. The node gets no new disks/);
    });
  }

  scenario("moves alone if only its own file fails, although its node's daemon dies next", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const guest = guestOn(first);
    await whileOnly(scene, first, () => scene.createVm("other", WITH_COPY));
    await scene.pass();
    guest.failDisk({ reason: "disk_error", disk: "own", message: "Operation not permitted" });
    await scene.pass(100);
    first.killDaemon();
    await scene.pass(TAKEOVER_MS);
    await scene.expectVm("db", { state: "running", nodeId: second.id });
    await scene.pass();
    await scene.expectVm("other", { state: "running", nodeId: first.id });
    const { kind, reason } = await theProblem(scene);
    assert.equal(kind, "drive_failed");
    assert.match(reason, /Operation not permitted/);
  });

  for (const state of ["failing", "hanging"] as const) {
    scenario(`is taken over from a ${state} drive although its daemon has died first`, async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      first.killDaemon();
      await scene.pass();
      assert.equal(guestOn(first).state, "ready");
      first.host.setDrive(state);
      await awaitGuests(scene, second, HANG_SECONDS * 1000 + TAKEOVER_MS);
      await scene.pass(TAKEOVER_MS);
      await scene.expectVm("db", { state: "running", nodeId: second.id });
    });
  }

  scenario("waits while both drives fail, and then runs on the first that recovers", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.change("pause", "db");
    for (const { host } of [first, second]) {
      host.setDrive("failing");
      await scene.pass(2000);
    }
    await scene.change("resume", "db");
    await scene.expectVm("db", { state: "paused", nodeId: first.id });
    const responses = (await listProblems(scene)).map(({ response }) => response).join();
    assert.match(responses, /VM db has its copy on node-\d, whose drive takes no writes either/);
    second.host.setDrive("well");
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });

  for (const [what, fail, repair] of [
    ["node", (machine: SimulatedMachine) => machine.powerOff(), (machine: SimulatedMachine) => machine.start()],
    [
      "drive",
      ({ host }: SimulatedMachine) => host.setDrive("hanging"),
      ({ host }: SimulatedMachine) => host.setDrive("well"),
    ],
  ] as const) {
    scenario(`goes back to its own disks if the ${what} of its copy fails during the takeover`, async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      first.host.setDrive("failing");
      fail(second);
      await scene.until("the takeover", async () => (await scene.vm("db")).nodeId === second.id, { limitMs: 20_000 });
      await scene.pass(TAKEOVER_MS);
      first.host.setDrive("well");
      await scene.pass(PROBATION_MS + 2 * TAKEOVER_MS);
      await scene.expectVm("db", { state: "running", nodeId: first.id, lastMove: { reason: "older_disks" } });
      repair(second);
      await scene.pass();
      await scene.expectVm("db", { state: "running", nodeId: first.id, diskCopy: { state: "complete" } });
      assert.equal(scene.boots, 2);
    });
  }

  scenario("goes back to its lost node if that returns before the node of its copy", { servers: 1 }, async (scene) => {
    await scene.nodes.cordonNode({ node: "node-1" });
    const { first, second } = await scene.createCopiedVm();
    const { id } = await scene.vm("db");
    first.powerOff();
    await scene.pass(1000);
    second.killDaemon();
    await scene.until("the takeover", () => scene.cluster.view().vm(id)?.placement?.nodeId === second.id);
    second.powerOff();
    first.start();
    await scene.pass(30_000);
    await scene.expectVm("db", { state: "running", nodeId: first.id, lastMove: { reason: "older_disks" } });
  });

  scenario("never goes back to its own disks once a guest has started on its copy", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    first.host.setDrive("failing");
    await scene.until("the takeover", () => second.host.guests.size > 0, { stepMs: 10 });
    second.powerOff();
    first.host.setDrive("well");
    await scene.pass(PROBATION_MS + 2 * TAKEOVER_MS);
    await scene.expectVm("db", { state: "lost", nodeId: second.id });
  });

  scenario("stays while its copy is incomplete, and continues without a boot", { nodes: 2 }, async (scene) => {
    const [own = assert.fail(), other] = scene.machines;
    scene.quirks.slowCopiesOn = other?.id ?? "";
    await whileOnly(scene, own, () => scene.createVm("db", WITH_COPY));
    own.host.setDrive("failing");
    await scene.pass();
    assert.match((await theProblem(scene)).response, /VM db has no good copy, and it has no backup/);
    own.host.setDrive("well");
    await scene.pass(1000);
    await scene.expectVm("db", { state: "running", nodeId: own.id });
    assert.equal(scene.boots, 1);
  });

  for (const [halt, proceed] of [
    ["pause", "resume"],
    ["stop", "start"],
  ] as const) {
    scenario(`stays after a ${halt}, and moves at its ${proceed}`, async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      await scene.change(halt, "db");
      first.host.setDrive("failing");
      await scene.pass();
      await scene.expectVm("db", { nodeId: first.id, diskCopy: { state: "complete" } });
      await scene.change(proceed, "db");
      await scene.expectVm("db", { state: "running", nodeId: second.id });
    });
  }

  scenario("is taken over in the middle of a drain", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.nodes.drainNode({ node: first.id });
    await scene.until("the migration", async () => (await scene.vm("db")).state === "migrating");
    first.host.setDrive("failing");
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });
});

scenario("a node gets no new disks until its drive has been well for a minute", { nodes: 2 }, async (scene) => {
  const ops = await createNotifier(scene);
  const { first, second } = await scene.createCopiedVm();
  first.host.setDrive("failing");
  await scene.pass(TAKEOVER_MS);
  await scene.nodes.cordonNode({ node: second.id });
  const { state, message } = await scene.createVm("new", WITH_DISK);
  assert.equal(state, "pending");
  assert.match(message, /has a drive that fails \(Input\/output error\)/);
  await scene.change("delete", "new");
  first.host.setDrive("well");
  await scene.pass(PROBATION_MS - TAKEOVER_MS);
  assert.equal((await scene.nodes.getNode({ node: first.id })).node?.driveFault?.kind, "suspect");
  await scene.expectVm("db", { diskCopy: { state: "ended" } });
  await scene.pass(PROBATION_MS);
  await scene.expectVm("db", { nodeId: second.id, diskCopy: { state: "complete", nodeId: first.id } });
  assert.deepEqual(await listProblems(scene), []);
  assert.deepEqual(
    ops.notices().filter((notice) => notice.endsWith("drive_failed")),
    ["+drive_failed", "-drive_failed"],
  );
});

scenario("all VMs of a failed drive leave it if they can, and one message names them", async (scene) => {
  const ops = await createNotifier(scene);
  const broken = scene.machine("node-3");
  const groups = scene.client(GroupService);
  await whileOnly(scene, broken, async () => {
    for (const name of ["a", "b", "c"]) await scene.vms.createVm({ name, spec: { image: "small", ...WITH_COPY } });
    await scene.vms.createVm({ name: "files", spec: { image: "small", ...WITH_DISK } });
    await groups.createGroup({ name: "web", spec: { count: 1, vm: { image: "small" } } });
    await scene.createVm("cache");
  });
  await scene.pass();
  broken.host.setDrive("failing");
  await scene.pass(TAKEOVER_MS);
  for (const name of ["a", "b", "c", "cache"]) {
    await scene.expectVm(name, { state: "running", lastMove: { reason: "drive_failed", fromNodeId: broken.id } });
  }
  await scene.pass(40_000);
  const { members = [] } = (await groups.getGroup({ name: "web" })).status ?? {};
  assert.deepEqual(
    members.filter(({ isLeaving }) => !isLeaving).map(({ problem }) => problem),
    [""],
  );
  assert.deepEqual([...broken.host.guests.keys()], [(await scene.vm("files")).id]);
  assert.deepEqual(ops.notices(), ["+drive_failed"]);
  assert.match((await theProblem(scene)).response, /^4 VMs run on another node now: .* 1 VM waits .*: files/);
});

describe("a VM with one copy", () => {
  scenario("is a problem at once, which names its newest backup", async (scene) => {
    await scene.createVm("db", WITH_DISK);
    const target = await addTarget(scene);
    await target.make("db");
    const { backupId: newest } = await target.begin("db");
    await target.untilQuiet();
    const own = await scene.machineOf("db");
    own.host.setDrive("failing");
    await scene.until("the problem", async () => (await listProblems(scene)).length > 0, { limitMs: 8_000 });
    await scene.pass();
    const { title, response } = await theProblem(scene);
    assert.equal(title, `The drive of ${own.id} fails`);
    assert.ok(response.includes(`VM db has no second copy, and its newest backup is ${newest}, from`), response);
    await assert.rejects(scene.vms.migrateVm({ vm: "db" }), /cannot write disk own \(Input\/output error\)/);
    own.host.setDrive("well");
    await scene.pass(1000);
    await scene.expectVm("db", { state: "running", nodeId: own.id });
  });
});

describe("a VM whose own file is damaged at a start", () => {
  for (const damage of ["corrupt", "destroy"] as const) {
    scenario(`starts from its copy after a power cut (${damage})`, async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      for (const machine of scene.machines) machine.powerOff();
      const written = contentsOn(second).at(-1);
      scene.damage(first, damage);
      for (const machine of scene.machines) machine.start();
      await awaitGuests(scene, second, 60_000);
      await scene.pass(40_000);
      assert.equal(scene.foundOn("own"), written);
      await scene.expectVm("db", {
        state: "running",
        lastMove: { reason: "disks_damaged" },
        diskCopy: { state: "complete" },
      });
      const problem = (await listProblems(scene)).find(({ kind }) => kind === "disks_damaged");
      assert.match(problem?.reason ?? "", /has found that the file of disk own is (corrupt|missing)/);
    });
  }

  scenario("keeps its copy while the node of that is away, and starts there when it is back", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.change("stop", "db");
    second.powerOff();
    await scene.pass();
    scene.damage(first, "destroy");
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "preparing", reason: "disks_damaged", diskCopy: { state: "complete" } });
    const texts = (await listProblems(scene)).map(({ title, reason }) => `${title} ${reason}`);
    assert.match(texts.join(), /VM db cannot start from its disks/);
    second.start();
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });
});
