/** A job runs once, wherever its VM goes afterwards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { RestartPolicy, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { createCaller } from "../workload/calls.ts";
import { importRequests } from "../workload/object-operations.ts";
import { ADMIN, createSimulatedCluster } from "../world/cluster.ts";

const ends = [
  { cause: "completed", state: "stopped", reason: "program_completed" },
  { cause: "program_failed", state: "failed", reason: "program_failed" },
] as const;

for (const { cause, state, reason } of ends) {
  test(`neither a drain nor a lost node runs a job again that is ${state}, but a start does`, async () => {
    const cluster = await createSimulatedCluster({ seed: 1, nodes: 4, servers: 1 });
    const vms = createClient(VmService, cluster.transportTo("node-1", ADMIN));
    const nodes = createClient(NodeService, cluster.transportTo("node-1", ADMIN));
    const job = () => cluster.view().findVm("job") ?? assert.fail("the VM exists");
    const home = () => cluster.machines.find(({ id }) => id === job().status.nodeId) ?? assert.fail("it has a node");
    const after = (action: unknown) => cluster.scheduler.run(Promise.all([action, cluster.clock.delay(60_000)]));
    await after(cluster.machines.map((machine) => machine.start()));
    await after(createCaller(cluster).call(ImageService.method.importImage, importRequests("small", "default")));
    await after(nodes.drainNode({ node: "node-1" }));
    await after(vms.createVm({ name: "job", spec: { image: "small", restartPolicy: RestartPolicy.NEVER } }));
    await after(home().host.guests.get(job().intent.id)?.end(cause));

    for (const leave of [() => nodes.drainNode({ node: home().id }), () => home().powerOff()]) {
      const left = home().id;
      await after(leave());
      assert.notEqual(home().id, left);
      assert.partialDeepStrictEqual(job().status, { state, reason });
    }

    await after(vms.startVm({ vm: "job" }));
    assert.equal(job().status.state, "running");
    assert.deepEqual(cluster.history.violations, []);
  });
}
