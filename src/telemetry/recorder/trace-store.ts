/**
 * Finished spans by trace, limited in number and bytes.
 *
 * Whole traces are removed, starting with the one that has been quiet longest, because a partial trace is useless. When
 * short traces (reads, probes) exceed their share, they only displace each other, so that polling `vm list` cannot
 * remove yesterday's `vm create`.
 */
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { estimateSpanBytes } from "./span-size.ts";

export interface TraceStoreLimits {
  readonly maximumSpans: number;
  readonly maximumBytes: number;
  readonly maximumSpansPerTrace: number;
  /** Most gRPC clients refuse responses above 4 MiB. */
  readonly maximumBytesPerTrace: number;
}

export interface StoredTrace {
  readonly traceId: string;
  /** In the order of their end. */
  spans: RecordedSpan[];
  /** The part of `spans` that was not exported. */
  held: RecordedSpan[] | undefined;
  bytes: number;
  /** Number of spans that arrived after the trace was full. */
  droppedSpans: number;
  /** At least one span was sampled, as the root decided. */
  sampled: boolean;
}

export interface TraceStore {
  get(traceId: string): StoredTrace | undefined;
  all(): Iterable<StoredTrace>;
  /** Remembers that the whole trace is exported. */
  promote(trace: StoredTrace): void;
  isPromoted(traceId: string): boolean;
  /** Returns the trace, even before its first span has ended. */
  open(traceId: string): StoredTrace;
  /** Stores the span and removes others if necessary. Returns its trace and whether the span was stored. */
  add(span: RecordedSpan): { readonly trace: StoredTrace; readonly kept: boolean };
  usage(): { readonly spans: number; readonly bytes: number; readonly traces: number; readonly droppedSpans: number };
}

/** Traces with fewer spans count as short. Creating a VM needs at least a dozen. */
const BRIEF_TRACE_SPANS = 4;
/** Above this share of the limit, short traces are removed first. */
const BRIEF_TRACE_SHARE = 0.25;

export function createTraceStore(limits: TraceStoreLimits): TraceStore {
  const traces = new Map<string, Entry>();
  /** Separate, because every measurement of a call asks for it, and few traces are promoted. */
  const promoted = new Set<string>();
  const brief = new Segment();
  const long = new Segment();
  let droppedSpans = 0;

  const segmentOf = (trace: Entry): Segment => (trace.spans.length < BRIEF_TRACE_SPANS ? brief : long);

  function isOver(share: number, spans: number, bytes: number): boolean {
    return spans > limits.maximumSpans * share || bytes > limits.maximumBytes * share;
  }

  function evict(): void {
    while (isOver(1, brief.spans + long.spans, brief.bytes + long.bytes)) {
      const briefFirst = isOver(BRIEF_TRACE_SHARE, brief.spans, brief.bytes);
      const oldest = (briefFirst ? brief.first : long.first) ?? brief.first;
      if (oldest === undefined) return;
      segmentOf(oldest).remove(oldest);
      traces.delete(oldest.traceId);
      promoted.delete(oldest.traceId);
      droppedSpans += oldest.spans.length;
    }
  }

  function open(traceId: string): Entry {
    return traces.getOrInsertComputed(traceId, () => {
      const trace = createEntry(traceId);
      segmentOf(trace).append(trace);
      return trace;
    });
  }

  return {
    get: (traceId) => traces.get(traceId),
    all: () => traces.values(),
    promote: ({ traceId }) => void promoted.add(traceId),
    isPromoted: (traceId) => promoted.size > 0 && promoted.has(traceId),
    open,
    add(span) {
      const trace = open(span.traceId);
      segmentOf(trace).remove(trace);
      const bytes = estimateSpanBytes(span);
      const kept =
        trace.spans.length < limits.maximumSpansPerTrace && trace.bytes + bytes <= limits.maximumBytesPerTrace;
      if (kept) {
        // Most traces have one span, and an empty array would get space for 17 with the first.
        if (trace.spans.length === 0) trace.spans = [span];
        else trace.spans.push(span);
        trace.bytes += bytes;
      } else {
        trace.droppedSpans++;
        droppedSpans++;
      }
      segmentOf(trace).append(trace);
      evict();
      return { trace, kept };
    },
    usage: () => ({
      spans: brief.spans + long.spans,
      bytes: brief.bytes + long.bytes,
      traces: traces.size,
      droppedSpans,
    }),
  };
}

interface Entry extends StoredTrace {
  previous: Entry | undefined;
  next: Entry | undefined;
}

function createEntry(traceId: string): Entry {
  return {
    traceId,
    spans: [],
    held: undefined,
    bytes: 0,
    droppedSpans: 0,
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
    this.spans += trace.spans.length;
    this.bytes += trace.bytes;
  }

  remove(trace: Entry): void {
    const { previous, next } = trace;
    if (previous === undefined) this.first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    this.spans -= trace.spans.length;
    this.bytes -= trace.bytes;
  }
}
