/** Spans and counts have only the name of their project, and outlive it. A later project with that name must not get them. Pure. */
import { isInFuture } from "#base/clock.ts";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { projectKind } from "#kinds/declared/project.ts";
import type { TraceQuery, TraceSummary } from "#model/telemetry/trace-search.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";

/** An apply that creates a project has begun before it. */
const LEAD_MS = 10 * 60_000;

export function createProjectAges(view: Pick<StoreView, "object">, nowMs: number) {
  function createTimeOf(project: string): number {
    const timeMs = timeFromMessage(view.object(projectKind, project, project)?.metadata.created?.time);
    return isInFuture(timeMs, nowMs) ? 0 : timeMs;
  }

  return {
    createTimeOf,
    hasSpan({ attributes, endTimeUnixNano }: Span): boolean {
      const project = attributes["blixard.project.name"]?.value.value;
      return typeof project !== "string" || Number(endTimeUnixNano) / 1e6 >= createTimeOf(project);
    },
    hasTrace: ({ project, endTimeMs }: TraceSummary): boolean => endTimeMs >= createTimeOf(project),
    /** Otherwise, the traces of the earlier project could take all places in the answers of the nodes. */
    narrow(query: TraceQuery): TraceQuery {
      const sinceMs = Math.min(...(query.projects ?? [""]).map(createTimeOf)) - LEAD_MS;
      return sinceMs > (query.startTimeMs ?? 0) && sinceMs < Infinity ? { ...query, startTimeMs: sinceMs } : query;
    },
  };
}
