/** Computes the charts of a VM or node, and where events are marked on them. Pure. */
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Usage } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Period } from "#model/calls/call-query.ts";
import { timestampMs } from "./time.ts";
import { bytesText, cpuText, latencyText, loadText, perSecondText, rateText } from "./usage-texts.ts";

type Figure = Exclude<keyof Usage, "time" | `$${string}`>;
export type ChartUnit = "cpus" | "bytes" | "bytesPerSecond" | "perSecond" | "seconds" | "plain";

export interface Chart {
  readonly title: string;
  readonly unit: ChartUnit;
  /** Each has a value for every time of `Charts`. Null is a gap. */
  readonly series: readonly { readonly label: string; readonly values: readonly (number | null)[] }[];
}

/** Events that are too close to be marked one by one share a mark. */
export interface ChartMark {
  /** Marks are numbered from 1, in the order of time. */
  readonly number: number;
  readonly timeMs: number;
  readonly entries: readonly TimelineEntry[];
}

export interface Charts {
  readonly startMs: number;
  readonly endMs: number;
  readonly timesMs: readonly number[];
  /** Charts without any figure are left out. */
  readonly charts: readonly Chart[];
  readonly marks: readonly ChartMark[];
}

const layouts: readonly (readonly [title: string, unit: ChartUnit, labels: Partial<Record<Figure, string>>])[] = [
  ["CPU", "cpus", { cpu: "used", cpuWait: "waiting", cpuThrottled: "throttled" }],
  ["Memory used", "bytes", { memoryBytes: "on the host", guestMemoryBytes: "in the guest" }],
  ["Network", "bytesPerSecond", { networkReceiveBytesPerSecond: "received", networkTransmitBytesPerSecond: "sent" }],
  ["Disk", "bytesPerSecond", { diskReadBytesPerSecond: "read", diskWriteBytesPerSecond: "written" }],
  ["Disk latency", "seconds", { diskLatencySeconds: "mean" }],
  ["Load", "plain", { load: "of one minute" }],
];
const figures = layouts.flatMap(([, , labels]) => Object.keys(labels) as Figure[]);

export const SHORTEST_AXIS_MS = 2 * 60_000;
/** So many marks fit side by side in a narrow chart. */
const MARKS_PER_AXIS = 12;

/**
 * The axis begins with the first figure or event in the range, so that a young VM fills its charts.
 * @param steps oldest first
 */
export function planCharts(steps: readonly Usage[], entries: readonly TimelineEntry[], rangeMs: number): Charts {
  const hasFigures = (point: Usage): boolean => figures.some((figure) => point[figure] !== undefined);
  // The last step is the present one, which may not have been measured yet.
  const points = steps.filter((point, index) => index < steps.length - 1 || hasFigures(point));
  // The clock of the browser may be wrong, so only times of the cluster count.
  const endMs = Math.max(0, ...[...points.slice(-1), ...entries].map(timeOf));
  const isInRange = (item: Usage | TimelineEntry): boolean => timeOf(item) >= endMs - rangeMs;
  const events = entries.filter(isInRange).toSorted((left, right) => timeOf(left) - timeOf(right));
  const first = points.find((point) => isInRange(point) && hasFigures(point));
  const beginnings = [first, events[0]].flatMap((item) => (item === undefined ? [] : timeOf(item)));
  const startMs = Math.min(endMs - SHORTEST_AXIS_MS, ...beginnings);
  const shown = points.filter((point) => timeOf(point) >= startMs);
  const charts = layouts.flatMap(([title, unit, labels]) => {
    const series = Object.entries(labels)
      .map(([figure, label]) => ({ label, values: shown.map((point) => point[figure as Figure] ?? null) }))
      .filter(({ values }) => values.some((value) => value !== null));
    return series.length === 0 ? [] : { title, unit, series };
  });
  return { startMs, endMs, timesMs: shown.map(timeOf), charts, marks: planMarks(events, startMs, endMs) };
}

/** Leaves out the entries that are not on the axis. */
export function planMarks(entries: readonly TimelineEntry[], startMs: number, endMs: number): readonly ChartMark[] {
  const events = entries
    .filter((entry) => timeOf(entry) >= startMs && timeOf(entry) <= endMs)
    .toSorted((left, right) => timeOf(left) - timeOf(right));
  const marks: { number: number; timeMs: number; entries: TimelineEntry[] }[] = [];
  for (const entry of events) {
    const last = marks.at(-1);
    if (last !== undefined && timeOf(entry) - last.timeMs < (endMs - startMs) / MARKS_PER_AXIS)
      last.entries.push(entry);
    else marks.push({ number: marks.length + 1, timeMs: timeOf(entry), entries: [entry] });
  }
  return marks;
}

const MINUTE_MS = 60_000;

/** Returns the time that a point stands for, and at least its minute. */
export function periodOfPoint({ timesMs }: Charts, index: number): Period {
  const [first = 0, second = 0] = timesMs;
  const lengthMs = Math.max(MINUTE_MS, second - first);
  const startMs = Math.floor((timesMs[index] ?? 0) / lengthMs) * lengthMs;
  return { startMs, endMs: startMs + lengthMs };
}

const badKinds: ReadonlySet<string> = new Set([
  ...["exit", "lost", "failed", "release_failed", "failover"],
  ...["problem", "outage", "member_not_serving", "member_failing"],
]);

/** Such an entry is red, on a chart and in a timeline. */
export function isBadNews({ kind }: TimelineEntry): boolean {
  return badKinds.has(kind);
}

function timeOf({ time }: Usage | TimelineEntry): number {
  return timestampMs(time) ?? 0;
}

export const figureTexts: Readonly<Record<ChartUnit, (value: number) => string>> = {
  cpus: cpuText,
  bytes: bytesText,
  bytesPerSecond: rateText,
  perSecond: perSecondText,
  seconds: latencyText,
  plain: loadText,
};
