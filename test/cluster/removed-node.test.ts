/** A node that was cut off keeps its members running, so it must end them when it learns that it was removed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

test("new members replace those of a node that is cut off, and it ends them after its removal", (context) =>
  withCluster(context, { nodes: 2, driver: "simulated" }, async (cluster) => {
    const [server, agent] = [cluster.machine(1), cluster.machine(2)];
    await importDemoImage(server.node);
    await server.node.json(["group", "create", "web", "--image", "demo", "--count", "2", "--wait"]);
    const old = (await server.vms()).find(({ status }) => status?.nodeId === agent.id) ?? assert.fail("no member");

    await cluster.isolate(agent);
    const running = await waitFor("the replacement", async () => {
      const vms = (await server.vms()).filter(({ status }) => status?.state === VmState.RUNNING);
      return vms.length === 2 && vms.every(({ status }) => status?.nodeId === server.id) && vms;
    });
    assert.ok(running.every(({ id }) => id !== old.id));
    const removal = ["node", "remove", agent.id, "--force"];
    await waitFor("the removal", async () => (await server.node.cli(removal)).exitCode === 0);
    const hasEnded = (): boolean => agent.node.output.includes(`the guest of VM ${old.name} ended`);
    assert.equal(hasEnded(), false);

    await cluster.network.heal();
    await waitFor("the end of the old member", hasEnded);
  }));
