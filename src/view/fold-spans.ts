/** Leaves spans out of a trace that hide what the reader looks for. Pure. */
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { withAncestors } from "#model/telemetry/choose-spans.ts";
import type { TreeRow } from "./span-tree.ts";

/** The store usually answers within a few ms. From here on, it may be the reason why something was slow. */
const SLOW_NANO = 100_000_000n;

export interface FoldedSpans {
  readonly spans: readonly Span[];
  /** `4 short calls to the store`. Empty if none were left out. */
  readonly folded: string;
}

/** Some libraries give a server's span only the status of its answer. */
export function hasFailed({ error, attributes }: Span): boolean {
  return (
    error || Number((attributes["http.response.status_code"] ?? attributes["http.status_code"])?.value.value) >= 500
  );
}

/** Returns the first rows of a long trace, and up to as many of the later ones that show a failure and its ancestors. */
export function firstRows(rows: readonly TreeRow[], count: number): readonly TreeRow[] {
  const spans = rows.map(({ span }) => span);
  const failed = spans.slice(count).filter(({ error }) => error);
  const later = new Set(withAncestors(spans, failed).values().take(count));
  return rows.filter(({ span }, index) => index < count || later.has(span));
}

/**
 * Every step has small calls to the store. Calls that failed or were slow stay, and so do an application's calls to its
 * own databases.
 */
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

/**
 * An apply has one trace for all its VMs. This keeps the spans of one, with those above and below them.
 * @param vm its name or ID
 */
export function foldOtherVms(all: readonly Span[], vm: string): FoldedSpans {
  const namesOf = ({ attributes }: Span) =>
    ["blixard.vm.id", "blixard.vm.name"].flatMap((key) => attributes[key]?.value.value ?? []);
  const ownNames = new Set(
    all
      .map(namesOf)
      .filter((names) => names.includes(vm))
      .flat(),
  );
  const isOwn = (span: Span): boolean => namesOf(span).some((name) => ownNames.has(name));
  const namesVm = (span: Span): boolean => namesOf(span).length > 0;
  if (ownNames.size === 0 || all.filter(namesVm).every(isOwn)) return { spans: all, folded: "" };
  const byId = new Map(all.map((span) => [span.spanId, span]));
  function lineOf(span: Span): readonly Span[] {
    // A guest chooses the parents of its spans, so they can form a circle.
    const line = new Set([span]);
    for (const each of line) line.add(byId.get(each.parentSpanId) ?? each);
    return [...line];
  }
  const belongs = (span: Span): boolean => {
    const nearest = lineOf(span).find(namesVm);
    return nearest === undefined ? span.guest : isOwn(nearest);
  };
  const kept = withAncestors(all, all.filter(belongs));
  const count = all.length - kept.size;
  return {
    spans: all.filter((span) => kept.has(span)),
    folded: count === 0 ? "" : `${count} ${count === 1 ? "span" : "spans"} of other VMs and objects`,
  };
}
