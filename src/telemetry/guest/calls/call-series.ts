/** Adds up the calls of one VM as the histograms that it exports. Their number is bounded. */
import type { Shares } from "#base/shares.ts";
import { callDurationBoundsMs } from "#model/calls/call-counts.ts";
import type { ObservedCalls } from "#model/calls/observed-calls.ts";
import type { EndedSeries, HistogramSeries, MetricFamily } from "../../metrics/snapshot.ts";
import type { MetricDescriptor } from "../../port.ts";
import { metricAttributesOf, signalsOf } from "./call-attributes.ts";

export interface CallSeriesOptions {
  readonly project: string;
  /** The series of all VMs of the node. */
  readonly shares: Shares;
  /** This limit also counts the series that the guest sends itself. */
  readonly admitSeries: (key: string, weight: number) => boolean;
}

interface Histogram extends HistogramSeries {
  sum: number;
  count: number;
  readonly bucketCounts: number[];
}

interface Entry {
  readonly descriptor: MetricDescriptor;
  readonly series: Histogram;
  /** Gives its share back. The series for all calls without room has none. */
  readonly share: Disposable | undefined;
  countedAtMs: number;
}

export const MAXIMUM_CALL_SERIES_OF_VM = 400;
const IDLE_MS = 10 * 60_000;
/** Beside its buckets, a histogram has one for the longest calls, a sum and a count. */
const OTHER_SAMPLES = 3;
/** OpenTelemetry's SDKs mark the measurements beyond their limit in the same way. */
const OVERFLOW = { "otel.metric.overflow": true };

export function createCallSeries({ project, shares, admitSeries }: CallSeriesOptions) {
  const entries = new Map<string, Entry>();

  function entryOf(calls: ObservedCalls, nowMs: number): Entry {
    const { metric: descriptor } = signalsOf(calls);
    const attributes = metricAttributesOf(calls);
    const key = descriptor.name + JSON.stringify(attributes);
    const known = entries.get(key);
    const hasRoom = calls.text !== "" && (known !== undefined || entries.size < MAXIMUM_CALL_SERIES_OF_VM);
    const isAdmitted = hasRoom && admitSeries(key, (descriptor.buckets?.length ?? 0) + OTHER_SAMPLES);
    if (known !== undefined) return known;
    const share = isAdmitted ? shares.take(project) : undefined;
    return entries.getOrInsertComputed(share === undefined ? descriptor.name : key, () => {
      const series = emptyHistogram(descriptor, share === undefined ? OVERFLOW : attributes, nowMs);
      return { descriptor, series, share, countedAtMs: nowMs };
    });
  }

  return {
    add(calls: ObservedCalls, nowMs: number): void {
      // Calls that wait on purpose have no duration.
      if (calls.durations.length === 0) return;
      const entry = entryOf(calls, nowMs);
      const { series } = entry;
      entry.countedAtMs = nowMs;
      series.sum += calls.durationSumMs / 1000;
      let bucket = 0;
      for (const [index, count] of calls.durations.entries()) {
        const upperSeconds = (callDurationBoundsMs[index] ?? Infinity) / 1000;
        while (upperSeconds > (series.bounds[bucket] ?? Infinity)) bucket++;
        series.bucketCounts[bucket] = (series.bucketCounts[bucket] ?? 0) + count;
        series.count += count;
      }
    },
    families(): readonly MetricFamily[] {
      const byMetric = Map.groupBy(entries.values(), ({ descriptor }) => descriptor);
      return Array.from(byMetric, ([descriptor, own]) => ({ descriptor, series: own.map(({ series }) => series) }));
    },
    /** Removes and returns the series that are idle, and those of the metrics that `isOver` names. */
    end(nowMs: number, isOver: (metricName: string) => boolean): readonly EndedSeries[] {
      const ended = [...entries].filter(
        ([, entry]) => nowMs - entry.countedAtMs > IDLE_MS || isOver(entry.descriptor.name),
      );
      for (const [key, { share }] of ended) {
        entries.delete(key);
        share?.[Symbol.dispose]();
      }
      return ended.map(([, entry]) => entry);
    },
  };
}

function emptyHistogram(
  { buckets: bounds = [] }: MetricDescriptor,
  attributes: ReturnType<typeof metricAttributesOf>,
  startTimeMs: number,
): Histogram {
  return {
    kind: "histogram",
    attributes: Object.entries(attributes),
    startTimeMs,
    removed: false,
    bounds,
    bucketCounts: Array.from({ length: bounds.length + 1 }, () => 0),
    sum: 0,
    count: 0,
    exemplars: [],
    exponential: undefined,
  };
}
