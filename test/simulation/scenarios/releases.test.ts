/** Good versions arrive whatever happens meanwhile, and bad ones go back by themselves. */
import assert from "node:assert/strict";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { logOfRelease } from "#view/group/release-texts.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { loseQuorum } from "../world/cluster.ts";
import { startWeb } from "./release-steps.ts";
import { scenario } from "./scene.ts";

const ALONE = { nodes: 1 };
const NO_CANARY = { canary: {} };

scenario("a good release keeps the count through a drain and two new leaders, and is one trace", async (scene) => {
  const web = await startWeb(scene);
  await web.release("good");
  await web.untilServing(2, 1);
  await scene.settle(scene.nodes.drainNode({ node: web.member(2).node }));
  for (const count of [1, 2]) {
    await web.untilServing(2, count);
    const { leader } = web;
    await leader.stopDaemon();
    leader.start();
  }
  await web.expectSuccess();
  assert.deepEqual([web.fewestServing, web.mostMembers, web.reachOf(1), web.reachOf(2)], [3, 4, 3, 3]);
  await scene.pass(1000);
  const spans = scene.telemetry.spans.filter(({ name }) => name === "group.release");
  const [release, ...more] = spans.filter(({ traceId }) => traceId === createTrace.traceId);
  assert.deepEqual([release?.attributes["blixard.release.result"], more], ["succeeded", []]);
  const children = new Set(
    scene.telemetry.spans.flatMap((span) => (span.parentSpanId === release?.spanId ? span.name : [])),
  );
  for (const name of ["release.canary", "release.roll", "release.verdict", "vm.admit"])
    assert.ok(children.has(name), name);
});

scenario(
  "a good release outlasts a restart of its canary, a lost node, a lost quorum and wrong clocks",
  async (scene) => {
    const web = await startWeb(scene);
    await web.release("good");
    await web.untilServing(2, 1);
    await scene.vms.restartVm({ vm: web.member(2).name });
    for (const machine of scene.machines) machine.stepClock(3_600_000);
    await scene.pass();
    assert.equal(web.newest?.state, ReleaseState.CANARY);
    scene.machine(web.member(2).node).powerOff();
    await scene.until("the second new member", () => web.members(2).length === 2);
    const regain = loseQuorum(scene.cluster);
    await scene.pass(90_000);
    regain();
    await web.expectSuccess();
  },
);

scenario("each kind of bad version reaches one member, and never returns", ALONE, async (scene) => {
  const web = await startWeb(scene);
  const cases = [
    ["fails-check", "check_failed", /^version 2 did not serve on web-v2-\w+ within 1m: its check fails: status 503$/],
    ["crashes", "member_exited", /^version 3 ended on web-v3-\w+: the program failed/],
    ["hangs", "check_failed", /^version 4 stopped serving on web-v4-\w+: its check fails: no answer$/],
    ["fails-requests", "more_errors", /^version 5 failed \d+ of \d+ requests/],
  ] as const;
  for (const [program, reason, message] of cases) {
    await web.release(program);
    await web.expectFailure(reason, message);
    await scene.pass(2000);
    assert.equal(web.members().length, 3);
  }
  assert.equal(web.fewestServing, 3);
  await scene.vms.deleteVm({ vm: web.member(1).name });
  await web.update({ count: 4 });
  await web.untilOnly(1);
  assert.deepEqual(
    [2, 3, 4, 5].map((version) => web.reachOf(version)),
    [1, 1, 1, 1],
  );
});

scenario("a short canary that looks worse is watched until there is a verdict", ALONE, async (scene) => {
  const web = await startWeb(scene, { canary: { seconds: 15n } });
  await web.release("fails-requests");
  await web.expectFailure("more_errors", /version 2 failed/);
  assert.equal(web.reachOf(2), 1);
});

scenario("an outage that old and new members share does not fail a release", ALONE, async (scene) => {
  const web = await startWeb(scene);
  await scene.settle(web.release("good"));
  const recover = web.ail();
  await scene.pass(40_000);
  recover();
  await web.expectSuccess();
});

scenario(
  "a version that fails late goes back at once, and lacks only the member that has ended",
  ALONE,
  async (scene) => {
    const web = await startWeb(scene, { count: 5, ...NO_CANARY });
    await web.release("good");
    await web.untilServing(2, 4);
    await scene.endGuest(web.member(2).name, "program_failed");
    await scene.pass(5000);
    assert.deepEqual([web.members(1).length, web.members(2).length, web.fewestServing], [5, 0, 4]);
  },
);

scenario("a second release replaces the first, and the count can change meanwhile", ALONE, async (scene) => {
  const web = await startWeb(scene);
  await web.release("good");
  await web.untilServing(2, 2);
  await web.release("good");
  await web.untilServing(3, 1);
  assert.deepEqual([web.members(1).length, web.members(2).length], [3, 0]);
  await scene.settle(web.update({ count: 5 }));
  assert.deepEqual([web.members(1).length, web.members(3).length], [5, 1]);
  await web.untilServing(3, 4);
  await web.update({ count: 3 });
  await web.expectSuccess();
  await web.untilOnly(3);
  assert.equal(web.fewestServing, 3);
});

for (const surge of [1, 0]) {
  scenario(
    `without room or quota, a release with a surge of ${surge} says so and stops nothing`,
    ALONE,
    async (scene) => {
      const web = await startWeb(scene, { surge });
      await scene.settle(web.release("good", { vcpus: 20 }));
      assert.equal(web.newest?.reason, "no_room");
      await web.expectFailure("no_room", /within 1m: no node is suitable.*vCPUs/);
      await scene.client(ProjectService).updateProject({ name: "default", spec: { maxVcpus: 3 } });
      await scene.settle(web.release("good", { vcpus: 2 }));
      assert.equal(web.newest?.reason, "quota_exceeded");
      await web.expectFailure("quota_exceeded", /^version 3 got no member within 1m: /);
      assert.deepEqual([web.fewestServing, web.reachOf(1), web.assigned.problem], [3, 3, ""]);
    },
  );
}

for (const lack of ["room", "quota"]) {
  scenario(`a fix gets the ${lack} of an old version that is down`, ALONE, async (scene) => {
    const web = await startWeb(scene, NO_CANARY, { vcpus: lack === "room" ? 5 : 1 });
    if (lack === "quota") await scene.client(ProjectService).updateProject({ name: "default", spec: { maxVms: 3 } });
    web.ail();
    await web.release("good");
    await web.expectSuccess();
  });
}

scenario("a first version that never serves fails, keeps trying, and gives way to a fix", ALONE, async (scene) => {
  const web = await startWeb(scene, {}, { commandLine: "program=fails-check" });
  await web.expectFailure("check_failed", /^version 1 did not serve/);
  await scene.pass();
  assert.equal(web.members(1).length, 3);
  await web.release("good");
  await web.expectSuccess();
  assert.equal(web.assigned.goodVersion, 2);
});

scenario("a first version that serves after its deadline becomes the good one", ALONE, async (scene) => {
  await scene.nodes.cordonNode({ node: "node-1" });
  const web = await startWeb(scene);
  await web.expectFailure("no_room", /cordoned/);
  await scene.nodes.uncordonNode({ node: "node-1" });
  await scene.pass(25_000);
  assert.equal(web.assigned.goodVersion, 1);
});

scenario("a volume goes from member to member, also back", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const web = await startWeb(scene, { count: 1, canary: { seconds: 20n } }, { volumes: ["data"] });
  await web.release("crashes");
  await web.expectFailure("member_exited", /^version 2 ended/);
  await web.untilOnly(1);
  await web.release("good");
  await web.expectSuccess();
  assert.equal(web.mostMembers, 1);
});

scenario("a user can promote a canary, and an undo replaces all members at once", ALONE, async (scene) => {
  const web = await startWeb(scene, { canary: { seconds: 3600n } });
  await scene.settle(web.release("good"));
  await web.groups.promoteGroup({ name: "web" });
  await web.expectSuccess();
  await scene.settle(web.groups.undoGroup({ name: "web" }));
  assert.deepEqual([web.assigned.goodVersion, web.members().length, web.fewestServing], [3, 3, 3]);
});

scenario("a version gets its first member only after its job has succeeded", ALONE, async (scene) => {
  const web = await startWeb(scene, NO_CANARY);
  await scene.client(JobService).createJob({ name: "migrate", spec: { vm: { image: "small" }, onDemand: true } });
  await web.update({ before: "migrate" });
  async function releaseWithRun(cause: "program_failed" | "completed"): Promise<void> {
    await web.release("good");
    // This is longer than the deadline of members.
    await scene.pass(70_000);
    assert.deepEqual([web.newest?.reason, web.members().length], ["job_running", 3]);
    await scene.endGuest((await scene.vmNames()).find((name) => name.startsWith("migrate-")) ?? "", cause);
  }
  await releaseWithRun("program_failed");
  await web.expectFailure("job_failed", /^run 1 of job migrate/);
  const log = () => logOfRelease("web", web.assigned.versions[0] ?? assert.fail("there is no version"));
  assert.deepEqual(log(), { source: "job/migrate", version: 1 });
  await releaseWithRun("completed");
  await web.expectSuccess();
  assert.deepEqual([log(), web.newest?.jobRun], [{ source: "group/web", version: 3 }, 2]);
  assert.equal(web.reachOf(2), 0);
});

scenario(
  "a changed secret starts a release, and if that fails, the group heals with the old value",
  ALONE,
  async (scene) => {
    const secrets = scene.client(SecretService);
    await secrets.createSecret({ name: "password", spec: { value: "the first value" } });
    const web = await startWeb(scene, {}, { secrets: { PASSWORD: "password" } });
    const pins = () => web.members().map(({ intent }) => intent.secretVersions?.["password"]);
    await scene.settle(secrets.updateSecret({ name: "password", spec: { value: "a wrong value" } }));
    await scene.endGuest(web.member(2).name, "program_failed");
    await scene.pass(120_000);
    await scene.vms.deleteVm({ vm: web.member(1).name });
    await web.untilOnly(1);
    assert.deepEqual(pins(), [1, 1, 1]);
    await scene.settle(secrets.updateSecret({ name: "password", spec: { value: "the right value" } }));
    await web.expectSuccess();
    assert.deepEqual(pins(), [3, 3, 3]);
    assert.deepEqual((await secrets.getSecret({ name: "password" })).status?.users, ["group web"]);
  },
);
