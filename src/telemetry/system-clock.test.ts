import assert from "node:assert/strict";
import { describe, type TestContext, test } from "node:test";
import { createSystemClock } from "./system-clock.ts";

const START_MS = 1_700_000_000_000;

/** Replaces the two clocks of the machine until the test ends. */
function replaceClocks(t: TestContext) {
  const machine = { monotonicMs: 0, offsetMs: START_MS };
  t.mock.method(performance, "now", () => machine.monotonicMs);
  t.mock.method(Date, "now", () => Math.floor(machine.monotonicMs + machine.offsetMs));
  return machine;
}

describe("the system's clock", () => {
  test("advances evenly although the wall clock is corrected a little", (t) => {
    const machine = replaceClocks(t);
    const clock = createSystemClock();
    machine.monotonicMs = 100.25;
    machine.offsetMs -= 20;
    assert.equal(clock.now(), START_MS + 100.25);
  });

  test("waits for a month, although a timer of Node.js would end at once", async () => {
    const clock = createSystemClock({ keepsAlive: true });
    const over = new AbortController();
    const first = await Promise.race([
      clock.delay(30 * 86_400_000, over.signal).then(() => "the month"),
      clock.delay(2).then(() => "the moment"),
    ]);
    over.abort();
    assert.equal(first, "the moment");
  });

  test("follows when the wall clock is set", (t) => {
    const machine = replaceClocks(t);
    const clock = createSystemClock();
    assert.equal(clock.now(), START_MS);
    machine.offsetMs += 3_600_000;
    machine.monotonicMs = 10;
    assert.equal(clock.now(), START_MS + 3_600_010);
  });
});
