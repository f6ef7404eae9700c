/**
 * Measures whether a collector that accepts connections but never responds delays unary calls. Two nodes differ in
 * nothing else. They take turns, because a node still becomes faster after thousands of calls.
 */
import { startAnsweringCollector, startApiNode, startBlackHole, tracingTo } from "./api-node.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median, quantile } from "./statistics.ts";

const ROUNDS = 30;
/** Afterwards, V8 has compiled what calls need. */
const WARM_UP_ROUNDS = 10;
const CALLS_A_ROUND = 2_000;

export async function benchCollectorOutage(): Promise<BenchmarkRow[]> {
  await using collector = await startAnsweringCollector();
  await using hole = await startBlackHole();
  await using answered = await startApiNode(tracingTo(collector.url));
  await using blackHoled = await startApiNode(tracingTo(hole.url));
  const rounds: { readonly normalMs: number[]; readonly outageMs: number[] }[] = [];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
    const latencies = { normalMs: await answered.call(CALLS_A_ROUND), outageMs: await blackHoled.call(CALLS_A_ROUND) };
    if (round >= WARM_UP_ROUNDS) rounds.push(latencies);
  }
  const row = (percentile: number, atMost: number): BenchmarkRow => {
    const of = (latenciesMs: number[]): number => quantile(latenciesMs, percentile / 100);
    const ratios = rounds.map(({ normalMs, outageMs }) => of(outageMs) / of(normalMs));
    const what = `call latency with a black-holed collector, p${percentile}`;
    return {
      what,
      unit: "×",
      interval: bootstrap(ratios, median),
      budget: speedBudget({ atMost }),
      observations: ROUNDS,
    };
  };
  return [row(50, 1.05), row(99, 1.25)];
}
