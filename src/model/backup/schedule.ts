/** Computes when a backup policy runs, from a cron expression and a time zone. Pure. */
import { Cron } from "croner";
import { unlessThrown } from "#base/errors.ts";
import { describe, invalid } from "../names.ts";

export interface Schedule {
  readonly schedule: string;
  readonly timeZone: string;
}

/** Any day will do to find out whether a schedule ever runs. */
const SOME_TIME_MS = Date.UTC(2024, 0, 1);

/** @throws BlixardError INVALID_ARGUMENT */
export function checkSchedule({ schedule, timeZone }: Schedule): void {
  try {
    new Intl.DateTimeFormat("en-US", { timeZone }).format(SOME_TIME_MS);
  } catch {
    throw invalid("spec.timeZone", `${describe(timeZone)} is not a time zone`, "Write it like Europe/Berlin or UTC.");
  }
  const hint = "Write minute, hour, day, month and weekday, such as '0 3 * * *' for every day at 03:00.";
  // The library also takes seconds, years and single dates.
  const isCron = /^(?:@[a-z]+|[^\s:]+(?: +[^\s:]+){4})$/.test(schedule);
  const firstMs = isCron ? unlessThrown(() => nextRunMs({ schedule, timeZone }, SOME_TIME_MS)) : undefined;
  if (firstMs === undefined) throw invalid("spec.schedule", `${describe(schedule)} is not a cron expression`, hint);
  if (firstMs === Infinity) throw invalid("spec.schedule", `${describe(schedule)} never runs`, hint);
}

/** The first run after this time. Infinity: there is none. */
export function nextRunMs(schedule: Schedule, afterMs: number): number {
  return cronOf(schedule).nextRun(new Date(afterMs))?.getTime() ?? Infinity;
}

/** The last run at or before this time. -Infinity: there was none. */
export function lastRunMs(schedule: Schedule, nowMs: number): number {
  const runs = cronOf(schedule).previousRuns(2, new Date(nowMs + 1));
  return runs.map((run) => run.getTime()).find((timeMs) => timeMs <= nowMs) ?? -Infinity;
}

/** Without a function to call, it starts no timer. */
function cronOf({ schedule, timeZone }: Schedule): Cron {
  return new Cron(schedule, { timezone: timeZone });
}
