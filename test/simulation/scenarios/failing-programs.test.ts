/** The guest starts a further program again by itself, so its VM runs and serves, however often the program fails. */
import assert from "node:assert/strict";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { ProblemService, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { filesIn, table } from "./apply-steps.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ALONE = { nodes: 1 };
const FAILURE = "worker ended with exit code 1";
const RUN_MS = 4000;

/**
 * From now on, the worker of each ready guest fails soon after its start, and gets the pauses of a real guest.
 * @returns a function that repairs the workers
 */
function failWorkers(scene: Scene, times = Infinity): () => void {
  const known = new WeakSet<object>();
  let limit = times;
  function watch(): void {
    for (const guest of scene.machines.flatMap(({ host }) => [...host.guests.values()])) {
      if (guest.state !== "ready" || known.has(guest)) continue;
      known.add(guest);
      const fail = (count: number): void => {
        if (count >= limit || guest.state !== "ready") return;
        guest.notify({ message: `Program ${FAILURE}.`, failure: FAILURE });
        scene.cluster.scheduler.after(Math.min(2 ** count, 30) * 1000 + RUN_MS, () => fail(count + 1));
      };
      scene.cluster.scheduler.after(RUN_MS, () => fail(0));
    }
  }
  watch();
  scene.cluster.observers.add({ onStoreChanged: watch });
  return () => void (limit = 0);
}

async function listFailures(scene: Scene): Promise<readonly string[]> {
  const { problems } = await scene.client(ProblemService).listProblems({});
  return problems.filter(({ severity }) => severity === ProblemSeverity.FAILURE).map(({ title }) => title);
}

scenario("a first version whose worker keeps failing fails, and is good once that has ended", ALONE, async (scene) => {
  const repair = failWorkers(scene);
  const web = await startWeb(scene, { count: 1 });
  await web.expectFailure("member_exited", /^version 1 does not work on web-v1-\w+: its programs have failed 5 times/);
  await scene.pass(180_000);
  assert.equal(web.newest?.state, ReleaseState.FAILED);
  assert.deepEqual(await listFailures(scene), ["The release of version 1 of group web has failed"]);

  repair();
  await scene.pass(180_000);
  await web.expectSuccess();
  assert.deepEqual(await listFailures(scene), []);
});

for (const kind of ["vm", "group"]) {
  scenario(`the first apply of a ${kind} fails if its worker keeps failing`, ALONE, async (scene) => {
    failWorkers(scene);
    const { begin, ended } = filesIn(scene);
    const { why } = await ended(await begin(table(kind, "app")));
    assert.match(why, /its programs have failed 5 times, and last worker ended with exit code 1/);
  });

  scenario(`the first apply of a ${kind} succeeds if its worker only waits for a moment`, ALONE, async (scene) => {
    failWorkers(scene, 4);
    const { begin, ended } = filesIn(scene);
    const { result } = await ended(await begin(table(kind, "app")));
    await scene.pass(60_000);
    assert.deepEqual([result, (await scene.vmNames()).length, await listFailures(scene)], ["succeeded", 1, []]);
  });
}

scenario("a worker that begins to fail later is a problem until it has recovered", ALONE, async (scene) => {
  await startWeb(scene, { count: 2 });
  await scene.createVm("db");
  const repair = failWorkers(scene);
  await scene.pass(300_000);
  const { problems } = await scene.client(ProblemService).listProblems({});
  assert.deepEqual(problems.map(({ kind, title }) => `${kind}: ${title}`).toSorted(), [
    "crash_loop: A program of VM db keeps crashing",
    "crash_loop: A program of group web keeps crashing",
  ]);
  assert.match(problems[0]?.reason ?? "", /has a program that keeps failing: worker ended with exit code 1/);

  repair();
  await scene.pass(180_000);
  assert.deepEqual((await scene.client(ProblemService).listProblems({})).problems, []);
  assert.deepEqual((await scene.vm("db")).warnings, [`Program ${FAILURE}, and the guest starts it again.`]);
});

for (const kind of ["vm", "group"]) {
  scenario(
    `the first apply of a ${kind} succeeds if its guest ends three times, and then works`,
    ALONE,
    async (scene) => {
      const { begin, ended } = filesIn(scene);
      const begun = await begin(table(kind, "app"));
      await scene.pass(3000);
      for (let crash = 0; crash < 3; crash++)
        await scene.settle(scene.endGuest((await scene.vmNames())[0] ?? "", "panic"));
      const { result, why } = await ended(begun);
      assert.equal(result, "succeeded", why);
      await scene.pass(60_000);
      assert.equal((await scene.vmNames()).length, 1);
    },
  );
}
