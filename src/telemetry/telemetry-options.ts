/**
 * Options of telemetry: plain values, secrets as `Secret`, effects as parameters. The daemon creates them from its
 * Config. Telemetry itself reads neither the environment nor configuration files.
 */
import type { ClientTls } from "#base/client-tls.ts";
import type { Clock } from "#base/clock.ts";
import type { Secret } from "#base/secret.ts";
import type { SpanAttributeValue } from "#model/telemetry/recorded-span.ts";
import type { PropagatorName } from "#trace/propagators.ts";
import type { LogLevel } from "./port.ts";

export type OtlpProtocol = "grpc" | "http/protobuf" | "http/json";

/** Destination of one signal over OTLP. */
export interface OtlpOptions {
  /** Environment of the process, for HTTPS_PROXY, HTTP_PROXY and NO_PROXY. Default empty. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** `http://host:4317`, `https://host/base`, or `host:port` (gRPC only). */
  readonly endpoint: string;
  /**
   * `base` (default): over HTTP, the signal's path (`/v1/traces` …) is appended. `exact`: the endpoint is for this
   * signal only and is used unchanged.
   */
  readonly endpointKind?: "base" | "exact";
  /** Default: derived from the endpoint (see otlp/destination.ts). */
  readonly protocol?: OtlpProtocol;
  readonly headers?: Readonly<Record<string, string | Secret>>;
  readonly basicAuth?: { readonly username: string; readonly password: Secret };
  /** Default: `none` for an endpoint on this machine, otherwise `gzip`. */
  readonly compression?: "gzip" | "none";
  /** Timeout of one request. Default 10,000. */
  readonly timeoutMs?: number;
  /** Maximum request size of the receiver. Default: slightly below gRPC's usual 4 MiB. */
  readonly maximumRequestBytes?: number;
  /** Use plain text instead of TLS for endpoints without a scheme. Default false. */
  readonly insecure?: boolean;
  readonly tls?: ClientTls | undefined;
  /** Metrics only. Default `cumulative`. */
  readonly temporality?: MetricTemporality | undefined;
  /** Metrics only. Default `explicit_bucket_histogram`. */
  readonly histogramAggregation?: HistogramAggregation | undefined;
}

/**
 * `delta`: counters and histograms are sent as deltas, up-down counters as cumulative values. `lowmemory`: deltas for
 * synchronous counters and histograms, cumulative values for the rest. Source: OTLP metrics exporter specification.
 */
export type MetricTemporality = "cumulative" | "delta" | "lowmemory";
export type HistogramAggregation = "explicit_bucket_histogram" | "base2_exponential_bucket_histogram";

/** Limits of the queues for spans and log records. Source: OTEL_BSP_*, OTEL_BLRP_*. */
export interface BatchOptions {
  readonly scheduleDelayMs?: number;
  readonly queueSize?: number;
  readonly batchSize?: number;
  /**
   * A batch that cannot be delivered for this long is dropped. With a spool, it is stored after the first failure.
   * Default 5 minutes.
   */
  readonly exportTimeoutMs?: number;
}

/** Buffer on disk while a destination is down. */
export interface SpoolOptions {
  /** Parent of one folder per signal. */
  readonly directory: string;
  /** Limit per signal. The oldest data is dropped first. Default 256 MiB. */
  readonly maximumBytes: number;
  /** If true, the spool also buffers metrics. Otherwise, they continue as cumulative points. Default false. */
  readonly replayMetrics: boolean;
}

/**
 * Selects which measurements become exemplars, from OTEL_METRICS_EXEMPLAR_FILTER. `trace_based` means exported spans.
 */
export type ExemplarFilter = "trace_based" | "always_on" | "always_off";

/** Selects how exceptions are recorded. OTEL_SEMCONV_EXCEPTION_SIGNAL_OPT_IN sets `logs`, or `logs/dup` for both. */
export type ExceptionSignal = "logs" | "span_events" | "both";

export interface ResourceOptions {
  /** `service.name`; default `blixard`. */
  readonly serviceName: string;
  readonly serviceVersion: string;
  /** `service.namespace`: the cluster's name. */
  readonly clusterName: string;
  /** Together with `nodeId`, determines `service.instance.id`. */
  readonly clusterId: string;
  readonly nodeId: string;
  readonly deploymentEnvironment?: string | undefined;
  /** Environment of the process, for detecting clouds and Kubernetes. Default empty. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Set by the operator (OTEL_RESOURCE_ATTRIBUTES). They override detected attributes, except `service.name`. */
  readonly attributes?: Readonly<Record<string, SpanAttributeValue>> | undefined;
}

export interface TracingOptions {
  /** False: no span is recorded or exported, but trace contexts are still passed on. */
  readonly enabled: boolean;
  /** Share of new traces that is exported, 0 to 1. Does not affect recording. */
  readonly samplingRatio: number;
  /** `xray`: trace IDs begin with the time, like AWS X-Ray's. Default `random`. */
  readonly idGenerator?: "random" | "xray";
  /** Thresholds by span name. Traces with slower spans are exported at any ratio. */
  readonly slowThresholdsMs?: Readonly<Record<string, number>> | undefined;
  /** Limits of the recorder. Default 20,000 spans and 32 MiB. */
  readonly recorder?: { readonly maximumSpans?: number; readonly maximumBytes?: number };
  /** Destinations of spans. If empty, spans are only recorded. */
  readonly destinations: readonly OtlpOptions[];
  readonly batch?: BatchOptions;
  /**
   * Limits per span. Defaults: 128 attributes, 4,096 characters per value, 64 events and 32 links with 128 attributes
   * each.
   */
  readonly limits?: SpanLimits;
  /** Default `logs`; `both` while a destination accepts spans but no logs are exported. */
  readonly exceptions?: ExceptionSignal | undefined;
}

/** Source: OTEL_SPAN_*_LIMIT, OTEL_ATTRIBUTE_*_LIMIT, OTEL_EVENT_*, OTEL_LINK_*. */
export interface SpanLimits {
  readonly attributeCount?: number;
  readonly attributeValueLength?: number;
  readonly eventCount?: number;
  readonly linkCount?: number;
  readonly attributesPerEvent?: number;
  readonly attributesPerLink?: number;
}

export interface ContextOptions {
  /** Default: tracecontext and baggage. */
  readonly propagators?: readonly PropagatorName[];
  /** Baggage entries that are accepted and passed on. A final `*` matches any suffix. Default none. */
  readonly baggageAllowed?: readonly string[];
  /** The accepted entries that are added to spans and log records as `baggage.<key>`. Default none. */
  readonly baggageAttributes?: readonly string[];
}

export interface MetricsOptions {
  /** False: nothing is counted, shown or exported. */
  readonly enabled: boolean;
  /** Metrics of the Node.js runtime, the process and the host. */
  readonly runtimeMetrics: boolean;
  readonly destinations: readonly OtlpOptions[];
  /** They get the metrics of guests. Default: `destinations`. */
  readonly guestDestinations?: readonly OtlpOptions[];
  readonly exemplars?: ExemplarFilter;
  /** If true, histograms also record exponential buckets. Default true. */
  readonly exponentialHistograms?: boolean | undefined;
  /** Default 10,000. */
  readonly exportIntervalMs?: number;
  /** Timeout of one export with its retries. Default 30,000. */
  readonly exportTimeoutMs?: number;
  /**
   * Maximum number of series per metric. Further ones are merged. Default: the registry's limit, otherwise the
   * engine's.
   */
  readonly cardinalityLimit?: number | undefined;
  /** Limits for single metrics, by name. */
  readonly seriesLimits?: Readonly<Record<string, number>> | undefined;
}

export interface LoggingOptions {
  readonly level: LogLevel;
  readonly format: "human" | "json";
  /** Use colours in the human format. The daemon sets this if stderr is a terminal. */
  readonly colour: boolean;
  /** systemd's journal receives the log. */
  readonly toJournal?: boolean;
  readonly destinations: readonly OtlpOptions[];
  readonly batch?: BatchOptions;
  readonly limits?: { readonly attributeCount?: number; readonly attributeValueLength?: number };
}

/** Limits of what each VM may send. */
export interface GuestOptions {
  readonly bytesPerSecond: number;
  /** Each bucket of a histogram counts. */
  readonly maximumSeries: number;
}

/** Base URLs of backends from which the doctor reads its test data. */
export interface DoctorOptions {
  readonly prometheusUrl?: string | undefined;
  readonly jaegerUrl?: string | undefined;
  readonly tempoUrl?: string | undefined;
}

export interface TelemetryOptions {
  readonly resource: ResourceOptions;
  readonly tracing: TracingOptions;
  readonly metrics: MetricsOptions;
  readonly logging: LoggingOptions;
  readonly context?: ContextOptions;
  readonly guests?: GuestOptions;
  /** Absent: nothing is buffered on disk. */
  readonly spool?: SpoolOptions | undefined;
  readonly doctor?: DoctorOptions;
  /** Receives each complete line with its newline. Default stderr. */
  readonly writeLog?: (line: string) => void;
  /** Default: the real clock (system-clock.ts). */
  readonly clock?: Clock;
}
