/** Nodes with two real versions of etcd, as on Debian 12 and 13. Their guests are simulated. */
import assert from "node:assert/strict";
import { rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { clientOf } from "#test/support/open-calls.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const OLD = process.env["BLIXARD_TEST_ETCD_3_4"] ?? assert.fail("Run this file with `npm test`.");
const NEW = process.env["BLIXARD_TEST_ETCD_3_5"] ?? assert.fail("Run this file with `npm test`.");
const tooOld = /cannot become a server: etcd 3\.4\.\d+ is installed, but the cluster needs 3\.5 or 3\.6/;

async function startCluster(cleanup: AsyncDisposableStack, programs: readonly string[]) {
  const port = await freePort();
  const tomlOf = (index: number, etcd: string): string =>
    `${clusterNodeToml(`node-${index + 1}`, `127.0.0.${index + 1}:${port}`)}[store]\netcd_binary = "${etcd}"\n`;
  const nodes: TestNode[] = [];
  const nodeAt = (index: number): TestNode => nodes[index] ?? assert.fail();
  for (const [index, etcd] of programs.entries()) {
    nodes.push(cleanup.use(await TestNode.prepare({ toml: tomlOf(index, etcd) })));
    await nodeAt(index).startDaemon(index === 0 ? [] : ["--join", await nodeAt(0).invite()]);
  }
  const client = await clientOf(nodeAt(0), ClusterService);
  const status = () => client.getClusterStatus({});
  async function stopAndInstall(index: number, etcd: string) {
    await nodeAt(index).endDaemon();
    await writeFile(nodeAt(index).configFile, tomlOf(index, etcd));
  }
  return {
    nodeAt,
    stopAndInstall,
    /** Runs a command that reads the node's configuration. */
    runOn: (index: number, ...words: string[]) => nodeAt(index).cli([...words, "--config", nodeAt(index).configFile]),
    status,
    waitForTolerance: () => waitFor("three servers", async () => (await status()).toleratedLosses === 1),
  };
}

test("nodes with an older etcd or none stay agents and say why, and become servers when they get a suitable one", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await createTestFolder("blixard-etcd-");
  const [old, missing] = [join(folder, "old"), join(folder, "missing")];
  await symlink(OLD, old);
  const cluster = await startCluster(cleanup, [NEW, old, missing]);

  const { stdout } = await cluster.nodeAt(0).cli(["cluster", "status"]);
  assert.match(stdout, /no loss: three servers are needed, and some nodes lack a suitable etcd/);
  assert.match(stdout, tooOld);
  assert.match(stdout, /node-3 cannot become a server: etcd is missing or too old\. Install/);
  assert.match((await cluster.nodeAt(0).cli(["node", "get", "node-2"])).stdout, tooOld);
  const doctor = await runCli(["node", "doctor", "--data-dir", cluster.nodeAt(1).dataDirectory, "-o", "json"]);
  assert.match(doctor.stdout, tooOld);
  const removal = await cluster.nodeAt(0).cli(["cluster", "remove", "node-1"]);
  assert.match(removal.stderr, /no other node can take its place/);
  assert.equal((await cluster.status()).members.length, 1, "no node was invited");

  await rm(old);
  for (const path of [old, missing]) await symlink(NEW, path);
  await cluster.waitForTolerance();
  assert.deepEqual((await cluster.status()).etcdProblems, {});

  // A server returns without its data, and with an older system.
  await waitFor("all reports", async () => (await cluster.status()).members.every(({ version }) => version !== ""));
  await cluster.stopAndInstall(2, OLD);
  await rm(join(cluster.nodeAt(2).dataDirectory, "etcd"), { recursive: true });
  await cluster.nodeAt(2).startDaemon();
  await waitFor("the reason", async () => (await cluster.status()).etcdProblems["node-3"]);
  assert.equal((await cluster.status()).members.length, 3);
});

test("nodes with the next version of etcd become servers, and so do others with the old one after them", async () => {
  await using cleanup = new AsyncDisposableStack();
  const cluster = await startCluster(cleanup, [OLD, NEW, OLD]);
  await cluster.waitForTolerance();
  assert.deepEqual((await cluster.status()).etcdProblems, {});
});

test("says why an older agent cannot replace the last older server, and that server stays an agent after a recovery", async () => {
  await using cleanup = new AsyncDisposableStack();
  const cluster = await startCluster(cleanup, [OLD, NEW, NEW, OLD]);
  await cluster.waitForTolerance();
  const waitForStatus = (text: RegExp) =>
    waitFor(`the status ${text}`, async () => text.test((await cluster.nodeAt(1).cli(["cluster", "status"])).stdout));

  await cluster.nodeAt(0).endDaemon("SIGKILL");
  await waitForStatus(
    /node-4 cannot become a server: etcd 3\.4\.\d+ is installed, but without node-1, the cluster needs 3\.5/,
  );

  await cluster.nodeAt(2).endDaemon();
  await cluster.nodeAt(1).endDaemon();
  const recovery = await cluster.runOn(1, "cluster", "recover", "--yes");
  assert.equal(recovery.exitCode, 0, recovery.stderr);
  await cluster.nodeAt(1).startDaemon();
  await cluster.nodeAt(0).startDaemon();
  await waitForStatus(/node-1, node-4 cannot become servers: etcd 3\.4/);
});

test("the doctor explains why a server does not start with an older etcd, and a snapshot takes it there and back", async () => {
  await using cleanup = new AsyncDisposableStack();
  const cluster = await startCluster(cleanup, [NEW]);
  const node = cluster.nodeAt(0);
  const file = join(node.directory, "snapshot");
  await node.cli(["project", "create", "shop"]);
  await node.cli(["cluster", "snapshot", file]);

  await cluster.stopAndInstall(0, OLD);
  const why = /was written by etcd 3\.5\.\d+, and this is etcd 3\.4/;
  assert.match((await cluster.runOn(0, "cluster", "recover", "--yes")).stderr, why);
  assert.match((await cluster.runOn(0, "node", "doctor", "-o", "json")).stdout, why);

  for (const etcd of [OLD, NEW]) {
    await cluster.stopAndInstall(0, etcd);
    const { exitCode, stderr } = await cluster.runOn(0, "cluster", "recover", "--snapshot", file, "--yes");
    assert.deepEqual([exitCode, why.test(stderr)], [0, etcd === OLD], stderr);
    await node.startDaemon();
    assert.match((await node.cli(["project", "list"])).stdout, /shop/);
  }
});
