import assert from "node:assert/strict";
import { test } from "node:test";
import { countFailure, type FailedRound } from "./count-failure.ts";

const ROUND: FailedRound = { problem: "no", elapsedMs: 10_000, plannedMs: 15_000, hindrance: undefined, cpuWaitMs: 0 };
const count = (change: Partial<FailedRound>) => countFailure(1000, { ...ROUND, ...change });

test("the time in which a guest waits for the host hardly counts", () => {
  assert.equal(count({}).failedMs, 11_000);
  assert.equal(count({ cpuWaitMs: 7500 }).failedMs, 3500);
  assert.equal(count({ cpuWaitMs: 10_000 }).failedMs, 2000);
  assert.equal(count({ hindrance: "disk" }).failedMs, 2000);
  assert.match(count({ hindrance: "disk" }).message, /more time, because it waits for the host's disk/);
});

test("a halt, a freeze and a node that stood still begin the count again", () => {
  for (const change of [{ hindrance: "halted" }, { hindrance: "frozen" }, { elapsedMs: 31_000 }] as const) {
    assert.partialDeepStrictEqual(count(change), { failedMs: 0, isExcused: true });
    assert.match(count(change).message, /^no\. Its restart is held back: \w/);
  }
});
