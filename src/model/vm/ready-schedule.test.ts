import assert from "node:assert/strict";
import { test } from "node:test";
import { type CheckTimes, planReadySchedule } from "./ready-schedule.ts";

const DOCKER: CheckTimes = { intervalMs: 30_000, startPeriodMs: 0, startIntervalMs: 5000 };

/** Returns the seconds at which a check that keeps failing runs, if the program listens at once. */
function checksOf(times: CheckTimes | undefined, hasNewData: boolean, count: number): readonly number[] {
  const { delayMs, phases } = planReadySchedule({ times, isServer: true, hasNewData });
  const timesMs = [delayMs];
  for (let lastMs = delayMs; timesMs.length < count; timesMs.push(lastMs))
    lastMs += (phases.find(({ untilMs }) => lastMs < untilMs) ?? phases.at(-1))?.pauseMs ?? NaN;
  return timesMs.map((timeMs) => timeMs / 1000);
}

test("a program with new data is checked at Docker's times", () => {
  assert.deepEqual(checksOf(DOCKER, true, 3), [30, 60, 90]);
  assert.deepEqual(checksOf({ ...DOCKER, intervalMs: 10_000, startPeriodMs: 15_000 }, true, 5), [5, 10, 15, 25, 35]);
  assert.deepEqual(checksOf({ ...DOCKER, intervalMs: 300_000 }, true, 2), [30, 60]);
});

test("any other program is also checked before Docker's first check", () => {
  assert.deepEqual(checksOf(DOCKER, false, 17).slice(9), [9, 10, 15, 20, 25, 30, 60, 90]);
  assert.deepEqual(checksOf({ ...DOCKER, intervalMs: 2000 }, false, 5), [0, 1, 2, 4, 6]);
  assert.deepEqual(checksOf(undefined, true, 3), [0, 1, 2]);
});

test("only a server must listen first: with new data for long, and otherwise until Docker's first check", () => {
  const waitOf = (isServer: boolean, hasNewData: boolean): number =>
    planReadySchedule({ times: { ...DOCKER, intervalMs: 2000 }, isServer, hasNewData }).listenerWaitMs;
  assert.deepEqual([waitOf(true, true), waitOf(true, false), waitOf(false, true)], [90_000, 2000, 0]);
});
