/** Converts finished spans, and searches for traces, between model and the API's messages. */
import { create } from "@bufbuild/protobuf";
import {
  type AttributeValue as AttributeValueMessage,
  type RecordSpansRequest,
  type Span as SpanMessage,
  SpanKind,
  SpanSchema,
  TraceSummarySchema,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { TraceQuery, TraceSummary } from "#model/telemetry/trace-search.ts";
import type { RecordedSpan, SpanAttributes, SpanAttributeValue } from "#model/telemetry/recorded-span.ts";
import { type Codec, orElse } from "./field-rules.ts";
import { createEnumCodec } from "./enum-codec.ts";
import { mapModel } from "./mapping.ts";

const kindCodec = orElse(createEnumCodec(SpanKind), "internal");
const RELATION = "blixard.link.relation";

/** @param exported whether the trace is exported over OTLP */
export function spanToMessage(span: RecordedSpan, exported: boolean): SpanMessage {
  return create(SpanSchema, {
    traceId: span.traceId,
    spanId: span.spanId,
    parentSpanId: span.parentSpanId ?? "",
    name: span.name,
    kind: kindCodec.toWire(span.kind),
    startTimeUnixNano: span.startUnixNano,
    endTimeUnixNano: span.endUnixNano,
    attributes: attributesToMessage(span.attributes),
    events: span.events.map((event) => ({ ...event, attributes: attributesToMessage(event.attributes) })),
    links: span.links.map(({ traceId, spanId, attributes }) => ({ traceId, spanId, relation: relationOf(attributes) })),
    error: span.status.code === "error",
    statusMessage: span.status.message ?? "",
    service: span.resource.attributes["service.name"],
    sampled: exported,
    guest: "blixard.vm.id" in span.resource.attributes,
  });
}

const nanosecondsCodec: Codec<number, bigint> = {
  toWire: (timeMs) => BigInt(Math.round(timeMs * 1000)) * 1000n,
  fromWire: (nanoseconds) => Number(nanoseconds) / 1e6,
};

export const traceSummaryMapping = mapModel<TraceSummary>().to(TraceSummarySchema, {
  startTimeUnixNano: { property: "startTimeMs", ...nanosecondsCodec },
  endTimeUnixNano: { property: "endTimeMs", ...nanosecondsCodec },
  failed: { property: "isFailed" },
  application: { property: "isOfApplication" },
  check: { property: "isCheck" },
});

export function projectsToMessage(projects: TraceQuery["projects"]): { all: boolean; names: string[] } {
  return { all: projects === undefined, names: [...(projects ?? [])] };
}

export function projectsFromMessage(message: { all: boolean; names: string[] } | undefined): TraceQuery["projects"] {
  return message?.all === true ? undefined : (message?.names ?? []);
}

/** Does not validate: the recorder truncates and refuses. */
export function spansFromRequest({ spans, resource }: RecordSpansRequest): RecordedSpan[] {
  const attributes = attributesFrom(resource);
  return spans.map((message) => spanFromMessage(message, attributes));
}

/** The reverse of `spanToMessage`. */
export function spanFromAnswer(message: SpanMessage): RecordedSpan {
  const vmId = message.attributes["blixard.vm.id"]?.value.value;
  const events = message.events.map(({ name, timeUnixNano, attributes }) => ({
    name,
    timeUnixNano,
    attributes: attributesFrom(attributes),
  }));
  return { ...spanFromMessage(message, message.guest ? { "blixard.vm.id": String(vmId) } : {}), events };
}

function spanFromMessage(message: SpanMessage, resource: SpanAttributes): RecordedSpan {
  return {
    traceId: message.traceId,
    spanId: message.spanId,
    ...(message.parentSpanId === "" ? {} : { parentSpanId: message.parentSpanId }),
    name: message.name,
    kind: kindCodec.fromWire(message.kind),
    startUnixNano: message.startTimeUnixNano,
    endUnixNano: message.endTimeUnixNano,
    status: message.error ? { code: "error", message: message.statusMessage } : { code: "unset" },
    attributes: attributesFrom(message.attributes),
    links: message.links.map(({ traceId, spanId, relation }) => ({
      traceId,
      spanId,
      attributes: relation === "" ? {} : { [RELATION]: relation },
    })),
    events: [],
    resource: { attributes: { ...resource, "service.name": message.service } },
    scope: { name: "blixard" },
  };
}

function toWire(value: SpanAttributeValue): AttributeValueMessage["value"] {
  switch (typeof value) {
    case "string":
      return { case: "stringValue", value };
    case "boolean":
      return { case: "boolValue", value };
    case "number":
      return Number.isSafeInteger(value) ? { case: "intValue", value: BigInt(value) } : { case: "doubleValue", value };
    default:
      return { case: "stringValue", value: JSON.stringify(value) };
  }
}

function attributesToMessage(attributes: SpanAttributes) {
  return Object.fromEntries(Object.entries(attributes).map(([key, value]) => [key, { value: toWire(value) }]));
}

function attributesFrom(messages: Readonly<Record<string, AttributeValueMessage>>): SpanAttributes {
  const entries = Object.entries(messages).flatMap(([key, { value }]) =>
    value.case === undefined
      ? []
      : [[key, typeof value.value === "bigint" ? Number(value.value) : value.value] as const],
  );
  return Object.fromEntries(entries);
}

function relationOf(attributes: SpanAttributes): string {
  const relation = attributes[RELATION];
  return typeof relation === "string" ? relation : "";
}
