/** Chooses the spans that stay when a trace is too large for an answer or a page. Pure. */

export interface LinkedSpan {
  readonly spanId: string;
  /** Empty for a root. */
  readonly parentSpanId: string;
}

/** Returns these spans and their ancestors, each once. A span comes before its ancestors, and those before the next span. */
export function withAncestors<Span extends LinkedSpan>(all: readonly Span[], chosen: readonly Span[]): Set<Span> {
  const byId = new Map(all.map((span) => [span.spanId, span]));
  const found = new Set<Span>();
  for (const first of chosen) {
    // A guest chooses the parents of its spans, so they can form a circle.
    for (let span: Span | undefined = first; span !== undefined && !found.has(span); span = byId.get(span.parentSpanId))
      found.add(span);
  }
  return found;
}

/**
 * Orders spans by how much a reader needs them: the notable ones, the roots, and then the others, each with its ancestors.
 * Without that, a cut would lose the failure and the root, which usually end last.
 */
export function mostNeededFirst<Span extends LinkedSpan>(
  all: readonly Span[],
  isNotable: (span: Span) => boolean,
): Span[] {
  const roots = all.filter(({ parentSpanId }) => parentSpanId === "");
  return [...withAncestors(all, [...all.filter(isNotable), ...roots, ...all])];
}

/** Returns the IDs of the ancestors of notable spans that are not among the spans. */
export function findMissingAncestors<Span extends LinkedSpan>(
  all: readonly Span[],
  isNotable: (span: Span) => boolean,
): Set<string> {
  const parentIds = withAncestors(all, all.filter(isNotable))
    .values()
    .map(({ parentSpanId }) => parentSpanId);
  return new Set(parentIds).difference(new Set(["", ...all.map(({ spanId }) => spanId)]));
}
