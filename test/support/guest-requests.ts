/** Export requests as programs in guests send them. */
import { randomBytes } from "node:crypto";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import type { Steps } from "#base/turns.ts";
import { ExportMetricsServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { ExportTraceServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import type { KeyValueSchema } from "#gen/otlp/opentelemetry/proto/common/v1/common_pb.ts";
import { AggregationTemporality } from "#gen/otlp/opentelemetry/proto/metrics/v1/metrics_pb.ts";
import {
  type Span,
  Span_SpanKind,
  SpanSchema,
  Status_StatusCode,
} from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";

type Texts = Readonly<Record<string, string>>;

export function keyValues(texts: Texts): MessageInitShape<typeof KeyValueSchema>[] {
  return Object.entries(texts).map(([key, value]) => ({ key, value: { value: { case: "stringValue", value } } }));
}

const nanoOf = (timeMs: number): bigint => BigInt(Math.round(timeMs)) * 1_000_000n;

export interface GuestSpanOptions {
  readonly name?: string;
  readonly traceId?: string;
  readonly spanId?: string;
  readonly parentSpanId?: string;
  readonly startTimeMs?: number;
  readonly durationMs?: number;
  readonly attributes?: Texts;
  readonly hasError?: boolean;
  /** Default: it is the span of a server. */
  readonly kind?: Span_SpanKind;
}

export function aGuestSpan(options: GuestSpanOptions = {}): Span {
  const { name = "GET /", startTimeMs = Date.now(), durationMs = 5, attributes = {} } = options;
  const idOf = (hex: string | undefined, bytes: number) =>
    hex === undefined ? randomBytes(bytes) : Buffer.from(hex, "hex");
  return create(SpanSchema, {
    traceId: idOf(options.traceId, 16),
    spanId: idOf(options.spanId, 8),
    parentSpanId: idOf(options.parentSpanId, 0),
    name,
    kind: options.kind ?? Span_SpanKind.SERVER,
    startTimeUnixNano: nanoOf(startTimeMs),
    endTimeUnixNano: nanoOf(startTimeMs + durationMs),
    attributes: keyValues(attributes),
    ...(options.hasError === true && { status: { code: Status_StatusCode.ERROR } }),
    flags: 0x101,
  });
}

export function tracesRequest(spans: readonly Span[], resource: Texts = { "service.name": "shop" }): Buffer {
  const scopeSpans = [{ scope: { name: "shop", version: "1" }, spans: [...spans] }];
  const resourceSpans = [{ resource: { attributes: keyValues(resource) }, scopeSpans }];
  return Buffer.from(
    toBinary(ExportTraceServiceRequestSchema, create(ExportTraceServiceRequestSchema, { resourceSpans })),
  );
}

export interface GuestPoint {
  readonly timeMs?: number;
  readonly attributes?: Texts;
}

/** A counter with the value 1 in each series. */
export function metricsRequest(name: string, points: readonly GuestPoint[], resource: Texts = {}): Buffer {
  const dataPoints = points.map(({ timeMs = Date.now(), attributes = {} }) => ({
    startTimeUnixNano: nanoOf(timeMs - 1000),
    timeUnixNano: nanoOf(timeMs),
    value: { case: "asDouble" as const, value: 1 },
    attributes: keyValues(attributes),
  }));
  const sum = { dataPoints, isMonotonic: true, aggregationTemporality: AggregationTemporality.CUMULATIVE };
  const metrics = [{ name, unit: "1", description: "Counts.", data: { case: "sum" as const, value: sum } }];
  const scopeMetrics = [{ scope: { name: "shop", version: "1" }, metrics }];
  const resourceMetrics = [
    { resource: { attributes: keyValues({ "service.name": "shop", ...resource }) }, scopeMetrics },
  ];
  const request = create(ExportMetricsServiceRequestSchema, { resourceMetrics });
  return Buffer.from(toBinary(ExportMetricsServiceRequestSchema, request));
}

/** Without pauses. */
export function runSteps<T>(work: Steps<T>): { readonly result: T; readonly steps: number } {
  for (let steps = 1; ; steps++) {
    const step = work.next();
    if (step.done === true) return { result: step.value, steps };
  }
}
