/** The data directory of a node is copied to another machine, and both start. Only one of them may be the node. */
import assert from "node:assert/strict";
import { cp, rm } from "node:fs/promises";
import { test } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface VmJson {
  readonly status: { readonly state: string; readonly nodeId: string; readonly startTime?: string };
}

/** Files may vanish meanwhile, because the node runs. */
async function copyData(from: TestNode, to: TestNode): Promise<void> {
  await waitFor("a complete copy", async () => {
    await rm(to.dataDirectory, { recursive: true, force: true });
    return succeeds(cp(from.dataDirectory, to.dataDirectory, { recursive: true }));
  });
}

test("a copy of a joined node starts only after the node has stopped, and then the node is refused", async () => {
  const port = await freePort();
  await using server = await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${port}`) });
  await server.importDisk("demo");
  await using node = await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.2:${port}`) });
  await node.startDaemon(["--join", await server.invite()]);
  await server.json(["vm", "create", "web", "--image", "demo", "--constraint", "machine=node-2", "--wait"]);
  const before = await server.json<{ vm: VmJson }>(["vm", "get", "web"]);
  assert.equal(before.vm.status.nodeId, "node-2");

  await using copy = await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.3:${port}`) });
  await copyData(node, copy);
  copy.watch.expectEnd(/NODE_ID_TAKEN/);
  await assert.rejects(copy.startDaemon(), /NODE_ID_TAKEN/);
  assert.deepEqual(await server.json(["vm", "get", "web"]), before, "the guest has not noticed anything");

  await node.endDaemon();
  await copy.startDaemon();
  node.watch.expectEnd(/NODE_ID_TAKEN/);
  await assert.rejects(node.startDaemon(), /NODE_ID_TAKEN/);
  await server.json(["vm", "restart", "web", "--wait"]);
});

test("a copy of a server does not start while the server runs, and disturbs nobody", async () => {
  const port = await freePort();
  const addressOf = (number: number): string => `127.0.0.${number}:${port}`;
  await using first = await TestNode.start({ toml: clusterNodeToml("node-1", addressOf(1)) });
  await using second = await TestNode.prepare({ toml: clusterNodeToml("node-2", addressOf(2)) });
  await second.startDaemon(["--join", await first.invite()]);
  await using third = await TestNode.prepare({ toml: clusterNodeToml("node-3", addressOf(3)) });
  await third.startDaemon(["--join", await first.invite()]);
  await waitFor("three voters", async () => (await votersSeenBy(first)) === 3);

  await using copy = await TestNode.prepare({ toml: clusterNodeToml("node-3", addressOf(9)) });
  await copyData(third, copy);
  copy.watch.expectEnd(/NODE_ID_TAKEN/);
  await assert.rejects(copy.startDaemon(), /NODE_ID_TAKEN/);
  assert.equal(await votersSeenBy(third), 3);

  await third.endDaemon();
  // The first copy lacks what the member has confirmed since then, so etcd would refuse it.
  await copyData(third, copy);
  await copy.startDaemon();
  await waitFor("the moved server to vote", async () => (await votersSeenBy(first)) === 3);
});

async function votersSeenBy(node: TestNode): Promise<number> {
  const { members = [] } = await node.json<{ members?: { healthy?: boolean; learner?: boolean }[] }>([
    "cluster",
    "status",
  ]);
  return members.filter(({ healthy, learner }) => healthy === true && learner !== true).length;
}
