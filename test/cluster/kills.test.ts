/**
 * Several users create, stop, start, restart and delete VMs, while processes of the cluster are constantly killed:
 * daemons, guardians, consensus members and guests. Afterwards, all acknowledged changes exist.
 * `BLIXARD_TEST_OPERATIONS` sets the number of operations on simulated guests, of which a fifth is repeated on real
 * ones; without it, only a few operations on real guests run. `BLIXARD_TEST_SEED` repeats a run's choices.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { createSeededRandom, type SeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { findDoubles, readGuestRuns } from "./support/guest-history.ts";
import { watchHypervisors } from "./support/hypervisors.ts";
import {
  type ClusterMachine,
  NODES,
  type TestCluster,
  type TestClusterOptions,
  withCluster,
} from "./support/test-cluster.ts";
import { showsWholeTrace } from "./support/whole-trace.ts";
import { createWorkload, type Workload } from "./support/workload.ts";

type Driver = TestClusterOptions["driver"];
type Victim = "daemon" | "consensus member" | "guardian" | "guest";

const SEED = testSeed();
const OPERATIONS = Number(process.env["BLIXARD_TEST_OPERATIONS"] ?? 0);
const OPERATIONS_PER_KILL = 5;
const runs: readonly { readonly driver: Driver; readonly operations: number }[] =
  OPERATIONS === 0
    ? [{ driver: "qemu", operations: 4 * OPERATIONS_PER_KILL }]
    : [
        { driver: "simulated", operations: OPERATIONS },
        { driver: "qemu", operations: Math.ceil(OPERATIONS / 5) },
      ];
/** Simulated guests are part of the daemon. */
const victims: Readonly<Record<Driver, readonly Victim[]>> = {
  simulated: ["daemon", "consensus member"],
  qemu: ["guest", "guardian", "daemon", "consensus member"],
};

for (const { driver, operations } of runs) {
  test(`kills during ${operations} operations on ${driver} guests of ${NODES} nodes lose no change, start no VM twice, and leave nothing behind`, (context) =>
    withCluster(context, { nodes: NODES, driver }, async (cluster) => {
      context.diagnostic(`seed ${SEED}`);
      const random = createSeededRandom(SEED);
      const { node } = cluster.machine(1);
      await (driver === "qemu" ? importDemoImage(node) : node.importDisk("demo"));
      const limits = driver === "qemu" ? { callers: 2, maximumVms: 3 } : { callers: 4, maximumVms: 18 };
      const workload = createWorkload(cluster, random, { ...limits });
      await using watch = watchHypervisors(cluster.machines.map(({ node }) => node.dataDirectory));
      const servers = await cluster.servers();
      await workload.during(async () => {
        for (let kills = 0; kills < victims[driver].length || workload.acknowledged < operations; kills++) {
          const victim = victims[driver][kills % victims[driver].length] ?? "daemon";
          const machine = random.pick(victim === "consensus member" ? servers : cluster.machines);
          const before = workload.acknowledged;
          await kill(machine, victim, random);
          context.diagnostic(`after ${before} operations: killed a ${victim} of ${machine.id}`);
          await untilAcknowledged(workload, before + OPERATIONS_PER_KILL);
        }
      });
      await cluster.waitForVoters();
      await workload.create("traced");
      const vms = await workload.settle();
      const doubles = [...(await watch.end())].filter(([, most]) => most > 1);
      assert.deepEqual(doubles, [], "no VM ever had two hypervisors");
      assert.deepEqual(findDoubles(cluster.machines.flatMap(({ history }) => readGuestRuns(history))), []);
      await leavesNothing(cluster, vms);
      for (const machine of cluster.machines) await showsWholeTrace(machine, "traced");
    }));
}

async function kill(machine: ClusterMachine, victim: Victim, random: SeededRandom): Promise<void> {
  switch (victim) {
    case "daemon":
      await machine.killDaemon();
      await machine.start();
      return;
    case "consensus member":
      await machine.signalMember("SIGKILL");
      return;
    case "guardian":
      return machine.signalGuardian("SIGKILL");
    case "guest": {
      const guests = await machine.hypervisorPids();
      if (guests.length > 0) process.kill(random.pick(guests), "SIGKILL");
    }
  }
}

async function untilAcknowledged(workload: Workload, count: number): Promise<void> {
  await waitFor(`${count} operations to be acknowledged`, () => workload.acknowledged >= count);
}

async function leavesNothing(cluster: TestCluster, vms: readonly Vm[]): Promise<void> {
  const known = new Set(vms.map(({ id }) => id));
  for (const machine of cluster.machines) {
    const { stdout } = await machine.node.cli(["trash", "list"]);
    assert.doesNotMatch(stdout, /orphaned|found/, "nothing is left without an owner");
    await waitFor(`${machine.id} to have no files of deleted VMs`, async () =>
      (await machine.vmDirectories()).every((vmId) => known.has(vmId)),
    );
  }
}
