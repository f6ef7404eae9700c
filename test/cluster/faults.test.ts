/**
 * Users constantly change VMs on several nodes, while machines are killed, disconnected and suspended. Afterwards, all
 * acknowledged changes exist, no VM ran twice, and VMs that must wait for their node have not moved.
 * `BLIXARD_TEST_FAULTS` sets the number of faults (the gate causes every kind twice),
 * `BLIXARD_TEST_NODES` that of nodes,
 * `BLIXARD_TEST_FIRST_FAULT` sets the first one, and `BLIXARD_TEST_SEED` repeats a run.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DesiredVmState, NodeLossPolicy, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { createSeededRandom, type SeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { findDoubles, readGuestRuns } from "./support/guest-history.ts";
import { type ClusterMachine, NODES, type TestCluster, withCluster } from "./support/test-cluster.ts";
import { usesMember } from "./support/uses-member.ts";
import { showsWholeTrace } from "./support/whole-trace.ts";
import { createWorkload, type Workload } from "./support/workload.ts";

const FAULTS = Number(process.env["BLIXARD_TEST_FAULTS"] ?? 3);
const FIRST = Number(process.env["BLIXARD_TEST_FIRST_FAULT"] ?? 1);
const SEED = testSeed();
const OPERATIONS = 20;

interface Fault {
  readonly name: string;
  /** Causes the fault and ends it. */
  run(cluster: TestCluster, random: SeededRandom, workload: Workload): Promise<string | undefined>;
}

/** Every run begins with the first ones. */
const faults: readonly Fault[] = [
  {
    name: "a machine loses its power",
    async run(cluster, random) {
      const lost = random.pick(cluster.machines);
      const startMs = performance.now();
      await lost.crash();
      const moved = await isEmptied(cluster, lost);
      const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
      const returnTimeMs = Date.now();
      await lost.start();
      await cluster.waitForReturn(lost);
      const taken = readGuestRuns(lost.history).filter(
        ({ vm, startTimeMs }) => moved.includes(vm) && startTimeMs > returnTimeMs,
      );
      assert.deepEqual(taken, [], "a node that returns takes nothing back");
      return `its ${moved.length} VMs ran elsewhere after ${seconds} s`;
    },
  },
  {
    name: "the leader is cut off",
    async run(cluster) {
      const leader = await cluster.leader();
      await cluster.isolate(leader);
      await isEmptied(cluster, leader);
      await cluster.network.heal();
      await cluster.waitForReturn(leader);
      return undefined;
    },
  },
  {
    name: "the leading member of the consensus is killed, and a daemon",
    async run(cluster, random) {
      const leader = await cluster.consensusLeader();
      await leader.signalMember("SIGKILL");
      const killed = random.pick(cluster.others(leader));
      await killed.killDaemon();
      await killed.start();
      await cluster.waitForReturn(killed);
      return undefined;
    },
  },
  {
    name: "a machine is suspended",
    async run(cluster, random) {
      const machine = random.pick(cluster.machines);
      await machine.suspend(() => isEmptied(cluster, machine));
      await cluster.waitForReturn(machine);
      return undefined;
    },
  },
  {
    name: "what a machine sends gets lost, but it hears the others",
    async run(cluster, random) {
      const mute = random.pick(cluster.machines);
      for (const { number } of cluster.others(mute)) await cluster.network.lose(mute.number, number);
      await isEmptied(cluster, mute);
      await cluster.network.heal();
      await cluster.waitForReturn(mute);
      return undefined;
    },
  },
  {
    name: "the disk of a consensus member is full",
    async run(cluster, random) {
      const machine = random.pick(await cluster.servers());
      await machine.withFullMemberDisk(() => usesMember(machine, "another"));
      await usesMember(machine, "its own");
      return undefined;
    },
  },
  {
    name: "every machine loses one packet of twenty",
    async run(cluster, _random, workload) {
      for (const { number } of cluster.machines) await cluster.network.loseSome(number);
      await usersGoOn(workload);
      await cluster.network.heal();
      return undefined;
    },
  },
  {
    name: "the line of the leader is slow",
    async run(cluster, _random, workload) {
      const leader = await cluster.leader();
      await cluster.network.slowDown(leader.number);
      await usersGoOn(workload);
      await cluster.network.heal();
      await cluster.waitForReturn(leader);
      return undefined;
    },
  },
  {
    name: "a machine that does not lead is cut off",
    async run(cluster) {
      const leader = await cluster.leader();
      const [machine = leader] = cluster.others(leader);
      await cluster.isolate(machine);
      await isEmptied(cluster, machine);
      await cluster.network.heal();
      await cluster.waitForReturn(machine);
      return undefined;
    },
  },
];

test(`${FAULTS} faults on ${NODES} nodes lose no change, start no VM twice, and move no VM that must wait`, (context) =>
  withCluster(context, { nodes: NODES, driver: "simulated" }, async (cluster) => {
    context.diagnostic(`seed ${SEED}`);
    const random = createSeededRandom(SEED);
    await cluster.machine(1).node.importDisk("demo");
    const workload = createWorkload(cluster, random);
    for (let number = 1; number <= NODES; number++) {
      await workload.create(`held-${number}`, NodeLossPolicy.HOLD);
      await workload.create(`vm-first-${number}`);
    }
    await workload.settle();
    for (let round = 0; round < FAULTS; round++) {
      const { name, run } = faults[(FIRST - 1 + round) % faults.length] ?? assert.fail("there are faults");
      const what = `round ${round + 1}: ${name}`;
      const startMs = performance.now();
      const news = await workload.during(() => run(cluster, random, workload));
      await cluster.waitForVoters();
      await workload.create(`traced-${round}`);
      const vms = await workload.settle();
      for (const machine of cluster.machines) await showsWholeTrace(machine, `traced-${round}`);
      // Each machine has vCPUs for 8 VMs.
      await workload.delete(`traced-${round}`);
      const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
      context.diagnostic(`${what} (${seconds} s, ${vms.length} VMs)${news === undefined ? "" : `: ${news}`}`);
      check(cluster, what);
    }
    for (const machine of cluster.machines) {
      const { stdout } = await machine.node.cli(["trash", "list"]);
      assert.doesNotMatch(stdout, /orphaned|found/, "nothing is left without an owner");
    }
  }));

function check(cluster: TestCluster, what: string): void {
  const histories = cluster.machines.map(({ history }) => history);
  const runs = histories.flatMap(readGuestRuns);
  assert.deepEqual(findDoubles(runs), [], what);
  for (const { nodeId, log } of histories) {
    const fenced = log.split("\n").filter((line) => line.includes('"fenced"') && line.includes('"held-'));
    assert.deepEqual(fenced, [], `${what}: ${nodeId} lets VMs run that wait for it`);
  }
}

/** Waits until the other nodes run every VM that may leave the machine. Returns the VMs that were on it. */
async function isEmptied(cluster: TestCluster, machine: ClusterMachine): Promise<readonly string[]> {
  const [witness = machine] = cluster.others(machine);
  let before: readonly string[] | undefined;
  return waitFor(`the VMs of ${machine.id} to run elsewhere`, async () => {
    // A deletion waits for the machine, because only it can remove its files of the VM.
    const vms = (await witness.vms().catch(() => [])).filter(
      ({ name, desiredState }) => name.startsWith("vm-") && desiredState !== DesiredVmState.DELETED,
    );
    const there = vms.filter(({ status }) => status?.nodeId === machine.id);
    before ??= vms.length === 0 ? undefined : there.map(({ name }) => name);
    if (before === undefined || there.length > 0) return false;
    const names = before;
    const isBack = (name: string): boolean => {
      const status = vms.find((vm) => vm.name === name)?.status;
      return status === undefined || status.state === VmState.RUNNING || status.state === VmState.STOPPED;
    };
    return names.every(isBack) && names;
  });
}

/** Works in spite of the fault. */
async function usersGoOn(workload: Workload): Promise<void> {
  const before = workload.acknowledged;
  await waitFor(`${OPERATIONS} operations to be acknowledged`, () => workload.acknowledged >= before + OPERATIONS);
}
