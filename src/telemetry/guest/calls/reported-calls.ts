/**
 * Remembers what an SDK in the guest has lately reported, so that a call which the node has also read appears once. The
 * SDK's span wins, because it knows its parent. Pure.
 *
 * Leaving out a whole VM that has an SDK would be simpler. But SDKs often cover only some libraries, and they drop the
 * failed requests that they have not sampled.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { Steps } from "#base/turns.ts";
import { Span_SpanKind } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import { type CallSpan, type CallTree, isRequestProtocol } from "#model/calls/observed-calls.ts";
import { WireReader } from "../../otlp/encode/wire-reader.ts";
import { fieldOf, readServedRequest, smallIntegerOf } from "../group/served-request.ts";

type Category = "served" | "request" | "sql" | "redis";

interface ReportedSpan extends TraceContext {
  readonly category: Category;
  /** Unix times in ms, by the clock of the node. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly arrivalMs: number;
  readonly method: string | undefined;
  readonly status: string | undefined;
}

/** `unknown`: the SDK reports such calls, but so many that this one is no longer remembered. */
export type Report = TraceContext | "unknown" | undefined;

const MAXIMUM_SPANS = 4_096;
const SPAN_MEMORY_MS = 60_000;
/** SDKs export their metrics once a minute by default. */
const METRIC_MEMORY_MS = 10 * 60_000;
const SPANS_PER_STEP = 128;
/** The node knows the offset of the guest's clock only roughly. */
const CLOCK_ERROR_MS = 100;
/** A library takes at most this long before and after the packets of its call, beside half of the call's time. */
const LIBRARY_MS = 50;
const DURATION_METRIC = /^(http|rpc|db)\.(client|server)\.(request|call|operation)\.duration$/;

export function createReportedCalls() {
  let spans: ReportedSpan[] = [];
  /** When the last span of each category has arrived that was forgotten for lack of room. */
  const forgottenMs = new Map<Category, number>();
  const metricsMs = new Map<string, number>();
  let hasSdk = false;

  function forget(nowMs: number): void {
    for (const { category, arrivalMs } of spans.slice(0, -MAXIMUM_SPANS)) forgottenMs.set(category, arrivalMs);
    spans = spans.slice(-MAXIMUM_SPANS).filter(({ arrivalMs }) => nowMs - arrivalMs < SPAN_MEMORY_MS);
  }

  /** @param traceId the call is known to belong to this trace */
  function find(call: CallSpan, traceId: string | undefined): Report {
    const category = categoryOf(call);
    const alike = spans.filter((span) =>
      category === undefined ? span.category !== "served" : span.category === category,
    );
    const ofTrace = category === undefined ? [] : alike.filter((span) => span.traceId === traceId);
    const candidates = ofTrace.length > 0 ? ofTrace : alike.filter((span) => mayBeSame(span, call));
    const distanceMs = (span: ReportedSpan): number =>
      Math.abs(span.startTimeMs - call.startTimeMs) + Math.abs(span.endTimeMs - call.endTimeMs);
    const [nearest] = candidates.toSorted((one, other) => distanceMs(one) - distanceMs(other));
    if (nearest !== undefined) return { traceId: nearest.traceId, spanId: nearest.spanId, sampled: true };
    return (forgottenMs.get(category ?? "request") ?? 0) > call.endTimeMs ? "unknown" : undefined;
  }

  return {
    hasSdk: (): boolean => hasSdk,
    /** @param request is stamped, and so valid */
    *noteSpans(request: Buffer, clockOffsetMs: number, nowMs: number): Steps<void> {
      hasSdk = true;
      let seen = 0;
      for (const span of itemsOf(request)) {
        if (++seen % SPANS_PER_STEP === 0) yield;
        const reported = readSpan(span, clockOffsetMs, nowMs);
        if (reported !== undefined) spans.push(reported);
      }
      forget(nowMs);
    },
    noteMetrics(request: Buffer, nowMs: number): void {
      hasSdk = true;
      for (const metric of itemsOf(request)) {
        const name = fieldOf(metric, 1)?.text("latin1") ?? "";
        if (DURATION_METRIC.test(name)) metricsMs.set(name, nowMs);
      }
    },
    hasMetric: (name: string, nowMs: number): boolean => nowMs - (metricsMs.get(name) ?? -Infinity) < METRIC_MEMORY_MS,
    /** Returns the SDK's span for the root and for each child. */
    match({ parent, root, children }: CallTree): readonly Report[] {
      const ofRoot = find(root, parent?.traceId);
      const traceId = typeof ofRoot === "object" ? ofRoot.traceId : parent?.traceId;
      return [ofRoot, ...children.map((child) => find(child, traceId))];
    },
  };
}

/** Undefined: the connection could not be read, so a call of any category may have used it. */
function categoryOf({ side, protocol }: CallSpan): Category | undefined {
  if (side === "server") return "served";
  if (isRequestProtocol(protocol)) return "request";
  if (protocol === "tls" || protocol === "tcp") return undefined;
  return protocol === "redis" ? "redis" : "sql";
}

/** A server's span lies within the packets of its request, and a client's span around them. */
function mayBeSame(span: ReportedSpan, call: CallSpan): boolean {
  const [inner, outer] = call.side === "server" ? [span, call] : [call, span];
  const [innerMs, outerMs] = [inner.endTimeMs - inner.startTimeMs, outer.endTimeMs - outer.startTimeMs];
  const isWithin =
    inner.startTimeMs > outer.startTimeMs - CLOCK_ERROR_MS && inner.endTimeMs < outer.endTimeMs + CLOCK_ERROR_MS;
  if (!isWithin || categoryOf(call) === undefined) return isWithin;
  const agree = (own: string | undefined, read: string | undefined) =>
    own === undefined || read === undefined || own === read;
  const isAlike = call.protocol !== "http" || (agree(span.method, call.operation) && agree(span.status, call.status));
  return isAlike && outerMs <= 1.5 * innerMs + LIBRARY_MS;
}

/** Spans and metrics have the same field numbers in their requests. */
function* itemsOf(request: Buffer): Generator<WireReader> {
  for (const groups = new WireReader(request); groups.find(1);) {
    for (const scopes = groups.message(); scopes.find(2);) {
      for (const item = scopes.message(); item.find(2);) yield item;
    }
  }
}

/** Field numbers: opentelemetry/proto/trace/v1. */
function readSpan(span: WireReader, clockOffsetMs: number, arrivalMs: number): ReportedSpan | undefined {
  const kind = smallIntegerOf(fieldOf(span, 6));
  const isServer = kind === Span_SpanKind.SERVER.valueOf();
  if (!isServer && kind !== Span_SpanKind.CLIENT.valueOf()) return undefined;
  const { method, status, database } = readServedRequest(span, 9);
  const ofDatabase = database === "redis" || database === "valkey" ? "redis" : "sql";
  return {
    category: isServer ? "served" : database === undefined ? "request" : ofDatabase,
    traceId: fieldOf(span, 1)?.text("hex") ?? "",
    spanId: fieldOf(span, 2)?.text("hex") ?? "",
    sampled: true,
    startTimeMs: (fieldOf(span, 7)?.timeMs() ?? 0) - clockOffsetMs,
    endTimeMs: (fieldOf(span, 8)?.timeMs() ?? 0) - clockOffsetMs,
    arrivalMs,
    // A guest chooses their lengths.
    method: method !== undefined && /^[A-Z_]{1,8}$/.test(method) ? method : undefined,
    status: status?.length === 3 ? status : undefined,
  };
}
