import assert from "node:assert/strict";
import { test } from "node:test";
import { countBudget, judge, memoryBudget, speedBudget } from "./budget.ts";

const MET = { isMet: true, failsRun: false };
const MISSED = { isMet: false, failsRun: false };
const FAILED = { isMet: false, failsRun: true };

test("a budget of speed is missed without any tolerance, and never fails the run", () => {
  assert.deepEqual(
    [100, 100.01, 1e6, Number.NaN].map((estimate) => judge(estimate, speedBudget({ atMost: 100 }))),
    [MET, MISSED, MISSED, MISSED],
  );
  assert.deepEqual(
    [0.85, 0.849, 0].map((estimate) => judge(estimate, speedBudget({ atLeast: 0.85 }))),
    [MET, MISSED, MISSED],
  );
});

test("a count that misses its budget fails the run", () => {
  assert.deepEqual(
    [0, 1, Number.NaN].map((estimate) => judge(estimate, countBudget(0))),
    [MET, FAILED, FAILED],
  );
});

test("memory above its budget is missed, and fails the run above its ceiling", () => {
  assert.deepEqual(
    [4, 4.01, 4.8, 4.81, Number.NaN].map((estimate) => judge(estimate, memoryBudget(4))),
    [MET, MISSED, MISSED, FAILED, FAILED],
  );
  assert.deepEqual(
    [5, 5.01].map((estimate) => judge(estimate, memoryBudget(3.5, 5))),
    [MISSED, FAILED],
  );
});
