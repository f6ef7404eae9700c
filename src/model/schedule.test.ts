import assert from "node:assert/strict";
import { test } from "node:test";
import { lastRunMs, nextRunMs, parseSchedule } from "./schedule.ts";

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
    assert.throws(() => parseSchedule({ schedule, timeZone: "UTC" }), { code: "INVALID_ARGUMENT" }, schedule);
});

test("schedules of Kubernetes and Velero run when their users expect it", () => {
  // This is a Thursday.
  const nowMs = Date.parse("2026-01-01T07:10Z");
  for (const [schedule, last, next] of [
    ["0 0/6 * * *", "01T06:00", "01T12:00"],
    ["5/20 * * * *", "01T07:05", "01T07:25"],
    ["0 3 ? * MON-thu", "01T03:00", "05T03:00"],
    [" 0  3 1,20 JAN ? ", "01T03:00", "20T03:00"],
    ["0 3 1 * 0", "01T03:00", "04T03:00"],
    ["@midnight", "01T00:00", "02T00:00"],
    ["@every 6h", "01T06:00", "01T12:00"],
    ["@every 1h30m0s", "01T06:00", "01T07:30"],
    ["@every 0.5h", "01T07:00", "01T07:30"],
    ["@every 168h", "01T00:00", "08T00:00"],
    ["CRON_TZ=Europe/Berlin 0 3 * * *", "01T02:00", "02T02:00"],
    ["TZ=America/New_York @daily", "01T05:00", "02T05:00"],
  ] as const) {
    const parsed = parseSchedule({ schedule, timeZone: "" });
    const expected = [last, next].map((time) => Date.parse(`2026-01-${time}Z`));
    assert.deepEqual([lastRunMs(parsed, nowMs), nextRunMs(parsed, nowMs)], expected, schedule);
    assert.deepEqual(parseSchedule(parsed), parsed);
  }
});

test("a refused schedule says what is wrong with it", () => {
  for (const [schedule, message, timeZone = ""] of [
    ["@every 30s", /from 1m to 366d/],
    ["@every 6 hours", /such as 6h/],
    ["@every 500ms", /from 1m/],
    ["0 0 3 * * ?", /leave out seconds/],
    ["CRON_TZ=UTC", /not a cron expression/],
    ["CRON_TZ=Berlin @daily", /not a time zone/],
    ["CRON_TZ=Asia/Tokyo @daily", /but the setting is "Europe.Berlin"/, "Europe/Berlin"],
  ] as const)
    assert.throws(() => parseSchedule({ schedule, timeZone }), { field: "spec.schedule", message }, schedule);
});
