/** Arranges the spans of a trace as a tree. Each span appears exactly once, whatever its parent ID. */
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";

export type Timed = Pick<Span, "startTimeUnixNano" | "endTimeUnixNano">;
type Shown = Pick<Span, "spanId" | "parentSpanId" | "name" | "service" | "error" | "statusMessage">;

export interface WaterfallSpan extends Shown, Timed {
  /** In a trace of calls, this service stands before the name. It is empty for the edge. */
  readonly party?: string | undefined;
  /** It may belong to another parent. */
  readonly doubt?: "guessed" | "meanwhile" | undefined;
  /** Additional lines below the span. */
  readonly notes: readonly string[];
}

export interface TreeRow {
  readonly span: WaterfallSpan;
  /** For each level above, whether more siblings follow. The last item is for the span itself. */
  readonly continues: readonly boolean[];
  /** Its parent is not among the spans. */
  readonly orphan: boolean;
  readonly hasChildren: boolean;
}

/** Depth first, siblings by start time. Cycles are cut at their earliest span. */
export function orderSpans(spans: readonly WaterfallSpan[]): readonly TreeRow[] {
  const sorted = spans.toSorted(byStart);
  const byId = new Map(sorted.toReversed().map((span) => [span.spanId, span]));
  const children = Map.groupBy(sorted, ({ parentSpanId }) => parentSpanId);
  const visited = new Set<WaterfallSpan>();
  const rows: TreeRow[] = [];

  const visit = (root: WaterfallSpan): void => {
    const stack: Pick<TreeRow, "span" | "continues">[] = [{ span: root, continues: [] }];
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      const { span, continues } = next;
      if (visited.has(span)) continue;
      visited.add(span);
      // If two spans have the same ID, only the first has children.
      const own =
        byId.get(span.spanId) === span ? (children.get(span.spanId) ?? []).filter((child) => !visited.has(child)) : [];
      const orphan = span.parentSpanId !== "" && !byId.has(span.parentSpanId);
      rows.push({ span, continues, orphan, hasChildren: own.length > 0 });
      for (const [index, child] of own.toReversed().entries())
        stack.push({ span: child, continues: [...continues, index > 0] });
    }
  };
  for (const span of sorted) if (!byId.has(span.parentSpanId)) visit(span);
  for (const span of sorted) if (!visited.has(span)) visit(span);
  return rows;
}

/** Of two spans with the same start, the longer one is more likely the cause. */
function byStart(left: Timed, right: Timed): number {
  return Number(left.startTimeUnixNano - right.startTimeUnixNano || right.endTimeUnixNano - left.endTimeUnixNano);
}
