import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { untilQuiet } from "./quiet-guest.ts";

/** How long a template waits for a guest that works in these seconds. */
async function waitedMs(worksAt: (second: number) => boolean): Promise<number> {
  const clock = createManualClock();
  const readCpuSeconds = (): number => {
    const steps = Array.from({ length: clock.monotonicMs() / 100 }, (_, step) => step / 10);
    return steps.reduce((sum, second) => sum + (worksAt(second) ? 0.09 : 0.001), 0);
  };
  let waited = Number.NaN;
  const quiet = untilQuiet(readCpuSeconds, clock, new AbortController().signal);
  void quiet.then(() => (waited = clock.monotonicMs()));
  await clock.advance(60_000);
  return waited;
}

test("a guest that still starts services is saved when they have started", async () => {
  assert.equal(await waitedMs((second) => second >= 1 && second < 5), 7_000);
});

test("an idle guest is saved soon", async () => {
  assert.equal(await waitedMs(() => false), 2_000);
});

test("a guest that always works is saved nevertheless", async () => {
  assert.equal(await waitedMs(() => true), 30_000);
});
