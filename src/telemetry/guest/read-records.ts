/** Reads the log records of a request that was stamped. It decodes no more of a record than a VM's log keeps. Pure. */
import { fromBinary } from "@bufbuild/protobuf";
import { AnyValueSchema } from "#gen/otlp/opentelemetry/proto/common/v1/common_pb.ts";
import { severityOfWord } from "#model/log/line-severity.ts";
import { MAXIMUM_CONTENT_BYTES } from "#model/log/log-frames.ts";
import { type LogRecord, logSeverities } from "#model/log/log-query.ts";
import { WireReader } from "../otlp/encode/wire-reader.ts";
import { resourceOf, valueOf } from "./read-spans.ts";

const BATCH_BYTES = 64 * 1024;
const BATCH_RECORDS = 256;
const MAXIMUM_ATTRIBUTES = 64;
/** OTLP has four numbers for each severity. */
const NUMBERS_OF_SEVERITY = 4;

/** Each batch is a short piece of work. */
export function* readRecords(request: Buffer): Generator<readonly LogRecord[], undefined> {
  let batch: LogRecord[] = [];
  let batchStart = 0;
  for (const groups = new WireReader(request); groups.find(1);) {
    const serviceName = resourceOf(groups.message()).attributes["service.name"];
    for (const scopes = groups.message(); scopes.find(2);) {
      for (const records = scopes.message(); records.find(2);) {
        batch.push(recordOf(records.message(), serviceName));
        if (batch.length < BATCH_RECORDS && records.end - batchStart < BATCH_BYTES) continue;
        yield batch;
        batch = [];
        batchStart = records.end;
      }
    }
  }
  if (batch.length > 0) yield batch;
}

function recordOf(fields: WireReader, serviceName: string): LogRecord {
  const record = { timeMs: 0, severity: "", text: "", traceId: "", spanId: "" };
  const attributes: (readonly [string, string])[] = [];
  let attributeBytes = 0;
  // The observed time, the severity's text and the event's name stand in for what is missing.
  while (fields.next()) {
    if (fields.field === 1) record.timeMs = fields.timeMs() || record.timeMs;
    else if (fields.field === 11) record.timeMs ||= fields.timeMs();
    else if (fields.field === 2) record.severity = severityOf(fields) ?? record.severity;
    else if (fields.field === 3) record.severity ||= severityOfWord(textOf(fields));
    else if (fields.field === 5) record.text = anyTextOf(fields) || record.text;
    else if (fields.field === 12) record.text ||= textOf(fields);
    else if (fields.field === 9) record.traceId = idOf(fields, 16);
    else if (fields.field === 10) record.spanId = idOf(fields, 8);
    else if (fields.field === 6 && attributes.length < MAXIMUM_ATTRIBUTES && attributeBytes < BATCH_BYTES) {
      const [key, value] = [fields.message(), fields.message()];
      attributes.push([key.find(1) ? textOf(key) : "", value.find(2) ? anyTextOf(value) : ""]);
      attributeBytes += fields.end - fields.start;
    }
  }
  return { ...record, attributes: { ...Object.fromEntries(attributes), "service.name": serviceName } };
}

function severityOf({ bytes, start }: WireReader): string | undefined {
  return logSeverities[Math.floor(((bytes[start] ?? 0) - 1) / NUMBERS_OF_SEVERITY)];
}

function idOf(field: WireReader, bytes: number): string {
  const id = field.value();
  return id.length === bytes && id.some((byte) => byte !== 0) ? id.toString("hex") : "";
}

function textOf(field: WireReader): string {
  return field.value().toString("utf8", 0, MAXIMUM_CONTENT_BYTES);
}

function anyTextOf(field: WireReader): string {
  const text = field.message();
  if (text.find(1)) return textOf(text);
  const encoded = field.value();
  if (encoded.length > MAXIMUM_CONTENT_BYTES) return `(${encoded.length} bytes)`;
  return String(valueOf(fromBinary(AnyValueSchema, encoded)));
}
