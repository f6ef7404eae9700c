/** A few seeds of the simulator for each commit. `npm run simulate` runs more, and `planted-bugs.test.ts` proves that it can fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { testSeed } from "#test/support/seeded-random.ts";
import { describeFailure, explore } from "./explore.ts";
import { codeWith, plantedBugs } from "./planted-bugs.ts";
import type { RunResult } from "./simulate.ts";
import { operationGroups, publicMethods } from "./workload/all-operations.ts";

const RUNS = Number(process.env["BLIXARD_TEST_RUNS"] ?? 12);
const THREADS = Number(process.env["BLIXARD_TEST_THREADS"] ?? 1);

async function run(seeds: readonly number[]): Promise<readonly RunResult[]> {
  const results: RunResult[] = [];
  await explore({ seeds: seeds.values(), threads: THREADS, onResult: (result) => results.push(result) });
  return results;
}

test("the cluster keeps its promises through random requests and faults, and a seed repeats exactly", async () => {
  const first = testSeed();
  const results = await run([...Array.from({ length: RUNS }, (_, index) => first + index), first]);
  const failed = results.filter(({ failure }) => failure !== undefined);
  assert.ok(failed.length === 0, failed.map(describeFailure).join("\n\n"));
  const [once, again] = results.filter(({ seed }) => seed === first);
  assert.equal(again?.digest, once?.digest);
  assert.equal(new Set(results.map(({ digest }) => digest)).size, RUNS);
});

test("the workload has every method of the public API", () => {
  const used = new Set(Object.values(operationGroups).flatMap((group) => group.map(({ method }) => method)));
  assert.deepEqual(publicMethods.filter((method) => !used.has(method)).map(String), []);
});

test("each planted bug still fits the code", () => {
  for (const bug of Object.values(plantedBugs)) assert.ok(codeWith(bug).includes(bug.wrong));
});
