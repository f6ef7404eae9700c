/** A real guest with two copies writes all the time, while the store, the daemons, its copy and its own node fail. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { readProcessStat } from "#process/identity.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { pidsMentioning } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { awaitWrites, createWriter, expectAllWrites, findGuest, type Guest } from "./support/copied-writer.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

/** These take longer than the lease of a node lasts. */
const MANY_WRITES = 80;
const SLOW_MS = 2_000;

test("a guest with two copies depends only on its copy, and is taken over without losing a write", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { node } = cluster.machine(1);
    await importDemoImage(node);
    await createWriter(node);
    for (const story of [loseStoreAndDaemons, cutFromCopy, starveCopy, loseCopy, restart, cutOff]) {
      await story(cluster, await findGuest(cluster), context);
      await cluster.waitForVoters();
    }
  }));

async function loseStoreAndDaemons(cluster: TestCluster, guest: Guest): Promise<void> {
  for (const machine of cluster.machines) await machine.killDaemon();
  await awaitWrites(guest, MANY_WRITES, () => assert.equal(isFrozen(guest), false));
  await Promise.all(cluster.machines.map((machine) => machine.start()));
  await expectSameCopy(cluster, guest);
}

/** Without a quorum, nobody can end the copy or take over. */
async function cutFromCopy(cluster: TestCluster, guest: Guest): Promise<void> {
  const { own, keeper, third } = guest;
  for (const machine of [keeper, third]) await machine.signalMember("SIGSTOP");
  await cluster.network.lose(own.number, keeper.number);
  await waitFor("the freeze", () => isFrozen(guest));
  await cluster.network.heal();
  await awaitWrites(guest, 5);
  for (const machine of [keeper, third]) await machine.signalMember("SIGCONT");
  await expectSameCopy(cluster, guest);
}

async function starveCopy(cluster: TestCluster, guest: Guest): Promise<void> {
  const pids = await pidsMentioning(guest.keeper.node.dataDirectory);
  for (const pid of pids) process.kill(pid, "SIGSTOP");
  await waitFor("the freeze", () => isFrozen(guest));
  // A dead node would have been given up by then.
  await delay(SLOW_MS);
  for (const pid of pids) process.kill(pid, "SIGCONT");
  await awaitWrites(guest, 5);
  await expectSameCopy(cluster, guest);
}

async function loseCopy(cluster: TestCluster, guest: Guest, context: TestContext): Promise<void> {
  const { own, keeper } = guest;
  const logLength = own.node.output.length;
  let startMs = 0;
  await keeper.crash(() => (startMs = performance.now()));
  await awaitWrites(guest, 2);
  context.diagnostic(`two writes after the loss of the copy took ${Math.round(performance.now() - startMs)} ms`);
  await waitFor("the reason", () => own.node.output.includes("has ended: the other node does not answer", logLength));
  await keeper.start();
  assert.equal((await findGuest(cluster)).pid, guest.pid);
}

async function restart(cluster: TestCluster, { vm, own }: Guest): Promise<void> {
  await own.node.json(["vm", "restart", "db", "--wait"]);
  await awaitCarrier(own);
  assert.deepEqual((await findGuest(cluster)).vm.diskCopy, vm.diskCopy);
}

async function cutOff(cluster: TestCluster, guest: Guest, context: TestContext): Promise<void> {
  const { own, keeper } = guest;
  await awaitWrites(guest, 2);
  await cluster.network.unplug(own.number);
  const startMs = performance.now();
  await waitFor("the new guest", async () => (await keeper.hypervisorPids()).length > 0);
  context.diagnostic(`QEMU ran ${Math.round(performance.now() - startMs)} ms after the cut`);
  await keeper.waitForVm(
    "the takeover",
    ({ status }) => status?.nodeId === keeper.id && status.state === VmState.RUNNING,
  );
  await awaitCarrier(keeper);
  assert.equal(isFrozen(guest), true);
  await expectAllWrites(guest);

  const logLength = own.node.output.length;
  await cluster.network.plug(own.number);
  await waitFor("the end of the old guest", () => readProcessStat(guest.pid) === undefined);
  assert.doesNotMatch(own.node.output.slice(logLength), /blixard\.vm\.thawed/);
  assert.ok(cluster.machines.some(({ node }) => node.output.includes("blixard.vm.takeover")));
}

async function expectSameCopy(cluster: TestCluster, before: Guest): Promise<void> {
  await cluster.waitForVoters();
  await awaitWrites(before, 5);
  const { vm, pid } = await findGuest(cluster);
  assert.deepEqual([pid, vm.diskCopy], [before.pid, before.vm.diskCopy]);
}

const isFrozen = ({ pid }: Guest): boolean => readProcessStat(pid)?.state === "T";

async function awaitCarrier({ node }: ClusterMachine): Promise<void> {
  const read = ["vm", "exec", "db", "--", "cat", "/sys/class/net/eth0/carrier"];
  await waitFor("the guest's network", async () => (await node.cli(read)).stdout === "1\n");
}
