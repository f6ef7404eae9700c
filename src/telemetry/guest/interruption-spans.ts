/**
 * Shows the host in an application's trace: a span of the guest that overlaps an interruption gets a child that says
 * what happened, with a link to its cause. Pure.
 */
import { vmInterruption } from "#gen/telemetry/spans.ts";
import type { Steps } from "#base/turns.ts";
import type { RecordedSpan, SpanAttributes, SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { Interruption } from "../guest-port.ts";
import { readSpanHeads, type SpanHead } from "./read-spans.ts";
import type { StampedRequest } from "./stamp-request.ts";

export interface InterruptionOrigin {
  readonly resource: SpanResource;
  readonly scope: SpanScope;
  /** Name the VM and its node. */
  readonly attributes: SpanAttributes;
  readonly newSpanId: () => string;
}

/** Throttling is known only for each second, so less than this may not have hit the span at all. */
const LEAST_THROTTLING_MS = 10;
const MAXIMUM_PER_SPAN = 8;
const MAXIMUM_PER_REQUEST = 1_024;
const SPANS_PER_STEP = 128;

export function* planInterruptionSpans(
  request: StampedRequest,
  all: readonly Interruption[],
  origin: InterruptionOrigin,
): Steps<readonly RecordedSpan[]> {
  const interruptions = all.filter((each) => overlapMs(each, request) >= 0);
  if (interruptions.length === 0) return [];
  const children: RecordedSpan[] = [];
  let spans = 0;
  for (const span of readSpanHeads(request.bytes)) {
    if (++spans % SPANS_PER_STEP === 0) yield;
    const parts = interruptions.values().flatMap((interruption) => partIn(span, interruption));
    children.push(...parts.take(MAXIMUM_PER_SPAN).map((part) => childOf(span, part, origin)));
    if (children.length >= MAXIMUM_PER_REQUEST) break;
  }
  return children;
}

interface Part extends Interruption {
  readonly lostMs: number;
}

function partIn(span: SpanHead, interruption: Interruption): readonly Part[] {
  const { kind, startTimeMs, endTimeMs, share = 1 } = interruption;
  if (kind === "halted") {
    // A halt stops the guest's clocks. A span that was open may therefore be shorter than the halt, and one that began
    // after it may seem to lie in it, until the node has set the clock.
    const wasOpen = span.startTimeMs <= startTimeMs && startTimeMs <= span.endTimeMs;
    return wasOpen ? [{ ...interruption, lostMs: endTimeMs - startTimeMs }] : [];
  }
  const lostMs = overlapMs(interruption, span) * share;
  if (lostMs < (kind === "throttled" ? LEAST_THROTTLING_MS : 1)) return [];
  const within = {
    startTimeMs: Math.max(startTimeMs, span.startTimeMs),
    endTimeMs: Math.min(endTimeMs, span.endTimeMs),
  };
  return [{ ...interruption, ...within, lostMs }];
}

/** Negative if they are apart. */
function overlapMs(one: Interruption, other: Pick<SpanHead, "startTimeMs" | "endTimeMs">): number {
  return Math.min(one.endTimeMs, other.endTimeMs) - Math.max(one.startTimeMs, other.startTimeMs);
}

function childOf(parent: SpanHead, part: Part, { resource, scope, attributes, newSpanId }: InterruptionOrigin) {
  const { kind, reason, cause, lostMs } = part;
  const duration = lostMs < 10_000 ? `${Math.round(lostMs)} ms` : `${Math.round(lostMs / 1000)} s`;
  return {
    traceId: parent.traceId,
    spanId: newSpanId(),
    parentSpanId: parent.spanId,
    parentIsRemote: true,
    // Without the duration, because backends group spans by name.
    name: `${kind}: ${reason}`,
    kind: vmInterruption.kind,
    startUnixNano: nanoOf(part.startTimeMs),
    endUnixNano: nanoOf(part.endTimeMs),
    status: { code: "unset" },
    attributes: {
      ...attributes,
      "blixard.vm.interruption.kind": kind,
      "blixard.vm.interruption.duration": lostMs / 1000,
      "blixard.vm.interruption.summary": `${kind} ${kind === "throttled" ? "about " : ""}${duration}: ${reason}`,
    },
    links: cause === undefined ? [] : [{ ...cause, attributes: { "blixard.link.relation": "cause" } }],
    events: [],
    resource,
    scope,
  } satisfies RecordedSpan;
}

export function nanoOf(timeMs: number): bigint {
  return BigInt(Math.round(timeMs * 1000)) * 1000n;
}
