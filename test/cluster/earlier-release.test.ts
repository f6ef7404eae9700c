/** Nodes of the last release work beside those of this commit, and are upgraded under load. */
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { buildEarlierRelease } from "#test/support/earlier-release.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { awaitWrites, createWriter, expectAllWrites, findGuest } from "./support/copied-writer.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
const HOST = "shop.example.com";

test("a cluster of the last release loses no request in its upgrade, and no write in failovers between the releases", async (context) => {
  await using old = await buildEarlierRelease();
  async function prepare({ node }: ClusterMachine): Promise<void> {
    node.launcher = old.launcher;
  }
  await withCluster(context, { nodes: 3, driver: "qemu", prepare }, async (cluster) => {
    const { node } = cluster.machine(1);
    await cluster.network.run(0, "ip", "addr", "add", "10.77.0.200/16", "dev", "bridge");
    await importDemoImage(node);
    for (const line of [
      "network create shop",
      "service create web --network shop --select group=web --port 80 --check tcp",
      `route create shop --host ${HOST} --service web`,
      "group create web --image demo --memory 96MiB --network shop --count 2 --wait",
    ])
      await node.json(line.split(" "));
    await createWriter(node);

    // A new copy begins only on a node of the VM's release. So the VM goes round: to its keeper, the third, and back.
    const first = await findGuest(cluster);
    await upgrade(cluster, first.own);
    await failOver(cluster, "to the last release");
    await upgrade(cluster, first.third);
    await failOver(cluster, "from the last release");
    await upgrade(cluster, first.keeper);
    await failOver(cluster, "after the upgrade");
  });

  async function failOver(cluster: TestCluster, what: string): Promise<void> {
    const guest = await findGuest(cluster);
    const { vm, own, keeper } = guest;
    await awaitWrites(guest, 5);
    const startMs = performance.now();
    await own.crash();
    await keeper.waitForVm(
      `the takeover ${what}`,
      ({ id, status }) => id === vm.id && status?.nodeId === keeper.id && status.state === VmState.RUNNING,
    );
    context.diagnostic(`the guest was ready ${Math.round(performance.now() - startMs)} ms after a crash ${what}`);
    await awaitWrites({ ...guest, own: keeper }, 2);
    await expectAllWrites(guest);
    await own.start();
    await cluster.waitForVoters();
    await cluster.waitForReturn(own);
  }
});

async function upgrade(cluster: TestCluster, machine: ClusterMachine): Promise<void> {
  const before = await findGuest(cluster);
  const urls = cluster.machines.map(({ number }) => `http://${cluster.network.address(number)}`);
  await using client = startEdgeClient(cluster.network.prefix(0), { host: HOST, urls });
  const isAnswer = (line: string): boolean => /^\S+ web-v1-\w+$/.test(line);
  const awaitAnswers = async (): Promise<void> => {
    const start = client.answers.length;
    const answers = (url: string): boolean =>
      client.answers.slice(start).some((line) => line.startsWith(`${url} `) && isAnswer(line));
    await waitFor("answers through all nodes", () => urls.every(answers));
  };
  await awaitAnswers();
  client.answers.length = 0;

  await machine.node.endDaemon();
  machine.node.launcher = LAUNCHER;
  await machine.start();
  await cluster.waitForVoters();
  await cluster.waitForReturn(machine);
  await awaitWrites(before, 25);
  await awaitAnswers();
  assert.deepEqual(
    client.answers.filter((line) => !isAnswer(line)),
    [],
  );
  assert.equal((await findGuest(cluster)).pid, before.pid);
}
