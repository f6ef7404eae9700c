/** Encodes data points of metrics. Field numbers: opentelemetry/proto/metrics/v1. */
import type { Exemplar, ExponentialBuckets, HistogramSeries, Series } from "../../metrics/snapshot.ts";
import type { MetricDescriptor } from "../../port.ts";
import { writeAttribute } from "./encode-common.ts";
import type { BucketDifference } from "./exponential-difference.ts";
import { ProtobufWriter } from "./protobuf-writer.ts";

const POINT_FIELD = 1;
const NO_RECORDED_VALUE = 1;
const NUMBER_ATTRIBUTES_FIELD = 7;
const EXPLICIT = { attributes: 9, exemplar: 8, minimum: 11, maximum: 12 };
const EXPONENTIAL = { attributes: 1, exemplar: 11, minimum: 12, maximum: 13 };

/** Every kind of point has these. */
export interface Point {
  readonly descriptor: MetricDescriptor;
  readonly series: Series;
  readonly isExponential: boolean;
  /** Unix time in ms. Gauges have none. */
  readonly startMs: number | undefined;
  readonly timeMs: number;
}

const scratch = new ProtobufWriter();

/**
 * Encoded attributes of a series, including tags, one character per byte. They never change and are cached on the
 * series. They are strings because 200,000 buffers would slow down every garbage collection.
 */
export function encodedAttributesOf(series: Series): string {
  series.encodedAttributes ??= encodeAttributes(series);
  return series.encodedAttributes;
}

function encodeAttributes(series: Series): string {
  const field = series.kind === "histogram" ? EXPLICIT.attributes : NUMBER_ATTRIBUTES_FIELD;
  scratch.truncate(0);
  for (const [key, value] of series.attributes) writeAttribute(scratch, field, key, value);
  return scratch.toByteText();
}

/** `info` and `stateset` are ones and zeros. Counts are ints if the registry says so. */
function isInt({ instrument, valueType }: MetricDescriptor): boolean {
  return valueType === "int" || instrument === "info" || instrument === "stateset";
}

export function writeNumberPoint(writer: ProtobufWriter, point: Point, value: number, exemplar?: Exemplar): void {
  const mark = beginPoint(writer, point);
  const asInt = isInt(point.descriptor);
  if (asInt && Number.isSafeInteger(value)) writer.integer64(6, value);
  else writer.double(4, value);
  if (exemplar !== undefined) writeExemplar(writer, 5, exemplar, asInt);
  writer.end(mark);
}

export interface HistogramValues extends Pick<
  HistogramSeries,
  "count" | "sum" | "bucketCounts" | "bounds" | "exemplars"
> {
  /** The engine knows minimum and maximum only since the start of the series, so a difference has none. */
  readonly exponential: (BucketDifference & Partial<ExponentialBuckets>) | undefined;
}

export function writeHistogramPoint(writer: ProtobufWriter, point: Point, values: HistogramValues): void {
  const { exponential, exemplars } = values;
  const fields = point.isExponential ? EXPONENTIAL : EXPLICIT;
  const mark = beginPoint(writer, point);
  writer.integer64(4, values.count);
  writer.double(5, values.sum);
  if (point.isExponential && exponential !== undefined) writeExponentialBuckets(writer, exponential);
  else {
    writer.packedFixed64(6, values.bucketCounts);
    writer.packedDouble(7, values.bounds);
  }
  for (const exemplar of exemplars) if (exemplar !== undefined) writeExemplar(writer, fields.exemplar, exemplar, false);
  writeExtreme(writer, fields.minimum, exponential?.minimum);
  writeExtreme(writer, fields.maximum, exponential?.maximum);
  writer.end(mark);
}

function writeExponentialBuckets(writer: ProtobufWriter, buckets: BucketDifference): void {
  writer.sint32(6, buckets.scale);
  writer.integer64(7, buckets.zeroCount);
  if (buckets.positiveCounts.length === 0) return;
  const positive = writer.begin(8);
  writer.sint32(1, buckets.positiveOffset);
  writer.packedVarint(2, buckets.positiveCounts);
  writer.end(positive);
}

/** A point without a value: the series has ended. */
export function writeEndedPoint(writer: ProtobufWriter, point: Point): void {
  const mark = beginPoint(writer, point);
  writer.uint(point.series.kind === "histogram" ? 10 : 8, NO_RECORDED_VALUE);
  writer.end(mark);
}

function beginPoint(writer: ProtobufWriter, { series, isExponential, startMs, timeMs }: Point): number {
  const mark = writer.begin(POINT_FIELD);
  if (startMs !== undefined) writer.integer64(2, startMs * 1e6);
  writer.integer64(3, timeMs * 1e6);
  // The cached attributes have the field number of explicit histograms.
  if (!isExponential) writer.raw(encodedAttributesOf(series));
  else for (const [key, value] of series.attributes) writeAttribute(writer, EXPONENTIAL.attributes, key, value);
  return mark;
}

function writeExtreme(writer: ProtobufWriter, field: number, value: number | undefined): void {
  if (value !== undefined && !Number.isNaN(value)) writer.double(field, value);
}

function writeExemplar(writer: ProtobufWriter, field: number, exemplar: Exemplar, asInt: boolean): void {
  const mark = writer.begin(field);
  writer.integer64(2, exemplar.timeMs * 1e6);
  if (asInt && Number.isSafeInteger(exemplar.value)) writer.integer64(6, exemplar.value);
  else writer.double(3, exemplar.value);
  writer.hex(4, exemplar.spanId);
  writer.hex(5, exemplar.traceId);
  writer.end(mark);
}
