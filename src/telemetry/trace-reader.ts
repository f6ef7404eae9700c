/** The spans that this node has in memory: those in the recorder, and those of its guests. */
import { CLIENT_SERVICE_NAME, type RecordedSpan } from "#model/telemetry/recorded-span.ts";
import {
  createTraceSearch,
  type TraceQuery,
  type TraceSearch,
  type TraceSummary,
} from "#model/telemetry/trace-search.ts";
import type { GuestTraces } from "./guest/guest-traces.ts";
import type { SpanRecorder } from "./recorder/recorder.ts";

export interface TraceReader extends Pick<SpanRecorder, "trace" | "ingest"> {
  readonly guestTrace: GuestTraces["read"];
  search(query: TraceQuery): Promise<readonly TraceSummary[]>;
}

export function createTraceReader(recorder: SpanRecorder, guests: GuestTraces): TraceReader {
  return {
    trace: (traceId) => recorder.trace(traceId),
    ingest: (spans, source) => recorder.ingest(spans, source),
    guestTrace: (traceId, projects) => guests.read(traceId, projects),
    async search(query) {
      const search = createTraceSearch(query);
      if (!query.withoutNodes) searchRecorded([...recorder.spans()], search);
      if (!query.withoutGuests) await guests.search(query, search);
      return search.results();
    },
  };
}

/** It makes calls of every kind, so their own names say more. */
const CONSOLE_COMMAND = "blixard ui";

/** Clients can send spans that are each other's parents. */
const MAXIMUM_DEPTH = 64;

/**
 * A span is listed under the name of its command, or else of its call. A project's first span says little:
 * `blixard vm create` begins with a list of images, and the call of `blixard apply` belongs to no project.
 */
function searchRecorded(spans: readonly RecordedSpan[], search: TraceSearch): void {
  const byId = new Map(spans.map((span) => [span.traceId + span.spanId, span]));
  function originOf(span: RecordedSpan, depth = 0): RecordedSpan {
    const parent = byId.get(span.traceId + (span.parentSpanId ?? ""));
    const isOrigin = parent === undefined || parent.name === CONSOLE_COMMAND || depth === MAXIMUM_DEPTH;
    return isOrigin ? span : originOf(parent, depth + 1);
  }
  for (const span of spans) {
    const summary = summaryOf(span);
    // Clients can name any project and time in their spans.
    if (summary.project === "" || summary.service === CLIENT_SERVICE_NAME) continue;
    search.add({ ...summary, name: originOf(span).name }, summary.name);
  }
}

function summaryOf({ traceId, name, resource, attributes, status, ...span }: RecordedSpan): TraceSummary {
  const textOf = (key: string): string => String(attributes[key] ?? "");
  return {
    traceId,
    name,
    service: resource.attributes["service.name"],
    project: textOf("blixard.project.name"),
    vmId: textOf("blixard.vm.id"),
    vmName: textOf("blixard.vm.name"),
    startTimeMs: Number(span.startUnixNano) / 1e6,
    endTimeMs: Number(span.endUnixNano) / 1e6,
    spans: 1,
    isFailed: status.code === "error",
    isOfApplication: false,
    group: textOf("blixard.group.name"),
    route: "",
    isCheck: false,
  };
}
