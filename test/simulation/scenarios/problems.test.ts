/** The list of problems: one entry for each cause, which lasts as long as the cause does, whoever leads. */
import assert from "node:assert/strict";
import { listProblems } from "#control/problems/list-problems.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { type ListProblemsRequest, ProblemService, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { RouteService } from "#gen/api/blixard/v1/route_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { importRequests } from "../workload/object-operations.ts";
import { runPrograms } from "../world/run-programs.ts";
import { skipDay } from "../world/skip-day.ts";
import { filesIn, table } from "./apply-steps.ts";
import { addTarget, MINUTE_MS } from "./backup-steps.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario, WITH_COPY, WITH_DISK } from "./scene.ts";

const ALONE = { nodes: 1 };
const SLOWLY = { stepMs: 1000 };
const IN_SHOP = { network: { kind: { case: "private", value: { network: "shop" } } } } as const;

async function list(scene: Scene, request: Partial<Omit<ListProblemsRequest, "$typeName">> = {}) {
  const { problems } = await scene.client(ProblemService).listProblems({ allProjects: true, ...request });
  return problems;
}

/** Reads the store, because a call may fail while a server is lost. */
function listed(scene: Scene, project?: string) {
  const sees = (each: string): boolean => project === undefined || each === project;
  return listProblems(scene.cluster.view(), scene.cluster.clock.now(), { sees });
}

async function titles(scene: Scene): Promise<readonly string[]> {
  return (await list(scene)).map(({ title }) => title);
}

/** Returns the titles of all problems that a reader of the whole cluster has ever seen. */
async function everSeen(scene: Scene): Promise<readonly string[]> {
  return (await list(scene, { withEnded: true })).map(({ title }) => title);
}

async function untilProblem(scene: Scene) {
  const problem = await scene.until("a problem", () => listed(scene)[0], SLOWLY);
  return problem ?? assert.fail();
}

function leaderOf(scene: Scene) {
  return scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);
}

/** From now on, each guest prints these lines, and ends when it has been ready for this long. */
function crashAfter(scene: Scene, lifeMs: number, isChosen: (commandLine?: string) => boolean = () => true): void {
  const known = new WeakSet<object>();
  scene.cluster.observers.add({
    onStoreChanged() {
      for (const { host } of scene.machines) {
        for (const guest of host.guests.values()) {
          if (guest.state !== "ready" || known.has(guest) || !isChosen(guest.request.spec.commandLine)) continue;
          known.add(guest);
          host.logFiles.write(guest.vmId, "listening\nError: the price is missing\n    at fail (shop.js:3)\nbye\n");
          scene.cluster.scheduler.after(lifeMs, () => guest.end("program_failed"));
        }
      }
    },
  });
}

scenario(
  "ordinary work makes no problem: applies, releases, copies, a drain and a restart of each daemon",
  async (scene) => {
    const web = await startWeb(scene);
    await scene.client(RouteService).createRoute({ name: "shop", spec: { host: "shop.test", service: "web" } });
    const { first } = await scene.createCopiedVm();
    await filesIn(scene).apply(table("vm", "app"));
    await web.release("good");
    await web.expectSuccess();
    await scene.settle(scene.nodes.drainNode({ node: first.id }));
    await scene.settle(scene.nodes.uncordonNode({ node: first.id }));
    for (const machine of scene.machines) {
      await machine.stopDaemon();
      await scene.pass(5000);
      machine.start();
      await scene.pass();
    }
    await scene.pass(2 * MINUTE_MS);
    assert.deepEqual(await everSeen(scene), []);
  },
);

scenario("old members that take minutes to stop are no problem while new ones serve", async (scene) => {
  const web = await startWeb(scene);
  const shutdown = Promise.withResolvers<void>();
  scene.quirks.beforeShutdown = shutdown.promise;
  await web.update({ vm: { commandLine: "program=good next" } });
  await scene.until("a member to leave", () => web.members().some(({ intent }) => intent.desiredState === "deleted"));
  await scene.pass(2 * MINUTE_MS);
  shutdown.resolve();
  await web.untilEnded();
  assert.deepEqual(await everSeen(scene), []);
});

for (const role of ["leader", "follower"]) {
  scenario(
    `a dead ${role} is one problem within 25 s, for all that follows from it, and ends when it is back`,
    async (scene) => {
      const victim = role === "leader" ? leaderOf(scene) : scene.otherThan(leaderOf(scene));
      const others = scene.machines.filter((machine) => machine !== victim);
      await startWeb(scene);
      await scene.client(ProjectService).createProject({ name: "blog" });
      await scene.client(ImageService).importImage(ReadableStream.from(importRequests("small", "blog")));
      for (const { id } of others) await scene.nodes.cordonNode({ node: id });
      await scene.vms.createVm({ name: "posts", project: "blog", spec: { image: "small", ...WITH_DISK } });
      await scene.createVm("files", { ...WITH_DISK, ...IN_SHOP, labels: { app: "files" } });
      await scene.createVm("cache");
      await scene.createVm("db", WITH_COPY);
      for (const { id } of others) await scene.nodes.uncordonNode({ node: id });
      const service = { network: "shop", select: ["app=files"], ports: ["80"] };
      await scene.client(ServiceService).createService({ name: "files", spec: service });
      await scene.settle(
        scene.client(RouteService).createRoute({ name: "files", spec: { host: "f.test", service: "files" } }),
      );

      victim.powerOff();
      await scene.until("its problem", () => listed(scene).length > 0, { limitMs: 25_000 });
      await scene.pass(3 * MINUTE_MS);
      const [problem = assert.fail(), ...more] = await list(scene);
      assert.deepEqual(
        [problem.kind, problem.title, problem.project, more],
        ["node_down", `${victim.id} is down`, "", []],
      );
      assert.match(problem.response, /2 VMs run on another node now: cache, db\./);
      assert.match(problem.response, /1 member of a group is replaced/);
      assert.match(problem.response, /2 VMs wait for the node: blog\/posts, files\./);
      assert.match(problem.reason, /Route files has no backend/);
      assert.notEqual(problem.traceId, "");
      const ofBlog = listed(scene, "blog");
      assert.deepEqual(
        ofBlog.map(({ title }) => title),
        [problem.title],
      );
      assert.doesNotMatch(ofBlog.map(({ reason, response }) => reason + response).join(), /files|cache|web/);

      victim.start();
      await scene.pass(3 * MINUTE_MS);
      assert.deepEqual([await titles(scene), await everSeen(scene)], [[], [problem.title]]);
    },
  );
}

scenario("a silent daemon is not called a dead machine", async (scene) => {
  await startWeb(scene);
  const victim = scene.otherThan(leaderOf(scene));
  victim.killDaemon();
  assert.partialDeepStrictEqual(await untilProblem(scene), { kind: "daemon_silent", subject: { name: victim.id } });
  victim.start();
  await scene.pass(MINUTE_MS);
  assert.deepEqual([await titles(scene), await everSeen(scene)], [[], [`The daemon of ${victim.id} is down`]]);
});

for (const subject of ["vm", "group"]) {
  scenario(
    `the crash loop of a ${subject} stays between exits, also at the longest pause, with the line of its cause`,
    ALONE,
    async (scene) => {
      crashAfter(scene, 30_000);
      if (subject === "vm") await scene.createVm("web");
      else await scene.client(GroupService).createGroup({ name: "web", spec: { vm: { image: "small" } } });
      const { id, startTime, kind, evidence } = await untilProblem(scene);
      assert.deepEqual([kind, evidence?.logLine], ["crash_loop", "Error: the price is missing"]);
      for (let passedMs = 0; passedMs < 25 * MINUTE_MS; passedMs += 5000) {
        await scene.pass(5000);
        assert.deepEqual(
          listed(scene).map((each) => [each.id, each.kind, each.startTime]),
          [[id, kind, startTime]],
        );
      }
    },
  );
}

scenario(
  "a problem keeps its identity, its start and its evidence through a new leader and the loss of its node",
  async (scene) => {
    const web = await startWeb(scene);
    crashAfter(scene, 5000, (commandLine) => commandLine?.includes("after=") === true);
    await web.release("good");
    await web.untilServing(2, 1);
    const canaryHome = scene.machine(web.member(2).node);
    const before = await untilProblem(scene);
    assert.partialDeepStrictEqual(before, { kind: "release_failed", path: "/groups/web/2?project=default" });
    assert.equal(before.evidence?.logLine, "Error: the price is missing");
    assert.notEqual(before.traceId, "");

    const leader = leaderOf(scene);
    leader.killDaemon();
    canaryHome.powerOff();
    if (leader !== canaryHome) leader.start();
    await scene.pass(2 * MINUTE_MS);
    const [after] = await list(scene, { id: before.id, withEnded: true });
    assert.partialDeepStrictEqual(after, { startTime: before.startTime, evidence: before.evidence });
    assert.deepEqual(await everSeen(scene), [`${canaryHome.id} is down`, before.title]);

    await web.update({ vm: { commandLine: "program=good" } });
    await scene.pass(2 * MINUTE_MS);
    assert.deepEqual(await titles(scene), [`${canaryHome.id} is down`]);
  },
);

scenario("each failed release is a problem of its own, and a failed job is a part of it", ALONE, async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  await web.release("fails-requests");
  const first = await untilProblem(scene);
  crashAfter(scene, 1000, (commandLine) => commandLine === "migrate");
  const spec = { vm: { image: "small", commandLine: "migrate" }, onDemand: true };
  await scene.client(JobService).createJob({ name: "migrate", spec });
  await web.update({ before: "migrate", vm: { commandLine: "program=good next" } });
  await scene.pass(MINUTE_MS);
  const [second, ...more] = await list(scene);
  assert.deepEqual(
    [second?.kind, second?.evidence?.logLine, more],
    ["release_failed", "Error: the price is missing", []],
  );
  assert.notEqual(second?.id, first.id);
});

scenario("an apply whose release fails is one problem, until the file matches the cluster", ALONE, async (scene) => {
  runPrograms(scene.cluster);
  crashAfter(scene, 5000, (commandLine) => commandLine === "bad");
  const { apply, begin, ended } = filesIn(scene);
  const file = (program: string): string =>
    table("network", "shop") +
    table("group", "web", { command_line: program, network: "shop", canary: "30s" }) +
    table("service", "web", { network: "shop", select: "group=web", port: 80 }) +
    table("route", "shop", { host: "shop.test", service: "web" });
  await apply(file("program=good"));
  assert.equal((await ended(await begin(file("bad")))).result, "went back");
  await scene.pass(3 * MINUTE_MS);
  const [problem = assert.fail()] = await list(scene);
  assert.partialDeepStrictEqual(problem, { kind: "apply_failed", response: "The cluster has taken its changes back." });
  assert.equal(problem.evidence?.logLine, "Error: the price is missing");
  await apply(table("network", "other"), { set: "other" });
  await scene.pass();
  assert.deepEqual(await titles(scene), [problem.title]);
  assert.equal(await begin(file("program=good")), undefined);
  await scene.pass();
  assert.deepEqual([await titles(scene), await everSeen(scene)], [[], ["The apply of stack shop has failed"]]);

  await ended(await begin(file("bad")));
  await untilProblem(scene);
  await apply(file("program=good again"));
  await scene.pass();
  assert.deepEqual(await titles(scene), []);
});

scenario("a failed apply keeps the line of its log, although the canary's node is lost at once", async (scene) => {
  runPrograms(scene.cluster);
  crashAfter(scene, 5000, (commandLine) => commandLine === "bad");
  const { apply, begin } = filesIn(scene);
  const file = (program: string): string => table("group", "web", { command_line: program, canary: "30s" });
  await apply(file("program=good"));
  await begin(file("bad"));
  const hasCanary = ({ host }: Scene["machines"][number]) =>
    host.guests.values().some(({ request }) => request.spec.commandLine === "bad");
  const canaryHome = (await scene.until("the canary", () => scene.machines.find(hasCanary))) ?? assert.fail();
  const applies = () => scene.cluster.view().applies.values();
  await scene.until("the failure", () => applies().some(({ value }) => value.apply.failure !== undefined));
  canaryHome.powerOff();
  await scene.pass(2 * MINUTE_MS);
  const problem = listed(scene).find(({ kind }) => kind === "apply_failed");
  assert.equal(problem?.evidence?.logLine, "Error: the price is missing");
});

scenario("a route without a backend is one failure, unless its VM was stopped on purpose", ALONE, async (scene) => {
  await scene.client(NetworkService).createNetwork({ name: "shop", spec: { encryption: "off" } });
  await scene.createVm("web", { ...IN_SHOP, labels: { app: "web" } });
  const service = { network: "shop", select: ["app=web"], ports: ["80"] };
  await scene.client(ServiceService).createService({ name: "web", spec: service });
  await scene.client(RouteService).createRoute({ name: "shop", spec: { host: "shop.test", service: "web" } });
  await scene.change("stop", "web");
  await scene.pass(MINUTE_MS);
  assert.deepEqual(await everSeen(scene), []);

  await scene.change("delete", "web");
  await scene.pass();
  const [problem = assert.fail(), ...more] = await list(scene);
  assert.deepEqual([problem.title, problem.severity, more], ["Route shop has no backend", ProblemSeverity.FAILURE, []]);
  assert.match(problem.reason, /selects no VM/);
  await scene.createVm("next", { ...IN_SHOP, labels: { app: "web" } });
  assert.deepEqual([await titles(scene), await everSeen(scene)], [[], ["Route shop has no backend"]]);
});

scenario("a missing copy is a problem after five minutes, until a node has it", { nodes: 2 }, async (scene) => {
  const spare = scene.otherThan(leaderOf(scene));
  await scene.nodes.cordonNode({ node: spare.id });
  await scene.createVm("db", WITH_COPY);
  await scene.pass(4.5 * MINUTE_MS);
  assert.deepEqual(await everSeen(scene), []);
  assert.equal((await untilProblem(scene)).title, "VM db has no second copy");
  await scene.nodes.uncordonNode({ node: spare.id });
  await scene.until("its end", () => listed(scene).length === 0, SLOWLY);
  assert.equal((await scene.vm("db")).diskCopy?.state, "complete");
});

scenario(
  "a target that fails is one problem for all backups, and they are late after an hour",
  ALONE,
  async (scene) => {
    for (const name of ["a", "b"]) await scene.createVm(name, WITH_DISK);
    const { addPolicy } = await addTarget(scene);
    scene.cluster.targets.fault = "BACKUP_TARGET_FULL";
    await addPolicy();
    await scene.until("its problem", () => listed(scene).length > 0, { ...SLOWLY, limitMs: 30 * MINUTE_MS });
    await scene.pass(MINUTE_MS);
    assert.deepEqual(await titles(scene), ["Backup policy often is failing"]);
    await skipDay(scene.cluster);
    await scene.pass(MINUTE_MS);
    assert.ok((await titles(scene)).includes("2 backups of policy often are late"));
    scene.cluster.targets.fault = undefined;
    await scene.until("their end", () => listed(scene).length === 0, { ...SLOWLY, limitMs: 30 * MINUTE_MS });
  },
);

scenario("a failed job has the line of its cause", ALONE, async (scene) => {
  crashAfter(scene, 1000);
  await scene.client(JobService).createJob({ name: "migrate", spec: { vm: { image: "small" } } });
  const expected = { kind: "job_failed", evidence: { logLine: "Error: the price is missing" } };
  assert.partialDeepStrictEqual(await untilProblem(scene), expected);
});

scenario("a silence can come before its problem, and ends by itself", async (scene) => {
  const victim = scene.otherThan(leaderOf(scene));
  const request = { target: `node/${victim.id}`, reason: "new disk", duration: { seconds: 120n } };
  await scene.client(ProblemService).createSilence(request);
  victim.powerOff();
  assert.partialDeepStrictEqual((await untilProblem(scene)).silence, { reason: "new disk", caller: "user admin" });
  await scene.pass(2 * MINUTE_MS);
  assert.deepEqual(
    (await list(scene)).map(({ silence }) => silence),
    [undefined],
  );
  const isDeleted = async () => (await scene.storeKeysWith("silences")).length === 0;
  await scene.until("the next survey to delete the silence", isDeleted, { limitMs: 15_000 });
});

scenario(
  "a deleted project takes its problems and silences with it, and ended ones go after a week",
  ALONE,
  async (scene) => {
    const projects = scene.client(ProjectService);
    await projects.createProject({ name: "blog" });
    await scene.client(ImageService).importImage(ReadableStream.from(importRequests("small", "blog")));
    for (const project of ["blog", "default"])
      await scene.vms.createVm({ name: "huge", project, spec: { image: "small", vcpus: 64 } });
    await scene.pass();
    assert.deepEqual(await titles(scene), ["VM huge waits for a node", "VM huge waits for a node"]);
    const silence = { target: "vm/huge", project: "blog", reason: "known", duration: { seconds: 3600n } };
    await scene.client(ProblemService).createSilence(silence);
    for (const project of ["blog", "default"]) await scene.settle(scene.vms.deleteVm({ vm: "huge", project }));
    await scene.client(ImageService).deleteImage({ name: "small", project: "blog" });
    await projects.deleteProject({ name: "blog" });
    await projects.createProject({ name: "blog" });
    assert.deepEqual(
      (await list(scene, { withEnded: true })).map(({ project }) => project),
      ["default"],
    );
    await scene.pass();
    assert.deepEqual(await scene.storeKeysWith("silences"), []);
    for (let day = 0; day < 7; day++) await skipDay(scene.cluster);
    await scene.pass();
    assert.deepEqual(await scene.storeKeysWith("/problems/"), []);
  },
);
