/** Decides which backups of one VM stay. Pure. */
import { isInFuture } from "#base/clock.ts";

/** Each number counts periods that have a backup, so nothing expires while no backups are made. 0: none. */
export interface Retention {
  readonly last: number;
  readonly hourly: number;
  readonly daily: number;
  readonly weekly: number;
  readonly monthly: number;
}

export interface RetainedBackup {
  readonly id: string;
  readonly timeMs: number;
  /** A later backup has a higher number, whatever its time says. */
  readonly sequence: number;
  /** Result of a test of its restore. Undefined: there was none. */
  readonly verified?: "passed" | "failed" | undefined;
  /** Names of its volumes that still exist. Each keeps its newest good backup, also after it has left the VM. */
  readonly volumes?: readonly string[];
}

export interface Present {
  readonly nowMs: number;
  /** If false, the clock may be ahead. Each jump may then have added a period, so the rules keep as many more. */
  readonly isClockSettled: boolean;
}

const RULES = ["last", "hourly", "daily", "weekly", "monthly"] as const;
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

/**
 * Returns the IDs of the backups that have expired.
 *
 * Each rule keeps the newest backup of each of its periods; a backup stays if any rule keeps it. Without rules, all stay.
 * A backup that failed its test never takes the place of a good one. It stays only while it is the newest.
 * Backups that are dated in the future count apart from the others, because either group may have the wrong times.
 * @param backups complete ones, in any order
 * @param timeZone of the periods, such as `Europe/Berlin`. Weeks begin on Monday
 */
export function planExpiry(
  backups: readonly RetainedBackup[],
  retention: Retention,
  present: Present,
  timeZone = "UTC",
): string[] {
  const groups = Map.groupBy(backups, ({ timeMs }) => isInFuture(timeMs, present.nowMs));
  return [...groups.values()].flatMap((group) => planGroup(group, retention, present, timeZone));
}

function planGroup(backups: readonly RetainedBackup[], retention: Retention, present: Present, timeZone: string) {
  const sorted = backups.toSorted(
    (left, right) => right.sequence - left.sequence || right.timeMs - left.timeMs || right.id.localeCompare(left.id),
  );
  const good = sorted.filter(({ verified }) => verified !== "failed");
  // The test may be at fault. Without any good backup, each one may be the only one that works.
  if (good.length === 0 || RULES.every((rule) => retention[rule] === 0)) return [];
  const lastTested = good.find(({ verified }) => verified === "passed");
  const kept = new Set([sorted[0], good[0], lastTested]);
  for (const name of new Set(good.flatMap(({ volumes = [] }) => volumes)))
    kept.add(good.find(({ volumes }) => volumes?.includes(name)));
  const localTimeMs = localTimeIn(timeZone);
  // Leaders may take turns with a right and a wrong clock. Each turn then leaves a backup that is dated after the next.
  const jumps = 1 + good.filter(({ timeMs }, index) => isInFuture(timeMs, good[index - 1]?.timeMs ?? Infinity)).length;
  for (const rule of RULES) {
    const periods = Map.groupBy(good, ({ id, timeMs }) => (rule === "last" ? id : periodOf(rule, localTimeMs(timeMs))));
    const spare = present.isClockSettled || rule === "last" || retention[rule] === 0 ? 0 : jumps;
    const newest = [...periods.values()].flatMap((period) => period.slice(0, 1));
    // A backup from a clock that was behind must not displace a period that has its right date.
    const byTime = rule === "last" ? [] : newest.toSorted((left, right) => right.timeMs - left.timeMs);
    for (const order of [newest, byTime])
      for (const backup of order.slice(0, retention[rule] + spare)) kept.add(backup);
  }
  return sorted.filter((backup) => !kept.has(backup)).map(({ id }) => id);
}

function periodOf(rule: Exclude<keyof Retention, "last">, localMs: number): number {
  const day = Math.floor(localMs / DAY_MS);
  switch (rule) {
    case "hourly":
      return Math.floor(localMs / HOUR_MS);
    case "daily":
      return day;
    case "weekly":
      // The first day of Unix time was a Thursday.
      return Math.floor((day + 3) / 7);
    case "monthly":
      return new Date(localMs).getUTCFullYear() * 12 + new Date(localMs).getUTCMonth();
  }
}

/** The function returns the Unix time at which a clock in UTC shows the same day and hour as one in this zone. */
function localTimeIn(timeZone: string): (timeMs: number) => number {
  const fields = { year: "numeric", month: "numeric", day: "numeric", hour: "numeric", hourCycle: "h23" } as const;
  const format = new Intl.DateTimeFormat("en-US", { timeZone, ...fields });
  return (timeMs) => {
    const parts = format.formatToParts(timeMs);
    const valueOf = (type: string): number => Number(parts.find((part) => part.type === type)?.value);
    return Date.UTC(valueOf("year"), valueOf("month") - 1, valueOf("day"), valueOf("hour"));
  };
}
