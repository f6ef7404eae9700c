/** Releases that meet other things: services that change, members that are missing, and a file that goes back. */
import assert from "node:assert/strict";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { serves } from "../checker/release-checker.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { filesIn, table } from "./apply-steps.ts";
import { failWorker, hang, startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ALONE = { nodes: 1 };
const name = "web";

function shop(service: object, group: object, app = "web"): string {
  return [
    table("network", "shop"),
    table("service", name, { network: "shop", select: `app=${app}`, port: 80, check: "tcp", ...service }),
    table("group", name, { network: "shop", count: 2, canary: "0s", ...group }),
    `labels = { app = "${app}" }\n`,
  ].join("");
}

scenario(
  "a version that its service would not select replaces nothing, unless it is promoted",
  ALONE,
  async (scene) => {
    const web = await startWeb(scene, { count: 1, canary: {} });
    const leave = () => web.release("good", { network: { kind: { case: "none", value: {} } } });
    await leave();
    await web.expectFailure("no_service", /service web selects version 1, but not version 2/);
    assert.equal(web.reachOf(2), 0);
    await leave();
    await web.groups.promoteGroup({ name });
    await web.expectSuccess();
  },
);

scenario("old members stay in a service whose label changes together with the version", ALONE, async (scene) => {
  const { apply, call } = filesIn(scene);
  await apply(shop({}, {}));
  await scene.settle(call("apply", shop({}, { vcpus: 20 }, "store")));
  assert.equal((await scene.client(ServiceService).getService({ name })).status?.servingCount, 2);
});

scenario("diff says that a service's port or check does not wait for a release", ALONE, async (scene) => {
  const { apply, call } = filesIn(scene);
  await apply(shop({}, {}));
  const notesOf = async (service: object) =>
    (await call("diff", shop(service, { vcpus: 2 }))).changes.flatMap(({ notes }) => notes).join();
  assert.match(await notesOf({ target_port: 8080, check_port: 80 }), /service web changes at once.*version 1/);
  assert.match(await notesOf({ check: "http:/ready" }), /service web changes at once/);
  assert.doesNotMatch(await notesOf({ drain_timeout: "5s" }), /service web/);
});

scenario("without a comparison, a crash soon after ten seconds still reaches one member", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 1, canary: {} });
  await web.release("good");
  await web.untilServing(2, 1);
  await scene.pass(15_000);
  await scene.endGuest(web.member(2).name, "program_failed");
  await web.expectFailure("member_exited", /^version 2 ended/);
  assert.deepEqual([web.reachOf(1), web.fewestServing], [1, 1]);
});

scenario(
  "a canary whose worker keeps failing is rejected, and an old one's worker is no obstacle",
  ALONE,
  async (scene) => {
    const web = await startWeb(scene, { count: 1 });
    await web.release("good");
    await web.untilServing(2, 1);
    await failWorker(scene, web.member(2).name, 3);
    await web.expectFailure(
      "member_exited",
      /^version 2 does not work on web-v2-\w+: its programs have failed 3 times/,
    );
    await web.untilOnly(1);
    await failWorker(scene, web.member(1).name, 3);
    await web.release("good");
    await web.expectSuccess();
  },
);

scenario("requests that hang count against a version only while an old member gets some too", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 1, canary: { seconds: 300n } });
  await web.release("good");
  await web.untilServing(2, 1);
  await scene.pass(30_000);
  async function waitForDatabase(requests: number): Promise<void> {
    for (let second = 0; second < 60; second += 5) {
      for (const { intent } of web.members(2))
        web.leader.daemon?.memberCounts.counterOf(intent.id, "edge").setWaiting(requests);
      await scene.pass(5000);
    }
  }
  // One lost machine can take both the database and the last old member.
  const recover = web.ail(1);
  await waitForDatabase(500);
  assert.equal(web.newest?.state, ReleaseState.CANARY, String(web.newest?.message));
  recover();
  await waitForDatabase(500);
  assert.equal(web.newest?.state, ReleaseState.CANARY, "those requests have come before the old member's return");
  await waitForDatabase(1000);
  await web.expectFailure("slower", /^version 2 left 500 requests without an answer/);
});

scenario("a canary that fails requests goes at once, also if the group is short of members", ALONE, async (scene) => {
  const web = await startWeb(scene);
  await scene.vms.pauseVm({ vm: web.member(1).name });
  await web.release("fails-requests");
  await web.expectFailure("more_errors", /^version 2 failed/);
  await scene.pass(5000);
  assert.equal(web.members(2).length, 0);
});

scenario("a failed version that the file no longer has holds nothing, and never returns", ALONE, async (scene) => {
  const { apply, call } = filesIn(scene);
  const secrets = scene.client(SecretService);
  const group = (values = {}) => table("group", name, { deadline: "5s", ...values });
  await secrets.createSecret({ name: "key", spec: { value: "the first one" } });
  await apply(group());
  const bad = `${group({ network: "new", vcpus: 20 })}secrets = { "/run/secrets/key" = "key" }\n`;
  assert.deepEqual((await call("apply", table("network", "new") + bad, { keepFailed: true })).problems, []);
  await scene.pass();
  const done = await apply(group());
  await secrets.updateSecret({ name: "key", spec: { value: "the second one" } });
  await scene.pass(3000);
  assert.match((await scene.vmNames()).join(), /^web-v1-\w+$/);
  assert.deepEqual(done, ["update group web", "delete network new"]);
  await secrets.deleteSecret({ name: "key" });
});

scenario("a release with a volume of two copies outlasts the loss of the canary's node", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const web = await startWeb(scene, { count: 1 }, { volumes: ["data"] });
  await web.release("good");
  await web.untilServing(2, 1);
  await scene.pass(15_000);
  scene.machine(web.member(2).node).powerOff();
  await web.expectSuccess();
  assert.match(web.newest?.evidence?.message ?? "", /^version 2 failed none of \d+ requests, version 1 none of \d+$/);
  assert.notEqual(scene.foundOn("data"), EMPTY);
});

for (const [surge, vcpus] of [
  [0, 20],
  [1, 20],
  [1, 10],
] as const) {
  scenario(
    `an old member restarts while ${vcpus} vCPUs wait for room, with a surge of ${surge}`,
    ALONE,
    async (scene) => {
      const web = await startWeb(scene, { count: 1, surge }, { vcpus: 10 });
      await scene.settle(web.release("fails-check", { vcpus }));
      const old = web.member(1).name;
      await scene.settle(scene.endGuest(old, "program_failed"));
      await scene.expectVm(old, { state: "running" });
      await web.expectFailure("no_room", /no node is suitable/);
    },
  );
}

for (const surge of [0, 1]) {
  scenario(`a version that fits nowhere does not stop the healing, with a surge of ${surge}`, ALONE, async (scene) => {
    const web = await startWeb(scene, { count: 1, surge, deadline: { seconds: 600n } });
    await web.release("good", { vcpus: 20 });
    const recover = web.ail();
    await scene.pass(30_000);
    recover();
    await scene.settle(scene.vms.deleteVm({ vm: web.member(1).name }));
    await web.untilServing(1, 1);
    assert.equal(web.reachOf(1), 2);
  });
}

scenario("if a second release has no room, the good version gets the volume back", ALONE, async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const web = await startWeb(scene, { count: 1 }, { volumes: ["data"] });
  await web.release("good");
  await web.untilServing(2, 1);
  await scene.settle(web.release("good", { vcpus: 20 }));
  assert.deepEqual([web.members(1).length, web.members().length, web.newest?.reason], [1, 1, "no_room"]);
  await web.release("good", { vcpus: 2 });
  await web.expectSuccess();
});

scenario("a release can add a volume with two copies to a member that has one copy", { nodes: 2 }, async (scene) => {
  await scene.volumes.createVolume({ name: "cache", spec: { sizeBytes: MEBIBYTE } });
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const web = await startWeb(scene, { count: 1, canary: {} }, { volumes: ["cache"] });
  await web.release("good", { volumes: ["data"] });
  await web.expectSuccess();
});

scenario("a release stops no member whose volume would wait for its second copy", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const web = await startWeb(scene, { count: 1, canary: {} }, { volumes: ["data"] });
  const old = web.member(1);
  const second = scene.machine((await scene.vm(old.name)).diskCopy?.nodeId);
  const third = { node: scene.otherThan(scene.machine(old.node), second).id };
  await scene.nodes.cordonNode(third);
  second.powerOff();
  await scene.pass(90_000);
  await scene.settle(web.release("good"));
  await scene.settle(scene.endGuest(old.name, "program_failed"));
  await scene.expectVm(old.name, { state: "running" });
  await web.expectFailure("copy_missing", /volume data .*second copy/);
  await web.release("good");
  await scene.nodes.uncordonNode(third);
  await web.expectSuccess();
});

scenario("a canary that never serves for long enough fails at its deadline", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  await web.release("good");
  await web.untilServing(2, 1);
  for (let round = 0; round < 5; round++) {
    await scene.pass(14_000);
    const recover = web.ail(2);
    await scene.pass(6000);
    recover();
  }
  assert.equal(web.newest?.reason, "check_failed");
});

scenario("with more surge than room, a release takes its room step by step", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 7, surge: 10, canary: {}, deadline: { seconds: 30n } }, { vcpus: 2 });
  await web.release("good");
  await web.expectSuccess();
  assert.equal(web.fewestServing, 7);
});

for (const lack of ["room", "quota"]) {
  scenario(`a group goes back member by member if a new count leaves it no ${lack}`, ALONE, async (scene) => {
    // The node has room for 8 of them.
    const web = await startWeb(scene, { count: 4, canary: {} }, { vcpus: 2 });
    if (lack === "quota") await scene.client(ProjectService).updateProject({ name: "default", spec: { maxVms: 8 } });
    await web.release("good");
    await web.untilServing(2, 3);
    await web.update({ count: 12 });
    assert.equal((await web.untilEnded()).state, ReleaseState.FAILED);
    web.fewestServing = Infinity;
    await scene.pass(300_000);
    assert.deepEqual([web.members(2).length, web.fewestServing], [0, 7]);
    await web.untilServing(1, 8);
  });
}

scenario("a liveness check that fails first does not delay the end of a release", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  await web.release("good", { livePort: 80, livePath: "/", liveTimeout: { seconds: 60n } });
  await web.untilServing(2, 1);
  await scene.pass(2000);
  await hang(scene, web.member(2).name);
  await web.expectFailure("check_failed", /version 2 stopped serving on .*: its check fails/);
});

scenario("a release says that it waits for a liveness check", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  await web.release("good", { liveCommand: "exit 7" });
  await scene.pass(30_000);
  assert.match(web.newest?.message ?? "", /does not serve: its liveness check fails: .*exit code 7/);
});

scenario("diff still names a failed release after a secret has changed", ALONE, async (scene) => {
  const { call } = filesIn(scene);
  const secrets = scene.client(SecretService);
  await secrets.createSecret({ name: "key", spec: { value: "the first one" } });
  const web = await startWeb(scene, { count: 1, canary: {} }, { secrets: { KEY: "key" } });
  const file = `${table("group", name, { network: "shop", canary: "0s", command_line: "program=crashes" })}secrets = { KEY = "key" }`;
  await scene.settle(call("apply", file, { keepFailed: true }));
  await web.expectFailure("member_exited", /version 2/);
  await secrets.updateSecret({ name: "key", spec: { value: "the second one" } });
  await web.untilOnly(3);
  await web.expectSuccess();
  const notes = (await call("diff", file)).changes.flatMap(({ notes }) => notes).join();
  assert.match(notes, /version 2 has failed: .*starts a release of version 4/);
});

/** Version 1 has just begun to serve, so it is not the good version yet. */
async function startUnproved(scene: Scene, settings: { count: number; surge: number }) {
  await scene.nodes.cordonNode({ node: "node-1" });
  const web = await startWeb(scene, settings);
  await scene.nodes.uncordonNode({ node: "node-1" });
  await web.untilServing(1, settings.count);
  assert.equal(web.assigned.goodVersion, 0);
  return web;
}

scenario("a canary that fails gives way to a first version that is not good yet", ALONE, async (scene) => {
  const web = await startUnproved(scene, { count: 1, surge: 0 });
  await web.release("crashes");
  await web.expectFailure("member_exited", /^version 2 ended/);
  await web.untilOnly(1);
});

scenario("a canary that was replaced gets no further members while the first version is down", ALONE, async (scene) => {
  const web = await startUnproved(scene, { count: 3, surge: 1 });
  await web.release("good");
  await web.untilServing(2, 1);
  web.ail(1);
  await scene.until("no old member serves", () => !web.members(1).some(serves));
  await web.release("good");
  await web.expectSuccess();
  assert.equal(web.reachOf(2), 1);
});

scenario(
  "a check that has passed judges the next version, also if the only member stops first",
  ALONE,
  async (scene) => {
    await scene.importImage("app");
    const vm = { image: "app", commandLine: "", readyPatience: { seconds: 60n } };
    const web = await startWeb(scene, { count: 1, surge: 0 }, vm);
    const mustPass = (version: number) =>
      web.members(version).map(({ intent }) => intent.owner?.mustPassCheck === true);
    assert.deepEqual(mustPass(1), [false]);
    await web.update({ vm: { vcpus: 2 } });
    await web.untilOnly(2);
    assert.deepEqual([web.fewestServing, mustPass(2)], [0, [true]]);
  },
);
