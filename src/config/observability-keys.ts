/** The keys of `[observability]`. */
import { otlpVendorOf } from "#model/telemetry/otlp-vendors.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { vmLogLimits } from "#model/vm/vm-log.ts";
import { list, map } from "./collection-kinds.ts";
import { followingOtlpKeys, tracingOtlpKeys } from "./otlp-keys.ts";
import { optional, section, withComputedDefault, withDefault } from "./schema-types.ts";
import {
  address,
  advertisedAddress,
  attributeValue,
  boolean,
  choice,
  decimal,
  duration,
  httpUrl,
  integer,
  pemFile,
  secretText,
  size,
  text,
} from "./value-kinds.ts";

const MEBIBYTE = 1024 ** 2;
const { batch, history, recorder, spanLimits } = telemetryDefaults;

const signalName = {
  keyPattern: /^[a-z][a-z0-9_.]{0,254}$/,
  keyExpectation: "expected a name as docs/reference/telemetry.md has it, such as vm.start",
};
const attributeName = {
  keyPattern: /^[\x21-\x7E]{1,255}$/,
  keyExpectation: "expected an attribute name of printable ASCII",
};
const baggageKey = text({
  pattern: /^[A-Za-z0-9!#$%&'+.^_`|~-]{0,128}\*?$/,
  expectation: "a key of W3C baggage, with * at its end for any rest, or * for all",
});
/** Sources: OTEL_*_LIMIT. */
const count = integer({ minimum: 0, maximum: 1_024 });
const valueLength = integer({ minimum: 0, maximum: 65_536 });

/** Limits of the queues for finished spans and log records. */
function batchKeys(things: string) {
  return section(`Batching of ${things} for export.`, {
    schedule_delay: withDefault(
      duration({ minimumMs: 0, maximumMs: 3_600_000 }),
      batch.scheduleDelayMs,
      "Maximum delay before a partial batch is sent.",
    ),
    queue_size: withDefault(
      integer({ minimum: 1, maximum: 1_000_000 }),
      batch.queueSize,
      `Maximum number of ${things} in the queue. Further ${things} are dropped and counted.`,
    ),
    batch_size: withDefault(
      integer({ minimum: 1, maximum: 100_000 }),
      batch.batchSize,
      "Maximum number of items per request (capped at `queue_size`).",
    ),
    export_timeout: withDefault(
      duration({ minimumMs: 100, maximumMs: 86_400_000 }),
      batch.exportTimeoutMs,
      "Maximum time to send a batch, including retries, before it is dropped. If the spool is enabled, the batch goes to disk after the first failed attempt.",
    ),
  });
}

const metrics = section("Metrics.", {
  enabled: withDefault(boolean, true, "Record metrics."),
  runtime_metrics: withDefault(boolean, false, "Also record metrics of the Node.js runtime, the process and the host."),
  export_interval: withDefault(
    duration({ minimumMs: 100, maximumMs: 3_600_000 }),
    telemetryDefaults.metrics.exportIntervalMs,
    "Time between two OTLP exports.",
  ),
  export_timeout: withDefault(
    duration({ minimumMs: 100, maximumMs: 3_600_000 }),
    telemetryDefaults.metrics.exportTimeoutMs,
    "Maximum time for one OTLP export, including retries.",
  ),
  temporality: withComputedDefault(
    choice("cumulative", "delta", "lowmemory"),
    '`"delta"` for Datadog (its intake, or the host `datadog-agent`), else `"cumulative"`',
    ({ get }) => {
      const endpoint = get("observability.metrics.otlp_endpoint");
      return (typeof endpoint === "string" ? otlpVendorOf(endpoint)?.temporality : undefined) ?? "cumulative";
    },
    "Temporality of sums and histograms in OTLP exports. `delta` exports differences, as Datadog requires; `lowmemory` does so only where it needs no additional memory.",
  ),
  histogram_aggregation: withDefault(
    choice("explicit_bucket_histogram", "base2_exponential_bucket_histogram"),
    "explicit_bucket_histogram",
    "Format of histograms in OTLP exports.",
  ),
  exponential_histograms: withDefault(
    boolean,
    true,
    "Also record exponential histograms, for Prometheus native histograms and for OTLP.",
  ),
  exemplars: withDefault(
    choice("trace_based", "always_on", "always_off"),
    "trace_based",
    "Which measurements get an exemplar, which is a link to a trace. `trace_based`: only measurements whose trace is exported.",
  ),
  cardinality_limit: optional(
    integer({ minimum: 10, maximum: 1_000_000 }),
    "Maximum number of series per metric (default: 50,000 for metrics with a series per VM, 2,000 for others). Measurements beyond it are merged into one overflow series.",
  ),
  cardinality_limits: optional(
    map(integer({ minimum: 10, maximum: 1_000_000 }), signalName),
    'Maximum number of series for single metrics, by name: `{ "blixard.vm.state" = 5000 }`.',
  ),
  http_server: section(
    "HTTP server for the metrics page that Prometheus scrapes, and for `/discovery/prometheus`, `/healthz` and `/readyz`.",
    {
      enabled: withDefault(boolean, true, "Run this server."),
      bind: withDefault(
        address,
        { host: "127.0.0.1", port: 9090 },
        "Address of the server. Port 0 selects a free port. Unless this is set, the node also takes a free port if another program has the default one.",
      ),
      advertise: optional(
        advertisedAddress,
        "Address that `/discovery/prometheus` announces, as a host or a host and port (default: `bind`; if `bind` is all addresses, the address of the interface with the default route).",
      ),
      certificate_file: optional(pemFile, "PEM file with the server certificate. If it is set, the server uses HTTPS."),
      key_file: optional(pemFile, "PEM file with the private key of the certificate."),
      client_ca_file: optional(
        pemFile,
        "PEM file with certificate authorities. If it is set, clients must present a certificate that one of them has signed.",
      ),
      basic_auth: section("Credentials that clients must send with HTTP basic authentication.", {
        username: optional(text({ maximumLength: 512 }), "User name."),
        password: optional(
          secretText,
          'Password. Read it from a file or an environment variable: `"${file:/run/secrets/scrape}"`.',
        ),
      }),
      bearer_token: optional(secretText, "Token that clients must send as `Authorization: Bearer …`."),
      scope_labels: withDefault(
        boolean,
        false,
        "Add the labels `otel_scope_name`, `otel_scope_version` and `otel_scope_schema_url` to every series.",
      ),
      created: withDefault(boolean, false, "Add `_created` lines to the OpenMetrics format."),
    },
  ),
  ...followingOtlpKeys("observability.metrics", "metrics"),
  otlp_guests_enabled: withComputedDefault(
    boolean,
    "the value of `otlp_enabled`",
    ({ get }) => get("observability.metrics.otlp_enabled") === true,
    "Export the metrics of guests and of their calls over OTLP. They are not on the metrics page, so turn this on if the node is scraped.",
  ),
});

const tracing = section("Traces. `blixard vm trace` works even if traces are not exported.", {
  enabled: withComputedDefault(
    boolean,
    "true if `otlp_endpoint` is set",
    ({ get }) => get("observability.tracing.otlp_endpoint") !== undefined,
    "Export traces over OTLP.",
  ),
  service_name: withDefault(text({ maximumLength: 255 }), "blixard", "Value of `service.name` on every signal."),
  sampling_ratio: withDefault(
    decimal({ minimum: 0, maximum: 1 }),
    1,
    "Fraction of traces to export. Traces with errors are always exported.",
  ),
  id_generator: withDefault(
    choice("random", "xray"),
    "random",
    "Format of trace IDs. With `xray` they start with a timestamp, which AWS X-Ray required until 2023. Trace IDs from `blixard` commands always do.",
  ),
  slow_thresholds: optional(
    map(duration({ minimumMs: 0, maximumMs: 86_400_000 }), signalName),
    'Duration per span name, for example `{ "vm.start" = "10s" }`. If a span takes longer, its trace is exported at any sampling ratio. Other spans keep their built-in thresholds (VM operations: 5 to 60 seconds).',
  ),
  exceptions: optional(
    choice("logs", "span_events", "both"),
    "How exceptions are reported (default: `logs`, or `both` when traces are exported but logs are not).",
  ),
  batch: batchKeys("spans"),
  limits: section("Limits for each span. Data beyond them is truncated and counted.", {
    attribute_count: withDefault(count, spanLimits.attributeCount, "Maximum number of attributes."),
    attribute_value_length: withDefault(
      valueLength,
      spanLimits.attributeValueLength,
      "Maximum number of characters in a value.",
    ),
    event_count: withDefault(count, spanLimits.eventCount, "Maximum number of events."),
    link_count: withDefault(count, spanLimits.linkCount, "Maximum number of links."),
    attributes_per_event: withDefault(count, spanLimits.attributesPerEvent, "Maximum number of attributes per event."),
    attributes_per_link: withDefault(count, spanLimits.attributesPerLink, "Maximum number of attributes per link."),
  }),
  recorder: section(
    "Memory for spans that were not sampled. They are exported if their trace fails later. The oldest are removed first.",
    {
      max_spans: withDefault(
        integer({ minimum: 100, maximum: 1_000_000 }),
        recorder.maximumSpans,
        "Maximum number of spans.",
      ),
      max_size: withDefault(
        size({ minimumBytes: MEBIBYTE, maximumBytes: 1024 * MEBIBYTE }),
        recorder.maximumBytes,
        "Maximum size of all spans.",
      ),
    },
  ),
  ...tracingOtlpKeys,
});

const logging = section("Logs.", {
  level: withDefault(choice("debug", "info", "warn", "error"), "info", "Minimum severity of log records."),
  format: withDefault(choice("human", "json"), "human", "Format of the log on stderr."),
  batch: batchKeys("log records"),
  limits: section("Limits for each log record. Data beyond them is truncated and counted.", {
    attribute_count: withDefault(count, spanLimits.attributeCount, "Maximum number of attributes."),
    attribute_value_length: withDefault(
      valueLength,
      spanLimits.attributeValueLength,
      "Maximum number of characters in a value.",
    ),
  }),
  ...followingOtlpKeys("observability.logging", "logs"),
});

export const historyKeys = {
  limit: withDefault(
    size({ minimumBytes: 16 * MEBIBYTE, maximumBytes: 64 * 1024 * MEBIBYTE }),
    history.bytes,
    "Maximum size of this node's traces, charts and counts of calls. The project that has most gives way, and failed and slow traces go last.",
  ),
  trace_retention: withDefault(
    duration({ minimumMs: 86_400_000, maximumMs: 90 * 86_400_000 }),
    history.traceRetentionMs,
    "How long traces stay at least, if they fit. They go at the next midnight in UTC.",
  ),
  log_limit: withDefault(
    size({ minimumBytes: MEBIBYTE, maximumBytes: 256 * MEBIBYTE }),
    vmLogLimits.bytes,
    "Maximum size of each VM's log, from its next start on. When it is reached, the older half goes.",
  ),
};

export const observabilityKeys = {
  enabled: withDefault(boolean, true, "Record and export telemetry. If this is false, the node only logs to stderr."),
  deployment_environment: optional(
    text({ maximumLength: 255 }),
    "Value of `deployment.environment.name` on every signal, for example `production`.",
  ),
  resource_attributes: optional(
    map(attributeValue, attributeName),
    "Attributes of the OpenTelemetry resource, on every signal. They override detected attributes.",
  ),
  metrics,
  tracing,
  logging,
  context: section("Trace context and baggage from callers.", {
    propagators: withDefault(
      list(choice("tracecontext", "baggage", "b3", "b3multi", "jaeger", "xray"), 6),
      ["tracecontext", "baggage"],
      "Header formats to read and write. The first format that a request contains is used.",
    ),
    baggage_allowed: withDefault(
      list(baggageKey, 64),
      [],
      "Baggage keys to accept from callers and to pass on. Other baggage is dropped. A `*` at the end matches any suffix.",
    ),
    baggage_attributes: withDefault(
      list(baggageKey, 64),
      [],
      "Accepted baggage keys to add to spans and log records, as attributes `baggage.<key>`.",
    ),
  }),
  guests: section("Limits of the telemetry that programs in guests send. Each VM has its own.", {
    max_rate: withDefault(
      size({ minimumBytes: 64 * 1024, maximumBytes: 1024 * MEBIBYTE }),
      telemetryDefaults.guests.bytesPerSecond,
      "Maximum size per second, after decompression. A VM may send eight times as much at once.",
    ),
    max_series: withDefault(
      integer({ minimum: 100, maximum: 1_000_000 }),
      telemetryDefaults.guests.maximumSeries,
      "Maximum number of series of metrics. Each bucket of a histogram counts.",
    ),
  }),
  spool: section("The spool stores telemetry in the data directory while a destination is unreachable.", {
    enabled: withDefault(boolean, true, "Buffer telemetry on disk. Only used when a destination is configured."),
    limit: withDefault(
      size({ minimumBytes: MEBIBYTE, maximumBytes: 1024 ** 4 }),
      256 * MEBIBYTE,
      "Maximum size per signal. The oldest data is removed first. The telemetry of guests may take as much again.",
    ),
    replay_metrics: withDefault(
      boolean,
      false,
      "Also send the metrics that were recorded during an outage. Otherwise the exported metrics have a gap, but cumulative values stay correct.",
    ),
  }),
  doctor: section("Backends where `blixard telemetry doctor` looks for its test data.", {
    prometheus_url: optional(httpUrl, "Base URL of the Prometheus API, for example `http://prometheus:9090`."),
    jaeger_url: optional(httpUrl, "Base URL of the Jaeger query service, for example `http://jaeger:16686`."),
    tempo_url: optional(httpUrl, "Base URL of the Tempo API, for example `http://tempo:3200`."),
  }),
};
