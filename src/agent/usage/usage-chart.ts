/** A chart has only sums, so each figure of usage is stored with the number of its readings. Pure. */
import {
  type ChartPoint,
  type ChartSeries,
  recentUsage,
  type Usage,
  usageFigures,
  type UsagePoint,
} from "#model/usage.ts";

export const NODE_SERIES: ChartSeries = { name: "node", project: "" };
/** After a longer time without a reading, the steps in between stay gaps. */
const MAXIMUM_INTERVAL_MS = 30_000;
/** Further digits would only take room. */
const DIGITS = 6;

export function seriesOfVm({ vmId, project }: { readonly vmId: string; readonly project: string }): ChartSeries {
  return { name: `vm ${vmId}`, project };
}

/** Readings do not come exactly once in each step, so one fills all steps since the reading before it. */
export function pointsOfReading(usage: UsagePoint, intervalMs: number): ChartPoint[] {
  const { stepMs } = recentUsage;
  const last = Math.floor(usage.timeMs / stepMs);
  const first = Math.min(last, Math.floor((usage.timeMs - Math.min(intervalMs, MAXIMUM_INTERVAL_MS)) / stepMs) + 1);
  const sums = sumsOfUsage(usage);
  return Array.from({ length: last - first + 1 }, (_, index) => ({ timeMs: (first + index) * stepMs, sums }));
}

export function sumsOfUsage(usage: Usage, readings = 1): number[] {
  return usageFigures.flatMap((figure) => {
    const value = usage[figure];
    return value === undefined ? [0, 0] : [Number((value * readings).toPrecision(DIGITS)), readings];
  });
}

export function usageOfPoint({ timeMs, sums }: ChartPoint): UsagePoint {
  const means = usageFigures.flatMap((figure, index) => {
    const [sum = 0, readings = 0] = sums.slice(2 * index);
    return readings === 0 ? [] : [[figure, sum / readings] as const];
  });
  return { ...Object.fromEntries(means), timeMs };
}
