/** `blixard explain` answers why a VM is on its node, and why it was restarted. */
import assert from "node:assert/strict";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { ExplainService, type TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { serves } from "../checker/release-checker.ts";
import { loseQuorum, OPERATOR } from "../world/cluster.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const linesOf = ({ entries }: { entries: readonly TimelineEntry[] }): readonly string[] =>
  entries.map(({ actor, message, reasons }) => [`${actor}: ${message}`, ...reasons].join("; "));

scenario(
  "explain shows who created a VM, why it was placed on a node, and why it moved when this node was lost",
  async (scene) => {
    const { explainVm, explainNode } = scene.client(ExplainService);
    await scene.nodes.cordonNode({ node: "node-2" });
    await scene.settle(scene.client(VmService, OPERATOR).createVm({ name: "web", spec: { image: "small" } }));
    const first = await explainVm({ vm: "web" });
    assert.equal(first.summary, "web is running on node-1: node-1 was the least used of 2 suitable nodes");
    assert.deepEqual(linesOf(first).slice(0, 2), [
      "user ada: created web",
      "scheduler: placed web on node-1; node-1 was the least used of 2 suitable nodes; node-2 is cordoned",
    ]);

    scene.machine("node-1").powerOff();
    await scene.pass(40_000);
    const moved = await explainVm({ vm: "web" });
    assert.equal(moved.summary, "web is running on node-3: node-1 was lost");
    const story = linesOf(moved).filter((line) => !line.includes("web is"));
    assert.deepEqual(story.slice(2), [
      "leader: node-1 stopped answering",
      "scheduler: moved web from node-1 to node-3; node-1 was lost; node-3 was the only suitable node; node-1 does not answer; node-2 is cordoned",
    ]);
    const move = moved.entries.find(({ kind }) => kind === "moved");
    assert.ok(
      scene.telemetry.spans.some(({ traceId }) => traceId === move?.traceId),
      "its trace can be read",
    );

    scene.machine("node-1").start();
    await scene.pass();
    const node = await explainNode({ node: "node-1" });
    assert.equal(node.summary, "node-1 answers and has 0 VMs");
    assert.deepEqual(
      linesOf(node).filter((line) => !line.includes("server")),
      [
        "leader: node-1 joined the cluster",
        "leader: node-1 stopped answering",
        "scheduler: moved 1 VM to other nodes: web; node-1 was lost",
        "leader: node-1 started its daemon again",
        "leader: node-1 answered again",
      ],
    );
    assert.match(linesOf(await explainNode({ node: "node-2" })).join("\n"), /user admin: cordoned node-2/);
  },
);

scenario("explain shows how a VM's guest ended and what restarted it, even after the VM has moved", async (scene) => {
  await scene.createVm("web");
  await scene.settle(scene.endGuest("web", "panic"));
  await scene.settle(scene.endGuest("web", "crash"));
  await scene.settle(scene.client(VmService, OPERATOR).restartVm({ vm: "web" }));
  const expected = [
    /^node node-1: the guest's kernel panicked; .*it was started again: the restart policy is always$/,
    /^node node-1: the hypervisor crashed; .*it was started again: the restart policy is always$/,
    /^user ada: restarted web$/,
  ];
  async function check(): Promise<void> {
    const lines = linesOf(await scene.client(ExplainService).explainVm({ vm: "web" }));
    const found = expected.map((pattern) => lines.findIndex((line) => pattern.test(line)));
    assert.ok(!found.includes(-1), lines.join("\n"));
    assert.deepEqual(
      found,
      found.toSorted((left, right) => left - right),
    );
  }
  await check();
  await scene.settle(scene.nodes.drainNode({ node: "node-1" }));
  expected.push(/^user admin: drained node-1$/, /^scheduler: moved web from node-1 to node-[23]; node-1 was drained/);
  await check();
});

scenario(
  "explain of a group or a service shows members that are gone, and for how long nothing served",
  async (scene) => {
    const web = await startWeb(scene, { count: 1 });
    const { explainGroup, explainService } = scene.client(ExplainService);
    const both = () => Promise.all([explainGroup({ name: "web" }), explainService({ name: "web" })]);
    const servingNames = () =>
      web
        .members()
        .filter(serves)
        .map(({ intent }) => intent.name);
    const [first = ""] = servingNames();
    for (const { outages, summary } of await both()) assert.deepEqual([outages, /Nothing/.test(summary)], [[], false]);

    await scene.settle(scene.endGuest(first, "panic"));
    await scene.until("the member to serve again", () => servingNames().length === 1);
    const machine = await scene.machineOf(first);
    const deathMs = scene.cluster.clock.now();
    machine.powerOff();
    await scene.until("the loss", () => servingNames().length === 0, { stepMs: 50 });
    const lossMs = scene.cluster.clock.now();
    await scene.until("a member on another node", () => servingNames().length === 1, { stepMs: 50 });
    const returnMs = scene.cluster.clock.now();
    await scene.pass();

    for (const { outages, summary, entries } of await both()) {
      const story = linesOf({ entries }).join("\n");
      assert.match(story, new RegExp(`${first} stopped serving on ${machine.id}; the guest's kernel panicked`));
      assert.match(story, new RegExp(`nothing served for \\w+; ${first}: .*${machine.id}`));
      assert.match(summary, /Nothing served for \w+, until \w+ ago\.$/);
      assert.equal(outages.length, 2, story);
      const { startTime = assert.fail(), endTime = assert.fail() } = outages[1] ?? {};
      assert.ok(timestampMs(startTime) >= deathMs - 500 && timestampMs(startTime) <= lossMs, story);
      assert.ok(Math.abs(timestampMs(endTime) - returnMs) < 1_000, story);
    }

    await web.update({ count: 0 });
    await scene.pass();
    const [ofGroup, ofService] = await both();
    assert.equal(ofGroup.outages.length, 2, "a count of 0 is no outage");
    assert.match(linesOf(ofGroup).join("\n"), new RegExp(`${first} is no longer a member`));
    assert.match(ofService.summary, /Nothing has served for \w+\.$/);

    await web.groups.deleteGroup({ name: "web" });
    await scene.settle(scene.client(ServiceService).deleteService({ name: "web" }));
    assert.deepEqual(await scene.storeKeysWith("serving-history"), []);
  },
);

async function assertOutageSince(scene: Scene, failureMs: number, toleranceMs: number): Promise<void> {
  const { outages, summary } = await scene.client(ExplainService).explainGroup({ name: "web" });
  assert.equal(outages.length, 1);
  const earlyMs = failureMs - timestampMs(outages[0]?.startTime ?? assert.fail());
  assert.ok(earlyMs >= 0 && earlyMs <= toleranceMs, `it is dated ${earlyMs} ms before the failure`);
  assert.match(summary, /Nothing served for up to [56]m\w*, until/);
}

scenario("an outage counts from a power failure that has also ended the quorum", async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  const machine = await scene.machineOf(web.members()[0]?.intent.name ?? "");
  await scene.pass(40_000);
  const failureMs = scene.cluster.clock.now();
  machine.powerOff();
  const restoreQuorum = loseQuorum(scene.cluster);
  await scene.pass(300_000);
  restoreQuorum();
  await scene.pass(90_000);
  await assertOutageSince(scene, failureMs, 3_000);
});

scenario("an outage counts from the power failure of the only machine", { nodes: 1, servers: 1 }, async (scene) => {
  await startWeb(scene, { count: 1 });
  await scene.pass(100_000);
  const failureMs = scene.cluster.clock.now();
  scene.machine("node-1").powerOff();
  await scene.pass(300_000);
  scene.machine("node-1").start();
  await scene.pass(60_000);
  // A server that has just started knows only the leader's last save.
  await assertOutageSince(scene, failureMs, 75_000);
});

scenario("a service's summary and timeline have the releases and the problems of its group", async (scene) => {
  const web = await startWeb(scene);
  const { explainService, summarizeServices } = scene.client(ExplainService);
  const summarize = async () => (await summarizeServices({ allProjects: true })).services;
  const healthy = await summarize();
  assert.partialDeepStrictEqual(healthy, [
    { name: "web", groups: ["web"], servingCount: 3, lastRelease: { version: 1, state: "succeeded" } },
  ]);
  assert.equal(healthy[0]?.problem, undefined);

  await web.release("good", { memoryBytes: 2n ** 41n });
  await web.untilEnded();
  await scene.pass(60_000);
  assert.partialDeepStrictEqual(await summarize(), [
    { servingCount: 3, problem: { kind: "release_failed" }, lastRelease: { version: 2, state: "failed" } },
  ]);

  await web.release("good", { memoryBytes: 2n ** 27n });
  await web.untilEnded();
  await scene.pass(60_000);
  const { entries } = await explainService({ name: "web" });
  // The service also had a problem of its own, while its canary waited for a node.
  const ofReleases = entries.filter(
    ({ kind, message }) => /^(succeeded|failed|problem)/.test(kind) && /version \d/.test(message),
  );
  assert.deepEqual(
    ofReleases.map(({ kind, path }) => `${kind} ${path.split("?", 1).join()}`),
    [
      "succeeded /groups/web/1",
      "failed /groups/web/2",
      "problem /problems",
      "problem_ended /problems",
      "succeeded /groups/web/3",
    ],
  );

  await web.update({ count: 0 });
  await scene.pass();
  assert.partialDeepStrictEqual(await summarize(), [
    { groups: ["web"], selectedCount: 0, lastRelease: { version: 3 } },
  ]);
});
