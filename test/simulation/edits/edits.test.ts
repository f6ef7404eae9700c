/** Random edits of a Compose file, with undos and rollbacks. `npm run simulate -- --mix edits` tries more seeds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { testSeed } from "#test/support/seeded-random.ts";
import { describeFailure } from "../explore.ts";
import { runEdits } from "./run-edits.ts";

const SEEDS = 3;

test("the result depends only on the file, and no program finds other data than it had, unless the user said so", async () => {
  for (let seed = testSeed(), last = seed + SEEDS; seed < last; seed++) {
    const result = await runEdits(seed);
    assert.ok(result.failure === undefined, describeFailure(result));
  }
});
