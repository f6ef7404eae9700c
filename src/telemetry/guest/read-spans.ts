/** Reads a few fields of the spans in a request that was stamped. Pure. */
import { fromBinary } from "@bufbuild/protobuf";
import { type AnyValue, AnyValueSchema } from "#gen/otlp/opentelemetry/proto/common/v1/common_pb.ts";
import type { SpanAttributeValue, SpanResource } from "#model/telemetry/recorded-span.ts";
import { WireReader } from "../otlp/encode/wire-reader.ts";
import { ingestLimits } from "../recorder/ingest.ts";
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

const STATUS_ERROR = 2;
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
      head.isFailed = status.find(3) && status.bytes[status.start] === STATUS_ERROR;
    }
  }
  return head;
}

/** @param bytes an encoded `AnyValue` */
export function decodeValue(bytes: Uint8Array | undefined): SpanAttributeValue {
  return valueOf(bytes && fromBinary(AnyValueSchema, bytes));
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
      return value.value.toHex();
    case "arrayValue":
      return `[${value.value.values.map((element) => String(valueOf(element))).join(", ")}]`;
    case "kvlistValue": {
      const members = value.value.values.map((member) => `${harmless(member.key)}: ${String(valueOf(member.value))}`);
      return `{${members.join(", ")}}`;
    }
    default:
      return value?.value ?? "";
  }
}

export function harmless(text: string): string {
  return text.toWellFormed().replaceAll(CONTROL, "\uFFFD");
}
