/** Decides which well-formed spans, log records and points of one request are kept, and links new traces to their causes. */
import { hash } from "node:crypto";
import { AggregationTemporality } from "#gen/otlp/opentelemetry/proto/metrics/v1/metrics_pb.ts";
import type { GuestCause } from "../guest-port.ts";
import { writeLink } from "../otlp/encode/encode-spans.ts";
import type { MessageRule } from "../otlp/encode/message-rules.ts";
import type { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { MalformedError, type WireReader, wireTypes } from "../otlp/encode/wire-reader.ts";
import { isReservedMetric } from "./reserved-names.ts";

export interface ItemContext {
  /** The host's Unix time in ms. */
  readonly nowMs: number;
  readonly causes: readonly GuestCause[];
  /** Returns whether the VM may have this series. `weight` is the number of series that a backend makes of it. */
  readonly admitSeries: (key: string, weight: number) => boolean;
}

export type ItemFault = "future" | "past" | "series_limit" | "reserved_name" | "invalid_id";

const MAXIMUM_LINKS = 4;
/** These fields of a metric have a sum, a histogram and an exponential histogram. */
const FIELDS_WITH_TEMPORALITY = new Set([7, 9, 10]);
/**
 * Prometheus refuses a whole request for one point that is 11 minutes ahead or 65 behind. A point that is less far ahead
 * blocks its series once the clock is corrected.
 */
const POINT_FUTURE_MS = 60_000;
const POINT_PAST_MS = 50 * 60_000;
/** Spans and log records block nothing, so a guest with a wrong time zone keeps them. */
const FUTURE_MS = 24 * 3_600_000;

export class ItemChecks {
  /** The period of the spans that were kept. */
  startTimeMs = Infinity;
  endTimeMs = -Infinity;
  /** A counter or a histogram of the request has changes instead of totals. */
  hasDeltas = false;
  readonly #writer: ProtobufWriter;
  readonly #context: ItemContext;
  /** The series of the current point shares these parts with other series. */
  readonly #series = { resource: "", scope: "", metric: "", isReserved: false };

  constructor(writer: ProtobufWriter, context: ItemContext) {
    this.#writer = writer;
    this.#context = context;
  }

  beginResource(identity: string): void {
    this.#series.resource = digestOf(identity);
  }

  /** @param rule of a scope or a metric */
  beginSeries(rule: MessageRule, at: WireReader): void {
    const first = at.message();
    const isThere = first.find(1);
    if (rule.role === "scopeGroup") {
      this.#series.scope = digestOf(this.#series.resource + (isThere ? first.text("latin1") : ""));
    } else {
      const name = isThere ? first.text("latin1") : "";
      this.#series.metric = digestOf(this.#series.scope + name);
      this.#series.isReserved = isReservedMetric(name);
      this.hasDeltas ||= isDelta(at.message());
    }
  }

  /**
   * Call it when the item's fields have been copied, and its message is still open. Undefined: it is kept.
   * @throws MalformedError
   */
  endItem(rule: MessageRule, at: WireReader): ItemFault | undefined {
    if (rule.role === "span") return this.#endSpan(at.message());
    if (rule.role === "log") return this.#endLog(at.message());
    if (rule.schema.name === "ExponentialHistogramDataPoint") checkBuckets(at.message());
    return this.#endPoint(rule, at.message());
  }

  #endSpan(span: WireReader): ItemFault | undefined {
    let ids = 0;
    let isRoot = true;
    let startTimeMs = 0;
    let endTimeMs = 0;
    while (span.next()) {
      if (span.field === 1 || span.field === 2) ids += isId(span, span.field === 1 ? 16 : 8) ? 1 : 0;
      else if (span.field === 7) startTimeMs = span.timeMs();
      else if (span.field === 8) endTimeMs = span.timeMs();
      else if (span.field === 4) {
        if (!fitsId(span, 8)) return "invalid_id";
        isRoot = !isId(span, 8);
      } else if (span.field === 13 && !hasFittingIds(span.message(), 1, 2)) return "invalid_id";
    }
    if (ids !== 2) return "invalid_id";
    if (Math.max(startTimeMs, endTimeMs) > this.#context.nowMs + FUTURE_MS) return "future";
    this.startTimeMs = Math.min(this.startTimeMs, startTimeMs);
    this.endTimeMs = Math.max(this.endTimeMs, endTimeMs);
    if (isRoot) this.#link(startTimeMs);
    return undefined;
  }

  /** No SDK reads TRACEPARENT by itself. Of many commands, the latest ones are the most likely causes. */
  #link(timeMs: number): void {
    const causes = this.#context.causes.filter(
      ({ startTimeMs, endTimeMs }) => startTimeMs <= timeMs && timeMs <= endTimeMs,
    );
    for (const { relation, context } of causes.slice(-MAXIMUM_LINKS)) {
      writeLink(this.#writer, 13, { ...context, attributes: { "blixard.link.relation": relation } });
    }
  }

  #endLog(record: WireReader): ItemFault | undefined {
    while (record.next()) {
      const isTime = record.field === 1 || record.field === 11;
      if (isTime && record.timeMs() > this.#context.nowMs + FUTURE_MS) return "future";
      if ((record.field === 9 && !fitsId(record, 16)) || (record.field === 10 && !fitsId(record, 8)))
        return "invalid_id";
    }
    return undefined;
  }

  #endPoint(rule: MessageRule, point: WireReader): ItemFault | undefined {
    if (this.#series.isReserved) return "reserved_name";
    let timeMs = 0;
    let key = this.#series.metric;
    let weight = 1;
    while (point.next()) {
      switch (rule.fields[point.field]?.name) {
        case "time_unix_nano":
          timeMs = point.timeMs();
          break;
        case "attributes":
          key += point.text("latin1");
          break;
        // Each bound and each quantile is the value of a label.
        case "explicit_bounds":
          key += point.text("latin1");
          weight += (point.end - point.start) / 8;
          break;
        case "quantile_values": {
          const quantile = point.message();
          if (quantile.find(1)) key += quantile.text("latin1");
          weight++;
          break;
        }
        case "exemplars":
          if (!hasFittingIds(point.message(), 5, 4)) return "invalid_id";
          break;
        default:
      }
    }
    if (timeMs > this.#context.nowMs + POINT_FUTURE_MS) return "future";
    if (timeMs < this.#context.nowMs - POINT_PAST_MS) return "past";
    return this.#context.admitSeries(digestOf(key), weight) ? undefined : "series_limit";
  }
}

function isDelta(metric: WireReader): boolean {
  while (metric.next()) {
    if (!FIELDS_WITH_TEMPORALITY.has(metric.field) || metric.wireType !== wireTypes.delimited) continue;
    const data = metric.message();
    return data.find(2) && data.bytes[data.start] === AggregationTemporality.DELTA.valueOf();
  }
  return false;
}

/** Prometheus refuses a whole request if the buckets of one point do not add up. Only NaN may be in no bucket. */
function checkBuckets(point: WireReader): void {
  let missing = 0;
  let hasNaN = false;
  while (point.next()) {
    const { field, bytes, start } = point;
    if (field === 4) missing += Number(bytes.readBigUInt64LE(start));
    else if (field === 5) hasNaN = Number.isNaN(bytes.readDoubleLE(start));
    else if (field === 7) missing -= Number(bytes.readBigUInt64LE(start));
    else if (field === 8 || field === 9)
      for (const counts = point.message(); counts.find(2);) missing -= sumOfVarints(counts);
  }
  if (missing < 0 || (missing > 0 && !hasNaN))
    throw new MalformedError("the buckets of an exponential histogram do not add up to its count");
}

function sumOfVarints({ bytes, start, end }: WireReader): number {
  let sum = 0;
  for (let at = start, scale = 1; at < end; at++) {
    const byte = bytes[at] ?? 0;
    sum += (byte & 0x7f) * scale;
    scale = byte < 0x80 ? 1 : scale * 0x80;
  }
  return sum;
}

/** An ID may be empty. With any other length, the Collector refuses the whole request. */
function fitsId({ start, end }: WireReader, length: number): boolean {
  return end === start || end - start === length;
}

function isId({ bytes, start, end }: WireReader, length: number): boolean {
  if (end - start !== length) return false;
  for (let at = start; at < end; at++) if (bytes[at] !== 0) return true;
  return false;
}

function hasFittingIds(reader: WireReader, traceField: number, spanField: number): boolean {
  while (reader.next()) {
    if (reader.field === traceField && !fitsId(reader, 16)) return false;
    if (reader.field === spanField && !fitsId(reader, 8)) return false;
  }
  return true;
}

/** With a simpler hash, a guest could choose many series that count as one. */
function digestOf(text: string): string {
  return hash("sha256", text, "base64");
}
