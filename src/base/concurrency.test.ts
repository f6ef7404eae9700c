import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createManualClock } from "../../test/support/manual-clock.ts";
import { forEachConcurrently } from "./concurrency.ts";

describe("concurrent work", () => {
  it("is done once for each item, and for as many at a time as allowed", async () => {
    const clock = createManualClock();
    const begun: number[] = [];
    const done = forEachConcurrently([10, 30, 10, 10], 2, async (delayMs) => {
      begun.push(delayMs);
      await clock.delay(delayMs);
    });
    assert.deepEqual(begun, [10, 30]);
    await clock.advance(10);
    assert.deepEqual(begun, [10, 30, 10]);
    await clock.advance(20);
    await done;
    assert.deepEqual(begun, [10, 30, 10, 10]);
  });

  it("ends after a failure, when nothing runs any more", async () => {
    const clock = createManualClock();
    const ended: string[] = [];
    const done = forEachConcurrently(["bad", "slow", "never begun"], 2, async (item) => {
      await clock.delay(item === "bad" ? 1 : 5);
      ended.push(item);
      if (item === "bad") throw new Error("the first error");
      throw new Error("the second error");
    });
    const failed = assert.rejects(done, /the first error/);
    await clock.advance(10);
    await failed;
    assert.deepEqual(ended, ["bad", "slow"]);
  });
});
