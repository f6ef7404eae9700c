/**
 * Encodes metric points as OTLP export requests. Field numbers: opentelemetry/proto/metrics/v1.
 *
 * Reads the engine's live series piece by piece. The caller sends each request and yields to other work at each pause.
 * A point has the time at which its request was started. The encoded attributes of a series never change, so they are
 * cached on the series.
 *
 * OTLP has no `info` and `stateset`: they are sent as non-monotonic sums, as the OpenMetrics compatibility
 * specification requires.
 */
import type { SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { EndedSeries, Exemplar, HistogramSeries, MetricFamily, Series } from "../../metrics/snapshot.ts";
import type { MetricDescriptor } from "../../port.ts";
import type { HistogramAggregation } from "../../telemetry-options.ts";
import {
  isExponential,
  type DeltaTracker,
  type HistogramDelta,
  type NumberDelta,
  type SeriesDelta,
} from "./delta-tracker.ts";
import { writeResource, writeScope } from "./encode-common.ts";
import {
  encodedAttributesOf,
  writeEndedPoint,
  writeExponentialPoint,
  writeHistogramPoint,
  writeNumberPoint,
} from "./encode-points.ts";
import { MAXIMUM_REQUEST_BYTES, type EncodedRequest } from "./encoded-request.ts";
import { ProtobufWriter } from "./protobuf-writer.ts";

export interface MetricsEncoderOptions {
  readonly resource: SpanResource;
  readonly scope: SpanScope;
  /** Unix time in ms. */
  readonly now: () => number;
  /** A request is complete at this size. Default 2 MiB: half of what receivers accept, and quick to write. */
  readonly targetBytes?: number;
  /** Maximum size of a request. Points that do not fit are dropped. Default 4 MiB. */
  readonly maximumBytes?: number;
  /** Default: explicit buckets. */
  readonly histogramAggregation?: HistogramAggregation | undefined;
  /** Present if sums and histograms can be sent as deltas. */
  readonly deltas?: DeltaTracker;
  /** Reused between exports. */
  readonly writer?: ProtobufWriter;
  /** Number of points that were too large for any request. */
  readonly onOversized?: (points: number) => void;
}

/** Series that have ended. */
export interface EndedPoints {
  /** Each gets one point without a value. */
  readonly series: readonly EndedSeries[];
  /** Each gets one last difference. */
  readonly deltas: readonly SeriesDelta[];
}

export interface EncodedMetrics extends EncodedRequest {
  /** Time of all points, Unix time in ms. */
  readonly timeMs: number;
  /** Ended series in this request. */
  readonly ended: readonly EndedSeries[];
  /** Differences in this request. */
  readonly deltas: readonly SeriesDelta[];
}

const DEFAULT_TARGET_BYTES = 2 * 1024 * 1024;
const DELTA = 1;
const CUMULATIVE = 2;
/**
 * Number of points between pauses. The first export also encodes all attributes and then needs up to 10 ms for this
 * many; later ones need less than 1 ms.
 */
const POINTS_BETWEEN_PAUSES = 1_024;
/** Field of `Metric` that contains the points. */
const DATA_FIELD = { gauge: 5, counter: 7, updowncounter: 7, info: 7, stateset: 7, histogram: 9 } as const;
const EXPONENTIAL_DATA_FIELD = 10;
/** What requests and points need in addition to attributes and buckets. */
const ENVELOPE_BYTES = 4_096;
const BYTES_PER_BUCKET = 128;

/**
 * Encodes all points of `families` and of ended series. Yields requests, and `undefined` after every few ms of work.
 */
export function* encodeMetrics(
  families: readonly MetricFamily[],
  ended: EndedPoints,
  options: MetricsEncoderOptions,
): Generator<EncodedMetrics | undefined, void, void> {
  const builder = new MetricsRequestBuilder(options);
  const endedOf = Map.groupBy(ended.series, ({ descriptor }) => descriptor);
  const deltasOf = Map.groupBy(ended.deltas, ({ descriptor }) => descriptor);

  function* addEnded(descriptor: MetricDescriptor): Generator<EncodedMetrics, void, void> {
    for (const delta of deltasOf.get(descriptor) ?? []) {
      builder.addDelta(delta);
      if (builder.isFull) yield builder.take();
    }
    for (const one of endedOf.get(descriptor) ?? []) {
      builder.addEnded(one);
      if (builder.isFull) yield builder.take();
    }
    deltasOf.delete(descriptor);
    endedOf.delete(descriptor);
  }

  let points = 0;
  for (const { descriptor, series } of families) {
    // Iterate over a copy: series can be added or removed while a request is being sent.
    for (const one of series.slice()) {
      if (one.removed || (one.kind === "number" && Number.isNaN(one.value))) continue;
      builder.addPoint(descriptor, one);
      points++;
      if (builder.isFull) yield builder.take();
      else if (points % POINTS_BETWEEN_PAUSES === 0) yield undefined;
    }
    yield* addEnded(descriptor);
  }
  // Metrics without remaining series.
  for (const descriptor of [...deltasOf.keys(), ...endedOf.keys()]) yield* addEnded(descriptor);
  if (builder.items > 0) yield builder.take();
}

class MetricsRequestBuilder {
  readonly #options: MetricsEncoderOptions;
  readonly #targetBytes: number;
  readonly #maximumPointBytes: number;
  readonly #aggregation: HistogramAggregation;
  readonly #writer: ProtobufWriter;
  readonly #scratch = new ProtobufWriter();
  #open: OpenRequest | undefined;
  #metric: OpenMetric | undefined;
  #ended: EndedSeries[] = [];
  #deltas: SeriesDelta[] = [];
  items = 0;

  constructor(options: MetricsEncoderOptions) {
    const maximumBytes = options.maximumBytes ?? MAXIMUM_REQUEST_BYTES;
    this.#options = options;
    this.#targetBytes = Math.min(options.targetBytes ?? DEFAULT_TARGET_BYTES, maximumBytes / 2);
    this.#maximumPointBytes = maximumBytes - this.#targetBytes - ENVELOPE_BYTES;
    this.#aggregation = options.histogramAggregation ?? "explicit_bucket_histogram";
    this.#writer = options.writer ?? new ProtobufWriter();
    this.#writer.truncate(0);
  }

  get isFull(): boolean {
    return this.#writer.length >= this.#targetBytes;
  }

  addPoint(descriptor: MetricDescriptor, series: Series): void {
    const { deltas } = this.#options;
    if (deltas?.isDelta(descriptor, series) === true) this.addDelta(deltas.of(descriptor, series));
    else if (series.kind === "histogram") this.#addHistogram(descriptor, series);
    else {
      const attributes = this.#attributesOf(series, 0);
      if (attributes === undefined) return;
      const timeMs = this.#openMetric(descriptor, false, false);
      const startMs = descriptor.instrument === "gauge" ? undefined : Math.min(series.startTimeMs, timeMs);
      writeNumberPoint(this.#writer, descriptor, series.value, attributes, startMs, timeMs, series.exemplar);
      this.items++;
    }
  }

  /** Unchanged series are skipped. The interval of the next point begins where the last one ended. */
  addDelta(delta: SeriesDelta): void {
    const added = delta.kind === "number" ? this.#addNumberDelta(delta) : this.#addHistogramDelta(delta);
    if (!added) return;
    this.#deltas.push(delta);
    this.items++;
  }

  addEnded(ended: EndedSeries): void {
    const { descriptor, series } = ended;
    const exponential = series.kind === "histogram" && isExponential(this.#aggregation, series);
    this.#ended.push(ended);
    const attributes = this.#attributesOf(series, 0);
    if (attributes === undefined) return;
    const timeMs = this.#openMetric(descriptor, false, exponential);
    const startMs = descriptor.instrument === "gauge" ? undefined : Math.min(series.startTimeMs, timeMs);
    writeEndedPoint(this.#writer, series.kind, exponential, attributes, { startMs, timeMs });
    this.items++;
  }

  take(): EncodedMetrics {
    this.#closeMetric();
    const timeMs = this.#open?.timeMs ?? this.#options.now();
    if (this.#open !== undefined) {
      this.#writer.end(this.#open.scopeMark);
      this.#writer.end(this.#open.resourceMark);
    }
    const bytes = this.#writer.toBytes();
    const request = { bytes, items: this.items, timeMs, ended: this.#ended, deltas: this.#deltas };
    this.#writer.truncate(0);
    this.#open = undefined;
    this.#ended = [];
    this.#deltas = [];
    this.items = 0;
    return request;
  }

  #addHistogram(descriptor: MetricDescriptor, series: HistogramSeries): void {
    const attributes = this.#attributesOf(series, series.bounds.length);
    if (attributes === undefined) return;
    const { exponential } = series;
    const asExponential = isExponential(this.#aggregation, series);
    const timeMs = this.#openMetric(descriptor, false, asExponential);
    const interval = { startMs: Math.min(series.startTimeMs, timeMs), timeMs };
    const { count, sum, exemplars } = series;
    const values = { count, sum, exemplars, minimum: exponential?.minimum, maximum: exponential?.maximum };
    if (asExponential && exponential !== undefined) {
      writeExponentialPoint(this.#writer, values, exponential, attributes, interval);
    } else {
      writeHistogramPoint(this.#writer, values, series.bucketCounts, series.bounds, attributes, interval);
    }
    this.items++;
  }

  #addNumberDelta(delta: NumberDelta): boolean {
    const value = delta.read();
    if (value === 0) return false;
    const { descriptor, series } = delta;
    const attributes = this.#attributesOf(series, 0);
    if (attributes === undefined) return false;
    const timeMs = this.#openMetric(descriptor, true, false);
    const startMs = Math.min(delta.sinceMs, timeMs);
    const exemplar = isWithin(series.exemplar, startMs) ? series.exemplar : undefined;
    writeNumberPoint(this.#writer, descriptor, value, attributes, startMs, timeMs, exemplar);
    return true;
  }

  #addHistogramDelta(delta: HistogramDelta): boolean {
    const { count, sum, bucketCounts, exponential } = delta.read();
    if (count === 0) return false;
    const { descriptor, series } = delta;
    const attributes = this.#attributesOf(series, series.bounds.length);
    if (attributes === undefined) return false;
    const timeMs = this.#openMetric(descriptor, true, exponential !== undefined);
    const interval = { startMs: Math.min(delta.sinceMs, timeMs), timeMs };
    const exemplars = series.exemplars.filter((exemplar) => isWithin(exemplar, interval.startMs));
    // The engine knows minimum and maximum only since the start of the series, not for this interval.
    const values = { count, sum, exemplars, minimum: undefined, maximum: undefined };
    if (exponential === undefined) {
      writeHistogramPoint(this.#writer, values, bucketCounts, series.bounds, attributes, interval);
    } else writeExponentialPoint(this.#writer, values, exponential, attributes, interval);
    return true;
  }

  /** Undefined if the point is too large for any request; it is then counted. */
  #attributesOf(series: Series, buckets: number): string | undefined {
    const attributes = encodedAttributesOf(series, this.#scratch);
    if (attributes.length + buckets * BYTES_PER_BUCKET <= this.#maximumPointBytes) return attributes;
    this.#options.onOversized?.(1);
    return undefined;
  }

  /** Opens the messages that are not open yet, down to the metric. Returns the time of the request. */
  #openMetric(descriptor: MetricDescriptor, delta: boolean, exponential: boolean): number {
    this.#open ??= this.#openRequest();
    const { timeMs } = this.#open;
    const open = this.#metric;
    if (
      open !== undefined &&
      open.descriptor === descriptor &&
      open.delta === delta &&
      open.exponential === exponential
    ) {
      return timeMs;
    }
    this.#closeMetric();
    const writer = this.#writer;
    const metricMark = writer.begin(2);
    writer.string(1, descriptor.name);
    writer.string(2, descriptor.brief);
    writer.string(3, descriptor.unit);
    const dataMark = writer.begin(exponential ? EXPONENTIAL_DATA_FIELD : DATA_FIELD[descriptor.instrument]);
    this.#metric = { descriptor, delta, exponential, metricMark, dataMark };
    return timeMs;
  }

  #openRequest(): OpenRequest {
    const resourceMark = this.#writer.begin(1);
    writeResource(this.#writer, 1, this.#options.resource);
    const scopeMark = this.#writer.begin(2);
    writeScope(this.#writer, this.#options.scope);
    return { resourceMark, scopeMark, timeMs: this.#options.now() };
  }

  #closeMetric(): void {
    if (this.#metric === undefined) return;
    const { descriptor, delta, metricMark, dataMark } = this.#metric;
    if (descriptor.instrument !== "gauge") this.#writer.uint(2, delta ? DELTA : CUMULATIVE);
    if (descriptor.instrument === "counter") this.#writer.bool(3, true);
    this.#writer.end(dataMark);
    this.#writer.end(metricMark);
    this.#metric = undefined;
  }
}

interface OpenRequest {
  readonly resourceMark: number;
  readonly scopeMark: number;
  /** Time of all points in this request. */
  readonly timeMs: number;
}

interface OpenMetric {
  readonly descriptor: MetricDescriptor;
  readonly delta: boolean;
  readonly exponential: boolean;
  readonly metricMark: number;
  readonly dataMark: number;
}

function isWithin(exemplar: Exemplar | undefined, startMs: number): boolean {
  return exemplar !== undefined && exemplar.timeMs >= startMs;
}
