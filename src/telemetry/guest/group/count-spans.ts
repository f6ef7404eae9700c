/** Counts the requests that a member reports as server spans. */
import { Span_SpanKind, Status_StatusCode } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import type { Steps } from "#base/turns.ts";
import type { HttpCheck, RequestCounter } from "../../guest-port.ts";
import { WireReader } from "../../otlp/encode/wire-reader.ts";
import { fieldOf, hasFailed, isCheckAmong, readServedRequest, smallIntegerOf } from "./served-request.ts";

const SPANS_PER_STEP = 128;

/** Returns the IDs of the traces that have become examples. @param request is stamped, and so valid */
export function* countSpans(
  request: Buffer,
  counter: RequestCounter,
  checks: readonly HttpCheck[],
): Steps<readonly string[]> {
  const examples: string[] = [];
  const checkPaths = checks.map(({ path }) => path);
  let seen = 0;
  for (const groups = new WireReader(request); groups.find(1);) {
    for (const scopes = groups.message(); scopes.find(2);) {
      for (const span = scopes.message(); span.find(2);) {
        if (++seen % SPANS_PER_STEP === 0) yield;
        if (smallIntegerOf(fieldOf(span, 6)) === Span_SpanKind.SERVER.valueOf()) count(span);
      }
    }
  }
  return examples;

  function count(span: WireReader): void {
    const served = readServedRequest(span, 9);
    if (isCheckAmong(served, checkPaths)) return;
    const status = fieldOf(span, 15);
    const isFailed =
      hasFailed(served) ?? smallIntegerOf(status && fieldOf(status, 3)) === Status_StatusCode.ERROR.valueOf();
    const durationMs = Math.max(0, (fieldOf(span, 8)?.timeMs() ?? 0) - (fieldOf(span, 7)?.timeMs() ?? Infinity));
    counter.add(1, Number(isFailed), durationMs);
    if (!counter.wantsExample(isFailed, durationMs)) return;
    const traceId = fieldOf(span, 1)?.text("hex") ?? "";
    counter.keepExample(isFailed, durationMs, { traceId, spanId: fieldOf(span, 2)?.text("hex") ?? "" });
    examples.push(traceId);
  }
}
