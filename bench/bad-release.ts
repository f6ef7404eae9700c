/**
 * Measures how long customers meet a version that fails a fifth of its requests: from the canary's first answer until
 * `apply --wait` has failed and the canary is gone. Three nodes get ten requests a second in all. Needs root.
 */
import assert from "node:assert/strict";
import { isFailure, startShop } from "#test/cluster/support/shop.ts";
import { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap } from "./statistics.ts";

const ROUNDS = 5;

export async function benchBadRelease(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 3, driver: "qemu" });
  await using shop = await startShop(cluster);
  const { answers } = shop.client;
  const durationsMs: number[] = [];
  for (let version = 2; durationsMs.length < ROUNDS; version++) {
    answers.length = 0;
    const applied = shop.apply("errors");
    await waitFor("the canary", () => answers.some((line) => isFailure(line) || line.includes(`-v${version}-`)));
    const startMs = performance.now();
    const { exitCode, output } = await applied;
    assert.notEqual(exitCode, 0, output);
    await shop.settle(1);
    durationsMs.push(performance.now() - startMs);
  }
  return [
    {
      what: "from the first request of a version with 20 % errors until it is gone, the longest",
      unit: "ms",
      interval: bootstrap(durationsMs, (sample) => Math.max(...sample)),
      budget: speedBudget({ atMost: 60_000 }),
      observations: ROUNDS,
    },
  ];
}
