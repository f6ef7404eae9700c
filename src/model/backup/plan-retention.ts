/** Decides which backups of one VM stay. Pure. */
import { isInFuture } from "#base/clock.ts";
import { jumpsSince, type Present } from "../measured-time.ts";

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
  /** Names of its volumes that still exist. Each keeps its newest good backup, or else its newest, also after it has left the VM. */
  readonly volumes?: readonly string[];
}

const PERIOD_RULES = ["hourly", "daily", "weekly", "monthly"] as const;
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** A month has at least this length. */
const PERIODS_MS = { hourly: HOUR_MS, daily: DAY_MS, weekly: 7 * DAY_MS, monthly: 28 * DAY_MS } as const;

type PeriodRule = (typeof PERIOD_RULES)[number];

/**
 * Returns the IDs of the backups that have expired.
 *
 * Each rule keeps the newest backup of each of its periods; a backup stays if any rule keeps it. Without rules, all stay.
 * A backup that failed its test never takes the place of a good one. It stays only as the newest of its VM or a volume.
 * Backups that are dated in the future count apart from the others, because either group may have the wrong times.
 * The periods that a wrong clock may have added are kept in addition.
 * @param backups complete ones, in any order
 * @param timeZone of the periods, such as `Europe/Berlin`. Weeks begin on Monday
 */
export function planExpiry(
  backups: readonly RetainedBackup[],
  retention: Retention,
  present: Present,
  timeZone = "UTC",
): string[] {
  const all = backups.toSorted(
    (left, right) => right.sequence - left.sequence || right.timeMs - left.timeMs || right.id.localeCompare(left.id),
  );
  const groups = Map.groupBy(all, ({ timeMs }) => isInFuture(timeMs, present.nowMs));
  return [...groups.values()].flatMap((sorted) => planGroup({ sorted, all }, retention, present, timeZone));
}

/** Both lists begin with the newest backup. */
function planGroup(
  { sorted, all }: Readonly<Record<"sorted" | "all", readonly RetainedBackup[]>>,
  retention: Retention,
  present: Present,
  timeZone: string,
): string[] {
  const good = sorted.filter(({ verified }) => verified !== "failed");
  // The test may be at fault. Without any good backup, each one may be the only one that works.
  if (good.length === 0 || Object.values(retention).every((count) => count === 0)) return [];
  const lastTested = good.find(({ verified }) => verified === "passed");
  const kept = new Set([sorted[0], good[0], lastTested]);
  for (const name of new Set(sorted.flatMap(({ volumes = [] }) => volumes)))
    kept.add([...good, ...sorted].find(({ volumes }) => volumes?.includes(name)));
  const localTimeMs = localTimeIn(timeZone);
  // A clock that goes back adds a period too. It leaves a backup that is dated after the next one.
  const stepsBack = good.filter(({ timeMs }, index) => isInFuture(timeMs, good[index - 1]?.timeMs ?? Infinity)).length;
  for (const backup of good.slice(0, retention.last)) kept.add(backup);
  for (const rule of PERIOD_RULES.filter((each) => retention[each] > 0)) {
    const periods = Map.groupBy(good, ({ timeMs }) => periodOf(rule, localTimeMs(timeMs)));
    const newest = [...periods.values()].flatMap((period) => period.slice(0, 1));
    // A backup from a clock that was behind must not displace a period that has its right date.
    const byTime = newest.toSorted((left, right) => right.timeMs - left.timeMs);
    for (const [index, backup] of [...newest.entries(), ...byTime.entries()]) {
      if (index >= retention[rule] + stepsBack + addedPeriods(rule, backup, present)) continue;
      const period = periods.get(periodOf(rule, localTimeMs(backup.timeMs))) ?? [];
      for (const each of [backup, ...findDoubtful(period, all)]) kept.add(each);
    }
  }
  return sorted.filter((backup) => !kept.has(backup)).map(({ id }) => id);
}

/**
 * If the clock has left a period between two of its backups, it may have come back by mistake. So the earlier one stays,
 * and so does a backup that shows this.
 */
function findDoubtful(period: readonly RetainedBackup[], all: readonly RetainedBackup[]): readonly RetainedBackup[] {
  return period.flatMap((later, index) => {
    const earlier = period[index + 1];
    const between = earlier === undefined ? [] : all.slice(all.indexOf(later) + 1, all.indexOf(earlier));
    const proof = between.find(({ timeMs }) => isInFuture(timeMs, later.timeMs));
    return earlier === undefined || proof === undefined ? [] : [earlier, proof];
  });
}

/** However far a clock jumps, it adds at most two periods: the one in which it lands, and the next, which begins early. */
function addedPeriods(rule: PeriodRule, { timeMs }: RetainedBackup, present: Present): number {
  const shares = jumpsSince(timeMs, present).map(({ leadMs }) => Math.min(leadMs / PERIODS_MS[rule], 2));
  return Math.ceil(shares.reduce((sum, share) => sum + share, 0));
}

function periodOf(rule: PeriodRule, localMs: number): number {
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
