/** A bad drive under the copy stalls the guest once, for at most 5 s, and the next copy goes elsewhere. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { type DriveState, EMPTY } from "#runtime/simulated/simulated-host.ts";
import { contentsOn, type Scene, scenario, WITH_COPY } from "./scene.ts";

/** The guest's writes stall for at most `stallMs` in all. */
const BAD_DRIVES: Readonly<Record<string, { state: DriveState; crawlMs?: number; stallMs: number }>> = {
  fails: { state: "failing", stallMs: 500 },
  "is full": { state: "full", stallMs: 500 },
  hangs: { state: "hanging", stallMs: 5_000 },
  "takes 15 s for each write": { state: "crawling", crawlMs: 15_000, stallMs: 5_000 },
  "takes 3 s for each write": { state: "crawling", crawlMs: 3_000, stallMs: 5_000 },
};
/** A write may wait this long for a copy that is being filled. */
const UNNOTICED_MS = 400;

/** Returns the time that each slow write has taken from now on. */
function watchStalls({ cluster: { observers, scheduler } }: Scene): readonly number[] {
  const stallsMs: number[] = [];
  let writtenMs: number | undefined;
  observers.add({
    onHostEvent(_machine, { kind }) {
      if (kind === "frozen") stallsMs.push(Infinity);
      if (kind === "written") writtenMs = scheduler.nowMs;
      const waitedMs = scheduler.nowMs - (writtenMs ?? Infinity);
      if (kind === "synced" && waitedMs > UNNOTICED_MS) stallsMs.push(waitedMs);
    },
  });
  return stallsMs;
}

const sumOf = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);
const copyOf = (scene: Scene) => scene.cluster.view().findVm("db")?.placement?.diskCopy;

for (const [name, { state, stallMs, ...options }] of Object.entries(BAD_DRIVES)) {
  describe(`if the drive of the copy ${name}`, () => {
    scenario("writes stall briefly, and the next copy goes to another node", async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const stallsMs = watchStalls(scene);
      second.host.setDrive(state, options);
      await scene.pass(15_000);
      const third = scene.otherThan(first, second);
      await scene.expectVm("db", { nodeId: first.id, diskCopy: { state: "complete", nodeId: third.id } });
      assert.ok(sumOf(stallsMs) <= stallMs, stallsMs.join());
      assert.deepEqual([contentsOn(third), scene.boots], [contentsOn(first), 1]);
    });

    scenario(
      "and no other node is there, they do not stall again, and a problem says why",
      { nodes: 2 },
      async (scene) => {
        const { first, second } = await scene.createCopiedVm();
        const stallsMs = watchStalls(scene);
        second.host.setDrive(state, options);
        await scene.pass(10_000);
        const firstStallsMs = [...stallsMs];
        await scene.pass(110_000);
        assert.deepEqual([stallsMs, sumOf(stallsMs) <= stallMs], [firstStallsMs, true]);
        const { problems } = await scene.client(ProblemService).listProblems({});
        assert.equal(problems.length, 1);
        assert.match(`${problems[0]?.title} ${problems[0]?.reason}`, new RegExp(`drive of ${second.id}`));
        second.host.setDrive("well");
        await scene.until("a new copy", () => copyOf(scene)?.state === "complete", { stepMs: 1_000 });
        assert.deepEqual([contentsOn(second).at(-1), scene.boots], [contentsOn(first)[0], 1]);
      },
    );
  });
}

scenario("the copy of a guest that writes nothing leaves a drive that hangs", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  scene.quirks.idleGuests = true;
  second.host.setDrive("hanging");
  await scene.pass(30_000);
  await scene.expectVm("db", { diskCopy: { state: "complete", nodeId: scene.otherThan(first, second).id } });
});

scenario(
  "no copy becomes complete on a drive that is slow, although its node does not notice that",
  { nodes: 2 },
  async (scene) => {
    scene.quirks.idleGuests = true;
    await scene.createVm("first");
    const slow = await scene.machineOf("first");
    slow.host.setDrive("crawling", { crawlMs: 1_500 });
    await scene.createVm("db", WITH_COPY);
    const { failedDrive } = await scene.until("the end of the copy", () => copyOf(scene)?.failedDrive && copyOf(scene));
    assert.deepEqual(failedDrive, { nodeId: slow.id, symptom: "hangs or is too slow" });
  },
);

scenario("a drive that takes 2 s for one write keeps its copy", { nodes: 2 }, async (scene) => {
  const { second } = await scene.createCopiedVm();
  const copy = copyOf(scene);
  for (let round = 0; round < 3; round++) {
    second.host.setDrive("hanging");
    await scene.pass(2_000);
    second.host.setDrive("well");
    await scene.pass();
  }
  assert.deepEqual(copyOf(scene), copy);
});

describe("a copy that is being filled", () => {
  const getsWrites = (scene: Scene, nodeId: string): boolean =>
    contentsOn(scene.machine(nodeId)).some((content) => content !== EMPTY);

  scenario(
    "does not stop the guest while its node is slow, and gets what it has missed",
    { nodes: 2 },
    async (scene) => {
      const stallsMs = watchStalls(scene);
      await scene.vms.createVm({ name: "db", spec: { image: "small", ...WITH_COPY } });
      const { epoch, fromNodeId, toNodeId } = await scene.until("a copy", () => copyOf(scene));
      await scene.until("its first write", () => getsWrites(scene, toNodeId), { stepMs: 50 });
      // The comparison ends meanwhile, and has not seen the later writes.
      scene.machine(toNodeId).host.setStarved(true);
      await scene.pass(6_000);
      assert.equal(copyOf(scene)?.state, "copying");
      scene.machine(toNodeId).host.setStarved(false);
      await scene.pass();
      assert.partialDeepStrictEqual(copyOf(scene), { epoch, state: "complete" });
      assert.deepEqual([contentsOn(scene.machine(toNodeId)), stallsMs], [contentsOn(scene.machine(fromNodeId)), []]);
    },
  );

  scenario(
    "does not stop the guest when its drive hangs and no daemon is there to end it",
    { nodes: 2 },
    async (scene) => {
      const stallsMs = watchStalls(scene);
      await scene.vms.createVm({ name: "db", spec: { image: "small", ...WITH_COPY } });
      const { fromNodeId, toNodeId } = await scene.until("a copy", () => copyOf(scene));
      await scene.until("its first write", () => getsWrites(scene, toNodeId), { stepMs: 50 });
      scene.machine(toNodeId).host.setDrive("hanging");
      scene.machine(fromNodeId).killDaemon();
      const [before = 0] = contentsOn(scene.machine(fromNodeId));
      await scene.pass(30_000);
      assert.deepEqual([contentsOn(scene.machine(fromNodeId)), stallsMs], [[before + 60], []]);
    },
  );

  scenario("to replace another one does not freeze the guest when its node is lost", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const third = scene.otherThan(first, second);
    const stallsMs = watchStalls(scene);
    await scene.nodes.drainNode({ node: second.id });
    await scene.until("its first write", () => getsWrites(scene, third.id), { stepMs: 50 });
    third.powerOff();
    await scene.pass();
    await scene.expectVm("db", { state: "running", diskCopy: { state: "complete", nodeId: second.id } });
    assert.deepEqual(stallsMs, []);
  });
});
