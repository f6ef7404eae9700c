import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { outlastStoreTrouble } from "./store-trouble.ts";

/** The work fails with this code for `forMs`. */
async function outcomeOf(code: ErrorCode, forMs: number): Promise<string> {
  const clock = createManualClock();
  const untilMs = clock.monotonicMs() + forMs;
  const outcome = outlastStoreTrouble({ clock, limitMs: 30_000 }, async () => {
    if (clock.monotonicMs() < untilMs) throw new BlixardError(code, "not now");
    return "done";
  }).catch((error: unknown) => (error as BlixardError).code);
  await clock.advance(60_000);
  return outcome;
}

test("an import or a join outlasts an election, but neither a lasting outage nor a refusal", async () => {
  assert.equal(await outcomeOf("QUORUM_LOST", 12_000), "done");
  assert.equal(await outcomeOf("QUORUM_LOST", 40_000), "QUORUM_LOST");
  assert.equal(await outcomeOf("STORE_FULL", 1), "STORE_FULL");
});
