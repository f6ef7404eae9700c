/** Reads the spans of a request that was stamped: a few fields of all of them, or everything of one. Pure. */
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
import { WireReader } from "../otlp/encode/wire-reader.ts";
import { ingestLimits, trimSpan } from "../recorder/ingest.ts";
import { textsOf } from "./wire-values.ts";

export interface SpanHead {
  traceId: string;
  spanId: string;
  name: string;
  startTimeMs: number;
  endTimeMs: number;
  isFailed: boolean;
  /** The encoded span. */
  readonly bytes: Buffer;
  readonly resource: SpanResource;
}

/** They could control a terminal, or change the direction of the text around them. */
const CONTROL = /[^\P{Cc}\t\n]|[\u202A-\u202E\u2066-\u2069]/gu;

export function* readSpanHeads(request: Buffer): Generator<SpanHead> {
  for (const groups = new WireReader(request); groups.find(1);) {
    const resource = resourceOf(groups.message());
    for (const scopes = groups.message(); scopes.find(2);) {
      for (const spans = scopes.message(); spans.find(2);) yield headOf(spans, resource);
    }
  }
}

/** Reads only the resource's service, and its VM if a guest sent it. */
export function resourceOf(group: WireReader): SpanResource {
  const attributes = { "service.name": "" };
  if (!group.find(1)) return { attributes };
  for (const attribute = group.message(); attribute.find(1);) {
    const [key, value] = textsOf(attribute);
    if (key === "service.name" || key === "blixard.vm.id") Object.assign(attributes, { [key]: harmless(value) });
  }
  return { attributes };
}

function headOf(at: WireReader, resource: SpanResource): SpanHead {
  const unknown = { traceId: "", spanId: "", name: "", startTimeMs: 0, endTimeMs: 0, isFailed: false };
  const head = { ...unknown, bytes: at.value(), resource };
  for (const span = at.message(); span.next();) {
    if (span.field === 1) head.traceId = span.text("hex");
    else if (span.field === 2) head.spanId = span.text("hex");
    else if (span.field === 5) head.name = harmless(span.text().slice(0, ingestLimits.nameLength));
    else if (span.field === 7) head.startTimeMs = span.timeMs();
    else if (span.field === 8) head.endTimeMs = span.timeMs();
    else if (span.field === 15) {
      const status = span.message();
      head.isFailed = status.find(3) && status.bytes[status.start] === Status_StatusCode.ERROR;
    }
  }
  return head;
}

/** Long values are cut, and control characters are replaced. */
export function decodeSpan({ bytes, traceId, spanId, name, isFailed, resource }: SpanHead): RecordedSpan {
  const span = fromBinary(SpanSchema, bytes);
  const { startTimeUnixNano: start, endTimeUnixNano: end } = span;
  const parentSpanId = hexOf(span.parentSpanId);
  const whole: RecordedSpan = {
    traceId,
    spanId,
    ...(/[^0]/.test(parentSpanId) ? { parentSpanId } : {}),
    name,
    kind: spanKinds[span.kind - Span_SpanKind.INTERNAL] ?? "internal",
    startUnixNano: start,
    endUnixNano: end < start ? start : end,
    status: isFailed ? { code: "error", message: harmless(span.status?.message ?? "") } : { code: "unset" },
    attributes: attributesOf(span.attributes),
    // The node's own links are the last ones.
    links: span.links.slice(-ingestLimits.links).map((link) => ({
      traceId: hexOf(link.traceId),
      spanId: hexOf(link.spanId),
      attributes: attributesOf(link.attributes),
    })),
    events: [],
    resource,
    scope: { name: "" },
  };
  return trimSpan(whole, resource);
}

function attributesOf(attributes: readonly KeyValue[]): SpanAttributes {
  return Object.fromEntries(attributes.map(({ key, value }) => [harmless(key), valueOf(value)]));
}

export function valueOf(anyValue: AnyValue | undefined): SpanAttributeValue {
  const value = anyValue?.value;
  switch (value?.case) {
    case undefined:
      return "";
    case "stringValue":
      return harmless(value.value);
    case "intValue":
      return Number(value.value);
    case "bytesValue":
      return hexOf(value.value);
    case "arrayValue":
      return `[${value.value.values.map((element) => String(valueOf(element))).join(", ")}]`;
    case "kvlistValue": {
      const entries = Object.entries(attributesOf(value.value.values));
      return `{${entries.map(([key, member]) => `${key}: ${String(member)}`).join(", ")}}`;
    }
    default:
      return value?.value ?? "";
  }
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

function harmless(text: string): string {
  return text.toWellFormed().replaceAll(CONTROL, "\uFFFD");
}
