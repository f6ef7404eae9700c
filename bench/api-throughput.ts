/**
 * Measures how much telemetry costs: unary calls to two nodes that differ in nothing else. One records nothing, and one
 * exports every span to a collector. A node serves as many calls as its CPU time allows, so the throughput is compared
 * by CPU time. The nodes take turns, because the speed of a shared machine changes within seconds.
 */
import { type ApiNode, startAnsweringCollector, startApiNode, tracingTo } from "./api-node.ts";
import { speedBudget } from "./budget.ts";
import { readCpuSeconds } from "./process-usage.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

/** Afterwards, V8 has compiled what calls need. */
const WARM_UP_CALLS = 20_000;
const TURNS = 20;
/** Enough for several exports and garbage collections. */
const CALLS_A_TURN = 2000;

export async function benchApiThroughput(): Promise<BenchmarkRow[]> {
  await using collector = await startAnsweringCollector();
  await using on = await startApiNode(tracingTo(collector.url));
  await using off = await startApiNode("[observability]\nenabled = false\n");
  await Promise.all([on.call(WARM_UP_CALLS), off.call(WARM_UP_CALLS)]);
  const ratios: number[] = [];
  while (ratios.length < TURNS) ratios.push((await takeTurn(off)) / (await takeTurn(on)));
  return [
    {
      what: "unary API throughput, telemetry on / off, median",
      unit: "×",
      interval: bootstrap(ratios, median),
      budget: speedBudget({ atLeast: 0.85 }),
      observations: TURNS,
    },
  ];
}

/** Returns the CPU time that the node used, in seconds. */
async function takeTurn(node: ApiNode): Promise<number> {
  const before = await readCpuSeconds(node.pid);
  await node.call(CALLS_A_TURN);
  return (await readCpuSeconds(node.pid)) - before;
}
