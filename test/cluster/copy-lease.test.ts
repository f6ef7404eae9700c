/** A real guest with two copies writes all the time, while the store, the daemons, its copy and its own node fail. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { readSerialTail } from "#guardian/serial-log.ts";
import { readProcessStat } from "#process/identity.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { pidsMentioning } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

/** It continues from the number on its disk, and prints each one when the write is confirmed. */
const WRITER = [
  "i=$(head -c 8 /dev/sda | tr -dc 0-9); i=${i:-0}; echo found=$i.",
  "while sleep 0.2; do i=$((i+1)); printf %8d $i | dd of=/dev/sda conv=fsync 2>/dev/null; echo at=$i.; done",
].join("; ");
/** These take longer than the lease of a node lasts. */
const MANY_WRITES = 80;
const SLOW_MS = 2_000;

/** The guest of `db`, at a moment at which its copy is complete. */
interface Guest {
  readonly vm: Vm;
  readonly own: ClusterMachine;
  readonly keeper: ClusterMachine;
  readonly third: ClusterMachine;
  readonly pid: number;
}

test("a guest with two copies depends only on its copy, and is taken over without losing a write", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { node } = cluster.machine(1);
    await importDemoImage(node);
    const settings =
      "--image demo --memory 128MiB --network user --disk name=data,size=16MiB,persistent --disk-copies 2 --wait";
    await node.json(["vm", "create", "db", ...settings.split(" "), "--ready-command", `(${WRITER}) >/dev/console &`]);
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
  const { vm, own, keeper } = guest;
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
  const confirmed = await readLastWrite(guest);
  const { stdout } = await keeper.node.cli(["vm", "logs", vm.name]);
  const found = Number([...stdout.matchAll(/found=(\d+)\./g)].at(-1)?.[1]);
  assert.ok(found >= confirmed, `write ${confirmed} was confirmed, and the new guest has found ${found}`);

  const logLength = own.node.output.length;
  await cluster.network.plug(own.number);
  await waitFor("the end of the old guest", () => readProcessStat(guest.pid) === undefined);
  assert.doesNotMatch(own.node.output.slice(logLength), /blixard\.vm\.thawed/);
  assert.ok(cluster.machines.some(({ node }) => node.output.includes("blixard.vm.takeover")));
}

async function findGuest(cluster: TestCluster): Promise<Guest> {
  const isCopied = ({ status, diskCopy }: Vm): boolean =>
    status?.state === VmState.RUNNING && diskCopy?.state === "complete";
  const vm = await cluster.machine(1).waitForVm("db to run with a copy", isCopied);
  const [own, keeper] = [cluster.machineOf(vm.status?.nodeId ?? ""), cluster.machineOf(vm.diskCopy?.nodeId ?? "")];
  const third = cluster.others(own).find((machine) => machine !== keeper) ?? assert.fail("there are three nodes");
  const [pid = assert.fail("the guest has no hypervisor")] = await own.hypervisorPids();
  return { vm, own, keeper, third, pid };
}

async function expectSameCopy(cluster: TestCluster, before: Guest): Promise<void> {
  await cluster.waitForVoters();
  await awaitWrites(before, 5);
  const { vm, pid } = await findGuest(cluster);
  assert.deepEqual([pid, vm.diskCopy], [before.pid, before.vm.diskCopy]);
}

const isFrozen = ({ pid }: Guest): boolean => readProcessStat(pid)?.state === "T";

/** It reads the serial log itself, because no daemon may be running. */
async function readLastWrite({ vm, own }: Guest): Promise<number> {
  const tail = await readSerialTail(join(own.node.dataDirectory, "vms", vm.id));
  return Number([...tail.matchAll(/at=(\d+)\./g)].at(-1)?.[1] ?? 0);
}

async function awaitWrites(guest: Guest, count: number, check = (): void => {}): Promise<void> {
  const wanted = (await readLastWrite(guest)) + count;
  await waitFor(`write ${wanted}`, async () => (check(), (await readLastWrite(guest)) >= wanted));
}

async function awaitCarrier({ node }: ClusterMachine): Promise<void> {
  const read = ["vm", "exec", "db", "--", "cat", "/sys/class/net/eth0/carrier"];
  await waitFor("the guest's network", async () => (await node.cli(read)).stdout === "1\n");
}
