/** How fast VMs can be created one by one in a cluster of ordinary size. */
import { speedBudget } from "./budget.ts";
import { compareCreates } from "./compare-creates.ts";
import { startRemoteNodes } from "./remote-nodes.ts";
import type { BenchmarkRow } from "./report.ts";
import { connectToCluster, prepareCluster } from "./simulated-cluster.ts";

const SIZE = { nodes: 10, vms: 1000 };
const BLOCKS = { warmUp: 20, measured: 40 };

export async function benchCreateVms(): Promise<BenchmarkRow[]> {
  await using cluster = await prepareCluster(SIZE);
  await cluster.node.startDaemon();
  const { address, vms } = await connectToCluster(cluster.node);
  await using agents = await startRemoteNodes(cluster.unsealed, address, SIZE.nodes);
  const { acknowledged, running } = await compareCreates(cluster.store, vms, agents, BLOCKS);
  return [
    { ...acknowledged, budget: speedBudget({ atLeast: 0.2 }) },
    { ...running, budget: speedBudget({ atLeast: 0.08 }) },
  ];
}
