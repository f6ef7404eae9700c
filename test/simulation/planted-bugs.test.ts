/** Proves that the simulator can fail: it finds each bug that is put back into the code. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { describeFailure, explore } from "./explore.ts";
import { plantedBugs, type ScenarioBug, type SeededBug } from "./planted-bugs.ts";
import type { RunResult } from "./simulate.ts";

const LAST_SEED = 400;

/** After the stored seed, it counts from 1 on one thread, so that the result depends only on the code. */
async function findFailure(bug: string, { mix, seed: stored }: SeededBug): Promise<RunResult | undefined> {
  let found: RunResult | undefined;
  function* seeds(): Generator<number> {
    yield stored;
    for (let seed = 1; seed <= LAST_SEED; seed++) if (found === undefined && seed !== stored) yield seed;
  }
  const onResult = (result: RunResult): void => void (found ??= result.failure && result);
  await explore({ seeds: seeds(), mix, threads: 1, bug, onResult });
  return found;
}

/** The bug must be planted before the product's code is loaded, so the scenario gets a process of its own. */
function playWith(bug: string, { scenario }: ScenarioBug): Promise<string> {
  const flags = [`--import=${import.meta.resolve("./plant-bug.ts")}`, `--test-name-pattern=${scenario.source}`];
  const file = join(import.meta.dirname, "scenarios", "planted-bugs.test.ts");
  // With the variable of the test runner, the child would report in the runner's binary format.
  const env = { ...process.env, BLIXARD_TEST_BUG: bug, NODE_TEST_CONTEXT: undefined };
  return new Promise((resolve) =>
    execFile(process.execPath, [...flags, file], { env }, (_error, stdout) => resolve(stdout)),
  );
}

describe("the simulator", { concurrency: availableParallelism() }, () => {
  for (const [name, bug] of Object.entries(plantedBugs)) {
    if ("scenario" in bug) {
      test(`finds the bug ${name} in a scenario`, async () => assert.match(await playWith(name, bug), bug.violation));
      continue;
    }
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
