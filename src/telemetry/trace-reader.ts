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

/** A call has the name of its command: `blixard vm create` begins with a list of images. */
function searchRecorded(spans: readonly RecordedSpan[], search: TraceSearch): void {
  const isOfClient = ({ resource }: RecordedSpan): boolean =>
    resource.attributes["service.name"] === CLIENT_SERVICE_NAME;
  const ofClients = new Map(spans.filter(isOfClient).map((span) => [span.traceId + span.spanId, span]));
  const callerOf = (span: RecordedSpan | undefined) => span && ofClients.get(span.traceId + (span.parentSpanId ?? ""));
  for (const span of spans) {
    const summary = summaryOf(span);
    // Clients can name any project and time in their spans.
    if (summary.project === "" || isOfClient(span)) continue;
    const { name = summary.name } = callerOf(callerOf(span)) ?? {};
    search.add(name === CONSOLE_COMMAND ? summary : { ...summary, name }, summary.name);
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
  };
}
