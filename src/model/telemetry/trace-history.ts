/** Declares how the API reads the traces that a node has kept. `src/history/` implements it. */
import type { RecordedSpan } from "./recorded-span.ts";
import type { RequestHalf } from "./request-halves.ts";
import type { FoundTraces, TraceQuery, TraceScope } from "./trace-search.ts";

export interface KeptSpan {
  readonly span: RecordedSpan;
  /** A guest sent it, or a node made it for the trace of a guest. Such a span names its project. */
  readonly isOfApplication: boolean;
  /** It is a copy from this node. The ID is empty if no node has recorded the span itself. */
  readonly copiedFrom?: string | undefined;
}

export interface KeptTrace {
  readonly spans: readonly KeptSpan[];
  /** They are kept, but the answer has no room for them. */
  readonly droppedSpans: number;
  /** The trace is exported over OTLP, as far as this node knows. */
  readonly exported: boolean;
  readonly halves: readonly RequestHalf[];
}

export interface TraceChoice {
  /** A guest can choose the ID of any trace, so readers name the projects whose guests count. */
  readonly guests: TraceScope["projects"];
  readonly withCopies: boolean;
  /** If the answer has no room for all spans, these stay. They are ancestors of failed spans that others have. */
  readonly wantedSpanIds?: readonly string[];
}

export type RequestMoment = Pick<RequestHalf, "vmId" | "startTimeMs">;

/** Each method sees all spans that have ended before it was called. It throws if the history cannot be read. */
export interface TraceHistory {
  /** The result includes the traces that began in a guest during this boot or command. */
  read(traceId: string, choice: TraceChoice): Promise<KeptTrace>;
  search(query: TraceQuery): Promise<FoundTraces>;
  summarize(traceIds: readonly string[], scope: TraceScope): Promise<FoundTraces>;
  /** Returns the halves that began near these moments. */
  findHalves(moments: readonly RequestMoment[], projects: TraceScope["projects"]): Promise<readonly RequestHalf[]>;
  /** Keeps evidence that was collected from all nodes. Spans of which it has a copy already are left out. */
  keepCopies(project: string, spans: readonly KeptSpan[], exported: boolean): Promise<void>;
}
