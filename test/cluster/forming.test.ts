/** Forms a cluster as in the guide: `node run`, `cluster token create`, `node run --join`. */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { NodeIdentity } from "#daemon/files/data-directory.ts";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { trustFilesIn, writeTrustMaterial } from "#trust/trust-material.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const ASK_INTERVAL_MS = 100;

test("three nodes become three voters, share images, accept every call, and report a lost quorum", async (context) => {
  const forming = new AbortController();
  const started: ClusterMachine[] = [];
  let asking: Promise<void> | undefined;
  const onStarted = (machine: ClusterMachine): void => {
    started.push(machine);
    asking ??= askUntil(started, forming.signal);
  };
  await withCluster(context, { nodes: 3, driver: "simulated", onStarted }, async (cluster) => {
    forming.abort();
    await asking;
    await cluster.machine(3).node.importDisk("demo");
    const names = ["one", "two", "three"];
    const creations = names.map((name, index) =>
      cluster.machine(index + 1).node.json(["vm", "create", name, "--image", "demo", "--wait"]),
    );
    await Promise.all(creations);
    const vms = await cluster.machine(1).vms();
    const places = vms.map(({ status }) => status?.nodeId ?? "");
    assert.deepEqual(places.toSorted(), ["node-1", "node-2", "node-3"], "the image is wherever it is needed");
    await Promise.all(cluster.machines.map((machine) => answersEveryCall(machine, names)));
    await preparesImageOfGroup(cluster);
    await showsLinks(cluster.machine(2));
    await saysThatQuorumIsLost(cluster);
    await startsAfterPowerFailure(cluster);
  });
});

/** A group can grow to any server, which must not join the files only then. */
async function preparesImageOfGroup(cluster: TestCluster): Promise<void> {
  const { node } = cluster.machine(1);
  const [disk, content] = [join(node.directory, "web.raw"), Buffer.alloc(20 * 2 ** 20)];
  await writeFile(disk, content);
  await node.json(["image", "import", "web", "--disk", disk]);
  await node.json(["group", "create", "web", "--image", "web", "--count", "0"]);
  for (const machine of cluster.machines) {
    const path = join(machine.node.dataDirectory, "images", "files", hash("sha256", content));
    await waitFor(`the disk on node ${machine.number}`, () => existsSync(path));
  }
}

/** Users of the CLI must not notice when their node becomes a server. */
async function askUntil(machines: readonly ClusterMachine[], signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    for (const { node } of machines) {
      await node.json(["node", "list"]);
      await delay(ASK_INTERVAL_MS);
    }
  }
}

async function saysThatQuorumIsLost(cluster: TestCluster): Promise<void> {
  const [last, ...lost] = cluster.machines;
  assert.ok(last !== undefined);
  for (const machine of lost) await machine.crash();
  await waitFor("old data to be called old", async () => {
    const { exitCode, stdout, stderr } = await last.node.cli(["vm", "list"]);
    assert.equal(exitCode, 0, stderr);
    assert.match(stdout, /one/);
    return /cannot reach a majority of the servers: its data is \d.* old/.test(stderr);
  });
  // On a busy machine, the store may need longer to notice that it has no leader.
  const refusal = await waitFor("changes to be refused for this reason", async () => {
    const { exitCode, stderr } = await last.node.cli(["vm", "stop", "one"]);
    assert.equal(exitCode, 3, stderr);
    return stderr.includes("QUORUM_LOST") ? stderr : undefined;
  });
  assert.match(refusal, /Start the missing servers/);
  await Promise.all(lost.map((machine) => machine.start()));
  await waitFor(
    "changes to be possible again",
    async () => (await last.node.cli(["vm", "stop", "one"])).exitCode === 0,
  );
  assert.equal((await last.node.cli(["vm", "list"])).stderr, "");
}

/**
 * One machine does not come back, and the others do not start at the same time. Their certificates have expired, because
 * they were off for months.
 */
async function startsAfterPowerFailure({ machines }: TestCluster): Promise<void> {
  const [first, second] = machines;
  assert.ok(first !== undefined && second !== undefined);
  await Promise.all(machines.map((machine) => machine.crash()));
  for (const { id, node } of machines) {
    const { clusterId } = JSON.parse(await readFile(join(node.dataDirectory, "node.json"), "utf8")) as NodeIdentity;
    const expired = await (await createTrustedCluster(clusterId)).node(id, -60_000);
    await writeTrustMaterial(trustFilesIn(join(node.dataDirectory, "trust"), "node"), expired);
  }
  const from = first.node.output.length;
  const starting = first.start();
  await waitFor("the first server to ask for the others", async () =>
    first.node.output.slice(from).includes("a majority of the servers must run"),
  );
  await Promise.all([starting, second.start()]);
  assert.equal((await second.node.cli(["vm", "stop", "two"])).exitCode, 0);
}

/** As measured by this node. */
async function showsLinks({ id, node }: ClusterMachine): Promise<void> {
  await waitFor(`${id} to show the round trip to two nodes, and all clocks`, async () => {
    const { nodes } = await node.json<{ nodes: readonly { roundTripTime?: string; clockOffset?: string }[] }>([
      "node",
      "list",
    ]);
    const isRight = nodes.every(({ clockOffset }) => Math.abs(Number.parseFloat(clockOffset ?? "99")) < 1);
    return isRight && nodes.filter(({ roundTripTime }) => roundTripTime !== undefined).length === 2;
  });
}

async function answersEveryCall(machine: ClusterMachine, names: readonly string[]): Promise<void> {
  const isAllRunning = async (): Promise<boolean> => {
    const vms = await machine.vms();
    return vms.length === names.length && vms.every(({ status }) => status?.state === VmState.RUNNING);
  };
  await waitFor(`${machine.id} to know all VMs`, isAllRunning);
  for (const name of names) {
    const log = await machine.node.cli(["vm", "logs", name]);
    assert.match(log.stdout, /simulated: this machine runs/, `${machine.id} shows the log of ${name}: ${log.stderr}`);
    const trace = await machine.node.cli(["vm", "trace", name]);
    assert.match(trace.stdout, /boot/, `${machine.id} shows how ${name} came to be: ${trace.stderr}`);
  }
}
