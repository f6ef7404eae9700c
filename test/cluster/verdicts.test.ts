/** Real kernels tell a dead machine from a silent daemon. `bench/failover.ts` measures how fast. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { freePort } from "#test/support/free-port.ts";
import { killMentioning, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

async function waitForLine(witness: TestNode, line: RegExp): Promise<void> {
  await waitFor(`${line} in the list of nodes`, async () => line.test((await witness.cli(["node", "list"])).stdout));
}

test("a frozen daemon is reported, and the leader's machine is declared dead when it loses its power", (context) =>
  withCluster(context, { nodes: 3, driver: "simulated" }, async (cluster) => {
    const leader = await cluster.leader();
    const [witness = assert.fail(), frozen = assert.fail()] = cluster.others(leader);

    process.kill(frozen.node.daemonPid, "SIGSTOP");
    try {
      await waitForLine(witness.node, new RegExp(`^${frozen.id} +daemon down .*its machine answers`, "m"));
      const series = new RegExp(`^blixard_node_silent\\{(?=.*"${frozen.id}")(?=.*"daemon_silent").*\\} 1`, "m");
      await waitFor("the metric", async () => series.test(await witness.scrape()));
    } finally {
      process.kill(frozen.node.daemonPid, "SIGCONT");
    }
    await cluster.waitForReturn(frozen);
    await cluster.waitForVoters();
    assert.doesNotMatch(witness.node.output, /declared dead/);

    const lossTimeMs = Date.now();
    await leader.crash();
    await waitFor("the verdict", () => witness.node.output.includes(`${leader.id} is declared dead`));
    context.diagnostic(`declared dead after ${Date.now() - lossTimeMs} ms`);
    await waitForLine(witness.node, new RegExp(`^${leader.id} +down `, "m"));
    await waitFor("another leader", async () => ![leader.id, ""].includes((await witness.status()).leaderNodeId));
    await leader.start();
    await cluster.waitForReturn(leader);
  }));

test("on loopback, a node without its daemon is dead only when its guardian has ended too", async () => {
  const port = await freePort();
  const prepare = (number: number) =>
    TestNode.prepare({ toml: clusterNodeToml(`node-${number}`, `127.0.0.${number}:${port}`, "qemu") });
  await using server = await prepare(1);
  await using agent = await prepare(2);
  await server.startDaemon();
  await agent.startDaemon(["--join", await server.invite()]);
  await importDemoImage(server);
  await server.json("vm create web --image demo --memory 96MiB --constraint machine=node-2 --wait".split(" "));
  await agent.endDaemon("SIGKILL");
  await waitForLine(server, /^node-2 +daemon down /m);
  assert.doesNotMatch(server.output, /declared dead/);
  await killMentioning(agent.dataDirectory);
  await waitForLine(server, /^node-2 +down /m);
});
