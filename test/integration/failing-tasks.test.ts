/** `blixard node get` shows the background work that fails on any node. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { createClient, createRouterTransport } from "@connectrpc/connect";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { createMachineHandler } from "#api/handlers/machine-handler.ts";
import { noDiagnosis, noWitness, noMachines, noPeerRights, traceReaderOf } from "#test/support/api-server.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { type ProjectScene, startProjects } from "#test/support/project-scene.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";

/** The API is that of node-1. On it and on node-2, the work for the VM `hidden` has a bug. node-3 does not answer. */
async function startCluster(context: TestContext): Promise<ProjectScene> {
  const clock = createManualClock();
  const { tasks } = createMemoryTelemetry();
  const scene: ProjectScene = await startProjects(context, {
    nodeClient(service, nodeId) {
      const unused = {
        localMachines: noMachines,
        traces: traceReaderOf(new Map()),
        diagnose: noDiagnosis,
        examine: noWitness,
      };
      const handler = createMachineHandler({
        ...unused,
        images: scene.api.images,
        controlLoops: () => [],
        peerRights: noPeerRights,
        nodeId,
        clock,
        tasks,
      });
      return createClient(
        service,
        createRouterTransport((router) => nodeId === "node-2" && router.service(MachineService, handler)),
      );
    },
  });
  const { api, owner } = scene;
  for (const id of ["node-1", "node-2", "node-3"]) {
    const { revision } = await api.nodes.register({
      registration: aRegistration({ id }),
      instanceId: id,
      leaseTtlMs: 600_000,
    });
    await api.cache.waitForRevision(revision);
  }
  await scene.addImage("default", "demo");
  await owner.run("vm create hidden --image demo");
  const [vmId] = api.cache.snapshot().intents.keys();
  for (const each of [api.telemetry.tasks, tasks]) {
    const bug = new TypeError("hidden is not a function");
    each.repeat({ name: "vm_supervisor", vmId, clock, backoff: 600_000 }, () => Promise.reject(bug)).start();
  }
  await clock.advance(600_000);
  return scene;
}

test("node get shows a failing task of any node, with its VM, its last error and its next attempt", async (context) => {
  const { owner } = await startCluster(context);
  for (const nodeId of ["node-1", "node-2"]) {
    const text = await owner.run(`node get ${nodeId}`);
    assert.match(text, /^Failing tasks:? +1$/m);
    assert.match(
      text,
      /^vm_supervisor +VM default\/hidden +2 +\S+ ago +(in \S+|now)\n {2}INTERNAL: hidden is not a function$/m,
    );
    const { failingTasks } = JSON.parse(await owner.run(`node get ${nodeId} -o json`));
    const [{ errorTime, retryTime }] = failingTasks;
    assert.partialDeepStrictEqual(failingTasks, [{ name: "vm_supervisor", subject: "VM default/hidden", failures: 2 }]);
    assert.equal(Date.parse(retryTime) - Date.parse(errorTime), 600_000);
  }
  assert.match(await owner.run("node get node-3"), /^Failing tasks:? +unknown, because the node does not answer$/m);
});

test("a user of one project who may manage nodes sees that a task fails, but not for whom", async (context) => {
  const scene = await startCluster(context);
  await scene.owner.run("project create shop");
  const eve = await scene.logIn("eve", "--role operator --project shop --allow nodes");
  const [vmId = ""] = scene.api.cache.snapshot().intents.keys();
  for (const nodeId of ["node-1", "node-2"]) {
    const answer = await eve.run(`node get ${nodeId} -o json`);
    assert.match(answer, /vm_supervisor/);
    assert.doesNotMatch(answer, new RegExp(`hidden|${vmId}`));
  }
});
