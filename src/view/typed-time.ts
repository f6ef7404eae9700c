/** Reads times as people type them, and writes them as their clocks show them. Both use the local time zone. */
import { parseDuration } from "#base/quantity.ts";
import type { Period } from "#model/calls/call-query.ts";

/**
 * Returns all that the text means: `10:05` is a minute, and `yesterday` a day. An age is a moment.
 * @param afterMs a time without a day is the first one after this. Default: it is the latest one up to now
 */
export type TypedTime = (nowMs: number, afterMs?: number) => Period;

export const TIME_EXAMPLES = "10m, 14:05, yesterday 14:05 or 2027-01-31T14:05Z";

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];
const LONGEST_TEXT = 64;
const WEEKDAYS = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const UNITS: Readonly<Record<string, string>> = { sec: "s", second: "s", min: "m", minute: "m", hour: "h", day: "d" };
const CLOCK = String.raw`(?<hour>\d{1,2})(?::(?<minute>\d\d)(?::(?<second>\d\d(?:\.\d{1,9})?))?)? ?(?<half>[ap]m)?`;
const ZONE = String.raw` ?(?<zone>z|utc|[+-]\d\d(?::?\d\d)?)`;
const TIME = new RegExp(String.raw`^(?<day>\d{4}-\d\d-\d\d|[a-z]{3,9})?(?:(?:^|t|,? (?:at )?)${CLOCK}(?:${ZONE})?)?$`);

interface Clock {
  readonly sinceMidnight: readonly [hours: number, minutes: number, seconds: number, ms: number];
  readonly lengthMs: number;
  /** Undefined: it is in the local zone. */
  readonly offsetMs: number | undefined;
}

/** Undefined: it is no time. */
export function parseTypedTime(given: string): TypedTime | undefined {
  if (given.length > LONGEST_TEXT) return undefined;
  const ageMs = parseAgeMs(given);
  if (ageMs !== undefined) return (nowMs) => ({ startMs: nowMs - ageMs, endMs: nowMs - ageMs });
  const parts = TIME.exec(given.trim().toLowerCase().replaceAll(/\s+/g, " "))?.groups ?? {};
  const { day, hour } = parts;
  const clock = hour === undefined ? undefined : parseClock(parts);
  const dayOf = day === undefined ? undefined : parseDay(day);
  if (hour === undefined ? dayOf === undefined : clock === undefined || (day !== undefined && !dayOf)) return undefined;
  return (nowMs, afterMs) => {
    const today = calendarDayOf(dayOf === undefined ? (afterMs ?? nowMs) : nowMs, clock?.offsetMs);
    if (dayOf !== undefined) return periodOn(dayOf(today), clock);
    const sameDay = periodOn(today, clock);
    if (afterMs !== undefined) return sameDay.startMs >= afterMs ? sameDay : periodOn(today + DAY_MS, clock);
    return sameDay.startMs <= nowMs ? sameDay : periodOn(today - DAY_MS, clock);
  };
}

/** `90s`, `2 hours ago` or `now` */
export function parseAgeMs(text: string): number | undefined {
  if (/^\s*now\s*$/i.test(text)) return 0;
  const short = text
    .replace(/\s+ago\s*$/i, "")
    .replaceAll(/(\d+) ?weeks?\b|(\d+)w\b/gi, (_all, long, brief) => `${7 * Number(long ?? brief)}d`)
    .replaceAll(/(second|sec|minute|min|hour|day)s?\b/gi, (_all, unit: string) => UNITS[unit.toLowerCase()] ?? "");
  return parseDuration(short.replaceAll(/(?<=[a-z]) | (?=[a-z])/gi, ""));
}

function parseClock({ hour, minute, second, half, zone }: Partial<Record<string, string>>): Clock | undefined {
  const [hours, minutes, seconds] = [Number(hour), Number(minute ?? 0), Number(second ?? 0)];
  // A number alone may be an age without its unit.
  const hasHour = half === undefined ? minute !== undefined && hours < 24 : hours >= 1 && hours <= 12;
  if (!hasHour || minutes > 59 || seconds >= 60) return undefined;
  const [, sign = "+", zoneHours = 0, zoneMinutes = 0] = /^([+-])(\d\d):?(\d\d)?$/.exec(zone ?? "") ?? [];
  const offsetMs = Number(`${sign}1`) * (Number(zoneHours) * HOUR_MS + Number(zoneMinutes) * MINUTE_MS);
  const hourOfDay = half === undefined ? hours : (hours % 12) + (half === "pm" ? 12 : 0);
  return {
    sinceMidnight: [hourOfDay, minutes, 0, Math.round(seconds * 1000)],
    lengthMs: second !== undefined ? 1000 : minute !== undefined ? MINUTE_MS : HOUR_MS,
    offsetMs: zone === undefined ? undefined : offsetMs,
  };
}

/** A calendar day is the Unix time at which that date begins in UTC, so summer time does not change its length. */
function parseDay(text: string): ((today: number) => number) | undefined {
  if (text === "today" || text === "yesterday") return (today) => today - (text === "today" ? 0 : DAY_MS);
  const weekday = WEEKDAYS.findIndex((name) => name.startsWith(text));
  if (weekday >= 0) return (today) => today - ((new Date(today).getUTCDay() - weekday + 7) % 7) * DAY_MS;
  const day = /^\d/.test(text) ? Date.parse(text) : Number.NaN;
  return !Number.isNaN(day) && new Date(day).toISOString().startsWith(text) ? () => day : undefined;
}

function calendarDayOf(timeMs: number, offsetMs = -new Date(timeMs).getTimezoneOffset() * MINUTE_MS): number {
  return Math.floor((timeMs + offsetMs) / DAY_MS) * DAY_MS;
}

function periodOn(day: number, clock: Clock | undefined): Period {
  const date = new Date(day);
  const [year, month, dayOfMonth] = [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
  if (clock === undefined) {
    return {
      startMs: new Date(year, month, dayOfMonth).getTime(),
      endMs: new Date(year, month, dayOfMonth + 1).getTime(),
    };
  }
  const { sinceMidnight, offsetMs, lengthMs } = clock;
  const startMs =
    offsetMs === undefined
      ? new Date(year, month, dayOfMonth, ...sinceMidnight).getTime()
      : Date.UTC(year, month, dayOfMonth, ...sinceMidnight) - offsetMs;
  return { startMs, endMs: startMs + lengthMs };
}

export interface TypedPeriod {
  readonly at?: TypedTime | undefined;
  readonly since?: TypedTime | undefined;
  readonly until?: TypedTime | undefined;
}

export type OpenPeriod = { readonly [Limit in keyof Period]: number | undefined };

/** `at` means at least the minute around its time. `since yesterday 10:00, until 10:30` is half an hour. */
export function resolvePeriod({ at, since, until }: TypedPeriod, nowMs: number): OpenPeriod {
  if (at !== undefined) {
    const { startMs, endMs } = at(nowMs);
    const minuteMs = Math.floor(startMs / MINUTE_MS) * MINUTE_MS;
    return endMs - startMs >= MINUTE_MS ? { startMs, endMs } : { startMs: minuteMs, endMs: minuteMs + MINUTE_MS };
  }
  const start = since?.(nowMs);
  // After an age, the day of the end would surprise.
  const afterMs = start !== undefined && start.endMs > start.startMs ? start.startMs : undefined;
  return { startMs: start?.startMs, endMs: until?.(nowMs, afterMs).startMs };
}

/** `2027-01-31 14:05:07`, which `parseTypedTime` reads again. A whole minute has no seconds. */
export function localTimeText(timeMs: number): string {
  const offsetMs = -new Date(timeMs).getTimezoneOffset() * MINUTE_MS;
  const text = new Date(timeMs + offsetMs).toISOString();
  return text.slice(0, "yyyy-mm-ddThh:mm:ss".length).replace("T", " ").replace(/:00$/, "");
}

/** `UTC`, or `UTC+05:30` */
export function zoneText(timeMs: number): string {
  const minutes = -new Date(timeMs).getTimezoneOffset();
  const clock = new Date(Math.abs(minutes) * MINUTE_MS)
    .toISOString()
    .slice("yyyy-mm-ddT".length, "yyyy-mm-ddThh:mm".length);
  return minutes === 0 ? "UTC" : `UTC${minutes < 0 ? "-" : "+"}${clock}`;
}

/** `from 2027-01-31 14:05 to 14:06 (UTC+01:00)` */
export function periodText({ startMs, endMs }: Period): string {
  const [start, end] = [localTimeText(startMs), localTimeText(endMs)];
  const day = start.slice(0, "yyyy-mm-dd ".length);
  return `from ${start} to ${end.replace(day, "")} (${zoneText(endMs)})`;
}
