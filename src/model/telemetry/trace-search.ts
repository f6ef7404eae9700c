/** Finds traces among spans. Each node searches its own, and a server joins the results. Pure. */

export interface TraceQuery {
  /** Undefined: all. */
  readonly projects: readonly string[] | undefined;
  /** Empty: all. */
  readonly vmId: string;
  /** Part of a span's name or service, of a VM's name, or of the trace's ID. Case is ignored. */
  readonly text: string;
  readonly onlyFailed: boolean;
  readonly minimumDurationMs: number;
  /** Leave out the spans of programs in guests, or those of the nodes. */
  readonly withoutGuests: boolean;
  readonly withoutNodes: boolean;
  readonly limit: number;
}

/** Summarizes one project's part of a trace. Names are those of its first span. */
export interface TraceSummary {
  readonly traceId: string;
  readonly project: string;
  readonly name: string;
  readonly service: string;
  /** Empty if no span names a VM. */
  readonly vmId: string;
  readonly vmName: string;
  /** Unix time in ms. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly spans: number;
  readonly isFailed: boolean;
  /** A program in a guest sent some of its spans. */
  readonly isOfApplication: boolean;
  /** Empty if no span names one. */
  readonly group: string;
  readonly route: string;
  readonly isCheck: boolean;
}

export const traceSearchLimits = { defaultResults: 50, maximumResults: 200, textLength: 200 } as const;

export function isInProjects(projects: TraceQuery["projects"], project: string): boolean {
  return projects?.includes(project) !== false;
}

export interface TraceSearch {
  /**
   * @param span as the summary of a trace that has no others
   * @param otherName the search also finds it by this
   */
  add(span: TraceSummary, otherName?: string): void;
  /** Newest first. */
  results(): TraceSummary[];
}

export function createTraceSearch(query: TraceQuery): TraceSearch {
  const text = query.text.toLowerCase();
  const traces = new Map<string, TraceSummary>();
  const matching = new Set<string>();
  return {
    add(span, otherName = "") {
      const isOfOtherVm = query.vmId !== "" && span.vmId !== "" && span.vmId !== query.vmId;
      if (isOfOtherVm || !isInProjects(query.projects, span.project)) return;
      const key = addTo(traces, span);
      const texts = [span.name, otherName, span.service, span.vmName, span.traceId];
      if (text === "" || texts.some((each) => each.toLowerCase().includes(text))) matching.add(key);
    },
    results() {
      const found = [...matching]
        .flatMap((key) => traces.get(key) ?? [])
        .filter(({ vmId, isFailed }) => vmId !== "" && (isFailed || !query.onlyFailed))
        .filter(({ startTimeMs, endTimeMs }) => endTimeMs - startTimeMs >= query.minimumDurationMs);
      return newest(found, query.limit);
    },
  };
}

/** Joins the results of several nodes. */
export function joinSummaries(parts: readonly TraceSummary[], limit: number): TraceSummary[] {
  const traces = new Map<string, TraceSummary>();
  for (const part of parts) addTo(traces, part);
  return newest([...traces.values()], limit);
}

/** Projects stay apart, because a guest can choose the ID of any trace. */
function addTo(traces: Map<string, TraceSummary>, part: TraceSummary): string {
  const key = part.traceId + part.project;
  const known = traces.get(key);
  traces.set(key, known === undefined ? part : join(known, part));
  return key;
}

function join(one: TraceSummary, other: TraceSummary): TraceSummary {
  const isFirst = (one.startTimeMs - other.startTimeMs || other.endTimeMs - one.endTimeMs) < 0;
  const [first, second] = isFirst ? [one, other] : [other, one];
  // Some spans have only the name of their VM, and some only its ID.
  const isIncomplete = first.vmId === "" || (first.vmName === "" && second.vmId !== "");
  const { vmId, vmName } = isIncomplete ? second : first;
  return {
    ...first,
    vmId,
    vmName,
    endTimeMs: Math.max(one.endTimeMs, other.endTimeMs),
    spans: one.spans + other.spans,
    isFailed: one.isFailed || other.isFailed,
    isOfApplication: one.isOfApplication || other.isOfApplication,
  };
}

function newest(traces: TraceSummary[], limit: number): TraceSummary[] {
  return traces.sort((left, right) => right.startTimeMs - left.startTimeMs).slice(0, limit);
}
