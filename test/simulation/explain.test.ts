/** `blixard explain` answers why a VM is on its node, and why it was restarted. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { explainNode } from "#control/explain/explain-node.ts";
import { explainVm } from "#control/explain/explain-vm.ts";
import type { Explanation } from "#control/explain/timeline.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import { ask, createSimulatedCluster, type SimulatedCluster } from "./support/cluster.ts";

async function startCluster(t: TestContext): Promise<SimulatedCluster> {
  const cluster = await createSimulatedCluster({ seed: 3, nodes: 3 });
  t.after(() => cluster.end());
  for (const member of cluster.members) member.start();
  await cluster.pass(10_000);
  return cluster;
}

async function whenDone<T>(cluster: SimulatedCluster, work: Promise<T>): Promise<T> {
  await cluster.pass(10_000);
  return work;
}

function viewOf(cluster: SimulatedCluster) {
  return cluster.serving()?.cache.snapshot() ?? assert.fail("no node serves");
}

function explain(cluster: SimulatedCluster, name: string): Explanation {
  const view = viewOf(cluster);
  return explainVm(view, view.findVm(name) ?? assert.fail(`there is no VM ${name}`));
}

const linesOf = ({ entries }: Explanation): readonly string[] =>
  entries.map(({ actor, message, reasons }) => [`${actor}: ${message}`, ...reasons].join("; "));

test("explain shows who created a VM, why it was placed on a node, and why it moved when this node was lost", async (t) => {
  const cluster = await startCluster(t);
  const cordon = { node: "node-2", cordoned: true, operationId: "cordon", caller: "user bob" };
  await whenDone(
    cluster,
    ask(cluster, ({ admission }) => admission.setNodeCordoned(cordon)),
  );
  const web = { name: "web", spec: { image: "demo" }, operationId: "create", caller: "user ada" };
  await whenDone(
    cluster,
    ask(cluster, ({ admission }) => admission.createVm(web)),
  );
  const first = explain(cluster, "web");
  assert.equal(first.summary, "web is running on node-1: node-1 was the least used of 2 suitable nodes");
  assert.deepEqual(linesOf(first).slice(0, 2), [
    "user ada: created web",
    "scheduler: placed web on node-1; node-1 was the least used of 2 suitable nodes; node-2 is cordoned",
  ]);

  cluster.members[0]?.crash();
  await cluster.pass(40_000);
  const moved = explain(cluster, "web");
  assert.equal(moved.summary, "web is running on node-3: node-1 was lost");
  const story = linesOf(moved).filter((line) => !line.includes("web is"));
  assert.deepEqual(story.slice(2), [
    "leader: node-1 stopped answering",
    "scheduler: moved web from node-1 to node-3; node-1 was lost; node-3 was the only suitable node; node-1 does not answer; node-2 is cordoned",
  ]);
  const move = moved.entries.find(({ kind }) => kind === "moved");
  assert.ok(
    cluster.telemetry.spans.some(({ traceId }) => traceId === move?.trace?.traceId),
    "its trace can be read",
  );

  cluster.members[0]?.start();
  await cluster.pass(20_000);
  const view = viewOf(cluster);
  const node = explainNode(view, view.node("node-1") ?? assert.fail());
  assert.equal(node.summary, "node-1 answers and has 0 VMs");
  assert.deepEqual(
    linesOf(node).filter((line) => !line.includes("server")),
    [
      "leader: node-1 joined the cluster",
      "leader: node-1 stopped answering",
      "scheduler: moved 1 VM to other nodes: web; node-1 was lost",
      "leader: node-1 answered again",
    ],
  );
  assert.match(
    linesOf(explainNode(view, view.node("node-2") ?? assert.fail())).join("\n"),
    /user bob: cordoned node-2/,
  );
});

test("explain shows how a VM's guest ended and what restarted it, even after the VM has moved", async (t) => {
  const cluster = await startCluster(t);
  const web = { name: "web", spec: { image: "demo", restartPolicy: "always" }, operationId: "create" } as const;
  const { intent } = await whenDone(
    cluster,
    ask(cluster, ({ admission }) => admission.createVm(web)),
  );
  const end = async (cause: VmExitCause): Promise<void> => {
    cluster.members[0]?.host.endGuest(intent.id, cause);
    await cluster.pass(30_000);
  };
  await end("panic");
  await end("crash");
  const restart = { vm: "web", operationId: "restart", caller: "user ada" };
  await whenDone(
    cluster,
    ask(cluster, ({ admission }) => admission.changeVm("restart", restart)),
  );
  const expected = [
    /^node node-1: the guest's kernel panicked; .*it was started again: the restart policy is always$/,
    /^node node-1: the hypervisor crashed; .*it was started again: the restart policy is always$/,
    /^user ada: restarted web$/,
  ];
  const check = (): void => {
    const lines = linesOf(explain(cluster, "web"));
    const found = expected.map((pattern) => lines.findIndex((line) => pattern.test(line)));
    assert.ok(!found.includes(-1), lines.join("\n"));
    assert.deepEqual(
      found,
      found.toSorted((left, right) => left - right),
    );
  };
  check();
  const drain = { node: "node-1", operationId: "drain", caller: "user bob" };
  const drained = ask(cluster, ({ admission }) => admission.drainNode(drain));
  await cluster.pass(60_000);
  await drained;
  expected.push(/^user bob: drained node-1$/, /^scheduler: moved web from node-1 to node-[23]; node-1 was drained/);
  check();
});
