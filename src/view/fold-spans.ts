/** Leaves the store's small spans out of a trace: every step has some, and they hide the steps. Pure. */
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";

/** The store usually answers within a few ms. From here on, it may be the reason why something was slow. */
const SLOW_NANO = 100_000_000n;

export interface FoldedSpans {
  readonly spans: readonly Span[];
  /** `4 short calls to the store`. Empty if none were left out. */
  readonly folded: string;
}

/** Calls that failed or were slow stay, and so do an application's calls to its own databases. */
export function foldSpans(all: readonly Span[]): FoldedSpans {
  const parents = new Set(all.map(({ parentSpanId }) => parentSpanId));
  const isSmall = (span: Span): boolean =>
    span.attributes["db.system.name"]?.value.value === "etcd" &&
    !span.guest &&
    !span.error &&
    span.parentSpanId !== "" &&
    !parents.has(span.spanId) &&
    span.endTimeUnixNano - span.startTimeUnixNano < SLOW_NANO;
  const spans = all.filter((span) => !isSmall(span));
  const count = all.length - spans.length;
  return { spans, folded: count === 0 ? "" : `${count} short ${count === 1 ? "call" : "calls"} to the store` };
}
