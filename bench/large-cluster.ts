/**
 * One server of a large cluster: the shipped node on a real etcd, 1,000 agents that connect to it as nodes do, and
 * 100,000 VMs. The agents' guests are simulated. The machine may be shared, so the figures are CPU time and ratios.
 */
import { setTimeout as pause } from "node:timers/promises";
import { kindPrefix } from "#store/kv/keys.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { countBudget, memoryBudget, speedBudget } from "./budget.ts";
import { compareCreates } from "./compare-creates.ts";
import { createLoopWatch } from "./loop-watch.ts";
import { readCpuSeconds, readRssBytes } from "./process-usage.ts";
import { startRemoteNodes } from "./remote-nodes.ts";
import { type BenchmarkRow, describeMachine, once } from "./report.ts";
import { type ClusterClient, connectToCluster, prepareCluster } from "./simulated-cluster.ts";
import { bootstrap, median } from "./statistics.ts";
import { type ClusterSize, inParallel, storeVms } from "./stored-cluster.ts";

const fullSize: ClusterSize = { nodes: 1000, vms: 100_000 };
/** docs/how-to/install.md advises this for servers of such a cluster. */
const LARGE_HEAP = "--max-semi-space-size=32";
const PLACEMENT_ROUNDS = 7;
const CREATE_BLOCKS = { warmUp: 1, measured: 7 };
const STEADY_MS = 30_000;
/** Longer than nodes wait for the answer to a heartbeat. */
const HALT_MS = 5000;
const LIMIT_MS = 1_800_000;

export async function benchLargeCluster(size: ClusterSize = fullSize): Promise<BenchmarkRow[]> {
  const pending = Math.ceil(size.vms / 100);
  using loop = createLoopWatch();
  const NODE_OPTIONS = `${LARGE_HEAP} ${loop.environment["NODE_OPTIONS"]}`;
  await using cluster = await prepareCluster(size, { ...loop.environment, NODE_OPTIONS });
  const { store, unsealed, node } = cluster;
  const rows: BenchmarkRow[] = [];

  /** Measures a phase. The longest block of the event loop is a separate row. */
  async function phase<T>(what: string, work: () => Promise<T>): Promise<T> {
    const startMs = Date.now();
    const { result, row } = await loop.measure(what, work);
    rows.push(row);
    process.stderr.write(`${what}: ${((Date.now() - startMs) / 1000).toFixed(0)} s, ${describeMachine()}\n`);
    return result;
  }

  await phase("start", () => node.startDaemon());
  const pid = node.daemonPid;
  const cpu = (): Promise<number> => readCpuSeconds(pid);
  rows.push(once(`start with ${size.vms} VMs in the store, CPU time`, "s", await cpu()));
  const { address, vms, nodes } = await connectToCluster(node);
  await using agents = await phase(`${size.nodes} nodes register`, () =>
    startRemoteNodes(unsealed, address, size.nodes),
  );

  await phase("steady state", async () => {
    const before = [await cpu(), await readCpuSeconds(cluster.etcdPid)] as const;
    const startMs = performance.now();
    await pause(STEADY_MS);
    const seconds = (performance.now() - startMs) / 1000;
    const used = [(await cpu()) - before[0], (await readCpuSeconds(cluster.etcdPid)) - before[1]] as const;
    rows.push(once("steady state, CPUs of the node", "CPUs", used[0] / seconds, speedBudget({ atMost: 1 })));
    rows.push(once("steady state, CPUs of etcd", "CPUs", used[1] / seconds));
    rows.push(
      once("steady state, resident memory of the node", "GB", (await readRssBytes(pid)) / 1e9, memoryBudget(1.5)),
    );
  });

  await phase("lists of all VMs and nodes", () => readLists({ vms, nodes }));

  const placements = await phase(`${pending} pending VMs at once`, async () => {
    const seconds: number[] = [];
    for (let round = 0; round < PLACEMENT_ROUNDS; round++) {
      const expected = agents.startedGuests + pending;
      const before = await cpu();
      await placeAtOnce(store, size.vms + round * pending, pending);
      seconds.push((await cpu()) - before);
      await waitFor("the guests to run", () => agents.startedGuests >= expected, LIMIT_MS);
    }
    return seconds;
  });
  rows.push({
    what: `${pending} pending VMs placed, CPU time of the node`,
    unit: "s",
    interval: bootstrap(placements, median),
    budget: speedBudget({ atMost: 2 }),
    observations: PLACEMENT_ROUNDS,
  });

  const creates = await phase("VMs are created one by one", () => compareCreates(store, vms, agents, CREATE_BLOCKS));
  rows.push(creates.acknowledged, creates.running);

  const lost = Math.ceil(size.nodes / 10);
  await phase(`${lost} nodes are lost`, async () => {
    const leases = await agents.lose(lost);
    const moved = (await nodes.listNodes({})).nodes
      .filter(({ id }) => leases.has(id))
      .reduce((sum, { vmCount }) => sum + vmCount, 0);
    const expected = agents.startedGuests + moved;
    const before = await cpu();
    const startMs = performance.now();
    await inParallel([...leases.values()], (leaseId) => store.revokeLease(leaseId));
    await waitFor("the lost VMs to run elsewhere", () => agents.startedGuests >= expected, LIMIT_MS);
    rows.push(
      once(
        `${lost} nodes lost: ${moved} VMs run elsewhere, CPU time`,
        "s",
        (await cpu()) - before,
        speedBudget({ atMost: 30 }),
      ),
    );
    rows.push(once("the same, time on this machine", "s", (performance.now() - startMs) / 1000));
  });

  const { snapshots } = agents;
  process.kill(pid, "SIGSTOP");
  await pause(HALT_MS);
  process.kill(pid, "SIGCONT");
  const continuedMs = performance.now();
  await waitFor("a heartbeat of every node", () => agents.areConfirmedSince(continuedMs), LIMIT_MS);
  const halted = `the server was halted for ${HALT_MS / 1000} s`;
  rows.push(once(`${halted}: all heartbeats confirmed after`, "s", (performance.now() - continuedMs) / 1000));
  rows.push(once(`${halted}: nodes that fetch their VMs again`, "nodes", agents.snapshots - snapshots, countBudget(0)));
  return rows;
}

/** Resolves when all have a node. */
async function placeAtOnce(store: KeyValueStore, first: number, count: number): Promise<void> {
  const stop = new AbortController();
  const { revision } = await store.range(kindPrefix("leadership"));
  const placed = new Set<string>();
  const watching = (async () => {
    for await (const { events } of store.watch(kindPrefix("placements"), revision + 1n, stop.signal)) {
      for (const event of events) if (event.kind === "put") placed.add(event.entry.key);
      if (placed.size >= count) return;
    }
  })();
  await storeVms(store, first, count, () => undefined);
  await watching;
  stop.abort();
}

async function readLists({ vms, nodes }: Pick<ClusterClient, "vms" | "nodes">): Promise<void> {
  for (let pageToken = "", pages = 0; pages === 0 || pageToken !== ""; pages++) {
    pageToken = (await vms.listVms({ pageToken })).nextPageToken;
  }
  await vms.listVms({ filter: { labels: { tier: "none" } } });
  for (let round = 0; round < 10; round++) await nodes.listNodes({});
}
