/** The charts of a list of calls. Pure. */
import type { CallFigures, ListCallsResponse } from "#gen/api/blixard/v1/call_pb.ts";
import { timestampMs } from "./time.ts";
import type { Chart, Charts } from "./usage-charts.ts";

const sides = [
  ["requests", "requests"],
  ["others", "queries and other calls"],
] as const;
const quantiles = [
  ["median", "medianSeconds"],
  ["p90", "p90Seconds"],
  ["p99", "p99Seconds"],
] as const;

export function planCallCharts({ points, step }: ListCallsResponse): Charts {
  const timesMs = points.map(({ time }) => timestampMs(time) ?? 0);
  const used = sides.filter(([side]) => points.some((point) => point[side]?.calls));
  const rates = (valueOf: (figures: CallFigures) => number) =>
    used.map(([side, label]) => ({ label, values: points.map((point) => (point[side] ? valueOf(point[side]) : 0)) }));
  const durations = used.map(([side, label]): Chart => ({
    title: `Duration of ${label}`,
    unit: "seconds",
    series: quantiles.map(([name, field]) => ({
      label: name,
      values: points.map((point) => point[side]?.[field] ?? null),
    })),
  }));
  const failures = rates(({ callsPerSecond = 0, calls, failures: count }) => calls && (callsPerSecond * count) / calls);
  const counts: readonly Chart[] = [
    { title: "Calls", unit: "perSecond", series: rates(({ callsPerSecond = 0 }) => callsPerSecond) },
    { title: "Failures", unit: "perSecond", series: failures },
  ];
  const [startMs = 0, lastMs = 0] = [timesMs[0], timesMs.at(-1)];
  const endMs = Math.max(lastMs, startMs + (timestampMs(step) ?? 0));
  return { startMs, endMs, timesMs, charts: used.length === 0 ? [] : [...durations, ...counts], marks: [] };
}
