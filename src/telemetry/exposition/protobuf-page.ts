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
import { ProtobufWriter, varintOf } from "../otlp/encode/protobuf-writer.ts";
import { nativeHistogramOf, ZERO_THRESHOLD } from "./native-histogram.ts";
import { isInside, type PageFamily } from "./page-family.ts";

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
  chunkBytes: number,
): Generator<Buffer, void, void> {
  const writer = new ProtobufWriter();
  for (const family of families) {
    const pieces: Buffer[] = [];
    let isEmpty = true;
    for (const series of family.series()) {
      if (isEmpty) writeHead(writer, family);
      isEmpty = false;
      writeSeries(writer, family, series);
      if (writer.length < chunkBytes) continue;
      pieces.push(writer.take());
      yield PAUSE;
    }
    if (isEmpty) continue;
    pieces.push(writer.take());
    yield varintOf(pieces.reduce((sum, piece) => sum + piece.length, 0));
    yield* pieces;
  }
}

function writeHead(writer: ProtobufWriter, { name, help, type, unit }: PageFamily): void {
  writer.string(FAMILY.name, name);
  if (help !== "") writer.string(FAMILY.help, help);
  writer.int64(FAMILY.type, TYPE[type]);
  if (unit !== undefined) writer.string(FAMILY.unit, unit);
}

function writeSeries(writer: ProtobufWriter, family: PageFamily, series: Series): void {
  const metric = writer.begin(FAMILY.metric);
  for (const [name, value] of family.labelsOf(series)) writeLabel(writer, METRIC.label, name, value);
  if (series.kind === "histogram") writeHistogram(writer, series);
  else if (family.type === "counter") writeCounter(writer, series);
  else {
    const gauge = writer.begin(METRIC.gauge);
    writer.double(GAUGE.value, series.value);
    writer.end(gauge);
  }
  writer.end(metric);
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
  const { count, exponential } = series;
  const histogram = writer.begin(METRIC.histogram);
  const native = exponential === undefined ? undefined : nativeHistogramOf(exponential);
  writer.int64(HISTOGRAM.sampleCount, count);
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

/** Encodes sint32 and sint64 (zigzag). */
function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}
