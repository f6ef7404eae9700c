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
import { type EndedSeries, type Exemplar, hasValue, type MetricFamily, type Series } from "../../metrics/snapshot.ts";
import type { AttributeValue, MetricDescriptor } from "../../port.ts";
import type { HistogramAggregation } from "../../telemetry-options.ts";
import type { DeltaTracker, SeriesDelta } from "./delta-tracker.ts";
import { type ItemOrigin, openGroup } from "./encode-common.ts";
import {
  encodedAttributesOf,
  type Point,
  writeEndedPoint,
  writeHistogramPoint,
  writeNumberPoint,
} from "./encode-points.ts";
import { MAXIMUM_REQUEST_BYTES, type EncodedRequest } from "./encoded-request.ts";
import { ProtobufWriter } from "./protobuf-writer.ts";

export interface MetricsEncoderOptions extends ItemOrigin {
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
/** Requests and points need this much space in addition to attributes and buckets. */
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
      if (one.removed || !hasValue(one)) continue;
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

/** A value that no series of the engine holds. */
export interface Measurement {
  readonly descriptor: MetricDescriptor;
  readonly value: number;
  readonly attributes: Readonly<Record<string, AttributeValue>>;
}

export interface MeasurementOptions extends MetricsEncoderOptions {
  readonly startTimeMs: number;
  /** The points have no values, and end their series. */
  readonly isEnd: boolean;
}

/** Encodes a few values as one request. */
export function encodeMeasurements(measurements: readonly Measurement[], options: MeasurementOptions): EncodedRequest {
  const builder = new MetricsRequestBuilder(options);
  const common = { kind: "number", startTimeMs: options.startTimeMs, removed: false } as const;
  const byMetric = Map.groupBy(measurements, ({ descriptor }) => descriptor);
  for (const { descriptor, value, attributes } of [...byMetric.values()].flat()) {
    const series = { ...common, value, attributes: Object.entries(attributes) };
    if (options.isEnd) builder.addEnded({ descriptor, series });
    else builder.addPoint(descriptor, series);
  }
  return builder.take();
}

const correctedStarts = new WeakMap<Series, { readonly wrongMs: number; readonly startMs: number }>();

/**
 * A series that began in the future begins with the first point that shows this, which OTLP calls an unknown start time.
 * The start must then stay, because backends take each new one for a reset.
 */
function startOf(series: Series, timeMs: number): number {
  const corrected = correctedStarts.get(series);
  const startMs = corrected?.wrongMs === series.startTimeMs ? corrected.startMs : series.startTimeMs;
  if (startMs <= timeMs) return startMs;
  correctedStarts.set(series, { wrongMs: series.startTimeMs, startMs: timeMs });
  return timeMs;
}

class MetricsRequestBuilder {
  readonly #options: MetricsEncoderOptions;
  readonly #targetBytes: number;
  readonly #maximumPointBytes: number;
  readonly #writer: ProtobufWriter;
  #closeGroup: (() => void) | undefined;
  /** All points of a request have this time. */
  #timeMs = 0;
  #metric: OpenMetric | undefined;
  #ended: EndedSeries[] = [];
  #deltas: SeriesDelta[] = [];
  items = 0;

  constructor(options: MetricsEncoderOptions) {
    const maximumBytes = options.maximumBytes ?? MAXIMUM_REQUEST_BYTES;
    this.#options = options;
    this.#targetBytes = Math.min(options.targetBytes ?? DEFAULT_TARGET_BYTES, maximumBytes / 2);
    this.#maximumPointBytes = maximumBytes - this.#targetBytes - ENVELOPE_BYTES;
    this.#writer = options.writer ?? new ProtobufWriter();
    this.#writer.truncate(0);
  }

  get isFull(): boolean {
    return this.#writer.length >= this.#targetBytes;
  }

  addPoint(descriptor: MetricDescriptor, series: Series): void {
    const { deltas } = this.#options;
    if (deltas?.isDelta(descriptor, series) === true) return this.addDelta(deltas.of(descriptor, series));
    const point = this.#prepare(descriptor, series);
    if (point === undefined) return;
    if (series.kind === "histogram") writeHistogramPoint(this.#writer, point, series);
    else writeNumberPoint(this.#writer, point, series.value, series.exemplar);
  }

  /** Unchanged series are skipped. The interval of the next point begins where the last one ended. */
  addDelta(delta: SeriesDelta): void {
    const point = delta.isSettled() ? undefined : this.#prepare(delta.descriptor, delta.series, delta.sinceMs);
    if (point === undefined) return;
    const { startMs = 0 } = point;
    const ifRecent = (exemplar?: Exemplar) => (exemplar && exemplar.timeMs >= startMs ? exemplar : undefined);
    if (delta.kind === "number") writeNumberPoint(this.#writer, point, delta.read(), ifRecent(delta.series.exemplar));
    else {
      const { bounds, exemplars } = delta.series;
      writeHistogramPoint(this.#writer, point, { ...delta.read(), bounds, exemplars: exemplars.map(ifRecent) });
    }
    this.#deltas.push(delta);
  }

  addEnded(ended: EndedSeries): void {
    this.#ended.push(ended);
    const point = this.#prepare(ended.descriptor, ended.series);
    if (point !== undefined) writeEndedPoint(this.#writer, point);
  }

  take(): EncodedMetrics {
    this.#closeMetric();
    this.#closeGroup?.();
    const bytes = this.#writer.take();
    const request = { bytes, items: this.items, timeMs: this.#timeMs, ended: this.#ended, deltas: this.#deltas };
    this.#ended = [];
    this.#deltas = [];
    this.items = 0;
    return request;
  }

  /**
   * Counts a point, and opens the messages around it. Returns undefined if it is too large for any request.
   * @param sinceMs is present if the point is a difference
   */
  #prepare(descriptor: MetricDescriptor, series: Series, sinceMs?: number): Point | undefined {
    const buckets = series.kind === "histogram" ? series.bounds.length : 0;
    if (encodedAttributesOf(series).length + buckets * BYTES_PER_BUCKET > this.#maximumPointBytes) {
      this.#options.onOversized?.(1);
      return undefined;
    }
    if (this.items++ === 0) {
      this.#closeGroup = openGroup(this.#writer, this.#options);
      this.#timeMs = this.#options.now();
    }
    const timeMs = this.#timeMs;
    const startMs =
      descriptor.instrument === "gauge" ? undefined : Math.min(sinceMs ?? startOf(series, timeMs), timeMs);
    const isWanted = this.#options.histogramAggregation === "base2_exponential_bucket_histogram";
    const isExponential = isWanted && series.kind === "histogram" && series.exponential !== undefined;
    this.#openMetric(descriptor, sinceMs !== undefined, isExponential);
    return { descriptor, series, isExponential, startMs, timeMs };
  }

  #openMetric(descriptor: MetricDescriptor, delta: boolean, exponential: boolean): void {
    const open = this.#metric;
    if (open?.descriptor === descriptor && open.delta === delta && open.exponential === exponential) return;
    this.#closeMetric();
    const writer = this.#writer;
    const metricMark = writer.begin(2);
    writer.string(1, descriptor.name);
    writer.string(2, descriptor.brief);
    writer.string(3, descriptor.unit);
    const dataMark = writer.begin(exponential ? EXPONENTIAL_DATA_FIELD : DATA_FIELD[descriptor.instrument]);
    this.#metric = { descriptor, delta, exponential, metricMark, dataMark };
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

interface OpenMetric {
  readonly descriptor: MetricDescriptor;
  readonly delta: boolean;
  readonly exponential: boolean;
  readonly metricMark: number;
  readonly dataMark: number;
}
