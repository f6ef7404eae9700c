/** A group follows its load, and neither a new leader nor a release lets it shrink too early. */
import assert from "node:assert/strict";
import { type Group, Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { warningsOfGroup } from "#kinds/declared/group/group-texts.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { serves } from "../checker/release-checker.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

/** The last node is the edge of all requests. Members after the first version fail `failing` of them. */
async function startLoadedWeb(scene: Scene, settings: Parameters<typeof startWeb>[1]) {
  const web = await startWeb(scene, settings, { commandLine: "version=1" });
  const edge = scene.machines.at(-1) ?? assert.fail();
  const load = { requestsPerSecond: 0, failing: 0 };
  scene.cluster.scheduler.after(0, function step(): void {
    const members = web.members().filter(serves);
    for (const { intent } of members) {
      const requests = Math.floor(load.requestsPerSecond / members.length);
      const failures = intent.owner?.version === 1 ? 0 : requests * load.failing;
      edge.daemon?.memberCounts.counterOf(intent.id, "edge").add(requests, failures, 5);
    }
    scene.cluster.scheduler.after(1000, step);
  });
  return { web, edge, load };
}

scenario("a group grows at once, and a new leader waits 5 minutes again before it shrinks", async (scene) => {
  const { web, load } = await startLoadedWeb(scene, { count: 2, min: 2, max: 4, requestTarget: 20 });
  // The rate is an average. Even with one second of this load, it needs more than the maximum, whenever the leader looks.
  load.requestsPerSecond = 3000;
  await scene.pass(30_000);
  assert.equal(web.assigned.count, 4);
  assert.match(web.assigned.scalings[0]?.message ?? "", /members got \d+ requests a second, .* 4 is the maximum$/);
  await web.update({ count: 2, max: 4 });
  await web.untilOnly(1, 4);

  load.requestsPerSecond = 12;
  await scene.pass(120_000);
  const { leader } = web;
  await leader.stopDaemon();
  leader.start();
  for (const machine of scene.machines) machine.stepClock(3_600_000);
  await scene.pass(280_000);
  assert.equal(web.assigned.count, 4);
  await web.untilOnly(1, 2);
  assert.equal(
    web.assigned.scalings[0]?.message,
    "at the peak of the last 5 minutes, 4 members got 12 requests a second, and the target is 20 for each",
  );
});

scenario("a comparison goes on when the edge and the leader restart, and the group only grows", async (scene) => {
  const settings = { count: 1, max: 3, requestTarget: 20, canary: { seconds: 600n } };
  const { web, edge, load } = await startLoadedWeb(scene, settings);
  await web.update({ vm: { commandLine: "version=2" } });
  load.requestsPerSecond = 60;
  await scene.until("enough requests", () => web.newest?.evidence?.verdict === Verdict.NOT_WORSE);
  await scene.until("the growth", () => web.assigned.count === 3);
  const counted = () => web.newest?.evidence?.sources[0]?.newTotal?.requests ?? 0;
  const before = counted();
  load.requestsPerSecond = 0;
  for (const machine of [edge, web.leader]) {
    await machine.stopDaemon();
    machine.start();
    await scene.pass();
  }
  await scene.pass(320_000);
  assert.ok(counted() >= before && counted() <= before + 300, "the counts stay, and none is taken twice");
  assert.equal(web.assigned.count, 3);
  Object.assign(load, { requestsPerSecond: 40, failing: 0.5 });
  await web.expectFailure("more_errors", /^version 2 failed \d+ of \d+ requests, version 1 none of \d+/);
});

scenario("a group with a request target warns as long as nothing counts its requests", { nodes: 1 }, async (scene) => {
  const web = await startWeb(scene, { count: 1, max: 2, requestTarget: 20 }, { commandLine: "version=1" });
  const readWarnings = async () =>
    warningsOfGroup((await web.groups.getGroup({ name: "web" })) as ObjectOf<Group>).join();
  assert.equal(await readWarnings(), "");
  await scene.pass(110_000);
  assert.match(await readWarnings(), /^No requests of the group were counted/);
  for (const { intent } of web.members()) web.leader.daemon?.memberCounts.counterOf(intent.id, "edge").add(1, 0, 5);
  await scene.pass();
  assert.equal(await readWarnings(), "");
});

scenario("a stopped group has no members, although it scales itself, and gets its count back", async (scene) => {
  const web = await startWeb(scene, { count: 3, min: 2, max: 4, requestTarget: 20 });
  await web.update({ stopped: true });
  await scene.pass(30_000);
  assert.deepEqual([web.assigned.count, web.members().length], [0, 0]);
  await web.update({ stopped: false });
  await web.untilOnly(1, 3);
});
