/** The options by which a command asks about a time in the past. */
import { type OpenPeriod, resolvePeriod, TIME_EXAMPLES, type TypedPeriod } from "#view/typed-time.ts";
import { option } from "./command.ts";
import { usageError } from "./usage-error.ts";
import { typedTime } from "./values.ts";

/** @param what begins the description of each option, as in `List only traces` */
export function periodOptions(what: string) {
  return {
    since: option("TIME", `${what} since this time, in your time zone: ${TIME_EXAMPLES}.`, typedTime),
    until: option("TIME", `${what} up to this time, which is written as for --since.`, typedTime),
    at: option("TIME", `${what} of this minute, hour or day, such as 14:05, 2pm or yesterday.`, typedTime),
  };
}

export function readPeriod(options: TypedPeriod, nowMs: number): OpenPeriod {
  if (options.at !== undefined && (options.since ?? options.until) !== undefined)
    usageError("--at excludes --since and --until");
  const period = resolvePeriod(options, nowMs);
  if ((period.endMs ?? Infinity) < (period.startMs ?? -Infinity))
    usageError("--until is before --since", "Durations count back from now, as in --since 1h --until 30m.");
  return period;
}
