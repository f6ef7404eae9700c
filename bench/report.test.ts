import assert from "node:assert/strict";
import { test } from "node:test";
import { BENCHMARKS, COUNTING_BENCHMARKS } from "./benchmarks.ts";
import { countBudget, memoryBudget, speedBudget } from "./budget.ts";
import { type BenchmarkRow, once, report } from "./report.ts";

/** The lines have single spaces between their columns. */
async function run(results: Record<string, BenchmarkRow[] | Error>): Promise<{ hasPassed: boolean; lines: string[] }> {
  const lines: string[] = [];
  const measure = (name: string): Promise<BenchmarkRow[]> => {
    const result = results[name] ?? [];
    return result instanceof Error ? Promise.reject(result) : Promise.resolve(result);
  };
  const hasPassed = await report(Object.keys(results), measure, (line) =>
    lines.push(line.replaceAll(/ +/g, " ").trim()),
  );
  return { hasPassed, lines };
}

test("the estimate decides the verdict, also if the interval includes the budget", async () => {
  const row = { unit: "ms", budget: speedBudget({ atMost: 130 }), observations: 30 };
  const { hasPassed, lines } = await run({
    start: [
      { ...row, what: "slow", interval: { estimate: 131, low: 100, high: 160 } },
      { ...row, what: "fast", interval: { estimate: 129, low: 100, high: 160 } },
    ],
  });
  assert.match(lines[0] ?? "", /^start, on .* load \d/);
  assert.deepEqual(lines.slice(1, -1), [
    "missed slow 131 [100, 160] ms budget ≤ 130 (n=30)",
    "met fast 129 [100, 160] ms budget ≤ 130 (n=30)",
  ]);
  assert.equal(hasPassed, true);
});

test("a benchmark that breaks fails the run, which still ends with the budgets of all others", async () => {
  const { hasPassed, lines } = await run({
    first: [once("without a budget", "s", 100), once("node", "MiB", 220, memoryBudget(200))],
    second: new Error("the guest did not start"),
    third: [once("sent", "MiB", 100, countBudget(128))],
  });
  assert.deepEqual(lines.slice(lines.indexOf("all budgets") + 1), [
    "first missed node 220 [220, 220] MiB budget ≤ 200, ceiling 240 (n=1)",
    "third met sent 100 [100, 100] MiB budget ≤ 128 (n=1)",
    "FAILED second: the guest did not start",
  ]);
  assert.equal(hasPassed, false);
});

test("a budget that fails the run is named at the end", async () => {
  const { hasPassed, lines } = await run({ memory: [once("node", "MiB", 250, memoryBudget(200))] });
  assert.equal(lines.at(-1), "FAILED memory: node: 250 MiB, budget ≤ 200, ceiling 240");
  assert.equal(hasPassed, false);
});

test("every counting benchmark exists", () => {
  assert.deepEqual(
    COUNTING_BENCHMARKS.filter((name) => !(name in BENCHMARKS)),
    [],
  );
});
