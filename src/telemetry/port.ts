/**
 * The telemetry port: the only part of telemetry that the rest of Blixard uses.
 *
 * Signals are typed by descriptors generated from `telemetry/registry/` (`#gen/telemetry/metrics.ts`, `spans.ts`,
 * `events.ts`, `attributes.ts`), so only registered signals can be emitted. An instrument is bound (`bind`) when the
 * object that it describes is created, and removed (`remove`) when that object ends. Recording on a bound cell only
 * updates a field. Problems in telemetry never throw into the caller.
 */
import type { VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { HeaderReader } from "#trace/headers.ts";
import type { Tasks } from "#base/tasks.ts";
import type { TraceContext } from "#base/trace-context.ts";

export type AttributeValue = string | number | boolean;

export interface AttributeDescriptor {
  readonly type: "string" | "int" | "double" | "boolean";
  /** `required` attributes must be passed to `bind` and to spans; the others are optional. */
  readonly requirement: "required" | "recommended" | "conditionally_required" | "opt_in";
  /** Present for closed sets (enums of the registry). */
  readonly values?: readonly string[];
}

export interface MetricDescriptor {
  /** OpenTelemetry name, e.g. `blixard.vm.operation.duration`. */
  readonly name: string;
  /** Name on the Prometheus page without `_bucket`, `_sum`, `_count`. Names of counters include `_total`. */
  readonly prometheusName: string;
  /**
   * `info`: always 1; its attributes carry the information. `stateset`: one value of its closed attribute, whose key is
   * the metric's own name, so that labels are equal on the page (OpenMetrics 1.0, "StateSet") and over OTLP. OTLP sends
   * both as non-monotonic sums.
   */
  readonly instrument: "counter" | "updowncounter" | "gauge" | "histogram" | "info" | "stateset";
  /** The unit is written in UCUM. */
  readonly unit: string;
  /** Type of the value in OTLP. Default double. */
  readonly valueType?: "int" | "double";
  readonly brief: string;
  readonly attributes: Readonly<Record<string, AttributeDescriptor>>;
  /** Maximum number of series. Further ones are merged into one. Default: the engine's. */
  readonly seriesLimit?: number;
  /** Upper bounds of the explicit buckets. Histograms only. */
  readonly buckets?: readonly number[];
}

export interface SpanDescriptor {
  /** Name of the span. For protocol spans (`rpc.server`), the fallback. */
  readonly name: string;
  readonly kind: "internal" | "server" | "client" | "producer" | "consumer";
  readonly brief: string;
  readonly attributes: Readonly<Record<string, AttributeDescriptor>>;
}

export interface EventDescriptor {
  /** Event name of the log record, e.g. `blixard.vm.restarted`. */
  readonly name: string;
  readonly severity: LogLevel;
  readonly brief: string;
  readonly attributes: Readonly<Record<string, AttributeDescriptor>>;
}

type ValueOf<A extends AttributeDescriptor> = A extends { readonly values: readonly (infer V extends string)[] }
  ? V
  : A["type"] extends "string"
    ? string
    : A["type"] extends "boolean"
      ? boolean
      : number;

type RequiredKeys<M extends Readonly<Record<string, AttributeDescriptor>>> = {
  [K in keyof M]: M[K]["requirement"] extends "required" ? K : never;
}[keyof M];

/** Attributes of a signal: required ones must be present, the others are optional. */
export type AttributesOf<D extends { readonly attributes: Readonly<Record<string, AttributeDescriptor>> }> = {
  readonly [K in RequiredKeys<D["attributes"]>]: ValueOf<D["attributes"][K]>;
} & {
  readonly [K in Exclude<keyof D["attributes"], RequiredKeys<D["attributes"]>>]?:
    | ValueOf<D["attributes"][K]>
    | undefined;
};

/** Attributes for `bind`. The cell of a state set sets the state's attribute itself. */
export type BoundAttributesOf<D extends MetricDescriptor> = D["instrument"] extends "stateset"
  ? Omit<AttributesOf<D>, D["name"]>
  : AttributesOf<D>;

/** Any attributes. The logger removes keys that are not in the registry. */
export type Attributes = Readonly<Record<string, AttributeValue | undefined>>;

// --- Metrics ---------------------------------------------------------------

/**
 * One series. `remove` ends it: it disappears at the next scrape, and ends over OTLP.
 *
 * `exemplar` is the span that the measurement belongs to. Without it, counters and histograms look up the active span
 * from time to time. Only exported or promoted spans become exemplars.
 */
export interface CounterCell {
  /** Adds a value >= 0. Other values are ignored and counted. */
  add(value: number, exemplar?: TraceContext): void;
  /** Adds what an earlier process or another node has counted. Exports of differences do not contain it. */
  inherit(value: number): void;
  remove(): void;
}
export interface UpDownCounterCell {
  add(value: number): void;
  remove(): void;
}
export interface GaugeCell {
  set(value: number): void;
  remove(): void;
}
export interface HistogramCell {
  record(value: number, exemplar?: TraceContext): void;
  remove(): void;
}
/** Exists with the value 1 until it is removed. */
export interface InfoCell {
  remove(): void;
}
export interface StatesetCell {
  /** One of the states in the registry. Others are ignored and counted. */
  set(state: string): void;
  remove(): void;
}

export interface CellsByInstrument {
  counter: CounterCell;
  updowncounter: UpDownCounterCell;
  gauge: GaugeCell;
  histogram: HistogramCell;
  info: InfoCell;
  stateset: StatesetCell;
}

/** Sets the values of an observable group during a collection. */
export interface Observer {
  /**
   * Sets the current value of a gauge, or the running total of a counter. Series that a collection does not set are
   * removed.
   * @param startTimeMs since when the total is counted, if that can be longer than this process runs. Unix time in ms,
   *   the same in every collection
   */
  observe<D extends MetricDescriptor>(
    descriptor: D,
    value: number,
    attributes: AttributesOf<D>,
    startTimeMs?: number,
  ): void;
  /** Sets a histogram that was counted elsewhere (by etcd), with cumulative counts for each bucket bound. */
  observeHistogram<D extends MetricDescriptor>(
    descriptor: D,
    value: ObservedHistogram,
    attributes: AttributesOf<D>,
  ): void;
}

export interface ObservedHistogram {
  readonly sum: number;
  readonly count: number;
  readonly bounds: readonly number[];
  readonly cumulativeCounts: readonly number[];
}

export interface Schedule {
  readonly intervalMs: number;
  /** Maximum time of a collection. After that, the last values stay and their age grows. */
  readonly timeoutMs: number;
}

export interface ObservableGroupOptions extends Schedule {
  /** Name for logs and for the group's age metric, in lower case, for example `vm_resources`. */
  readonly name: string;
  readonly metrics: readonly MetricDescriptor[];
  /** So many failures in a row are counted, but not logged. Default 0. */
  readonly toleratedFailures?: number;
  readonly collect: (observer: Observer, signal: AbortSignal) => Promise<void>;
  /** The objects that the series describe, if they can end. Their series end with them, before the next read. */
  readonly subjects?: SeriesSubjects | undefined;
}

export interface SeriesSubjects {
  /** The attribute that identifies the object. Series without it describe no single object. */
  readonly attribute: string;
  /** IDs of the existing objects. Called before every read, so it must be fast. */
  readonly present: () => ReadonlySet<AttributeValue>;
}

export interface Metrics {
  /**
   * The cell of one series. The same attributes return the same cell. Above the limit of series, returns the overflow
   * cell.
   */
  bind<D extends MetricDescriptor>(descriptor: D, attributes: BoundAttributesOf<D>): CellsByInstrument[D["instrument"]];
  /**
   * Collects in the background, never during a scrape. Dispose of the result to remove the group and all its series.
   */
  observeGroup(options: ObservableGroupOptions): Disposable;
}

// --- Traces ----------------------------------------------------------------

export interface SpanLink {
  readonly context: TraceContext;
  /** Reason for the link, for example `origin` or `caller`. */
  readonly relation: string;
}

export interface SpanOptions<D extends SpanDescriptor> {
  readonly attributes: AttributesOf<D>;
  /** Overrides the descriptor's name (for protocol spans, the RPC method). Must have few distinct values. */
  readonly name?: string;
  /** Default: the active span. `null` starts a new trace. */
  readonly parent?: TraceContext | null;
  /** With `parent: null`, the new trace gets this baggage, as returned by `extract`. */
  readonly baggage?: string | undefined;
  readonly links?: readonly SpanLink[];
  /** Whose share of the recorder this span and its descendants in this process use. It is not exported. */
  readonly caller?: string | undefined;
  /** The span gets the IDs of this context, which `reserve` has returned for the same parent. */
  readonly reserved?: TraceContext;
  /** Unix time in ms, may have fractions. Default now. */
  readonly startTimeMs?: number;
}

export interface ActiveSpan {
  readonly context: TraceContext;
  setAttributes(attributes: Attributes): void;
  addLink(link: SpanLink): void;
  /** Marks the span as failed (status Error, `error.type`) and promotes its trace to export. */
  setError(error: unknown): void;
}

export interface ManualSpan extends ActiveSpan {
  end(endTimeMs?: number): void;
}

/** Trace context and baggage from a caller's headers. */
export interface IncomingContext {
  /** Includes the baggage that may be passed on. Undefined if absent or malformed. */
  readonly context: TraceContext | undefined;
  /** Present even without a trace context. */
  readonly baggage: string | undefined;
}

export interface Tracing {
  /** Runs `fn` inside a span. An exception marks the span as failed and is rethrown. */
  span<D extends SpanDescriptor, T>(
    descriptor: D,
    options: SpanOptions<D>,
    fn: (span: ActiveSpan) => Promise<T>,
  ): Promise<T>;
  /** A span that is ended explicitly (for streams). It is not active; use `run` with its context for that. */
  startSpan<D extends SpanDescriptor>(descriptor: D, options: SpanOptions<D>): ManualSpan;
  /** Records a finished span from external timestamps (a guest's boot). Returns its context. */
  recordSpan<D extends SpanDescriptor>(
    descriptor: D,
    options: SpanOptions<D> & {
      readonly parent: TraceContext;
      readonly startTimeMs: number;
      readonly endTimeMs: number;
      readonly error?: unknown;
      /** The span's guest. Spans with the same object are exported together. Default: this process. */
      readonly guest?: VmIdentity;
    },
  ): TraceContext;
  /** Returns the context of a span that is recorded later, maybe by another node. It can have children already. */
  reserve(parent: TraceContext | undefined): TraceContext;
  /** Context of the active span, if any. */
  active(): TraceContext | undefined;
  /** Runs `fn` with a remote context as the parent of new spans. */
  run<T>(context: TraceContext | undefined, fn: () => T): T;
  /** Reads all configured formats. Baggage of unauthenticated callers is dropped and counted. Never fails. */
  extract(headers: HeaderReader, caller: "known" | "stranger"): IncomingContext;
  /** The active context as headers, with names in lower case. Baggage is only sent to Blixard's own processes. */
  inject(callee: "ours" | "stranger"): Readonly<Record<string, string>>;
}

// --- Logs ------------------------------------------------------------------

export type LogLevel = "debug" | "info" | "warn" | "error";

export interface Logger {
  debug(message: string, attributes?: Attributes): void;
  info(message: string, attributes?: Attributes): void;
  /** `error` is logged with its code and causes, as `exception.*` and `error.type`. */
  warn(message: string, attributes?: Attributes, error?: unknown): void;
  error(message: string, attributes?: Attributes, error?: unknown): void;
  /** A named event of the registry. */
  event<D extends EventDescriptor>(descriptor: D, message: string, attributes: AttributesOf<D>): void;
}

export interface Telemetry {
  readonly metrics: Metrics;
  readonly tracing: Tracing;
  readonly logger: Logger;
  /** Runs work in the background, and reports its failures. */
  readonly tasks: Tasks;
}
