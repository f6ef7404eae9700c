/** Real nodes with simulated guests become servers and agents. `test/cluster/role-change.test.ts` has real guests. */
import assert from "node:assert/strict";
import { appendFile, copyFile, mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { findCacheDir } from "#config/paths.ts";
import { VmService, VmState, type WatchVmsResponse } from "#gen/api/blixard/v1/vm_pb.ts";
import { findTool } from "#process/find-tool.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { beginImport, clientOf, follow, logInAt } from "#test/support/open-calls.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

/**
 * Its etcd records each start among its data, and waits while the file `lib/hold` exists. In the jail, a program in `bin`
 * sees the `lib` next to it.
 */
async function prepareNode(number: number, port: number): Promise<TestNode> {
  const node = await TestNode.prepare({ toml: clusterNodeToml(`node-${number}`, `127.0.0.${number}:${port}`) });
  const etcd = findTool("etcd", { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) });
  const { directory } = node;
  const script = `#!/bin/sh
if [ "$1" != --version ]; then
  echo >>${startsFileOf(node)}
  while [ -e ${directory}/lib/hold ]; do sleep 0.1; done
fi
exec ${directory}/lib/etcd "$@"
`;
  for (const name of ["bin", "lib"]) await mkdir(join(directory, name));
  await copyFile(etcd, join(directory, "lib/etcd"));
  await writeFile(join(directory, "bin/etcd"), script, { mode: 0o755 });
  await appendFile(
    node.configFile,
    `[store]\netcd_binary = "${directory}/bin/etcd"\n[observability.logging]\nformat = "json"\n`,
  );
  return node;
}

const startsFileOf = (node: TestNode): string => join(node.dataDirectory, "etcd/data/starts");

async function memberStarts(node: TestNode): Promise<number> {
  return (await readFile(startsFileOf(node), "utf8")).length;
}

async function hasServers(node: TestNode, expected: string): Promise<boolean> {
  const list = await node
    .json<{ nodes: readonly { id: string; server?: boolean }[] }>(["node", "list"])
    .catch(() => undefined);
  return list?.nodes.flatMap(({ id, server }) => (server === true ? [id] : [])).join() === expected;
}

async function waitForServers(expected: string, ...nodes: readonly TestNode[]): Promise<void> {
  for (const node of nodes) await waitFor(`the servers to be ${expected}`, () => hasServers(node, expected));
}

function reports(name: string): (messages: readonly WatchVmsResponse[]) => boolean {
  return (messages) => messages.some(({ event }) => event.case === "changed" && event.value.name === name);
}

async function createOn(nodeId: string, node: TestNode, name: string, image: string): Promise<void> {
  await node.json(["vm", "create", name, "--image", image, "--constraint", `machine=${nodeId}`, "--wait"]);
}

test("the only server hands the cluster over and takes it back; guests, watches and imports of both nodes go on", async () => {
  const port = await freePort();
  await using first = await prepareNode(1, port);
  await using second = await prepareNode(2, port);
  await first.startDaemon();
  await first.importDisk("demo");
  await second.startDaemon(["--join", await first.invite()]);
  await Promise.all([createOn("node-1", first, "one", "demo"), createOn("node-2", first, "two", "demo")]);
  for (const nodeId of ["node-1", "node-2"]) {
    const { stdout } = await second.cli(["node", "get", nodeId]);
    assert.match(stdout, /^Failing tasks:? +0$/m, "no background work fails on a healthy node");
  }
  await logInAt(second, first);
  const nodes = [first, second];
  const watches = await Promise.all(nodes.map(async (node) => follow((await clientOf(node, VmService)).watchVms({}))));
  const imports = await Promise.all(nodes.map((node, index) => beginImport(node, `upload-${index}`)));

  await first.json(["cluster", "remove", "node-1"]);
  await waitForServers("node-2", first, second);
  for (const finish of imports) await finish();
  // Both uploads went to the former server.
  await createOn("node-2", first, "late", "upload-0");
  await createOn("node-1", second, "later", "upload-1");
  for (const watch of watches) await watch("a new VM", reports("later"));
  assert.equal((await readdir(first.dataDirectory)).includes("etcd"), false, "the removed member is not started again");
  const page = await (await fetch((await first.endpoints()).metrics)).text();
  const lastValues = /^blixard_store_reachable|^blixard_raft_has_leader|blixard_certificate_role="peer"/m;
  assert.doesNotMatch(page, lastValues, "no alert is about the parts that have stopped");
  assert.equal(await memberStarts(second), 1, "the new member is not restarted for its vote");

  await first.json(["cluster", "readmit", "node-1"]);
  await first.json(["cluster", "remove", "node-2"]);
  await waitForServers("node-1", first, second);
  await createOn("node-2", second, "last", "demo");
  for (const watch of watches) await watch("the same watch to go on", reports("last"));
  const { vms } = await (await clientOf(first, VmService)).listVms({});
  assert.deepEqual(
    vms.filter(({ status }) => status?.restarts !== 0 || status.state !== VmState.RUNNING),
    [],
  );
  for (const { output } of nodes) {
    assert.equal(output.match(/api unix:/g)?.length, 1, "the node has started once");
  }
  assert.deepEqual(await Promise.all(nodes.map((node) => node.endDaemon())), [0, 0]);
});

test("the drained server of two nodes can be switched off only when the other one has its images", async () => {
  const port = await freePort();
  await using first = await prepareNode(1, port);
  await using second = await prepareNode(2, port);
  await first.startDaemon();
  await first.importDisk("demo");
  await second.startDaemon(["--join", await first.invite()]);
  // The copy takes as long as the chunks are away.
  const chunks = join(first.dataDirectory, "images", "chunks");
  await rename(chunks, `${chunks}-away`);
  const drain = first.cli(["node", "drain", "node-1", "--wait"]);
  await waitForServers("node-2", first);
  const { stdout } = await second.cli(["explain", "node", "node-1"]);
  await rename(`${chunks}-away`, chunks);
  const { exitCode, stderr } = await drain;
  assert.match(stdout, /no other server has a copy of these images yet: demo/);
  assert.equal(exitCode, 0, stderr);
  await first.endDaemon("SIGKILL");
  await createOn("node-2", second, "web", "demo");
});

test("nodes join at once while images are imported, and a server whose etcd starts slowly keeps it and works meanwhile", async () => {
  const port = await freePort();
  await using first = await prepareNode(1, port);
  await using second = await prepareNode(2, port);
  await using third = await prepareNode(3, port);
  await first.startDaemon();
  await Promise.all([second, third].map(async (node) => node.startDaemon(["--join", await first.invite()])));
  await logInAt(second, first);
  let imports = 0;
  await waitFor("three servers", async () => {
    await (
      await beginImport(second, `image-${imports++}`)
    )();
    return hasServers(first, "node-1,node-2,node-3");
  });

  await third.endDaemon();
  await writeFile(join(third.directory, "lib/hold"), "");
  await third.startDaemon();
  await createOn("node-3", third, "web", "image-0");
  await waitForServers("node-1,node-2", third);
  await rm(join(third.directory, "lib/hold"));
  await waitForServers("node-1,node-2,node-3", third);
  assert.deepEqual([await memberStarts(second), await memberStarts(third)], [1, 2], "one for each start of a daemon");
});
