/**
 * What the decision to export must know about recent traces, and the spans that wait for it. Both are limited.
 *
 * A trace is held by the caller that began it, else by the project that it names, else by the cluster. When the store is
 * full, the largest holder gives way. Callers choose the IDs of their traces, so what one adds to the trace of another is
 * a separate part, which it holds itself.
 *
 * Whole parts are removed, starting with the one that has been quiet longest, because a partial trace is useless. When a
 * holder's short traces (reads, probes) exceed their share, they only displace each other, so that polling `vm list`
 * cannot remove the first spans of a `vm create` that will fail.
 */
import { largestOf } from "#base/shares.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { holderOfProject, type TracePart } from "../span-keeper.ts";
import { estimateSpanBytes } from "./span-size.ts";

export interface TraceStoreLimits {
  readonly maximumSpans: number;
  readonly maximumBytes: number;
  readonly maximumSpansPerTrace: number;
  readonly maximumBytesPerTrace: number;
}

/** Most traces have one part. */
export interface StoredTrace extends TracePart {
  readonly traceId: string;
  spanIds: string[];
  /** The spans that were not exported, in the order of their end. */
  held: RecordedSpan[] | undefined;
  bytes: number;
  isExported: boolean;
  /** At least one span was sampled, as the root decided. */
  sampled: boolean;
}

export interface TraceStore {
  /** The parts of the trace. */
  get(traceId: string): readonly StoredTrace[];
  /** Remembers that the whole trace is exported, even before its first span has ended. */
  promote(traceId: string): void;
  isPromoted(traceId: string): boolean;
  /** Makes room for the span, or only for its ID if it is not held. Returns its part and whether there is room. */
  add(
    span: RecordedSpan,
    caller: string | undefined,
    isHeld: boolean,
  ): { readonly trace: StoredTrace; readonly kept: boolean };
  usage(): { readonly spans: number; readonly bytes: number; readonly traces: number; readonly droppedSpans: number };
}

/** Traces with fewer spans count as short. Creating a VM needs at least a dozen. */
const BRIEF_TRACE_SPANS = 4;
/** Above this part of what their holder has, short traces are removed first. */
const BRIEF_TRACE_SHARE = 0.25;

const CLUSTER = "cluster";
const ID_BYTES = 64;

export function createTraceStore(limits: TraceStoreLimits): TraceStore {
  const traces = new Map<string, Entry[]>();
  /** Separate, because every measurement of a call asks for it, and few traces are promoted. */
  const promoted = new Set<string>();
  const shelves = new Map<string, Shelf>();
  const total = { spans: 0, bytes: 0 };
  let droppedSpans = 0;

  /** Returns the used share of the limit on spans or of that on bytes, whichever is higher. */
  const fillOf = (spans: number, bytes: number): number =>
    Math.max(spans / limits.maximumSpans, bytes / limits.maximumBytes);
  const fillOfShelf = ({ brief, long }: Shelf): number => fillOf(brief.spans + long.spans, brief.bytes + long.bytes);

  function segmentOf({ holder, spanIds }: Entry): Segment {
    const shelf = shelves.getOrInsertComputed(holder, () => ({ brief: new Segment(), long: new Segment() }));
    return spanIds.length < BRIEF_TRACE_SPANS ? shelf.brief : shelf.long;
  }

  function remove(trace: Entry): void {
    segmentOf(trace).remove(trace);
    const shelf = shelves.get(trace.holder);
    if ((shelf?.brief.first ?? shelf?.long.first) === undefined) shelves.delete(trace.holder);
    const others = traces.get(trace.traceId)?.filter((part) => part !== trace) ?? [];
    if (others.length > 0) traces.set(trace.traceId, others);
    else for (const table of [traces, promoted]) table.delete(trace.traceId);
    total.spans -= trace.spanIds.length;
    total.bytes -= trace.bytes;
    droppedSpans += trace.held?.length ?? 0;
  }

  function evict(): void {
    while (fillOf(total.spans, total.bytes) > 1) {
      const shelf = largestOf(shelves.values(), fillOfShelf);
      if (shelf === undefined) return;
      const { brief, long } = shelf;
      const briefFirst = fillOf(brief.spans, brief.bytes) > BRIEF_TRACE_SHARE * fillOfShelf(shelf);
      const oldest = (briefFirst ? brief.first : long.first) ?? brief.first;
      if (oldest === undefined) return;
      remove(oldest);
    }
  }

  /** Spans without a caller, which are the work of nodes, go to the first part. So does anything while that is empty. */
  function open(traceId: string, caller: string | undefined): Entry {
    const parts = traces.get(traceId);
    const known = parts?.find((part) => caller === undefined || part.holder === caller || part.spanIds.length === 0);
    if (known !== undefined) return known;
    const trace = createEntry(traceId, caller ?? CLUSTER);
    traces.set(traceId, parts === undefined ? [trace] : [...parts, trace]);
    segmentOf(trace).append(trace);
    return trace;
  }

  return {
    get: (traceId) => traces.get(traceId) ?? [],
    promote(traceId) {
      open(traceId, undefined);
      promoted.add(traceId);
    },
    isPromoted: (traceId) => promoted.size > 0 && promoted.has(traceId),
    add(span, caller, isHeld) {
      const trace = open(span.traceId, caller);
      segmentOf(trace).remove(trace);
      if (trace.holder === CLUSTER) trace.holder = caller ?? holderOfWork(span);
      const bytes = isHeld ? estimateSpanBytes(span) : ID_BYTES;
      const kept =
        trace.spanIds.length < limits.maximumSpansPerTrace && trace.bytes + bytes <= limits.maximumBytesPerTrace;
      if (kept) {
        // Most traces have one span, and an empty array would get space for 17 with the first.
        if (trace.spanIds.length === 0) trace.spanIds = [span.spanId];
        else trace.spanIds.push(span.spanId);
        trace.bytes += bytes;
        total.spans++;
        total.bytes += bytes;
      } else if (isHeld) {
        droppedSpans++;
      }
      segmentOf(trace).append(trace);
      evict();
      return { trace, kept };
    },
    usage: () => ({ ...total, traces: traces.size, droppedSpans }),
  };
}

function holderOfWork({ attributes }: RecordedSpan): string {
  const project = attributes["blixard.project.name"];
  return typeof project === "string" ? holderOfProject(project) : CLUSTER;
}

/** The traces of one holder. */
interface Shelf {
  readonly brief: Segment;
  readonly long: Segment;
}

interface Entry extends StoredTrace {
  holder: string;
  previous: Entry | undefined;
  next: Entry | undefined;
}

function createEntry(traceId: string, holder: string): Entry {
  return {
    traceId,
    holder,
    spanIds: [],
    held: undefined,
    bytes: 0,
    isExported: false,
    sampled: false,
    previous: undefined,
    next: undefined,
  };
}

/** Traces in the order of their last span, as a linked list, which makes moving one to the end cheap. */
class Segment {
  first: Entry | undefined;
  #last: Entry | undefined;
  spans = 0;
  bytes = 0;

  append(trace: Entry): void {
    trace.previous = this.#last;
    trace.next = undefined;
    if (this.#last === undefined) this.first = trace;
    else this.#last.next = trace;
    this.#last = trace;
    this.spans += trace.spanIds.length;
    this.bytes += trace.bytes;
  }

  remove(trace: Entry): void {
    const { previous, next } = trace;
    if (previous === undefined) this.first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    this.spans -= trace.spanIds.length;
    this.bytes -= trace.bytes;
  }
}
