/** Log records in OTLP export requests. Field numbers: opentelemetry/proto/logs/v1. */
import type { SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { LogRecord } from "../../logging/log-record.ts";
import type { LogLevel } from "../../port.ts";
import { writeAnyValue, writeAttribute, writeAttributes } from "./encode-common.ts";
import type { ProtobufWriter } from "./protobuf-writer.ts";
import type { ItemEncoding } from "../request-queue.ts";

/** SeverityNumber: the first of the four numbers of each level. */
const SEVERITY_NUMBER: Readonly<Record<LogLevel, number>> = { debug: 5, info: 9, warn: 13, error: 17 };
const ATTRIBUTES_FIELD = 6;

export function createLogEncoding(resource: SpanResource, scope: SpanScope): ItemEncoding<LogRecord> {
  const origin = { resource, scope };
  return { originOf: () => origin, write: writeLogRecord };
}

function writeLogRecord(writer: ProtobufWriter, field: number, record: LogRecord): void {
  const { context, error } = record;
  const mark = writer.begin(field);
  writer.integer64(1, record.timeMs * 1e6);
  writer.uint(2, SEVERITY_NUMBER[record.level]);
  writer.string(3, record.level.toUpperCase());
  writeAnyValue(writer, 5, record.message);
  writeAttributes(writer, ATTRIBUTES_FIELD, record.attributes);
  if (error !== undefined) {
    writeAttribute(writer, ATTRIBUTES_FIELD, "exception.type", error.type);
    writeAttribute(writer, ATTRIBUTES_FIELD, "exception.message", error.message);
    if (error.hint !== undefined) writeAttribute(writer, ATTRIBUTES_FIELD, "blixard.error.hint", error.hint);
    if (error.stack !== undefined) writeAttribute(writer, ATTRIBUTES_FIELD, "exception.stacktrace", error.stack);
  }
  if (context !== undefined) {
    writer.fixed32(8, context.sampled ? 1 : 0);
    writer.hex(9, context.traceId);
    writer.hex(10, context.spanId);
  }
  writer.integer64(11, record.timeMs * 1e6);
  if (record.eventName !== undefined) writer.string(12, record.eventName);
  writer.end(mark);
}
