/**
 * Settings for OTLP receivers that are recognized by their host name, so that the endpoint alone is sufficient.
 * Explicit settings take precedence.
 */
export interface OtlpVendor {
  /** Default: derived from the endpoint. */
  readonly protocol?: "grpc" | "http/protobuf";
  /** Path before the signal's path, over HTTP, if the endpoint has none. */
  readonly basePath?: string;
  /** Temporality of sums and histograms. */
  readonly temporality?: "delta";
}

const vendors: readonly (OtlpVendor & { readonly host: RegExp })[] = [
  // Grafana Cloud. Source: https://grafana.com/docs/grafana-cloud/send-data/otlp/
  { host: /^otlp-gateway-[a-z0-9-]+\.grafana\.net$/, protocol: "http/protobuf", basePath: "/otlp" },
  // The Datadog agent. Source: https://docs.datadoghq.com/opentelemetry/guide/otlp_delta_temporality/
  { host: /^datadog-agent(?:\.[a-z0-9.-]+)?$/, temporality: "delta" },
  // Datadog's own intake, at each of its sites. Source: https://docs.datadoghq.com/opentelemetry/setup/otlp_ingest/metrics/
  {
    host: /^otlp\.(?:[a-z0-9]+\.)?(?:datadoghq\.com|datadoghq\.eu|ddog-gov\.com)$/,
    protocol: "http/protobuf",
    temporality: "delta",
  },
];

/** @param host in lower case, without a port */
export function otlpVendorOfHost(host: string): OtlpVendor | undefined {
  return vendors.find((vendor) => vendor.host.test(host));
}

/** @param endpoint a URL, or `host:port`; anything else matches no vendor */
export function otlpVendorOf(endpoint: string): OtlpVendor | undefined {
  const url = URL.parse(/^[a-z][a-z0-9+.-]*:\/\//i.test(endpoint) ? endpoint : `https://${endpoint}`);
  return url === null ? undefined : otlpVendorOfHost(url.hostname);
}
