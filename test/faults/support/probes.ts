/** Two small guests that go to a node before it fails: one that must wait for its node, and one that may leave it. */
import assert from "node:assert/strict";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { hypervisorsOf } from "#test/cluster/support/hypervisors.ts";
import type { ClusterMachine, TestCluster } from "#test/cluster/support/test-cluster.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";

const ON_NODE_LOSS = { held: "hold", roamer: "restart" } as const;
type Probe = keyof typeof ON_NODE_LOSS;
const PROBES = ["held", "roamer"] as const;

const BOOT_ID = "/proc/sys/kernel/random/boot_id";

const PROGRAMS: Readonly<Record<Probe, readonly string[]>> = {
  held: ["nc -ll -p 7000 -e cat"],
  roamer: [
    `nc -ll -p 7001 -e cat ${BOOT_ID}`,
    // It has one connection while the file exists, and logs what comes back.
    "while sleep 1; do [ -e /talk ] && { while [ -e /talk ] && echo ping; do sleep 0.5; done | nc held 7000; echo ENDED; }; done",
  ],
};

export type Probes = Awaited<ReturnType<typeof startProbes>>;

export async function startProbes(cluster: TestCluster) {
  const first = cluster.machine(1);
  await importDemoImage(first.node);
  await first.node.json(["network", "create", "probes"]);
  for (const name of PROBES) {
    const options = `--image demo --memory 96MiB --network probes --on-node-loss ${ON_NODE_LOSS[name]} --wait`;
    const program = PROGRAMS[name].map((one) => `(${one}) >/dev/console 2>&1 &`).join(" ");
    await first.node.json(["vm", "create", name, ...options.split(" "), "--ready-command", program]);
  }

  /** Waits until the probe runs, and fulfils the condition. */
  const running = (name: Probe, witness = first, condition = (_nodeId: string): boolean => true): Promise<Vm> =>
    waitFor(`${name} to run`, async () => {
      const vm = (await witness.vms().catch(() => [])).find((one) => one.name === name);
      return vm?.status?.state === VmState.RUNNING && condition(vm.status.nodeId) && vm;
    });

  const hostOf = async (name: Probe): Promise<ClusterMachine> =>
    cluster.machineOf((await running(name)).status?.nodeId ?? "");

  async function move(name: Probe, to: ClusterMachine): Promise<void> {
    if ((await hostOf(name)) !== to) await first.node.json(["vm", "migrate", name, "--to", to.id, "--wait"]);
  }

  async function blixard(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await first.node.cli(line.split(" "));
    assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
    return stdout;
  }

  return {
    running,
    hostOf,
    move,

    async gatherOn(machine: ClusterMachine): Promise<void> {
      await Promise.all(PROBES.map((name) => move(name, machine)));
    },

    /** The hypervisor that a migration has left behind ends a moment later. */
    async hypervisorOf(name: Probe): Promise<number> {
      const { id } = await running(name);
      return waitFor(`${name} to have one hypervisor`, async () => {
        const pids = await hypervisorsOf(id);
        return pids.length === 1 && pids[0];
      });
    },

    /** Checks that one TCP connection between the probes carries data after each of the steps. */
    async keepConnection(steps: readonly (() => Promise<void>)[]): Promise<void> {
      const readLog = (): Promise<string> => blixard("vm logs roamer");
      const count = (log: string, word: string): number => log.split(word).length;
      const before = await readLog();
      for (const step of [() => blixard("vm exec roamer -- touch /talk"), ...steps]) {
        await step();
        const pings = count(await readLog(), "ping");
        await waitFor("the connection to carry data", async () => {
          const log = await readLog();
          assert.equal(count(log, "ENDED"), count(before, "ENDED"), "the connection has ended");
          return count(log, "ping") > pings;
        });
      }
      await blixard("vm exec roamer -- rm /talk");
    },

    /** `held` is on the node that had the old guest of `roamer`, and with it an old route to its address. */
    async reachNewestGuest(): Promise<void> {
      const bootId = await blixard(`vm exec roamer -- cat ${BOOT_ID}`);
      await waitFor("held to reach the newest guest of roamer", async () => {
        const { stdout } = await first.node.cli("vm exec held -- nc -w 2 roamer 7001".split(" "));
        if (stdout !== "") assert.equal(stdout, bootId, "an old guest has answered");
        return stdout !== "";
      });
    },

    async settle(): Promise<void> {
      for (const name of PROBES) await running(name);
    },
  };
}
