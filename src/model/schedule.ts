/** Computes when a job or a backup policy runs, from a schedule as Kubernetes and Velero take it, and a time zone. Pure. */
import { Cron } from "croner";
import { unlessThrown } from "#base/errors.ts";
import { describe, invalid } from "./names.ts";
import { textField } from "./vm/vm-field-kinds.ts";

export interface Schedule {
  readonly schedule: string;
  readonly timeZone: string;
}

export const scheduleField = textField({
  title: "Schedule",
  summary: "When it runs, as a cron expression (minute, hour, day, month and weekday), @daily or '@every 6h'",
  placeholder: "CRON",
  maximumLength: 128,
  expectation: "a cron expression such as '0 3 * * *'",
});

export const timeZoneField = textField({
  title: "Time zone",
  summary: "Time zone of the schedule",
  otherwise: "UTC",
  placeholder: "ZONE",
  maximumLength: 63,
  expectation: "a name such as Europe/Berlin",
});

/** Any day will do to find out whether a schedule ever runs. */
const SOME_TIME_MS = Date.UTC(2024, 0, 1);
const UNITS_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const INTERVAL = { minimumMs: 60_000, maximumMs: 366 * 86_400_000 };
const HOW_TO_WRITE =
  "Write minute, hour, day, month and weekday, such as '0 3 * * *' for every day at 03:00. " +
  "@hourly, @daily, @weekly, @monthly, @yearly and '@every 6h' work too.";

/**
 * Returns the canonical form, in which a leading `CRON_TZ=` or `TZ=` has become the time zone. The default zone is UTC.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function parseSchedule(input: Schedule): Schedule {
  const words = input.schedule.trim().split(/\s+/);
  const ownZone = /^(?:CRON_)?TZ=(.+)$/.exec(words[0] ?? "")?.[1];
  if (ownZone !== undefined && !["", "UTC", ownZone].includes(input.timeZone)) {
    const message = `the schedule has the time zone ${describe(ownZone)}, but the setting is ${describe(input.timeZone)}`;
    throw invalid("spec.schedule", message, "Leave it out of the schedule, and use --time-zone.");
  }
  const timeZone = ownZone ?? (input.timeZone || "UTC");
  if (unlessThrown(() => new Intl.DateTimeFormat("en-US", { timeZone })) === undefined) {
    const field = ownZone === undefined ? "spec.timeZone" : "spec.schedule";
    throw invalid(field, `${describe(timeZone)} is not a time zone`, "Write it like Europe/Berlin or UTC.");
  }
  const schedule = words.slice(ownZone === undefined ? 0 : 1).join(" ");
  const problem = findProblem({ schedule, timeZone });
  if (problem !== undefined) throw invalid("spec.schedule", `${describe(schedule)} ${problem}`, HOW_TO_WRITE);
  return { schedule, timeZone };
}

function findProblem({ schedule, timeZone }: Schedule): string | undefined {
  if (schedule.startsWith("@every")) {
    const intervalMs = intervalMsOf(schedule) ?? 0;
    const isValid = intervalMs >= INTERVAL.minimumMs && intervalMs <= INTERVAL.maximumMs;
    return isValid ? undefined : "needs an interval from 1m to 366d, such as 6h or 1h30m";
  }
  // The library also takes seconds, years and single dates.
  if (schedule.split(" ").length > 5) return "is not a cron expression with five fields: leave out seconds and years";
  const firstMs = schedule.includes(":")
    ? undefined
    : unlessThrown(() => nextRunMs({ schedule, timeZone }, SOME_TIME_MS));
  if (firstMs === undefined) return "is not a cron expression";
  return firstMs === Infinity ? "never runs" : undefined;
}

/** The first run after this time. Infinity: there is none. */
export function nextRunMs(schedule: Schedule, afterMs: number): number {
  const intervalMs = intervalMsOf(schedule.schedule);
  if (intervalMs !== undefined) return lastRunMs(schedule, afterMs) + intervalMs;
  return cronOf(schedule).nextRun(new Date(afterMs))?.getTime() ?? Infinity;
}

/** The last run at or before this time. -Infinity: there was none. */
export function lastRunMs(schedule: Schedule, nowMs: number): number {
  const intervalMs = intervalMsOf(schedule.schedule);
  // Intervals count from the beginning of Unix time, so neither a restart nor a slow run shifts them.
  if (intervalMs !== undefined) return Math.floor(nowMs / intervalMs) * intervalMs;
  const runs = cronOf(schedule).previousRuns(2, new Date(nowMs + 1));
  return runs.map((run) => run.getTime()).find((timeMs) => timeMs <= nowMs) ?? -Infinity;
}

/** Reads `@every` with a duration as Go writes it, such as `1h30m0s` or `1.5h`, or with days. */
function intervalMsOf(schedule: string): number | undefined {
  if (!/^@every (?:\d+(?:\.\d+)?[smhd])+$/.test(schedule)) return undefined;
  const parts = schedule.matchAll(/([\d.]+)([smhd])/g);
  return Math.round(parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (UNITS_MS[unit] ?? 0), 0));
}

/** Without a function to call, it starts no timer. `sloppyRanges` allows steps such as `0/6`. */
function cronOf({ schedule, timeZone }: Schedule): Cron {
  return new Cron(schedule, { timezone: timeZone, sloppyRanges: true });
}
