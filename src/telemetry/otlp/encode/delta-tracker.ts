/**
 * Computes deltas for one destination: remembers what was delivered of each series and returns the difference. The
 * engine counts from the start of each series; only this file handles deltas.
 *
 * A difference is settled when its request was delivered (`commit`). Until then, the next export includes it, so a
 * failed export only delays counts. Its interval begins where the last delivered one ended. If a request was accepted
 * but its response was lost, the difference is sent twice; OTLP cannot prevent this.
 *
 * When a series ends, its last difference is sent, and then nothing more: a delta stream needs no final point. If the
 * same attributes appear again, the new series includes what was not sent of the old one.
 *
 * Series that begin and end between two exports are never seen and not sent.
 */
import type { MetricDescriptor } from "../../port.ts";
import type { HistogramAggregation, MetricTemporality } from "../../telemetry-options.ts";
import type { EndedSeries, HistogramSeries, MetricFamily, NumberSeries, Series } from "../../metrics/snapshot.ts";
import { encodedAttributesOf, type HistogramValues } from "./encode-points.ts";
import { addBuckets, emptyBuckets, subtractBuckets } from "./exponential-difference.ts";

/** State of one series at the destination. */
interface DeltaBase {
  readonly descriptor: MetricDescriptor;
  /** End of the last delivered interval, or the start of the series. Unix time in ms. */
  readonly sinceMs: number;
  /** The last values that were read have been delivered, in a request with this time. */
  commit(timeMs: number): void;
}

export class NumberDelta implements DeltaBase {
  readonly kind = "number";
  readonly descriptor: MetricDescriptor;
  readonly series: NumberSeries;
  sinceMs: number;
  #startTimeMs: number;
  #sent: number;
  #seen: number;

  constructor(descriptor: MetricDescriptor, series: NumberSeries) {
    const { inherited, startTimeMs } = series;
    this.descriptor = descriptor;
    this.series = series;
    this.sinceMs = inherited?.timeMs ?? startTimeMs;
    this.#startTimeMs = startTimeMs;
    this.#sent = inherited?.value ?? 0;
    this.#seen = this.#sent;
  }

  /** Returns the difference to the delivered values. */
  read(): number {
    const { value, startTimeMs } = this.series;
    if (startTimeMs !== this.#startTimeMs || value < this.#seen) {
      // An observed total was reset. What was counted before and not delivered is still due.
      this.#sent -= this.#seen;
      this.#startTimeMs = startTimeMs;
    }
    this.#seen = value;
    return value - this.#sent;
  }

  /** Takes over undelivered values of an earlier series with the same attributes. */
  inherit(predecessor: NumberDelta): void {
    this.#sent -= predecessor.read();
    this.sinceMs = predecessor.sinceMs;
  }

  isSettled(): boolean {
    return this.read() === 0;
  }

  commit(timeMs: number): void {
    this.#sent = this.#seen;
    this.sinceMs = timeMs;
  }
}

/** Counted values, or their difference. */
type HistogramTotals = Omit<HistogramValues, "bounds" | "exemplars">;

export class HistogramDelta implements DeltaBase {
  readonly kind = "histogram";
  readonly descriptor: MetricDescriptor;
  readonly series: HistogramSeries;
  sinceMs: number;
  readonly #exponential: boolean;
  #startTimeMs: number;
  #sent: HistogramTotals;
  #seen: HistogramTotals;

  constructor(descriptor: MetricDescriptor, series: HistogramSeries, aggregation: HistogramAggregation) {
    this.descriptor = descriptor;
    this.series = series;
    this.sinceMs = series.startTimeMs;
    this.#startTimeMs = series.startTimeMs;
    this.#exponential = aggregation === "base2_exponential_bucket_histogram";
    this.#sent = this.#nothing();
    this.#seen = this.#sent;
  }

  read(): HistogramTotals {
    const { series } = this;
    if (series.bucketCounts.length !== this.#sent.bucketCounts.length) {
      // The bounds changed. Undelivered values cannot be converted to the new bounds and are lost.
      this.#sent = this.#nothing();
    } else if (series.startTimeMs !== this.#startTimeMs || series.count < this.#seen.count) {
      this.#sent = difference(this.#sent, this.#seen);
    }
    this.#startTimeMs = series.startTimeMs;
    this.#seen = {
      count: series.count,
      sum: series.sum,
      bucketCounts: series.bucketCounts.slice(),
      exponential: this.#exponential ? addBuckets(emptyBuckets, series.exponential ?? emptyBuckets) : undefined,
    };
    return difference(this.#seen, this.#sent);
  }

  inherit(predecessor: HistogramDelta): void {
    const left = predecessor.read();
    if (left.bucketCounts.length !== this.#sent.bucketCounts.length) return;
    this.#sent = difference(this.#sent, left);
    this.sinceMs = predecessor.sinceMs;
  }

  isSettled(): boolean {
    return this.read().count === 0;
  }

  commit(timeMs: number): void {
    this.#sent = this.#seen;
    this.sinceMs = timeMs;
  }

  #nothing(): HistogramTotals {
    const bucketCounts = this.series.bucketCounts.map(() => 0);
    return { count: 0, sum: 0, bucketCounts, exponential: this.#exponential ? emptyBuckets : undefined };
  }
}

function difference(left: HistogramTotals, right: HistogramTotals): HistogramTotals {
  return {
    count: left.count - right.count,
    sum: left.sum - right.sum,
    bucketCounts: left.bucketCounts.map((count, index) => count - (right.bucketCounts[index] ?? 0)),
    exponential:
      left.exponential === undefined || right.exponential === undefined
        ? undefined
        : subtractBuckets(left.exponential, right.exponential),
  };
}

export type SeriesDelta = NumberDelta | HistogramDelta;

export interface DeltaTrackerOptions {
  readonly temporality: MetricTemporality;
  readonly histogramAggregation: HistogramAggregation;
  /** Maximum number of ended series with undelivered values. Above it, the oldest are dropped. */
  readonly maximumEnded: number;
  readonly onForgotten: (count: number) => void;
}

export class DeltaTracker {
  readonly #options: DeltaTrackerOptions;
  readonly #deltas = new Map<Series, SeriesDelta>();

  constructor(options: DeltaTrackerOptions) {
    this.#options = options;
  }

  /** Number of tracked series: live ones, and ended ones with undelivered values. */
  get size(): number {
    return this.#deltas.size;
  }

  /** Source: OTLP metrics exporter specification, OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE. */
  isDelta(descriptor: MetricDescriptor, series: Series): boolean {
    const { temporality } = this.#options;
    if (temporality === "cumulative") return false;
    if (descriptor.instrument !== "counter" && descriptor.instrument !== "histogram") return false;
    // `lowmemory`: values of observable groups are asynchronous instruments and stay cumulative. There are no
    // asynchronous histograms.
    return temporality === "delta" || descriptor.instrument === "histogram" || series.group === undefined;
  }

  /** Returns the state of a series with delta temporality and starts tracking it. */
  of(descriptor: MetricDescriptor, series: Series): SeriesDelta {
    const present = this.#deltas.get(series);
    if (present !== undefined) return present;
    const delta =
      series.kind === "number"
        ? new NumberDelta(descriptor, series)
        : new HistogramDelta(descriptor, series, this.#options.histogramAggregation);
    this.#deltas.set(series, delta);
    return delta;
  }

  /**
   * Starts tracking all series with delta temporality, so that their end is noticed even if an export fails before it
   * reaches them.
   */
  enroll(families: readonly MetricFamily[]): void {
    if (this.#options.temporality === "cumulative") return;
    for (const { descriptor, series } of families) {
      for (const one of series) if (this.isDelta(descriptor, one)) this.of(descriptor, one);
    }
  }

  /** Ended series with undelivered values. Where a new series has the same attributes, it takes over these values. */
  takeEnded(families: readonly MetricFamily[]): readonly SeriesDelta[] {
    const ended = [...this.#deltas.values().filter(({ series }) => series.removed)];
    const owing: SeriesDelta[] = [];
    const successors = findSuccessors(ended, families);
    for (const delta of ended) {
      const successor = successors.get(delta.series);
      if (delta.isSettled()) this.#deltas.delete(delta.series);
      else if (successor === undefined) owing.push(delta);
      else this.#handOver(delta, this.of(delta.descriptor, successor));
    }
    return this.#withinLimit(owing);
  }

  /** The request with these values was delivered. */
  commit(sent: readonly SeriesDelta[], timeMs: number): void {
    for (const delta of sent) delta.commit(timeMs);
  }

  /** While the destination does not accept metrics, ended series are not tracked for it. */
  forgetEnded(): void {
    for (const series of this.#deltas.keys()) if (series.removed) this.#deltas.delete(series);
  }

  #handOver(delta: SeriesDelta, heir: SeriesDelta): void {
    if (delta.kind === "number" && heir.kind === "number") heir.inherit(delta);
    if (delta.kind === "histogram" && heir.kind === "histogram") heir.inherit(delta);
    this.#deltas.delete(delta.series);
  }

  #withinLimit(owing: readonly SeriesDelta[]): readonly SeriesDelta[] {
    const excess = owing.length - this.#options.maximumEnded;
    if (excess <= 0) return owing;
    for (const { series } of owing.slice(0, excess)) this.#deltas.delete(series);
    this.#options.onForgotten(excess);
    return owing.slice(excess);
  }
}

/** Maps ended series to live ones of the same metric with the same attributes. */
export function findSuccessors(ended: readonly EndedSeries[], families: readonly MetricFamily[]): Map<Series, Series> {
  const endedOf = Map.groupBy(ended, ({ descriptor }) => descriptor.name);
  const successors = new Map<Series, Series>();
  for (const family of families.filter(({ descriptor }) => endedOf.has(descriptor.name))) {
    const live = new Map(family.series.map((series) => [encodedAttributesOf(series), series]));
    for (const { series } of endedOf.get(family.descriptor.name) ?? []) {
      const successor = live.get(encodedAttributesOf(series));
      if (successor?.removed === false) successors.set(series, successor);
    }
  }
  return successors;
}
