/** A client outside the nodes reaches one real guest at a floating address, while each node is drained in turn. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { withCluster } from "./support/test-cluster.ts";

const HOST = "shop.example.com";
const FLOATING = "10.77.0.50";
/** The number of the namespace that has the bridge. */
const OUTSIDE = 0;

test("no request fails when drains move a floating address, and the only VM of its service", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { network } = cluster;
    const { node } = cluster.machine(1);
    async function blixard(line: string): Promise<void> {
      const { exitCode, stdout, stderr } = await node.cli(line.split(" "), { timeoutMs: 600_000 });
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
    }
    await network.run(OUTSIDE, ..."ip address add 10.77.0.200/16 dev bridge".split(" "));
    await importDemoImage(node);
    await blixard("network create shop");
    await blixard(
      `service create web --network shop --select app=web --port 80 --publish 0.0.0.0:8080 --address ${FLOATING}`,
    );
    await blixard(`route create shop --host ${HOST} --service web --address ${FLOATING}`);
    await blixard(
      "vm create web --image demo --memory 96MiB --network shop --label app=web --on-node-loss hold --wait",
    );
    const target = { host: HOST, urls: [`http://${FLOATING}`, `http://${FLOATING}:8080`] };
    {
      await using first = startEdgeClient(network.prefix(OUTSIDE), target);
      await first.hears("web");
    }
    await using client = startEdgeClient(network.prefix(OUTSIDE), { ...target, requestsPerSecond: 2 });
    for (const { id, number } of cluster.machines) {
      await blixard(`node drain ${id} --wait`);
      const hasClients = await succeeds(network.run(number, "sh", "-c", `ss -Htn src ${FLOATING} | grep ESTAB`));
      assert.equal(hasClients, false, `${id} still has clients`);
      await client.hears("web");
      assert.deepEqual(
        client.answers.filter((line) => !line.endsWith(" web")),
        [],
        id,
      );
      context.diagnostic(`${id} is drained: ${client.answers.length} answers so far`);
      await blixard(`node uncordon ${id}`);
    }
  }));
