/**
 * Selects the parent of a call's span. For authenticated callers, it is the caller's span. Otherwise, the span starts a
 * new trace with a link, so that strangers cannot force sampling or write into other traces. Malformed headers start a
 * new trace.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { IncomingContext, SpanLink } from "#telemetry/port.ts";
import { withoutDecision } from "#trace/w3c-trace-context.ts";

/** Set by clients that create the IDs but leave the sampling decision to the node. */
export const SAMPLING_HEADER = "blixard-sampling";
const DEFER = "defer";

export interface SpanPlace {
  readonly parent: TraceContext | null;
  /** Authenticated callers can send baggage without a trace. */
  readonly baggage: string | undefined;
  readonly links: readonly SpanLink[];
}

/** @param sampling value of the sampling header */
export function planSpanPlace(incoming: IncomingContext, isKnown: boolean, sampling: string | undefined): SpanPlace {
  const { context } = incoming;
  const baggage = isKnown ? incoming.baggage : undefined;
  if (context === undefined) return { parent: null, baggage, links: [] };
  if (!isKnown) return { parent: null, baggage, links: [{ context, relation: "caller" }] };
  return { parent: sampling === DEFER ? withoutDecision(context) : context, baggage, links: [] };
}
