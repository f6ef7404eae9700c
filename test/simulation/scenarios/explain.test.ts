/** `blixard explain` answers why a VM is on its node, and why it was restarted. */
import assert from "node:assert/strict";
import { ExplainService, type TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { OPERATOR } from "../world/cluster.ts";
import { scenario } from "./scene.ts";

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
