/** Parses responses of receivers: partial success, and error details with a retry delay. */
import { AnySchema, durationMs, DurationSchema } from "@bufbuild/protobuf/wkt";
import { create, fromBinary, fromJson, type DescMessage, type JsonValue, type MessageShape } from "@bufbuild/protobuf";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { ExportLogsServiceResponseSchema } from "#gen/otlp/opentelemetry/proto/collector/logs/v1/logs_service_pb.ts";
import { ExportMetricsServiceResponseSchema } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { ExportTraceServiceResponseSchema } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import type { OtlpSignal } from "./destination.ts";
import { WireReader } from "./encode/wire-reader.ts";
import type { SendOutcome } from "./send-outcome.ts";

/** A larger response is not read and counts as a refusal. Source: OTLP 1.x, "OTLP/HTTP Response". */
export const MAXIMUM_RESPONSE_BYTES = 4 * 1024 * 1024;

export type BodyEncoding = "protobuf" | "json";

/** Limit for texts from receivers, which go to logs. */
const MAXIMUM_MESSAGE_LENGTH = 500;

/** Result of a request with a successful status. @throws if `bytes` is not a valid response for the signal */
export function parseExportResponse(
  signal: OtlpSignal,
  bytes: Uint8Array,
  encoding: BodyEncoding = "protobuf",
): SendOutcome {
  const { rejected, message } = readPartialSuccess(signal, bytes, encoding);
  const text = bounded(message);
  if (rejected > 0n) return { kind: "partial", rejectedItems: Number(rejected), reason: text };
  return text === "" ? { kind: "accepted" } : { kind: "accepted", note: text };
}

function bounded(text: string): string {
  return text
    .slice(0, MAXIMUM_MESSAGE_LENGTH)
    .replace(/[\p{Cc}\s]+/gu, " ")
    .trim();
}

function readPartialSuccess(
  signal: OtlpSignal,
  bytes: Uint8Array,
  encoding: BodyEncoding,
): { readonly rejected: bigint; readonly message: string } {
  switch (signal) {
    case "traces": {
      const { partialSuccess } = parse(ExportTraceServiceResponseSchema, bytes, encoding);
      return { rejected: partialSuccess?.rejectedSpans ?? 0n, message: partialSuccess?.errorMessage ?? "" };
    }
    case "metrics": {
      const { partialSuccess } = parse(ExportMetricsServiceResponseSchema, bytes, encoding);
      return { rejected: partialSuccess?.rejectedDataPoints ?? 0n, message: partialSuccess?.errorMessage ?? "" };
    }
    case "logs": {
      const { partialSuccess } = parse(ExportLogsServiceResponseSchema, bytes, encoding);
      return { rejected: partialSuccess?.rejectedLogRecords ?? 0n, message: partialSuccess?.errorMessage ?? "" };
    }
  }
}

function parse<D extends DescMessage>(schema: D, bytes: Uint8Array, encoding: BodyEncoding): MessageShape<D> {
  if (encoding === "protobuf") return fromBinary(schema, bytes);
  const text = Buffer.from(bytes).toString("utf8").trim();
  if (text === "") return create(schema);
  const json = JSON.parse(text) as JsonValue;
  const members = typeof json === "object" && json !== null ? Object.keys(json) : [];
  // Newer receivers may send unknown fields. A response without any known field comes from something else, such as a
  // health check.
  if (members.length > 0 && !members.some((member) => /^partial_?success$/i.test(member))) {
    throw new Error("no member of an OTLP response");
  }
  return fromJson(schema, json, { ignoreUnknownFields: true });
}

interface RpcStatus {
  readonly message: string;
  /** The delay comes from a `google.rpc.RetryInfo` detail. */
  readonly retryDelayMs: number | undefined;
}

/** The relevant fields of a `google.rpc.Status`; undefined if `bytes` is not one. */
export function parseRpcStatus(bytes: Uint8Array): RpcStatus | undefined {
  try {
    let message = "";
    let retryDelayMs: number | undefined;
    for (const status = new WireReader(Buffer.from(bytes)); status.next();) {
      if (status.field === 2) message = status.text();
      if (status.field === 3) retryDelayMs ??= readRetryDelayMs(status.value());
    }
    return { message, retryDelayMs };
  } catch {
    return undefined;
  }
}

const rpcStatusJson = z.object({ message: z.string() });

/** The message of a `google.rpc.Status` in JSON; undefined if `bytes` is not one. */
export function parseRpcStatusMessage(bytes: Uint8Array): string | undefined {
  return matchJson(rpcStatusJson, Buffer.from(bytes).toString("utf8"))?.message;
}

/** A `google.protobuf.Any` that may be a RetryInfo, whose field 1 is a Duration. */
function readRetryDelayMs(any: Uint8Array): number | undefined {
  const { typeUrl, value } = fromBinary(AnySchema, any);
  if (!typeUrl.endsWith("/google.rpc.RetryInfo")) return undefined;
  const info = new WireReader(Buffer.from(value));
  return info.find(1) ? Math.max(0, durationMs(fromBinary(DurationSchema, info.value()))) : 0;
}
