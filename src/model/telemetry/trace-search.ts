/** Says which traces a search lists, and in which order. Each node searches its own, and a server joins the results. Pure. */
import type { RequestHalf } from "./request-halves.ts";

/** The spans that count for a summary. The others are left out, also if they are in the same trace. */
export interface TraceScope {
  /** Undefined: all. */
  readonly projects: readonly string[] | undefined;
  /** Empty: all. */
  readonly vmId: string;
  readonly group: string;
  /** Leave out the spans of programs in guests, or those of the nodes. */
  readonly withoutGuests: boolean;
  readonly withoutNodes: boolean;
}

export type TraceOrder = "newest" | "slowest";

export interface TraceQuery extends TraceScope {
  /** Empty: all traces, also those that have no route. */
  readonly route: string;
  /** Part of a span's name, path or service, of a VM's name, or of the trace's ID. Case is ignored. */
  readonly text: string;
  /** One span has all these attributes with these values. */
  readonly attributes: Readonly<Record<string, string>>;
  readonly onlyFailed: boolean;
  readonly withChecks: boolean;
  readonly minimumDurationMs: number;
  /** The trace began at the first time or later, and before the second. Undefined: there is no such limit. */
  readonly startTimeMs?: number | undefined;
  readonly endTimeMs?: number | undefined;
  readonly order: TraceOrder;
  readonly limit: number;
}

/** Summarizes one project's part of a trace. Names are those of its first span. */
export interface TraceSummary {
  /** Only the answer of a server has it. */
  readonly stackService?: string | undefined;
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
  /** A program in a guest or the edge sent some of its spans. */
  readonly isOfApplication: boolean;
  /** Empty if no span names one. */
  readonly group: string;
  readonly route: string;
  readonly isCheck: boolean;
  /** One of its spans has no parent. Undefined, here and below: an earlier release has summarized it. */
  readonly hasRoot?: boolean | undefined;
  /** Its first span has the times of a guest's clock. */
  readonly beginsInGuest?: boolean | undefined;
}

/** One node has this of some traces. */
export interface FoundTraces {
  readonly traces: readonly TraceSummary[];
  /** They summarize its copies of evidence, whose spans other nodes may have too. */
  readonly copies: readonly TraceSummary[];
  readonly halves: readonly RequestHalf[];
  /** The search ran out of time, so further traces may match. */
  readonly isPartial: boolean;
}

export const traceSearchLimits = {
  defaultResults: 50,
  maximumResults: 200,
  textLength: 200,
  attributes: 8,
  attributeLength: 4096,
} as const;

/** In place of an attribute's name, this means that any attribute contains the value. */
export const ANY_ATTRIBUTE = "";

/** A request that takes this long gets a span without being sampled, and its trace stays as long as a failed one. */
export const SLOW_REQUEST_MS = 1000;

/** A node returns more than the list has, because the parts on other nodes may change the order, or hide a trace. */
export function limitOfNode({ limit, route }: TraceQuery): number {
  const SPARE = 10;
  // Both halves of a request may match, and then take one place. Only one of them has a route.
  return (route === "" ? 2 * limit : limit) + SPARE;
}

export function isInProjects(projects: TraceScope["projects"], project: string): boolean {
  return projects?.includes(project) !== false;
}

export function isInScope(scope: TraceScope, part: TraceSummary): boolean {
  const fits = (wanted: string, own: string): boolean => wanted === "" || own === "" || own === wanted;
  const isLeftOut = part.isOfApplication ? scope.withoutGuests : scope.withoutNodes;
  const isOwn = fits(scope.vmId, part.vmId) && fits(scope.group, part.group);
  return isOwn && !isLeftOut && part.project !== "" && isInProjects(scope.projects, part.project);
}

/** It does not check the text, which any span of the trace may have. */
export function isListed(query: TraceQuery, trace: TraceSummary): boolean {
  const fits = (wanted: string, own: string): boolean => wanted === "" || own === wanted;
  // Calls that only read, such as `vm list`, would bury the other traces.
  const hasSubject = trace.vmId !== "" || trace.group !== "" || trace.isOfApplication;
  return (
    hasSubject &&
    fits(query.vmId, trace.vmId) &&
    fits(query.group, trace.group) &&
    fits(query.route, trace.route) &&
    (trace.isFailed || !query.onlyFailed) &&
    (query.withChecks || !trace.isCheck) &&
    durationOf(trace) >= query.minimumDurationMs &&
    microsecondsOf(trace.startTimeMs) >= microsecondsOf(query.startTimeMs ?? -Infinity) &&
    microsecondsOf(trace.startTimeMs) < microsecondsOf(query.endTimeMs ?? Infinity)
  );
}

/** A time has small errors after its way through a message, but the next page must not repeat the last trace. */
export function microsecondsOf(timeMs: number): number {
  return Math.round(timeMs * 1000);
}

export function durationOf({ startTimeMs, endTimeMs }: Pick<TraceSummary, "startTimeMs" | "endTimeMs">): number {
  return (microsecondsOf(endTimeMs) - microsecondsOf(startTimeMs)) / 1000;
}

/** The trace with the highest rank comes first. */
export function rankOf(order: TraceOrder, trace: TraceSummary): number {
  return order === "slowest" ? durationOf(trace) : trace.startTimeMs;
}

/** Returns one summary for each trace and project. Projects stay apart, because a guest can choose the ID of any trace. */
export function joinSummaries(parts: readonly TraceSummary[], copies: readonly TraceSummary[] = []): TraceSummary[] {
  const traces = new Map<string, TraceSummary>();
  for (const part of parts) {
    const known = traces.get(part.traceId + part.project);
    traces.set(part.traceId + part.project, known === undefined ? part : joinParts(known, part));
  }
  // A copy has the spans of all nodes. It counts if some of those are missing now.
  for (const copy of copies) {
    const known = traces.get(copy.traceId + copy.project);
    if (known === undefined || known.spans < copy.spans) traces.set(copy.traceId + copy.project, copy);
  }
  return [...traces.values()];
}

/** A guest's clock can be behind by more than its node has measured, and then its spans seem to begin before their parents. */
function comesFirst(one: TraceSummary, other: TraceSummary): boolean {
  const isEarlier = (one.startTimeMs - other.startTimeMs || other.endTimeMs - one.endTimeMs) < 0;
  if (!one.beginsInGuest && !other.beginsInGuest) return isEarlier;
  if (one.hasRoot === undefined || other.hasRoot === undefined) return isEarlier;
  if (one.hasRoot !== other.hasRoot) return one.hasRoot;
  if (one.beginsInGuest && other.beginsInGuest) return isEarlier;
  // Two roots are the halves of a request. Without a root, the guest is the caller only if its part surrounds the other.
  const [guest, node] = one.beginsInGuest ? [one, other] : [other, one];
  const isGuestFirst = !guest.hasRoot && guest.startTimeMs < node.startTimeMs && guest.endTimeMs > node.endTimeMs;
  return one === (isGuestFirst ? guest : node);
}

export function joinParts<T extends TraceSummary>(one: T, other: T): T {
  const [first, second] = comesFirst(one, other) ? [one, other] : [other, one];
  // Some spans have only the name of their VM, and some only its ID.
  const isIncomplete = first.vmId === "" || (first.vmName === "" && second.vmId !== "");
  const { vmId, vmName } = isIncomplete ? second : first;
  return {
    ...first,
    vmId,
    vmName,
    group: first.group || second.group,
    route: first.route || second.route,
    endTimeMs: Math.max(one.endTimeMs, other.endTimeMs),
    spans: one.spans + other.spans,
    isFailed: one.isFailed || other.isFailed,
    isOfApplication: one.isOfApplication || other.isOfApplication,
    isCheck: one.isCheck || other.isCheck,
    hasRoot: second.hasRoot === true || first.hasRoot,
  };
}
