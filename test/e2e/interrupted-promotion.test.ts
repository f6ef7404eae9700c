/**
 * A node that dies between the invitation to become a server and its first vote must continue to run its VMs when it
 * returns.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { acceptInvitation } from "#store/etcd/member/membership.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { TestNode } from "#test/support/test-node.ts";

test("a node whose consensus member has no vote yet runs VMs", async () => {
  const port = await freePort();
  await using first = await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${port}`) });
  await first.importDisk("demo");
  await using second = await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.2:${port}`) });
  await second.startDaemon(["--join", await first.invite()]);
  await second.endDaemon("SIGKILL");

  // What the node writes before it starts its etcd member. Nobody gives this member a vote.
  const peerUrl = `https://127.0.0.2:${port + 1}`;
  const members = [
    { name: "first", peerUrl: `https://127.0.0.1:${port + 1}` },
    { name: "", peerUrl },
  ];
  await acceptInvitation(second.dataDirectory, { memberId: "abc", peerUrl, members }, Date.now());

  await second.startDaemon();
  await first.cli(["node", "cordon", "node-1"]);
  const creation = ["vm", "create", "web", "--image", "demo", "--root", "ephemeral", "--wait"];
  const { vm } = await first.json<{ vm: { status: { nodeId: string } } }>(creation);
  assert.equal(vm.status.nodeId, "node-2");
});
