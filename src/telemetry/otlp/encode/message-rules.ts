/**
 * OTLP's messages as tables, for code that works on the wire format. They are derived from the proto files, so a field
 * that is added there is known here. All three signals have the same shape:
 *
 *   request ─► resource group ─► scope group ─► span │ log record │ metric ─► data ─► point
 */
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { ExportLogsServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/logs/v1/logs_service_pb.ts";
import { ExportMetricsServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { ExportTraceServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import { SpanSchema } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import type { OtlpSignal } from "../destination.ts";
import { wireTypes } from "./wire-reader.ts";

const roles = [
  ["resourceGroup", /^Resource(Spans|Metrics|Logs)$/],
  ["scopeGroup", /^Scope(Spans|Metrics|Logs)$/],
  ["metric", /^Metric$/],
  ["data", /^(Gauge|Sum|Histogram|ExponentialHistogram|Summary)$/],
  ["span", /^Span$/],
  ["log", /^LogRecord$/],
  ["point", /DataPoint$/],
  ["resource", /^Resource$/],
  ["attribute", /^KeyValue$/],
] as const;

export interface MessageRule {
  readonly schema: DescMessage;
  readonly role: (typeof roles)[number][0] | "other";
  /** It is only there for the items in it. */
  readonly isGroup: boolean;
  /** A span, a log record or a point. */
  readonly isItem: boolean;
  /** The fields by number. */
  readonly fields: readonly (FieldRule | undefined)[];
  /** Finds a field by its name in JSON, and by that in the proto file. */
  readonly named: ReadonlyMap<string, FieldRule>;
}

export interface FieldRule {
  readonly number: number;
  readonly name: string;
  /** The wire type of one value. Repeated numbers may also be packed. */
  readonly wireType: number;
  readonly isRepeated: boolean;
  /** 0 if it is repeated. Otherwise one bit, which the fields of a oneof share. */
  readonly bit: number;
  /** Enums are int32. Undefined for messages. */
  readonly scalar: ScalarType | undefined;
  readonly message: MessageRule | undefined;
  readonly descriptor: DescField;
}

const known = new Map<DescMessage, MessageRule>();

export const requestRules: Readonly<Record<OtlpSignal, MessageRule>> = {
  traces: ruleOf(ExportTraceServiceRequestSchema),
  metrics: ruleOf(ExportMetricsServiceRequestSchema),
  logs: ruleOf(ExportLogsServiceRequestSchema),
};

export const spanRule = ruleOf(SpanSchema);

function ruleOf(message: DescMessage): MessageRule {
  const existing = known.get(message);
  if (existing !== undefined) return existing;
  const role = roles.find(([, pattern]) => pattern.test(message.name))?.[0] ?? "other";
  const rule = {
    schema: message,
    role,
    isGroup: ["resourceGroup", "scopeGroup", "metric", "data"].includes(role),
    isItem: ["span", "log", "point"].includes(role),
    fields: Array.from<FieldRule | undefined>({ length: Math.max(...message.fields.map(({ number }) => number)) + 1 }),
    named: new Map<string, FieldRule>(),
  } as const;
  // Values contain values, so the rule must be known before its fields are.
  known.set(message, rule);
  for (const descriptor of message.fields) {
    const field = fieldRuleOf(descriptor);
    rule.fields[field.number] = field;
    rule.named.set(descriptor.jsonName, field).set(descriptor.name, field);
  }
  return rule;
}

function fieldRuleOf(descriptor: DescField): FieldRule {
  const scalar = descriptor.enum === undefined ? descriptor.scalar : ScalarType.INT32;
  const isRepeated = descriptor.fieldKind === "list";
  return {
    number: descriptor.number,
    name: descriptor.name,
    wireType: wireTypeOf(scalar),
    isRepeated,
    bit: isRepeated ? 0 : 1 << (descriptor.oneof?.fields[0] ?? descriptor).number,
    scalar,
    message: descriptor.message && ruleOf(descriptor.message),
    descriptor,
  };
}

function wireTypeOf(scalar: ScalarType | undefined): number {
  switch (scalar) {
    case undefined:
    case ScalarType.STRING:
    case ScalarType.BYTES:
      return wireTypes.delimited;
    case ScalarType.DOUBLE:
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return wireTypes.fixed64;
    case ScalarType.FIXED32:
      return wireTypes.fixed32;
    default:
      return wireTypes.varint;
  }
}
