/** One apply is one release: its parts start in order, and go back together. `apply-checker.ts` watches every story. */
import assert from "node:assert/strict";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { buildsOf, checkApplies } from "../checker/apply-checker.ts";
import { serves } from "../checker/release-checker.ts";
import { stackFile } from "../workload/stack-operations.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, subjectsOf, table } from "./apply-steps.ts";
import { type Scene, scenario } from "./scene.ts";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { OPERATOR } from "../world/cluster.ts";
import { ailingGuests } from "../world/programs.ts";

const ONE = { nodes: 1 };
const group = (name: string, values = {}): string => table("group", name, { canary: "0s", ...values });
const CRASHES = { command_line: "program=crashes" };

async function startStack(scene: Scene, order?: object) {
  runPrograms(scene.cluster);
  checkApplies(scene.cluster);
  const files = filesIn(scene);
  const first = await files.ended(await files.begin(stackFile(1, {}, order)));
  assert.equal(first.result, "succeeded", first.why);
  const view = () => scene.cluster.view();
  const membersOf = (name: string) =>
    view()
      .vms()
      .filter(({ intent }) => intent.owner?.name === name)
      .toArray();
  const seen = { fewestServing: Infinity };
  scene.cluster.observers.add({
    onStoreChanged: () =>
      void (seen.fewestServing = Math.min(seen.fewestServing, membersOf("web").filter(serves).length)),
  });
  return {
    ...files,
    first,
    seen,
    membersOf,
    runCount: () => view().object(jobKind, "default", "migrate")?.assigned?.runs.length,
    expectBuild: (build: number) =>
      assert.deepEqual(new Set(Object.values(buildsOf(view()))), new Set([String(build)])),
  };
}

scenario("a stack starts in order, its migration runs once, and a second apply does nothing", ONE, async (scene) => {
  const { first, begin, runCount } = await startStack(scene);
  assert.deepEqual(first.done.slice(-5), [
    "create vm db",
    "create job migrate",
    "run job migrate",
    "create group web",
    "create group worker",
  ]);
  assert.deepEqual([first.jobRuns, runCount()], [["run 1 of job migrate succeeded"], 1]);
  assert.equal(await begin(stackFile(1)), undefined);
});

scenario("groups with the same `before` share one run, which waits for its database", ONE, async (scene) => {
  const order = { before: "migrate" };
  const { apply, runCount } = await startStack(scene, order);
  const ready = scene.cluster.view().findVm("db")?.status.stateTimeMs ?? Infinity;
  const [run] = scene.cluster.view().object(jobKind, "default", "migrate")?.assigned?.runs ?? [];
  assert.ok(Number(run?.createTime?.seconds) >= Math.floor(ready / 1000));
  await apply(stackFile(2, {}, order));
  assert.equal(runCount(), 2);
});

scenario("a bad worker takes every part back, also if the leader is killed halfway", { servers: 3 }, async (scene) => {
  const { begin, ended, expectBuild, seen, membersOf } = await startStack(scene);
  const killLeader = async (): Promise<void> => {
    const leader = scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);
    leader.killDaemon();
    await scene.pass(15_000);
    leader.start();
  };
  // The web has all its new members when the worker begins.
  const text = stackFile(2, { worker: "crashes" }).replace(/(program=crashes.*\n)after = .*/, '$1after = "web"');
  const begun = await begin(text);
  await scene.until("a new member", () => membersOf("web").some(({ intent }) => intent.owner?.version === 2));
  await killLeader();
  await scene.until("the way back", () => membersOf("web").some(({ intent }) => intent.owner?.version === 3));
  await killLeader();
  const { result, why, jobRuns } = await ended(begun);
  assert.deepEqual([result, jobRuns, seen.fewestServing], ["went back", ["run 2 of job migrate succeeded"], 2]);
  assert.match(why, /^group worker: version 2 ended/);
  expectBuild(1);
  await scene.pass(60_000);
  assert.deepEqual((await filesIn(scene).call("diff", stackFile(1))).changes, []);
});

scenario("a failed migration starts no version, not even for the new value of a secret", ONE, async (scene) => {
  const { begin, ended, expectBuild, apply } = await startStack(scene);
  const { result, why } = await ended(await begin(stackFile(2, { migrate: "crashes" })));
  assert.deepEqual([result, /run 2 of job migrate failed/.test(why)], ["went back", true]);
  await scene.pass(30_000);
  expectBuild(1);
  assert.equal(scene.cluster.view().object(groupKind, "default", "web")?.assigned?.versions.length, 1);
  await apply(stackFile(3));
  const { assigned } = await scene.client(SecretService).getSecret({ name: "key" });
  assert.equal(assigned?.versions[0]?.number, 3, "the number of the value that went back is not given again");
});

scenario("an undo that cancels the run of a migration also takes its job back", ONE, async (scene) => {
  const { begin, applies, ended, expectBuild } = await startStack(scene);
  await scene.nodes.cordonNode({ node: "node-1" });
  await begin(stackFile(2));
  assert.equal((await ended((await applies.undoApply({})).apply)).result, "went back");
  assert.ok(scene.cluster.view().object(jobKind, "default", "migrate")?.assigned?.runs[0]?.cancelled);
  expectBuild(1);
});

scenario("an undo brings back what was pruned, runs no job, and can be undone", ONE, async (scene) => {
  const { apply, applies, ended, expectBuild, runCount } = await startStack(scene);
  await apply(stackFile(2));
  const preview = await applies.undoApply({ dryRun: true });
  assert.ok(subjectsOf(preview.plan?.changes ?? []).includes("create rule rule-1"));
  for (const [operationId, build] of [
    ["one", 1],
    ["one", 1],
    ["two", 2],
  ] as const) {
    assert.equal((await ended((await applies.undoApply({ operationId })).apply)).result, "succeeded");
    expectBuild(build);
  }
  assert.deepEqual([runCount(), (await applies.listApplies({})).applies.length], [2, 4]);
});

scenario("an apply that replaces one in progress goes back to what has last worked", ONE, async (scene) => {
  const { begin, ended, expectBuild, applies } = await startStack(scene);
  const second = await begin(stackFile(2));
  assert.equal((await begin(stackFile(2)))?.id, second?.id, "the same request joins it");
  await scene.pass(15_000);
  const third = await begin(stackFile(3, { worker: "crashes" }));
  assert.deepEqual([(await ended(second)).result, (await ended(third)).result], ["replaced", "went back"]);
  expectBuild(1);
  await assert.rejects(applies.undoApply({}), /has gone back already/);
  const fourth = await begin(stackFile(4));
  await applies.undoApply({});
  assert.partialDeepStrictEqual(await ended(fourth), { result: "went back", why: "user admin has undone it" });
});

scenario(
  "a crash loop soon after the success takes the apply back, with the image that it has pruned",
  ONE,
  async (scene) => {
    const { apply, applies, ended, begin } = filesIn(scene);
    await scene.importImage("disk");
    await scene.importImage("silent");
    const file = (image: string) => group("web", { image });
    await apply(file("small"));
    const begun = await begin(file("disk"));
    assert.equal((await ended(begun)).isOnProbation, true);
    for (let crash = 0; crash < 3; crash++)
      await scene.settle(scene.endGuest((await scene.vmNames())[0] ?? "", "panic"));
    const { result, why } = await ended((await applies.getApply({ id: begun?.id ?? "" })).apply);
    assert.equal(result, "went back", why);
    await scene.expectVm((await scene.vmNames())[0] ?? "", { spec: { image: "small" } });
  },
);

scenario("restarted VMs go back with their images, and new VMs with data are only stopped", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const disks = 'disks = [{ name = "own", size = "1MiB", persistent = true }]\n';
  await apply(table("vm", "app") + group("web"));
  const text =
    table("vm", "app", { vcpus: 2 }) +
    table("vm", "db") +
    disks +
    table("vm", "cache") +
    group("web", { ...CRASHES, after: "app" });
  const { result, done } = await ended(await begin(text, { deleteDisks: false }));
  assert.deepEqual([result, done.filter((each) => each === "restart vm app").length], ["went back", 2]);
  await scene.expectVm("app", { state: "running", spec: { vcpus: 1 } });
  const { entries } = await scene.client(ExplainService).explainVm({ vm: "app" });
  const back = entries.find(({ message }) => message === "gave app its earlier settings again");
  assert.match(back?.reasons.join() ?? "", /^apply \w+ went back: group web: /);
  await scene.expectVm("db", { state: "stopped" });
  assert.ok(!(await scene.vmNames()).includes("cache"));
});

scenario("a VM that had to go first returns from the trash with its disk and its volume", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const disks = 'disks = [{ name = "own", size = "1MiB", persistent = true }]\n';
  const file = (name: string) =>
    table("volume", "data", { size: "1MiB" }) + table("vm", name, { volumes: ["data"] }) + disks;
  await scene.settle(apply(file("db") + group("web")));
  const { id } = await scene.vm("db");
  const { result, notes } = await ended(await begin(file("pg") + group("web", { ...CRASHES, after: "pg" })));
  assert.deepEqual([result, notes], ["went back", ["VM pg is only stopped, so that its disks keep their data."]]);
  await scene.expectVm("db", { id, state: "running", spec: { volumes: ["data"] } });
  assert.notEqual(scene.foundOn("own"), EMPTY);
});

scenario("what was broken before takes no fix back, but keeps the apply from pruning", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { begin, ended } = filesIn(scene);
  const broken = table("vm", "broken", { ...CRASHES, restart: "always" });
  assert.equal((await ended(await begin(broken + group("web") + group("old"), { keepFailed: true }))).result, "failed");
  await scene.pass(60_000);
  const { result, why, done } = await ended(await begin(broken + group("web", { vcpus: 2 })));
  assert.deepEqual([result, why.split(":")[0], done], ["failed", "VM broken", ["update group web"]]);
});

scenario("a repeated apply fails with the reason while a VM has settings that have failed", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  await apply(table("vm", "app"));
  for (const _attempt of ["first", "repeated"]) {
    const { result, why } = await ended(await begin(table("vm", "app", CRASHES), { keepFailed: true }));
    assert.deepEqual([result, why.split(":")[0]], ["failed", "VM app"]);
  }
});

scenario("what a user has changed since does not go back", ONE, async (scene) => {
  const { apply, applies, ended } = filesIn(scene);
  const file = (vcpus: number) => group("web", { vcpus }) + group("worker", { vcpus });
  for (const vcpus of [1, 2]) await apply(file(vcpus));
  await scene.client(GroupService).updateGroup({ name: "web", spec: { vm: { vcpus: 3 } } });
  const { done, notes } = await ended((await applies.undoApply({})).apply);
  assert.deepEqual(
    [done, notes],
    [["update group worker"], ["group web stays as it is, because user admin has changed it since."]],
  );
});

scenario("a file is refused if its parts could never start", ONE, async (scene) => {
  const { call } = filesIn(scene);
  const job = table("job", "migrate", { on_demand: true, after: "web" });
  for (const [text, problem] of [
    [group("a", { after: "b" }) + table("vm", "b", { after: "a" }), /circle: group a → VM b → group a/],
    [group("web", { before: "migrate" }) + job, /circle: group web → job migrate → group web/],
    [group("a", { after: "a" }), /circle/],
    [group("a", { after: "nobody" }), /there is no VM, group or job "nobody"/],
    [`${group("a")}${group("b")}after = { a = "completed" }`, /group a never completes/],
    [group("a", { after: "b" }) + table("vm", "b", { stopped: true }), /VM b is declared as stopped/],
  ] as const)
    assert.match((await call("apply", text)).problems[0]?.message ?? "", problem);
  assert.equal(scene.cluster.view().applies.size, 0);
});

scenario("an apply waits until a running VM has its new disk", ONE, async (scene) => {
  const { apply, begin, ended } = filesIn(scene);
  await apply(table("vm", "web"));
  scene.quirks.refusedPlugs = true;
  const begun = await scene.settle(
    begin(`${table("vm", "web")}disks = [{ name = "own", size = "1MiB", persistent = true }]`),
  );
  assert.match(
    scene.cluster.view().applies.get(begun?.id ?? "")?.value.apply.progress ?? "",
    /its volumes are changing/,
  );
  scene.quirks.refusedPlugs = false;
  assert.equal((await ended(begun)).result, "succeeded");
});

scenario("the leader stops acting for an author who has lost their access", ONE, async (scene) => {
  const { begin, ended } = filesIn(scene);
  const begun = await filesIn(scene, OPERATOR).begin(table("vm", "db") + group("web", { after: "db" }));
  await scene.client(AccessService).revokeUser({ name: "ada" });
  const { result, why, done } = await ended(begun);
  assert.deepEqual([result, why, done], ["failed", "access of user ada was revoked", ["create vm db"]]);
  assert.equal((await ended(await begin(table("vm", "db") + group("web")))).result, "succeeded");
});

scenario("a service whose new check fails takes the apply back", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const file = (check: string) =>
    table("network", "shop") +
    table("service", "web", { network: "shop", select: "group=web", port: 80, check }) +
    group("web", { network: "shop", command_line: "program=good" });
  await apply(file("tcp"));
  const guests = [...(scene.machines[0]?.host.guests.values() ?? [])];
  const begun = await begin(file("http:/wrong"));
  for (const guest of guests) ailingGuests.add(guest);
  await scene.until("the way back", () => scene.cluster.view().applies.get(begun?.id ?? "")?.value.apply.failure);
  for (const guest of guests) ailingGuests.delete(guest);
  const { result, why } = await ended(begun);
  assert.deepEqual([result, /^after 2m, service web: .* its check fails/.test(why)], ["went back", true], why);
});
