/**
 * Measures the memory of a node at rest, as the proportional set size (PSS) of all its processes that are no guests.
 * Each of its networks has egress, one VM and a published service. Needs root.
 *
 * The PSS divides a shared page among its users. So it needs a machine on which no other node starts or ends. The
 * benchmark itself would take a share of Node.js's program, so those pages count whole, for the daemon.
 */
import { readdir, readlink } from "node:fs/promises";
import { setTimeout as pause } from "node:timers/promises";
import { readOrEmpty } from "#process/read-file.ts";
import { type ClusterMachine, TestCluster } from "#test/cluster/support/test-cluster.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { memoryBudget } from "./budget.ts";
import { DAEMON_BUDGET } from "./daemon-memory.ts";
import { measureIdleNodeMib } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";

/** A node with two cores takes eight VMs. */
const FURTHER_NETWORKS = 7;
/** V8 returns garbage to the system when the process has been quiet for a while. */
const REST_MS = 90_000;
/** A network took 41 MiB when it had Node.js processes and a QEMU of its own. */
const NETWORK_BUDGET_MIB = 41 / 8;

export async function benchNodeMemory(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 1, driver: "qemu" });
  const machine = cluster.machine(1);
  await importDemoImage(machine.node);
  await addNetwork(machine, 0);
  const first = await measureAtRest(machine);
  for (let number = 1; number <= FURTHER_NETWORKS; number++) await addNetwork(machine, number);
  const last = await measureAtRest(machine);
  const idleMib = await measureIdleNodeMib();
  const eachMib = (sumMib(last) - sumMib(first)) / FURTHER_NETWORKS;
  return [
    ...byProgram("one network", first),
    ...byProgram(`${FURTHER_NETWORKS + 1} networks`, last),
    once("a node with one network", "MiB", sumMib(first)),
    once("a node with one network, over idle Node.js", "×", sumMib(first) / idleMib, memoryBudget(4)),
    once(
      "its daemon, over idle Node.js",
      "×",
      sumMib(first.filter(({ isDaemon }) => isDaemon)) / idleMib,
      DAEMON_BUDGET,
    ),
    once("each further network", "MiB", eachMib, memoryBudget(NETWORK_BUDGET_MIB)),
  ];
}

async function addNetwork(machine: ClusterMachine, number: number): Promise<void> {
  const name = `shop-${number}`;
  const port = 8000 + number;
  for (const command of [
    `network create ${name} --egress`,
    `vm create ${name} --image demo --network ${name} --label app=web --wait`,
    `service create ${name} --network ${name} --select app=web --port 80 --publish ${port} --check http:/`,
  ]) {
    await machine.node.json(command.split(" "));
  }
  await waitFor("the service", () => machine.fetch(`http://127.0.0.1:${port}/`).catch(() => false));
}

interface Usage {
  readonly name: string;
  readonly isDaemon: boolean;
  readonly pssMib: number;
}

const sumMib = (usages: readonly Usage[]): number => usages.reduce((sum, { pssMib }) => sum + pssMib, 0);

function byProgram(when: string, usages: readonly Usage[]): BenchmarkRow[] {
  return Array.from(
    Map.groupBy(usages, ({ name }) => name),
    ([name, same]) => once(`${when}: ${same.length} × ${name}`, "MiB", sumMib(same)),
  );
}

async function measureAtRest(machine: ClusterMachine): Promise<Usage[]> {
  await pause(REST_MS);
  const guests = await machine.hypervisorPids();
  const pids = (await listWithDescendants(machine.node.daemonPid)).filter((pid) => !guests.includes(pid));
  return Promise.all(
    pids.map(async (pid) => {
      const name = (await readlink(`/proc/${pid}/exe`).catch(() => "ended")).replace(/.*\//, "");
      const isDaemon = pid === machine.node.daemonPid;
      const field = isDaemon ? "Rss" : name === "node" ? "Anonymous" : "Pss";
      const sizeKib = new RegExp(`^${field}: *(\\d+)`, "m").exec(await readOrEmpty(`/proc/${pid}/smaps_rollup`))?.[1];
      return { name, isDaemon, pssMib: Number(sizeKib ?? 0) / 1024 };
    }),
  );
}

/** The daemon has never restarted, so the guardian and all kept programs are still its children. */
async function listWithDescendants(pid: number): Promise<number[]> {
  const threads = await readdir(`/proc/${pid}/task`).catch(() => []);
  const lists = await Promise.all(threads.map((thread) => readOrEmpty(`/proc/${pid}/task/${thread}/children`)));
  const children = lists.flatMap((list) => list.match(/\d+/g) ?? []).map(Number);
  return [pid, ...(await Promise.all(children.map(listWithDescendants))).flat()];
}
