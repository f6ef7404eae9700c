/** Proves that the simulator can fail: it finds each bug that is put back into the code. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeFailure, explore } from "./explore.ts";
import { plantedBugs } from "./planted-bugs.ts";
import type { RunResult } from "./simulate.ts";

/** Two cores try so many seeds in about seven minutes. */
const LAST_SEED = 400;

/** The seeds begin with 1, so that the result depends only on the code. */
async function findFailure(bug: string): Promise<RunResult | undefined> {
  let found: RunResult | undefined;
  function* seeds(): Generator<number> {
    for (let seed = 1; seed <= LAST_SEED; seed++) if (found === undefined) yield seed;
  }
  await explore({ seeds: seeds(), bug, onResult: (result) => void (found ??= result.failure && result) });
  return found;
}

for (const bug of Object.keys(plantedBugs)) {
  test(`a seed finds the bug ${bug}, and passes without it`, async (t) => {
    const { seed, failure } = (await findFailure(bug)) ?? assert.fail(`${LAST_SEED} seeds have passed with the bug`);
    t.diagnostic(`Seed ${seed} has found it: ${failure?.message}`);
    await explore({
      seeds: [seed].values(),
      threads: 1,
      onResult: (result) => assert.ok(result.failure === undefined, `Without the bug: ${describeFailure(result)}`),
    });
  });
}
