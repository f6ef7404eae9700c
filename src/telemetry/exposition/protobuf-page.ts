/**
 * Writes the page as Prometheus protobuf, the only format with native histograms: a stream of MetricFamily messages,
 * each with its length in front. Source: client_model `io/prometheus/client/metrics.proto`; the numbers below are its
 * field numbers.
 *
 * A histogram with exponential buckets has both forms in one message, like in Prometheus's own libraries; the scraper
 * uses the one it is configured for. Because the length comes first, a family must be complete before its first byte
 * can be sent.
 */
import type { Exemplar, HistogramSeries, NumberSeries, Series } from "../metrics/snapshot.ts";
import { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { escapeName } from "./escaping.ts";
import { isInside, seriesOf } from "./family-series.ts";
import { cachedLabelNames, forEachLabel } from "./labels.ts";
import { nativeHistogramOf, ZERO_THRESHOLD } from "./native-histogram.ts";
import { type PageFamily, TARGET_INFO } from "./page-family.ts";
import type { PageContext } from "./page-context.ts";
import { prometheusLabelName } from "./prometheus-names.ts";

const FAMILY = { name: 1, help: 2, type: 3, metric: 4, unit: 5 } as const;
const METRIC = { label: 1, gauge: 2, counter: 3, histogram: 7 } as const;
const LABEL = { name: 1, value: 2 } as const;
const GAUGE = { value: 1 } as const;
const COUNTER = { value: 1, exemplar: 2, createdTimestamp: 3 } as const;
const HISTOGRAM = {
  sampleCount: 1,
  sampleSum: 2,
  bucket: 3,
  schema: 5,
  zeroThreshold: 6,
  zeroCount: 7,
  positiveSpan: 12,
  positiveDelta: 13,
  createdTimestamp: 15,
} as const;
const BUCKET = { cumulativeCount: 1, upperBound: 2, exemplar: 3 } as const;
const SPAN = { offset: 1, length: 2 } as const;
const EXEMPLAR = { label: 1, value: 2, timestamp: 3 } as const;
const TIMESTAMP = { seconds: 1, nanos: 2 } as const;
const TYPE = { counter: 0, gauge: 1, info: 1, stateset: 1, histogram: 4 } as const;

const PAUSE = Buffer.alloc(0);

export function* renderProtobufPage(
  families: readonly PageFamily[],
  context: PageContext,
): Generator<Buffer, void, void> {
  const writer = new ProtobufWriter();
  for (const family of families) {
    const message = new FamilyMessage(family, context, writer);
    for (const series of seriesOf(family)) if (message.write(series)) yield PAUSE;
    yield* message.take();
  }
  yield* targetInfo(context, writer);
}

/** Writes the message of one family, in parts. */
class FamilyMessage {
  readonly #page: PageFamily;
  readonly #context: PageContext;
  readonly #writer: ProtobufWriter;
  readonly #labelName: (key: string) => string;
  readonly #pieces: Buffer[] = [];
  #headWritten = false;

  constructor(page: PageFamily, context: PageContext, writer: ProtobufWriter) {
    this.#page = page;
    this.#context = context;
    this.#writer = writer;
    this.#labelName = cachedLabelNames((key) => escapeName(prometheusLabelName(key), context.escaping));
  }

  /** Whether a part is full. */
  write(series: Series): boolean {
    const writer = this.#writer;
    if (!this.#headWritten) this.#writeHead();
    const metric = writer.begin(FAMILY.metric);
    const { scopeAttributes } = this.#context;
    const attributes = scopeAttributes.length === 0 ? series.attributes : [...series.attributes, ...scopeAttributes];
    forEachLabel(attributes, this.#labelName, (name, value) => writeLabel(writer, METRIC.label, name, value));
    if (series.kind === "histogram") writeHistogram(writer, series);
    else if (this.#page.type === "counter") writeCounter(writer, series);
    else {
      const gauge = writer.begin(METRIC.gauge);
      writer.double(GAUGE.value, series.value);
      writer.end(gauge);
    }
    writer.end(metric);
    if (writer.length < this.#context.chunkBytes) return false;
    this.#cut();
    return true;
  }

  /** The message with its length in front. Empty if the family has no series. */
  *take(): Generator<Buffer, void, void> {
    if (!this.#headWritten) return;
    this.#cut();
    const length = this.#pieces.reduce((sum, piece) => sum + piece.length, 0);
    yield varint(length);
    yield* this.#pieces;
  }

  #writeHead(): void {
    this.#headWritten = true;
    const { name, help, type, unit } = this.#page;
    const writer = this.#writer;
    writer.string(FAMILY.name, escapeName(name, this.#context.escaping));
    if (help !== "") writer.string(FAMILY.help, help);
    writer.int64(FAMILY.type, TYPE[type]);
    if (unit !== undefined) writer.string(FAMILY.unit, unit);
  }

  #cut(): void {
    if (this.#writer.length > 0) this.#pieces.push(this.#writer.toBytes());
    this.#writer.truncate(0);
  }
}

function writeLabel(writer: ProtobufWriter, field: number, name: string, value: string): void {
  const label = writer.begin(field);
  writer.string(LABEL.name, name);
  writer.string(LABEL.value, value);
  writer.end(label);
}

function writeCounter(writer: ProtobufWriter, series: NumberSeries): void {
  const counter = writer.begin(METRIC.counter);
  writer.double(COUNTER.value, series.value);
  if (series.exemplar !== undefined) writeExemplar(writer, COUNTER.exemplar, series.exemplar);
  writeTimestamp(writer, COUNTER.createdTimestamp, series.startTimeMs);
  writer.end(counter);
}

function writeHistogram(writer: ProtobufWriter, series: HistogramSeries): void {
  const { bounds, bucketCounts, exponential } = series;
  const histogram = writer.begin(METRIC.histogram);
  const native = exponential === undefined ? undefined : nativeHistogramOf(exponential);
  let upTo = 0;
  for (let bucket = 0; bucket <= bounds.length; bucket++) upTo += bucketCounts[bucket] ?? 0;
  writer.int64(HISTOGRAM.sampleCount, upTo);
  writer.double(HISTOGRAM.sampleSum, series.sum);
  writeBuckets(writer, series);
  if (native !== undefined) {
    writer.int64(HISTOGRAM.schema, zigzag(native.schema));
    writer.double(HISTOGRAM.zeroThreshold, ZERO_THRESHOLD);
    writer.int64(HISTOGRAM.zeroCount, native.zeroCount);
    for (const { offset, length } of native.spans) {
      const span = writer.begin(HISTOGRAM.positiveSpan);
      writer.int64(SPAN.offset, zigzag(offset));
      writer.int64(SPAN.length, length);
      writer.end(span);
    }
    for (const delta of native.deltas) writer.int64(HISTOGRAM.positiveDelta, zigzag(delta));
  }
  writeTimestamp(writer, HISTOGRAM.createdTimestamp, series.startTimeMs);
  writer.end(histogram);
}

function writeBuckets(writer: ProtobufWriter, series: HistogramSeries): void {
  const { bounds, bucketCounts, exemplars } = series;
  let upTo = 0;
  for (let index = 0; index <= bounds.length; index++) {
    upTo += bucketCounts[index] ?? 0;
    const exemplar = exemplars[index];
    const bucket = writer.begin(HISTOGRAM.bucket);
    writer.int64(BUCKET.cumulativeCount, upTo);
    writer.double(BUCKET.upperBound, bounds[index] ?? Infinity);
    if (exemplar !== undefined && isInside(exemplar, bounds, index)) {
      writeExemplar(writer, BUCKET.exemplar, exemplar);
    }
    writer.end(bucket);
  }
}

function writeExemplar(writer: ProtobufWriter, field: number, exemplar: Exemplar): void {
  const message = writer.begin(field);
  if (exemplar.traceId !== "") {
    writeLabel(writer, EXEMPLAR.label, "trace_id", exemplar.traceId);
    writeLabel(writer, EXEMPLAR.label, "span_id", exemplar.spanId);
  }
  writer.double(EXEMPLAR.value, exemplar.value);
  writeTimestamp(writer, EXEMPLAR.timestamp, exemplar.timeMs);
  writer.end(message);
}

function writeTimestamp(writer: ProtobufWriter, field: number, timeMs: number): void {
  const timestamp = writer.begin(field);
  const seconds = Math.floor(timeMs / 1000);
  writer.int64(TIMESTAMP.seconds, seconds);
  writer.int64(TIMESTAMP.nanos, Math.floor((timeMs - seconds * 1000) * 1e6));
  writer.end(timestamp);
}

function* targetInfo({ resource, escaping }: PageContext, writer: ProtobufWriter): Generator<Buffer, void, void> {
  writer.truncate(0);
  writer.string(FAMILY.name, escapeName(TARGET_INFO, escaping));
  writer.string(FAMILY.help, "Target metadata");
  writer.int64(FAMILY.type, TYPE.info);
  const metric = writer.begin(FAMILY.metric);
  const attributes = Object.entries(resource).map(([key, value]) => [key, String(value)] as const);
  const labelName = (key: string): string => escapeName(prometheusLabelName(key), escaping);
  forEachLabel(attributes, labelName, (name, value) => writeLabel(writer, METRIC.label, name, value));
  const gauge = writer.begin(METRIC.gauge);
  writer.double(GAUGE.value, 1);
  writer.end(gauge);
  writer.end(metric);
  yield varint(writer.length);
  yield writer.toBytes();
}

/** Encodes sint32 and sint64 (zigzag). */
function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  while (rest > 0x7f) {
    bytes.push((rest % 0x80) | 0x80);
    rest = Math.floor(rest / 0x80);
  }
  bytes.push(rest);
  return Buffer.from(bytes);
}
