/**
 * Converts an export request from protobuf to OTLP/JSON, so that one encoder is sufficient. Queues and the spool
 * contain protobuf.
 *
 * Follows protobuf's JSON mapping (64-bit integers as strings, lowerCamelCase, base64) with two exceptions: IDs are
 * hexadecimal, and enums are numbers. Source: OTLP 1.x, "JSON Protobuf Encoding".
 */
import { fromBinary, toJson, type JsonObject, type JsonValue } from "@bufbuild/protobuf";
import type { OtlpSignal } from "../destination.ts";
import { requestRules } from "./message-rules.ts";

const ID_FIELDS: ReadonlySet<string> = new Set(["traceId", "spanId", "parentSpanId"]);
/** Below these fields, names come from users and are never IDs. */
const FOREIGN_FIELDS: ReadonlySet<string> = new Set(["attributes", "body", "filteredAttributes"]);

/** Blocks the event loop for about 20 ms per 256 KiB. */
export function encodeJson(signal: OtlpSignal, bytes: Uint8Array): Buffer {
  const { schema } = requestRules[signal];
  const message = fromBinary(schema, bytes);
  const json = toJson(schema, message, { enumAsInteger: true });
  writeIdsAsHex(json);
  return Buffer.from(JSON.stringify(json));
}

function writeIdsAsHex(json: JsonValue): void {
  if (typeof json !== "object" || json === null) return;
  for (const [key, value] of Object.entries(json)) {
    const isId = typeof value === "string" && ID_FIELDS.has(key);
    if (isId) (json as JsonObject)[key] = Buffer.from(value, "base64").toString("hex");
    else if (!FOREIGN_FIELDS.has(key)) writeIdsAsHex(value);
  }
}
