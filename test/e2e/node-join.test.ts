/** `blixard node join`, for nodes that a package has started before anybody could give them a token. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { pidsOf } from "#test/support/full-life.ts";
import { type CliResult, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

async function optionsOf(id: string): Promise<{ readonly toml: string }> {
  return { toml: clusterNodeToml(id, `127.0.0.1:${await freePort()}`) };
}

async function startNode(id: string): Promise<TestNode> {
  return TestNode.start(await optionsOf(id));
}

function joinWith(node: TestNode, token: string): Promise<CliResult> {
  return node.cli(["node", "join", token, "--config", node.configFile]);
}

test("a node that has run alone joins a cluster, but only while it is stopped and has no VMs", async () => {
  await using first = await startNode("node-1");
  await using second = await startNode("node-2");
  const token = await first.invite();
  assert.match((await joinWith(second, token)).stderr, /is in use by/);

  await second.endDaemon();
  // Simulated guests have no files.
  const vmDirectory = join(second.dataDirectory, "vms", "a-vm");
  mkdirSync(vmDirectory, { recursive: true });
  assert.match((await joinWith(second, token)).stderr, /has VMs/);
  rmSync(vmDirectory, { recursive: true });

  const refused = await joinWith(second, token.replace(/@.*/, "@127.0.0.1:1"));
  assert.notEqual(refused.exitCode, 0);
  assert.ok(existsSync(join(second.dataDirectory, "etcd")), "a failed attempt changes nothing");

  const joined = await joinWith(second, token);
  assert.match(joined.stdout, /Node node-2 has joined.*\n.*before-join/, joined.stderr);
  await second.startDaemon();
  await waitFor("both nodes", async () => (await second.json<{ nodes: [] }>(["node", "list"])).nodes.length > 1);

  await second.endDaemon();
  await using other = await startNode("node-3");
  const foreign = await other.invite();
  assert.match((await joinWith(second, foreign)).stderr, /another cluster/);
  await first.endDaemon();
  assert.match((await joinWith(first, foreign)).stderr, /only server of a cluster that other nodes have joined/);
  await first.startDaemon();
  await second.startDaemon();
  assert.match((await second.cli(["node", "list"])).stdout, /node-1/, "a node of a real cluster stays in it");
});

test("new nodes keep trying to join while the store does not answer, and then name that cause", async () => {
  await using first = await startNode("node-1");
  await using stopped = await TestNode.prepare(await optionsOf("node-2"));
  await using starting = await TestNode.prepare(await optionsOf("node-3"));
  const tokens = [await first.invite(), await first.invite()] as const;
  const [etcd] = await pidsOf(/etcd$/, first.dataDirectory);
  assert.ok(etcd !== undefined);
  process.kill(etcd, "SIGSTOP");
  const results = await Promise.all([
    joinWith(stopped, tokens[0]),
    starting.cli(["node", "run", "--join", tokens[1], "--config", starting.configFile]),
  ]).finally(() => process.kill(etcd, "SIGCONT"));
  for (const { stderr } of results) assert.match(stderr, /STORE_UNAVAILABLE|STORE_OUTCOME_UNKNOWN|QUORUM_LOST/);

  const joined = await joinWith(stopped, tokens[0]);
  assert.match(joined.stdout, /Node node-2 has joined/, joined.stderr);
});
