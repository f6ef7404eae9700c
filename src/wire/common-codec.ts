/** Converts values that several messages share: trace contexts and times. */
import { create } from "@bufbuild/protobuf";
import { type Duration, DurationSchema, type Timestamp, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { type TraceContext as TraceContextMessage, TraceContextSchema } from "#gen/api/blixard/v1/common_pb.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import type { PartialCodec } from "./field-rules.ts";

/** Returns undefined for an absent or empty context. */
export function traceContextFromMessage(message: TraceContextMessage | undefined): TraceContext | undefined {
  if (message === undefined || message.traceId === "") return undefined;
  const context: TraceContext = {
    traceId: message.traceId,
    spanId: message.spanId,
    sampled: message.sampled,
    ...(message.traceState === "" ? {} : { traceState: message.traceState }),
    ...(message.baggage === "" ? {} : { baggage: message.baggage }),
  };
  return keepUnknown(context, message);
}

export const traceCodec: PartialCodec<TraceContext, TraceContextMessage> = {
  fromWire: traceContextFromMessage,
  toWire(context) {
    const { traceId, spanId, sampled, traceState = "", baggage = "" } = context;
    return restoreUnknown(context, create(TraceContextSchema, { traceId, spanId, sampled, traceState, baggage }));
  },
};

export function traceContextToMessage(context: TraceContext | undefined): TraceContextMessage | undefined {
  return context && traceCodec.toWire(context);
}

/** Returns the Unix time in milliseconds, or 0 if the message is absent. */
export function timeFromMessage(message: Timestamp | undefined): number {
  return message === undefined ? 0 : timestampMs(message);
}

const LAST_TIME_MS = Date.UTC(9999, 11, 31);

/** Times have millisecond precision. A node can report any time, but JSON has no form for one after the year 9999. */
export function timeToMessage(timeMs: number): Timestamp {
  return timestampFromMs(Math.min(Math.max(0, Math.round(timeMs)), LAST_TIME_MS));
}

/** Rounds to microseconds, because smaller fractions are not exact. Both parts of a negative duration are negative. */
export function durationToMessage(timeMs: number): Duration {
  const micros = Math.round(timeMs * 1_000);
  return create(DurationSchema, { seconds: BigInt(Math.trunc(micros / 1e6)), nanos: (micros % 1e6) * 1_000 });
}

export function optionalTimeToMessage(timeMs: number | undefined): Timestamp | undefined {
  return timeMs === undefined ? undefined : timeToMessage(timeMs);
}

/** `2026-12-26 03:00 UTC`. Empty if there is no time. */
export function minuteText(time: Timestamp | undefined): string {
  return time === undefined
    ? ""
    : `${new Date(timeFromMessage(time)).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
