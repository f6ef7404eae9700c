/** Spans in OTLP export requests. Field numbers: opentelemetry/proto/trace/v1. */
import type { RecordedSpan, RecordedSpanEvent, RecordedSpanLink, SpanKind } from "#model/telemetry/recorded-span.ts";
import { writeAttributes } from "./encode-common.ts";
import type { ProtobufWriter } from "./protobuf-writer.ts";
import type { ItemEncoding } from "../request-queue.ts";

const KIND_NUMBER: Readonly<Record<SpanKind, number>> = { internal: 1, server: 2, client: 3, producer: 4, consumer: 5 };
const STATUS_NUMBER = { unset: 0, ok: 1, error: 2 } as const;
const FLAG_SAMPLED = 0x01;
const FLAG_HAS_IS_REMOTE = 0x100;
const FLAG_IS_REMOTE = 0x200;

export const spanEncoding: ItemEncoding<RecordedSpan> = { originOf: (span) => span, write: writeSpan };

function writeSpan(writer: ProtobufWriter, field: number, span: RecordedSpan): void {
  const mark = writer.begin(field);
  writer.hex(1, span.traceId);
  writer.hex(2, span.spanId);
  if (span.traceState !== undefined) writer.string(3, span.traceState);
  if (span.parentSpanId !== undefined) writer.hex(4, span.parentSpanId);
  writer.string(5, span.name);
  writer.uint(6, KIND_NUMBER[span.kind]);
  writer.fixed64(7, span.startUnixNano);
  writer.fixed64(8, span.endUnixNano);
  writeAttributes(writer, 9, span.attributes);
  for (const event of span.events) writeEvent(writer, 11, event);
  for (const link of span.links) writeLink(writer, 13, link);
  if (span.status.code !== "unset") writeStatus(writer, 15, span.status);
  writer.fixed32(16, flagsOf(span));
  writer.end(mark);
}

/** Exported spans count as sampled, because promoted spans have no flag of their own. */
function flagsOf(span: RecordedSpan): number {
  if (span.parentIsRemote === undefined) return FLAG_SAMPLED;
  return FLAG_SAMPLED | FLAG_HAS_IS_REMOTE | (span.parentIsRemote ? FLAG_IS_REMOTE : 0);
}

function writeEvent(writer: ProtobufWriter, field: number, event: RecordedSpanEvent): void {
  const mark = writer.begin(field);
  writer.fixed64(1, event.timeUnixNano);
  writer.string(2, event.name);
  writeAttributes(writer, 3, event.attributes);
  writer.end(mark);
}

export function writeLink(writer: ProtobufWriter, field: number, link: RecordedSpanLink): void {
  const mark = writer.begin(field);
  writer.hex(1, link.traceId);
  writer.hex(2, link.spanId);
  writeAttributes(writer, 4, link.attributes);
  writer.end(mark);
}

function writeStatus(writer: ProtobufWriter, field: number, status: RecordedSpan["status"]): void {
  const mark = writer.begin(field);
  if (status.message !== undefined) writer.string(2, status.message);
  writer.uint(3, STATUS_NUMBER[status.code]);
  writer.end(mark);
}
