/**
 * The metrics engine's interface for readers: the page (`exposition/`) and the OTLP encoder (`otlp/`). They read live
 * objects without copying. A reader that pauses between series must first copy the list with `series.slice()` and skip
 * those that were `removed` since.
 *
 *   const reader = engine.createReader();      one for each OTLP destination
 *   const { families, ended } = reader.read(); at every export
 *   for (const family of families) for (const series of family.series) …
 *
 * Series of an info have the value 1. A state set is a family of numbers: 1 for the current state and 0 for the others.
 * The state is the attribute with the metric's name.
 *
 * Readers store two values on a series: the OTLP encoder `encodedAttributes`, the page `prefix`. They are released with
 * the series.
 */
import type { AttributeValue, MetricDescriptor } from "../port.ts";

/** Key and value. */
export type SeriesAttribute = readonly [key: string, value: AttributeValue];

/** A measurement with a link to its span, which is exported. */
export interface Exemplar {
  readonly value: number;
  /** Unix time in ms. */
  readonly timeMs: number;
  /** 32 and 16 lower-case hex digits. */
  readonly traceId: string;
  readonly spanId: string;
}

interface SeriesBase {
  /** The attributes are in the descriptor's order, without absent ones. Never changes. */
  readonly attributes: readonly SeriesAttribute[];
  /** Start time of the counts, Unix time in ms. Changes if an observed total is reset. */
  readonly startTimeMs: number;
  readonly removed: boolean;
  /** True if an observable group sets the value (asynchronous instrument). */
  readonly group?: object | undefined;
  /** Used by the OTLP encoder: the encoded attributes, one character per byte, cached between exports. */
  encodedAttributes?: string | undefined;
  /** Used by the page: name and labels of its line, one character per UTF-8 byte. */
  prefix?: string | undefined;
}

export interface InheritedTotal {
  readonly value: number;
  /** When this process continued it, Unix time in ms. */
  readonly timeMs: number;
}

export interface NumberSeries extends SeriesBase {
  readonly kind: "number";
  /** NaN: the gauge was never set and must be skipped. */
  readonly value: number;
  /** Counters only: what an earlier process or another node has counted of the value. */
  readonly inherited?: InheritedTotal | undefined;
  /** Counters only: the newest exemplar. */
  readonly exemplar?: Exemplar | undefined;
}

export interface HistogramSeries extends SeriesBase {
  readonly kind: "histogram";
  /** Upper bounds of all buckets except the last, which is unbounded. */
  readonly bounds: readonly number[];
  /** The counts are not cumulative. Has one more item than `bounds`. */
  readonly bucketCounts: readonly number[];
  readonly sum: number;
  readonly count: number;
  /** The newest exemplar of each bucket. May be shorter than `bucketCounts`. */
  readonly exemplars: readonly (Exemplar | undefined)[];
  /** The same measurements in exponential buckets. Absent if only classic buckets are recorded. */
  readonly exponential: ExponentialBuckets | undefined;
}

/**
 * Base-2 exponential buckets. Source: OpenTelemetry metrics data model, "ExponentialHistogram". Bucket i of
 * `positiveCounts` covers (base^(offset+i), base^(offset+i+1)], base = 2^(2^-scale). Prometheus's native histograms
 * differ only in the offset (by one) and support scales from -4 to 8.
 */
export interface ExponentialBuckets {
  readonly scale: number;
  /** Number of measurements that are exactly 0. */
  readonly zeroCount: number;
  readonly positiveOffset: number;
  /** There are at most 160 counts. */
  readonly positiveCounts: readonly number[];
  /** NaN if nothing was recorded. */
  readonly minimum: number;
  readonly maximum: number;
}

export type Series = NumberSeries | HistogramSeries;

export function hasValue(series: Series): boolean {
  return series.kind === "histogram" || !Number.isNaN(series.value);
}

export interface MetricFamily {
  readonly descriptor: MetricDescriptor;
  /** Live list: series can be added and removed, in any order. */
  readonly series: readonly Series[];
}

/** An ended series. OTLP sends one point without a value (NO_RECORDED_VALUE) for it. */
export interface EndedSeries {
  readonly descriptor: MetricDescriptor;
  readonly series: Series;
}

export interface MetricsSnapshot {
  /** Families with series. */
  readonly families: readonly MetricFamily[];
  /** Series that ended since the previous read. Each is returned once. */
  readonly ended: readonly EndedSeries[];
}

/** View of one reader. It remembers which ended series this reader has seen. */
export interface MetricsReader extends Disposable {
  read(): MetricsSnapshot;
}

export interface MetricsSource {
  /** Families with series, sorted by name. */
  families(): readonly MetricFamily[];
  createReader(): MetricsReader;
}
