/** Proves that the simulator can fail: it finds each bug that is put back into the code. */
import assert from "node:assert/strict";
import { availableParallelism } from "node:os";
import { describe, test } from "node:test";
import { describeFailure, explore } from "./explore.ts";
import { type PlantedBug, plantedBugs } from "./planted-bugs.ts";
import type { RunResult } from "./simulate.ts";

const LAST_SEED = 400;

/** After the stored seed, it counts from 1 on one thread, so that the result depends only on the code. */
async function findFailure(bug: string, { mix, seed: stored }: PlantedBug): Promise<RunResult | undefined> {
  let found: RunResult | undefined;
  function* seeds(): Generator<number> {
    yield stored;
    for (let seed = 1; seed <= LAST_SEED; seed++) if (found === undefined && seed !== stored) yield seed;
  }
  const onResult = (result: RunResult): void => void (found ??= result.failure && result);
  await explore({ seeds: seeds(), mix, threads: 1, bug, onResult });
  return found;
}

describe("the simulator", { concurrency: availableParallelism() }, () => {
  for (const [name, bug] of Object.entries(plantedBugs)) {
    test(`finds the bug ${name} with a seed that passes without it`, async (context) => {
      const { seed, mix, failure } =
        (await findFailure(name, bug)) ?? assert.fail(`${LAST_SEED} seeds of the mix ${bug.mix} have passed with it`);
      context.diagnostic(`Seed ${seed} has found it: ${failure?.message}`);
      await explore({
        seeds: [seed].values(),
        mix,
        threads: 1,
        onResult: (result) => assert.ok(result.failure === undefined, `Without the bug: ${describeFailure(result)}`),
      });
      if (seed !== bug.seed) console.log(`To skip the search, store the seed ${seed} for ${name} in planted-bugs.ts.`);
    });
  }
});
