import assert from "node:assert/strict";
import { test } from "node:test";
import { checkSchedule, lastRunMs, nextRunMs } from "./schedule.ts";

const HOUR_MS = 3_600_000;

test("a run is due from its first millisecond on", () => {
  const nightly = { schedule: "0 3 * * *", timeZone: "UTC" };
  const runMs = Date.parse("2026-12-26T03:00:00Z");
  const lastRuns = [-1, 0, 1, 1000].map((offsetMs) => lastRunMs(nightly, runMs + offsetMs));
  assert.deepEqual(lastRuns, [runMs - 24 * HOUR_MS, runMs, runMs, runMs]);
  assert.deepEqual([nextRunMs(nightly, runMs - 1), nextRunMs(nightly, runMs)], [runMs, runMs + 24 * HOUR_MS]);
});

test("a nightly schedule runs exactly once on the days on which clocks change", () => {
  const nightly = { schedule: "30 2 * * *", timeZone: "Europe/Berlin" };
  for (const evening of ["2026-03-28T20:00:00Z", "2026-10-24T20:00:00Z"]) {
    const startMs = Date.parse(evening);
    const times = Array.from({ length: 48 }, (_, quarter) => startMs + (quarter * HOUR_MS) / 4);
    const runs = new Set(times.map((nowMs) => lastRunMs(nightly, nowMs)).filter((runMs) => runMs > startMs));
    assert.deepEqual([...runs], [nextRunMs(nightly, startMs)], evening);
  }
});

test("seconds, single dates and days that do not exist are refused", () => {
  for (const schedule of ["* * * * * *", "2030-01-01T00:00:00", "0 3 30 2 *", "61 * * * *", "0 3 * *", "@reboot"])
    assert.throws(() => checkSchedule({ schedule, timeZone: "UTC" }), { code: "INVALID_ARGUMENT" }, schedule);
});
