/** Turns an encoded span that is valid into a plain value. Control characters are replaced. Pure. */
import { fromBinary } from "@bufbuild/protobuf";
import type { AnyValue, KeyValue } from "#gen/otlp/opentelemetry/proto/common/v1/common_pb.ts";
import { Span_SpanKind, SpanSchema, Status_StatusCode } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import {
  type RecordedSpan,
  type SpanAttributes,
  type SpanAttributeValue,
  spanKinds,
  type SpanResource,
} from "#model/telemetry/recorded-span.ts";
import { ingestLimits, trimSpan } from "../recorder/ingest.ts";
import { harmless, valueOf } from "./read-spans.ts";

export interface EncodedSpan {
  readonly traceId: string;
  readonly bytes: Uint8Array;
  readonly resource: SpanResource;
}

/** A stack trace is worth more than other values, and Python puts the cause at its end. */
const STACK_TRACE = { key: "exception.stacktrace", length: 8_192 } as const;

/** For a span that has kept the limits of the node. Its events are left out: they have stacks and causes for operators. */
export function decodeOwnSpan(encoded: EncodedSpan): RecordedSpan {
  const listOf = (value: AnyValue | undefined): SpanAttributeValue =>
    value?.value.case === "arrayValue" ? JSON.stringify(value.value.value.values.map(valueOf)) : valueOf(value);
  return { ...decode(encoded, listOf), events: [] };
}

/** For a span of a guest. Long values are cut. */
export function decodeSpan(encoded: EncodedSpan): RecordedSpan {
  const whole = decode(encoded, valueOf);
  // The node's own links are the last ones.
  const trimmed = trimSpan({ ...whole, links: whole.links.slice(-ingestLimits.links) }, encoded.resource);
  const events = trimmed.events.map((event, index) => {
    const stack = whole.events[index]?.attributes[STACK_TRACE.key];
    if (typeof stack !== "string") return event;
    return { ...event, attributes: { ...event.attributes, [STACK_TRACE.key]: bothEndsOf(stack, STACK_TRACE.length) } };
  });
  return { ...trimmed, events };
}

function bothEndsOf(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length / 2)}\n…\n${text.slice(-length / 2)}`.toWellFormed();
}

function decode({ traceId, bytes, resource }: EncodedSpan, convert: typeof valueOf): RecordedSpan {
  const attributesOf = (attributes: readonly KeyValue[]): SpanAttributes =>
    Object.fromEntries(attributes.map(({ key, value }) => [harmless(key), convert(value)]));
  const span = fromBinary(SpanSchema, bytes);
  const { startTimeUnixNano: start, endTimeUnixNano: end, status } = span;
  const parentSpanId = span.parentSpanId.toHex();
  const isFailed = status?.code === Status_StatusCode.ERROR;
  return {
    traceId,
    spanId: span.spanId.toHex(),
    ...(/[^0]/.test(parentSpanId) ? { parentSpanId } : {}),
    name: harmless(span.name),
    kind: spanKinds[span.kind - Span_SpanKind.INTERNAL] ?? "internal",
    startUnixNano: start,
    endUnixNano: end < start ? start : end,
    status: isFailed ? { code: "error", message: harmless(status.message) } : { code: "unset" },
    attributes: attributesOf(span.attributes),
    links: span.links.map((link) => ({
      traceId: link.traceId.toHex(),
      spanId: link.spanId.toHex(),
      attributes: attributesOf(link.attributes),
    })),
    events: span.events.map(({ name, timeUnixNano, attributes }) => ({
      name: harmless(name),
      timeUnixNano,
      attributes: attributesOf(attributes),
    })),
    resource,
    scope: { name: "" },
  };
}
