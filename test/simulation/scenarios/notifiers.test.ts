/** It tells you at night: what receivers get, and when, whatever happens to them and to the servers. */
import assert from "node:assert/strict";
import { BlixardError } from "#base/errors.ts";
import { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { RestartPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { textOf } from "#notifier/message-text.ts";
import type { FailureKind, SendOutcome } from "#notifier/messenger.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { SIGNING_KEY } from "#test/support/receivers.ts";
import { loseQuorum } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { ailingGuests } from "../world/programs.ts";
import { STORE } from "../world/remote-store.ts";
import { createNotifier } from "./notifier-steps.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

/** Every notice that is due has been sent after this time. */
const QUIET_MS = 150_000;
const NOTICING = { reportsBrokenWatches: true };
const SENT: SendOutcome = { kind: "sent" };

const failed = (kind: FailureKind, retryAfterMs?: number): SendOutcome => ({
  kind,
  error: new BlixardError("RECEIVER_UNAVAILABLE", "the receiver is away"),
  retryAfterMs,
});

const leaderOf = (scene: Scene): SimulatedMachine => scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);

/** Each runs another program, so each is a problem of its own. */
async function createFailingVms(scene: Scene, count: number, project = ""): Promise<void> {
  const names = Array.from({ length: count }, (_, index) => `vm-${index}`);
  const spec = { image: "small", memoryBytes: 2n ** 26n, restartPolicy: RestartPolicy.NEVER };
  await scene.settle(
    Promise.all(names.map((name) => scene.vms.createVm({ name, project, spec: { ...spec, commandLine: name } }))),
  );
  for (const { host } of scene.machines) for (const guest of [...host.guests.values()]) guest.end("crash");
}

for (const role of ["leader", "follower"]) {
  scenario(`a dead ${role} with fifty VMs is one message within 30 s, and its return another`, async (scene) => {
    const ops = await createNotifier(scene);
    const machine = role === "leader" ? leaderOf(scene) : scene.otherThan(leaderOf(scene));
    const others = scene.machines.filter((each) => each !== machine);
    for (const { id } of others) await scene.nodes.cordonNode({ node: id });
    const spec = { image: "small", memoryBytes: 2n ** 26n, restartPolicy: RestartPolicy.ALWAYS };
    await scene.settle(
      Promise.all(Array.from({ length: 50 }, (_, index) => scene.vms.createVm({ name: `vm-${index}`, spec }))),
    );
    for (const { id } of others) await scene.nodes.uncordonNode({ node: id });
    await scene.pass();
    const before = ops.notices().length;

    machine.powerOff();
    await scene.pass(30_000);
    assert.deepEqual(ops.notices().slice(before), ["+node_down"]);
    assert.match(ops.messages().at(-1)?.message.notices[0]?.problem?.response ?? "", /^16 VMs .* if one has room/);
    await scene.pass(QUIET_MS);
    const { problems } = await scene.client(ProblemService).listProblems({ allProjects: true });
    assert.match(problems.find(({ kind }) => kind === "node_down")?.response ?? "", /^16 VMs find no other node/);
    machine.start();
    await scene.pass(QUIET_MS);
    assert.deepEqual(ops.notices().slice(before), ["+node_down", "-node_down"]);
  });
}

scenario("restarts of the daemons make no message, and repeat none", async (scene) => {
  const ops = await createNotifier(scene);
  await createFailingVms(scene, 1);
  await scene.pass(QUIET_MS);
  assert.equal(ops.messages().length, 1);
  for (const machine of scene.machines) {
    machine.killDaemon();
    await scene.pass(5000);
    machine.start();
    await scene.pass();
  }
  await Promise.all(scene.machines.map((machine) => machine.stopDaemon()));
  for (const machine of scene.machines) machine.start();
  await scene.pass(QUIET_MS);
  assert.equal(ops.messages().length, 1, ops.notices().join());
});

scenario("messages wait for an absent receiver, also under a new leader, and keep their IDs", async (scene) => {
  const ops = await createNotifier(scene);
  scene.cluster.receivers.answer = () => failed("unavailable");
  const first = leaderOf(scene);
  const second = scene.otherThan(first);
  for (const machine of [second, first]) {
    machine.powerOff();
    await scene.pass(60_000);
    machine.start();
    await scene.pass(60_000);
  }
  assert.partialDeepStrictEqual(await ops.status(), { waitingCount: 4, problem: "the receiver is away." });
  assert.equal(new Set(ops.attempts().map(({ message }) => message.id)).size, 1);
  assert.ok(new Set(ops.attempts().map(({ nodeId }) => nodeId)).size > 1);

  scene.cluster.receivers.answer = () => SENT;
  await scene.pass(QUIET_MS);
  assert.deepEqual(ops.notices(), ["+node_down", "-node_down", "+node_down", "-node_down"]);
  assert.partialDeepStrictEqual(await ops.status(), { waitingCount: 0, problem: "" });
});

scenario("a receiver's pause is kept, and a refused text is sent without its details", async (scene) => {
  const ops = await createNotifier(scene);
  const answers = [failed("unavailable", 90_000), failed("content"), SENT];
  scene.cluster.receivers.answer = () => answers.shift() ?? SENT;
  await createFailingVms(scene, 1);
  await scene.pass(QUIET_MS);
  const [first, second, third, ...more] = ops.attempts();
  assert.ok(first && second && second.timeMs - first.timeMs >= 90_000);
  assert.deepEqual([second.message.isBrief, third?.message.isBrief, more], [false, true, []]);
});

scenario("a receiver that is gone is left alone until the notifier changes", async (scene) => {
  const ops = await createNotifier(scene);
  scene.cluster.receivers.answer = () => failed("gone");
  await createFailingVms(scene, 1);
  await scene.pass(QUIET_MS);
  assert.equal(ops.attempts().length, 1);
  scene.cluster.receivers.answer = () => SENT;
  await scene.settle(
    scene.client(NotifierService).updateNotifier({ name: "ops", spec: { url: "https://example.com/new" } }),
  );
  assert.equal(ops.messages().length, 1);

  await scene.settle(scene.client(NotifierService).deleteNotifier({ name: "ops" }));
  assert.deepEqual(await scene.storeKeysWith("notifications/"), []);
});

scenario(
  "many problems at once are summaries for people, at their service's pace, and single webhooks",
  async (scene) => {
    const chat = await createNotifier(scene, "chat", { format: "discord" });
    const hook = await createNotifier(scene, "hook", { format: "webhook", signingKey: SIGNING_KEY });
    await createFailingVms(scene, 30);
    await scene.pass(QUIET_MS);
    assert.deepEqual([chat.notices().length, hook.notices().length, hook.messages().length], [30, 30, 30]);
    const times = chat.messages().map(({ timeMs }) => timeMs);
    assert.ok(times.length > 1 && times.length <= 4, `${times.length} messages`);
    assert.ok(times.every((timeMs, index) => timeMs - (times[index - 1] ?? 0) >= 2000));
  },
);

scenario("a project's notifier hears of no other project and no node", async (scene) => {
  await scene.client(ProjectService).createProject({ name: "blog" });
  const [blog, own] = [await createNotifier(scene, "blog", {}, "blog"), await createNotifier(scene, "own", {})];
  await createFailingVms(scene, 1);
  await scene.pass(QUIET_MS);
  scene.otherThan(await scene.machineOf("vm-0")).powerOff();
  await scene.pass(QUIET_MS);
  assert.deepEqual([blog.notices(), own.notices()], [[], ["+down"]]);
});

scenario("a failed release is one message, and the next good one ends it", async (scene) => {
  const web = await startWeb(scene);
  const ops = await createNotifier(scene);
  await web.release("fails-requests");
  await web.untilEnded();
  await scene.pass(QUIET_MS);
  assert.deepEqual(ops.notices(), ["+release_failed"]);
  await web.release("good");
  await web.expectSuccess();
  await scene.pass(QUIET_MS);
  assert.deepEqual(ops.notices(), ["+release_failed", "-release_failed"]);
});

scenario(
  "a new member that is slow to pass its check makes no message, but one that stops passing does",
  async (scene) => {
    const web = await startWeb(scene, { deadline: { seconds: 120n } });
    const ops = await createNotifier(scene);
    await web.release("fails-check");
    await scene.pass(90_000);
    assert.deepEqual(ops.notices(), []);
    await web.untilEnded();
    await scene.pass(QUIET_MS);
    assert.deepEqual(ops.notices(), ["+release_failed"]);

    const { id, nodeId } = await scene.vm(web.member(1).name);
    ailingGuests.add(scene.machine(nodeId).host.guests.get(id) ?? assert.fail());
    await scene.pass(100_000);
    assert.ok(ops.notices().length > 1);
  },
);

scenario("one server reports a lost quorum, and its end even after a restart", NOTICING, async (scene) => {
  const ops = await createNotifier(scene);
  const heal = loseQuorum(scene.cluster);
  await scene.pass(30_000);
  assert.deepEqual(ops.notices(), ["+no_quorum"]);
  await scene.pass(QUIET_MS);
  const reporter = scene.machine(ops.messages()[0]?.nodeId);
  await reporter.stopDaemon();
  heal();
  reporter.start();
  await scene.pass(QUIET_MS);
  assert.deepEqual(ops.notices(), ["+no_quorum", "-no_quorum"]);
  assert.equal(ops.messages()[1]?.message.notices[0]?.openedId, ops.messages()[0]?.message.id);
});

scenario("one server reports an alarm of the store with its member and what to do, and then its end", async (scene) => {
  const ops = await createNotifier(scene);
  scene.cluster.storeMembers.push({
    ...{ memberId: "a1", name: "etcd-1", nodeId: undefined, version: "3.5.16", reportTimeMs: undefined },
    ...{ raftTerm: 1n, raftIndex: 1n, raftAppliedIndex: 1n, databaseSizeBytes: 0n },
    ...{ leader: true, learner: false, healthy: false, alarms: ["NOSPACE"] },
  });
  await scene.pass(30_000);
  const { headline, lines, link } = textOf(ops.messages()[0]?.message ?? assert.fail("no message"), "");
  assert.match(headline, /The store cannot be written/);
  assert.match(lines.join("\n"), /etcd-1: NOSPACE[^]*Free space on the disks/);
  assert.match(link, /\/cluster$/);
  await scene.pass(QUIET_MS);
  assert.deepEqual(ops.notices(), ["+store_alarm"]);
  scene.cluster.storeMembers.pop();
  await scene.pass(QUIET_MS);
  assert.deepEqual(ops.notices(), ["+store_alarm", "-store_alarm"]);
});

scenario("a server that has only lost the store leaves the report to the leader", NOTICING, async (scene) => {
  const ops = await createNotifier(scene);
  scene.cluster.network.cut([scene.otherThan(leaderOf(scene)).id], [STORE]);
  await scene.pass(QUIET_MS);
  assert.ok(!ops.notices().includes("+no_quorum"), ops.notices().join());
  assert.ok(ops.messages().every(({ nodeId }) => nodeId === leaderOf(scene).id));
});

scenario("pings come from one server, outlast it, and stop without a quorum", async (scene) => {
  const alive = await createNotifier(scene, "alive", { format: "ping", every: { seconds: 20n } });
  async function countPings(): Promise<number> {
    const before = alive.messages().length;
    await scene.pass(110_000);
    return alive.messages().length - before;
  }
  assert.ok([5, 6].includes(await countPings()));
  leaderOf(scene).powerOff();
  await scene.pass();
  assert.ok([5, 6].includes(await countPings()));
  const heal = loseQuorum(scene.cluster);
  await scene.pass();
  assert.equal(await countPings(), 0);
  heal();
  assert.ok((await countPings()) > 0);
});
