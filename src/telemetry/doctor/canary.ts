/**
 * The doctor's test data: one span, one metric and one log record. They are created and encoded like real ones, so that
 * the same errors occur.
 */
import { randomBytes } from "node:crypto";
import { telemetryCanary as canaryEvent } from "#gen/telemetry/events.ts";
import { telemetryCanary as canaryMetric } from "#gen/telemetry/metrics.ts";
import { telemetryCanary as canarySpan } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { timedTraceId } from "#trace/w3c-trace-context.ts";
import type { LogRecord } from "../logging/log-record.ts";
import type { OtlpSignal } from "../otlp/destination.ts";
import type { ItemOrigin } from "../otlp/encode/encode-common.ts";
import { createLogEncoding } from "../otlp/encode/encode-logs.ts";
import { encodeMeasurements } from "../otlp/encode/encode-metrics.ts";
import { spanEncoding } from "../otlp/encode/encode-spans.ts";
import { encodeRequest } from "../otlp/request-queue.ts";

export interface Canary {
  /** 16 hex digits, the same for all three. */
  readonly id: string;
  readonly traceId: string;
  /** Creation time, Unix time in ms. */
  readonly timeMs: number;
  /** The request that contains it. */
  encode(signal: OtlpSignal): Uint8Array;
  /** The request that ends the metric's series. */
  encodeEnd(): Uint8Array;
}

export function createCanary({ resource, scope, clock }: ItemOrigin & { readonly clock: Pick<Clock, "now"> }): Canary {
  const now = (): number => clock.now();
  const randomHex = (bytes: number): string => randomBytes(bytes).toString("hex");
  const id = randomHex(8);
  const context = { traceId: timedTraceId(now(), randomHex(12)), spanId: randomHex(8), sampled: true };
  const timeMs = now();
  const attributes = { "blixard.telemetry.canary_id": id };
  const startUnixNano = BigInt(Math.floor(timeMs * 1_000)) * 1_000n;
  const span: RecordedSpan = {
    traceId: context.traceId,
    spanId: context.spanId,
    name: canarySpan.name,
    kind: canarySpan.kind,
    startUnixNano,
    endUnixNano: startUnixNano + 1_000_000n,
    status: { code: "unset" },
    attributes,
    links: [],
    events: [],
    resource,
    scope,
  };
  const record: LogRecord = {
    timeMs,
    level: canaryEvent.severity,
    message: "the telemetry doctor sends this to see whether logs arrive",
    eventName: canaryEvent.name,
    attributes,
    context,
  };
  const measurements = [{ descriptor: canaryMetric, value: 1, attributes }];
  const encoder = { resource, scope, now, startTimeMs: timeMs };
  return {
    id,
    traceId: context.traceId,
    timeMs,
    encode(signal) {
      switch (signal) {
        case "traces":
          return encodeRequest(spanEncoding, span);
        case "metrics":
          return encodeMeasurements(measurements, { ...encoder, isEnd: false }).bytes;
        case "logs":
          return encodeRequest(createLogEncoding(resource, scope), record);
      }
    },
    encodeEnd: () => encodeMeasurements(measurements, { ...encoder, isEnd: true }).bytes,
  };
}
