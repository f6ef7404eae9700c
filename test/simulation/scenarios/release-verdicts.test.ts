/** One rule judges single VMs, first versions and later ones, and no evidence is not good evidence. */
import assert from "node:assert/strict";
import { verdictOfGroup, verdictOfVm } from "#control/judge/read-verdict.ts";
import { GroupService, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { warningsOfGroup } from "#kinds/declared/group/group-texts.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ALONE = { nodes: 1 };
/** A program of this name gets no requests from `runPrograms`. */
const QUIET = { commandLine: "quiet" };

/** From now on, each guest ends when it has been ready for this long. */
function exitAfter(scene: Scene, lifeMs: number): void {
  const { scheduler, observers } = scene.cluster;
  const known = new WeakSet<object>();
  observers.add({
    onStoreChanged() {
      for (const guest of scene.machines.flatMap(({ host }) => [...host.guests.values()])) {
        if (guest.state !== "ready" || known.has(guest)) continue;
        known.add(guest);
        scheduler.after(lifeMs, () => guest.end("program_failed"));
      }
    },
  });
}

function verdictOf(scene: Scene, name: string, version = 1) {
  const [view, nowMs] = [scene.cluster.view(), scene.cluster.clock.now()];
  const [group, vm] = [view.object(groupKind, "default", name), view.findVm(name)];
  return group ? verdictOfGroup(view, group, version, nowMs) : verdictOfVm(vm ?? assert.fail(name), nowMs);
}

async function finalVerdictOf(scene: Scene, name: string) {
  await scene.until(`the verdict of ${name}`, () => verdictOf(scene, name).kind !== "pending");
  return verdictOf(scene, name);
}

function sendRequests(scene: Scene, vmId: string | undefined, requests: number, failures: number): void {
  scene.machines[0]?.daemon?.memberCounts.counterOf(vmId ?? "", "edge").add(requests, failures, 5);
}

scenario("a first version whose program exits after 15 s fails", ALONE, async (scene) => {
  exitAfter(scene, 15_000);
  await scene.settle(scene.client(GroupService).createGroup({ name: "web", spec: { vm: { image: "small" } } }));
  assert.partialDeepStrictEqual(await finalVerdictOf(scene, "web"), { kind: "bad", reason: "member_exited" });
});

for (const lifeMs of [2000, 15_000]) {
  scenario(
    `each apply fails whose VM exits after ${lifeMs} ms, whether it creates or starts it`,
    ALONE,
    async (scene) => {
      const { begin, ended } = filesIn(scene);
      exitAfter(scene, lifeMs);
      const text = `${table("vm", "app")}disks = [{ name = "own", size = "1MiB", persistent = true }]`;
      for (const action of ["create", "update"]) {
        const { result, why, done } = await ended(await begin(text, { deleteDisks: false }));
        assert.deepEqual([result, done[0]], ["went back", `${action} vm app`]);
        assert.match(why, /^VM app: the program failed/);
        await scene.expectVm("app", { state: "stopped" });
      }
    },
  );
}

scenario("an apply fails at once if its VM has crashed, and is not restarted", ALONE, async (scene) => {
  const { apply, begin, ended } = filesIn(scene);
  const text = table("vm", "app", { restart: "never" });
  await apply(text);
  await scene.settle(scene.endGuest("app", "program_failed"));
  const { result, why } = await ended(await begin(text));
  assert.equal(result, "failed");
  assert.match(why, /^VM app: it is /);
});

scenario("a crash loop after success turns the verdict, and is a lasting warning", ALONE, async (scene) => {
  const groups = scene.client(GroupService);
  exitAfter(scene, 30_000);
  await groups.createGroup({ name: "web", spec: { vm: { image: "small" } } });
  await scene.createVm("db");
  assert.equal((await finalVerdictOf(scene, "web")).kind, "good");
  await scene.pass(80_000);
  for (let look = 0; look < 8; look++) {
    assert.deepEqual([verdictOf(scene, "web").reason, verdictOf(scene, "db").reason], ["crash_loop", "crash_loop"]);
    const warnings = warningsOfGroup((await groups.getGroup({ name: "web" })) as Parameters<typeof warningsOfGroup>[0]);
    assert.match(warnings.join(), /web-v1-\w+ has ended \d times in 5m: the program failed/);
    assert.match((await scene.vm("db")).warnings.join(), /^it has ended \d times in 5m/);
    assert.ok((await scene.vms.summarizeVms({})).troubles.some(({ vms }) => vms.some(({ name }) => name === "db")));
    await scene.pass(5000);
  }
  await scene.change("restart", "db");
  assert.equal(verdictOf(scene, "db").kind, "good", "a start may have other settings");
});

scenario("a canary that has failed 4 of 6 requests waits for more, and then fails", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 2, canary: { seconds: 30n } }, QUIET);
  await web.update({ vm: { vcpus: 2 } });
  await web.untilServing(2, 1);
  await scene.pass(5000);
  sendRequests(scene, web.members(2)[0]?.intent.id, 6, 4);
  sendRequests(scene, web.members(1)[0]?.intent.id, 9, 0);
  await scene.pass(40_000);
  assert.deepEqual([web.newest?.state, web.newest?.reason], [ReleaseState.CANARY, "unproved"]);
  await web.expectFailure("unproved", /too few good requests.*version 2 failed 4 of 6 requests, version 1 none of 9$/);
  assert.equal(web.reachOf(2), 1);
});

scenario("a first version that fails most of its requests never becomes good", ALONE, async (scene) => {
  await scene
    .client(GroupService)
    .createGroup({ name: "web", spec: { vm: { image: "small" }, deadline: { seconds: 30n } } });
  await scene.pass(5000);
  sendRequests(scene, scene.cluster.view().intents.keys().next().value, 7, 7);
  assert.match((await finalVerdictOf(scene, "web")).message, /version 1 failed 7 of 7 requests$/);
  await scene.pass(25_000);
  assert.equal(verdictOf(scene, "web").kind, "bad");
});

scenario("a group with a volume is compared with the requests of its predecessor", ALONE, async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  const web = await startWeb(scene, { count: 1 }, { volumes: ["data"] });
  await web.release("fails-requests");
  await web.expectFailure("more_errors", /^version 2 failed \d+ of \d+ requests, version 1 none of \d+$/);
  await web.untilOnly(1);
});

scenario("a single VM is compared with the requests of its predecessor, each time", ALONE, async (scene) => {
  runPrograms(scene.cluster);
  await scene.createVm("db", { commandLine: "program=good" });
  await scene.vms.updateVm({ vm: "db", spec: { commandLine: "program=fails-requests" } });
  for (let attempt = 0; attempt < 2; attempt++) {
    await scene.settle(scene.vms.restartVm({ vm: "db" }));
    const { reason, message } = await finalVerdictOf(scene, "db");
    assert.match(`${reason}: ${message}`, /^more_errors: it failed \d+ of \d+ requests, its predecessor none of \d+$/);
    await scene.pass(30_000);
    await scene.expectVm("db", { state: "running", spec: { commandLine: "program=good" } });
  }
  await scene.vms.updateVm({ vm: "db", spec: { commandLine: "program=good again" } });
  await scene.settle(scene.vms.restartVm({ vm: "db" }));
  assert.equal((await finalVerdictOf(scene, "db")).kind, "good");
});

scenario("a new leader knows the failures of a single VM that has had few requests", ALONE, async (scene) => {
  const { id, nodeId } = await scene.createVm("db");
  await scene.vms.updateVm({ vm: "db", spec: { vcpus: 2 } });
  await scene.vms.restartVm({ vm: "db" });
  await scene.pass(5000);
  const machine = scene.machine(nodeId);
  await machine.stopDaemon();
  machine.start();
  await scene.until("its daemon", () => machine.daemon);
  sendRequests(scene, id, 3, 1);
  await scene.pass(60_000);
  assert.match(verdictOf(scene, "db").message, /waits for more good requests, because it failed one of 3 requests/);
  sendRequests(scene, id, 100, 0);
  assert.equal((await finalVerdictOf(scene, "db")).kind, "good");
});
