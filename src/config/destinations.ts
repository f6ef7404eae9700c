/**
 * OTLP destinations of each signal: one from the keys of its section, or any number from OTEL_CONFIG_FILE. Exporters
 * see only this result.
 */
import type { Secret } from "#base/secret.ts";
import type { observabilityKeys } from "./observability-keys.ts";
import type { Place } from "./problem.ts";
import type { ObjectOf } from "./schema-types.ts";

export interface Destination {
  readonly endpoint: string;
  /** `base`: over HTTP, the path of the signal is appended. */
  readonly endpointKind: "base" | "exact";
  /** Absent: derived from the endpoint. */
  readonly protocol?: "grpc" | "http/protobuf" | "http/json";
  readonly headers?: Readonly<Record<string, Secret>>;
  readonly basicAuth?: { readonly username: string; readonly password: Secret };
  /** Absent: derived from the endpoint. */
  readonly compression?: "gzip" | "none";
  readonly timeoutMs: number;
  /** Maximum size of one request before compression. Absent: the exporter's default. */
  readonly maximumRequestBytes?: number;
  readonly insecure: boolean;
  readonly caFile?: string | undefined;
  readonly clientCertificateFile?: string | undefined;
  readonly clientKeyFile?: string | undefined;
  /** Metrics only. */
  readonly temporality?: "cumulative" | "delta" | "lowmemory";
  /** Metrics only. */
  readonly histogramAggregation?: "explicit_bucket_histogram" | "base2_exponential_bucket_histogram";
}

export interface Destinations {
  readonly traces: readonly Destination[];
  readonly metrics: readonly Destination[];
  readonly logs: readonly Destination[];
  /** No scraper can fetch the metrics of guests, so they may be pushed although the node's own are not. */
  readonly guestMetrics: readonly Destination[];
}

type Signal = "traces" | "metrics" | "logs";

/** A destination of OTEL_CONFIG_FILE. */
export interface PlacedDestination {
  readonly signal: Signal;
  readonly destination: Destination;
  readonly place: Place;
}

type Observability = ObjectOf<typeof observabilityKeys>;

/** @param ofFile replaces the keys of the sections */
export function destinationsOf(
  observability: Observability,
  ofFile: readonly PlacedDestination[] | undefined,
): Destinations {
  const { enabled, tracing, metrics, logging } = observability;
  const { temporality, histogramAggregation } = metrics;
  const ofMetrics = destinationOf(metrics).map((each) => ({ ...each, temporality, histogramAggregation }));
  const of = (wanted: Signal, isOn: boolean, ofSection: readonly Destination[]): readonly Destination[] => {
    if (!enabled || (wanted === "metrics" && !metrics.enabled)) return [];
    const placed = ofFile?.filter(({ signal }) => signal === wanted).map(({ destination }) => destination);
    return placed ?? (isOn ? ofSection : []);
  };
  return {
    traces: of("traces", tracing.enabled, destinationOf(tracing)),
    metrics: of("metrics", metrics.otlpEnabled, ofMetrics),
    logs: of("logs", logging.otlpEnabled, destinationOf(logging)),
    guestMetrics: of("metrics", metrics.otlpGuestsEnabled, ofMetrics),
  };
}

function destinationOf(section: Observability["tracing" | "metrics" | "logging"]): readonly Destination[] {
  if (section.otlpEndpoint === undefined) return [];
  const { caFile, clientCertificateFile, clientKeyFile, compression, headers, insecure, protocol, timeoutMs } = section;
  const { username, password } = section.basicAuth;
  return [
    {
      endpoint: section.otlpEndpoint,
      endpointKind: section.otlpEndpointExact ? "exact" : "base",
      ...(protocol === undefined ? {} : { protocol }),
      ...(headers === undefined ? {} : { headers }),
      ...(username === undefined || password === undefined ? {} : { basicAuth: { username, password } }),
      ...(compression === undefined ? {} : { compression }),
      timeoutMs,
      insecure,
      caFile,
      clientCertificateFile,
      clientKeyFile,
    },
  ];
}
