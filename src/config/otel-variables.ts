/**
 * One table with every `OTEL_*` variable of the OpenTelemetry specification: which of our keys it sets, or why it has
 * no effect. Later entries override earlier ones, so variables for one signal come after the general ones.
 *
 * As the specification requires, empty variables count as unset, and enum values ignore case. Invalid values cause a
 * warning, not an error, because these variables are often set for a whole machine. Source:
 * specification/configuration/sdk-environment-variables.md, protocol/exporter.md, metrics/sdk_exporters, entities; the
 * opt-in variables of the semantic conventions.
 */
import {
  boolean,
  chooseExporters,
  choosePropagators,
  chooseSampler,
  exceptionSignal,
  logLevel,
  lowerCase,
  milliseconds,
  readEntities,
  readPrometheusAddress,
  readResourceAttributes,
  samplerArgumentAlone,
  timeoutUpTo,
  usableHeaders,
  type Convert,
  type OtelReading,
} from "./otel-conversions.ts";
import { editDistance } from "./suggest.ts";

export type OtelVariable = SupportedVariable | InapplicableVariable;

export interface SupportedVariable {
  readonly kind: "supported";
  readonly name: string;
  /** Key paths. Empty for variables that contain a file's path. */
  readonly keys: readonly string[];
  /** Note about its values, for the reference. */
  readonly meaning?: string;
  read(text: string, reading: OtelReading): void;
}

export interface InapplicableVariable {
  readonly kind: "not applicable";
  readonly name: string;
  readonly reason: string;
  /** The node always behaves as requested, so setting the variable causes no warning. */
  readonly quiet?: boolean;
}

const OBSERVABILITY = "observability";
const TRACING = "observability.tracing";
const METRICS = "observability.metrics";
const LOGGING = "observability.logging";

const SIGNALS = [
  { variable: "TRACES", section: TRACING },
  { variable: "METRICS", section: METRICS },
  { variable: "LOGS", section: LOGGING },
] as const;

interface DirectOptions extends Pick<SupportedVariable, "meaning"> {
  readonly convert?: Convert;
}

/** Sets each of the keys to the converted text. */
function direct(name: string, keys: readonly string[], options: DirectOptions = {}): SupportedVariable {
  const { convert = (text) => text, ...described } = options;
  return special(name, keys, {
    ...described,
    read: (text, reading) => {
      const converted = convert(text, reading);
      if (converted !== undefined) for (const key of keys) reading.set(key, converted);
    },
  });
}

function special(
  name: string,
  keys: readonly string[],
  options: Omit<SupportedVariable, "kind" | "name" | "keys">,
): SupportedVariable {
  return { kind: "supported", name, keys, ...options };
}

function inapplicable(name: string, reason: string, quiet = false): InapplicableVariable {
  return { kind: "not applicable", name, reason, ...(quiet ? { quiet } : {}) };
}

/** Marks variables that are read before all others. */
const readElsewhere = (): void => undefined;

const general: readonly OtelVariable[] = [
  special("OTEL_CONFIG_FILE", [], {
    meaning: "file with the declarative configuration, see below; the other variables are then ignored",
    read: readElsewhere,
  }),
  special("OTEL_EXPERIMENTAL_CONFIG_FILE", [], {
    meaning: "deprecated name of OTEL_CONFIG_FILE",
    read: readElsewhere,
  }),
  direct("OTEL_SDK_DISABLED", [`${OBSERVABILITY}.enabled`], {
    convert: (text, reading) => String(!boolean(text, reading)),
    meaning: "with the opposite value",
  }),
  special("OTEL_ENTITIES", [`${OBSERVABILITY}.resource_attributes`, `${TRACING}.service_name`], {
    meaning: "identifying and descriptive attributes; OTEL_RESOURCE_ATTRIBUTES overrides them",
    read: readEntities,
  }),
  special("OTEL_RESOURCE_ATTRIBUTES", [`${OBSERVABILITY}.resource_attributes`, `${TRACING}.service_name`], {
    meaning: "values are percent-decoded; `service.name` sets `service_name`",
    read: readResourceAttributes,
  }),
  direct("OTEL_SERVICE_NAME", [`${TRACING}.service_name`]),
  direct("OTEL_LOG_LEVEL", [`${LOGGING}.level`], {
    convert: logLevel,
    meaning: "applies to all logs of the node",
  }),
  special("OTEL_PROPAGATORS", [`${OBSERVABILITY}.context.propagators`], {
    meaning: "`none` is an empty list; the deprecated `jaeger` is supported, `ottrace` is not",
    read: choosePropagators,
  }),
  special("OTEL_TRACES_SAMPLER", [`${TRACING}.sampling_ratio`], {
    meaning:
      "`always_on`, `always_off` or `traceidratio`, with or without `parentbased_`; the sampler decides which traces are exported, but operations are always recorded",
    read: chooseSampler,
  }),
  special("OTEL_TRACES_SAMPLER_ARG", [`${TRACING}.sampling_ratio`], {
    meaning: "ratio for `traceidratio`, from 0 to 1",
    read: samplerArgumentAlone,
  }),
];

const batches: readonly OtelVariable[] = [
  ["OTEL_BSP", TRACING],
  ["OTEL_BLRP", LOGGING],
].flatMap(([prefix, section]) => [
  direct(`${prefix}_SCHEDULE_DELAY`, [`${section}.batch.schedule_delay`], { convert: milliseconds }),
  direct(`${prefix}_EXPORT_TIMEOUT`, [`${section}.batch.export_timeout`], {
    convert: timeoutUpTo("24h"),
    meaning: "0 means one day",
  }),
  direct(`${prefix}_MAX_QUEUE_SIZE`, [`${section}.batch.queue_size`]),
  direct(`${prefix}_MAX_EXPORT_BATCH_SIZE`, [`${section}.batch.batch_size`]),
]);

const limits: readonly OtelVariable[] = [
  direct("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", [
    `${TRACING}.limits.attribute_value_length`,
    `${LOGGING}.limits.attribute_value_length`,
  ]),
  direct("OTEL_ATTRIBUTE_COUNT_LIMIT", [`${TRACING}.limits.attribute_count`, `${LOGGING}.limits.attribute_count`]),
  direct("OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", [`${TRACING}.limits.attribute_value_length`]),
  direct("OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", [`${TRACING}.limits.attribute_count`]),
  direct("OTEL_SPAN_EVENT_COUNT_LIMIT", [`${TRACING}.limits.event_count`]),
  direct("OTEL_SPAN_LINK_COUNT_LIMIT", [`${TRACING}.limits.link_count`]),
  direct("OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT", [`${TRACING}.limits.attributes_per_event`]),
  direct("OTEL_LINK_ATTRIBUTE_COUNT_LIMIT", [`${TRACING}.limits.attributes_per_link`]),
  direct("OTEL_LOGRECORD_ATTRIBUTE_VALUE_LENGTH_LIMIT", [`${LOGGING}.limits.attribute_value_length`]),
  direct("OTEL_LOGRECORD_ATTRIBUTE_COUNT_LIMIT", [`${LOGGING}.limits.attribute_count`]),
];

/** `OTEL_EXPORTER_OTLP_<signal><NAME>`: for all signals, or for one with `TRACES_` etc. */
function otlpVariables(signal: string, sections: readonly string[]): readonly OtelVariable[] {
  const exact = signal !== "";
  const of = (name: string, key: string, options: DirectOptions = {}): SupportedVariable =>
    direct(
      `OTEL_EXPORTER_OTLP_${signal}${name}`,
      sections.map((section) => `${section}.${key}`),
      options,
    );
  return [
    special(
      `OTEL_EXPORTER_OTLP_${signal}ENDPOINT`,
      sections.flatMap((section) => [`${section}.otlp_endpoint`, `${section}.otlp_endpoint_exact`]),
      {
        meaning: exact ? "used unchanged" : "HTTP exports append the path of the signal",
        read: (text, reading) => {
          for (const section of sections) {
            reading.set(`${section}.otlp_endpoint`, text);
            reading.set(`${section}.otlp_endpoint_exact`, String(exact));
          }
        },
      },
    ),
    of("PROTOCOL", "protocol", { convert: lowerCase }),
    of("HEADERS", "headers", {
      convert: usableHeaders,
      meaning: "`key=value,…`, percent-decoded; a value may be empty; invalid headers are ignored",
    }),
    of("TIMEOUT", "timeout", { convert: timeoutUpTo("10m"), meaning: "0 means 10 minutes" }),
    of("COMPRESSION", "compression", { convert: lowerCase }),
    of("INSECURE", "insecure", { convert: (text, reading) => String(boolean(text, reading)) }),
    of("CERTIFICATE", "ca_file"),
    of("CLIENT_CERTIFICATE", "client_certificate_file"),
    of("CLIENT_KEY", "client_key_file"),
  ];
}

const otlp: readonly OtelVariable[] = [
  ...otlpVariables(
    "",
    SIGNALS.map(({ section }) => section),
  ),
  ...Object.entries({ SPAN: TRACING, METRIC: METRICS }).map(([name, section]) =>
    direct(`OTEL_EXPORTER_OTLP_${name}_INSECURE`, [`${section}.insecure`], {
      convert: (text, reading) => String(boolean(text, reading)),
      meaning: "obsolete name",
    }),
  ),
  ...SIGNALS.flatMap(({ variable, section }) => otlpVariables(`${variable}_`, [section])),
];

const exporters: readonly OtelVariable[] = [
  special("OTEL_TRACES_EXPORTER", [`${TRACING}.enabled`, `${TRACING}.otlp_endpoint`], {
    meaning:
      "`otlp` or `none`; without an endpoint, `otlp` uses the specification's default endpoint on this machine; other exporters are ignored with a warning",
    read: chooseExporters({ section: TRACING, switchKey: `${TRACING}.enabled` }),
  }),
  special(
    "OTEL_METRICS_EXPORTER",
    [`${METRICS}.otlp_enabled`, `${METRICS}.otlp_endpoint`, `${METRICS}.http_server.enabled`],
    {
      meaning: "`otlp`, `prometheus` (the metrics page) or `none` (no OTLP exports; the metrics page does not change)",
      read: chooseExporters({
        section: METRICS,
        switchKey: `${METRICS}.otlp_enabled`,
        local: { name: "prometheus", key: `${METRICS}.http_server.enabled` },
      }),
    },
  ),
  special("OTEL_LOGS_EXPORTER", [`${LOGGING}.otlp_enabled`, `${LOGGING}.otlp_endpoint`], {
    meaning: "`otlp`, `console` or `none`; the node always logs to stderr",
    read: chooseExporters({ section: LOGGING, switchKey: `${LOGGING}.otlp_enabled`, local: { name: "console" } }),
  }),
];

const metrics: readonly OtelVariable[] = [
  direct("OTEL_METRIC_EXPORT_INTERVAL", [`${METRICS}.export_interval`], { convert: milliseconds }),
  direct("OTEL_METRIC_EXPORT_TIMEOUT", [`${METRICS}.export_timeout`], {
    convert: timeoutUpTo("1h"),
    meaning: "0 means one hour",
  }),
  direct("OTEL_METRICS_EXEMPLAR_FILTER", [`${METRICS}.exemplars`], { convert: lowerCase }),
  direct("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", [`${METRICS}.temporality`], { convert: lowerCase }),
  direct("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION", [`${METRICS}.histogram_aggregation`], {
    convert: lowerCase,
  }),
  special("OTEL_EXPORTER_PROMETHEUS_HOST", [`${METRICS}.http_server.bind`], {
    meaning: "sets only the host",
    read: (_text, reading) => readPrometheusAddress(reading),
  }),
  special("OTEL_EXPORTER_PROMETHEUS_PORT", [`${METRICS}.http_server.bind`], {
    meaning: "sets only the port",
    read: (_text, reading) => readPrometheusAddress(reading),
  }),
];

const conventions: readonly OtelVariable[] = [
  direct("OTEL_SEMCONV_EXCEPTION_SIGNAL_OPT_IN", [`${TRACING}.exceptions`], {
    convert: exceptionSignal,
    meaning: "`logs`; `logs/dup` is `both`",
  }),
  inapplicable("OTEL_SEMCONV_STABILITY_OPT_IN", "the node only emits the stable conventions", true),
  inapplicable(
    "OTEL_INSTRUMENTATION_HTTP_KNOWN_METHODS",
    "the node's HTTP server supports GET and HEAD, and reports other methods as `_OTHER`",
  ),
];

const elsewhere: readonly OtelVariable[] = [
  ...["ENDPOINT", "TIMEOUT", "PROTOCOL"].map((name) =>
    inapplicable(`OTEL_EXPORTER_ZIPKIN_${name}`, "there is no Zipkin exporter; the specification has deprecated it"),
  ),
  inapplicable(
    "OTEL_GO_X_OBSERVABILITY",
    "for the Go SDK only; Blixard always reports metrics about its telemetry",
    true,
  ),
];

export const otelVariables: readonly OtelVariable[] = [
  ...general,
  ...batches,
  ...limits,
  ...otlp,
  ...metrics,
  ...exporters,
  ...conventions,
  ...elsewhere,
];

type Environment = Readonly<Record<string, string | undefined>>;

export interface OtelSink {
  /** Value of a key as far as it has been read. */
  current(path: string): unknown;
  set(path: string, variable: string, text: string): void;
  warn(message: string): void;
}

/** Applies all variables, in the order of the table. */
export function readOtelVariables(environment: Environment, sink: OtelSink): void {
  const textOf = (name: string): string | undefined => environment[name]?.trim() || undefined;
  for (const variable of otelVariables) {
    const text = textOf(variable.name);
    if (text === undefined) continue;
    if (variable.kind === "not applicable") {
      if (variable.quiet !== true) sink.warn(`${variable.name} has no effect: ${variable.reason}`);
      continue;
    }
    variable.read(text, {
      text: textOf,
      current: (path) => sink.current(path),
      set: (path, value) => sink.set(path, variable.name, value),
      warn: (message) => sink.warn(`${variable.name} is ignored: ${message}`),
      remark: (message) => sink.warn(`${variable.name}: ${message}`),
    });
  }
  for (const warning of misspelt(environment)) sink.warn(warning);
}

/** Variables that are set but ignored because of the file. */
export function otelVariablesSet(environment: Environment): readonly string[] {
  return otelVariables
    .filter(
      ({ kind, name }) =>
        kind === "supported" && (environment[name]?.trim() ?? "") !== "" && !name.endsWith("CONFIG_FILE"),
    )
    .map(({ name }) => name);
}

const MAXIMUM_UNKNOWN = 100;

/** Unknown variables may belong to other software. Warn only if the name looks like a typing error. */
function* misspelt(environment: Environment): Iterable<string> {
  const names = otelVariables.map(({ name }) => name);
  const unknown = Object.keys(environment).filter(
    (name) => /^OTEL_[A-Z0-9_]{1,80}$/.test(name) && !names.includes(name),
  );
  for (const name of unknown.slice(0, MAXIMUM_UNKNOWN)) {
    const meant = names.find((known) => Math.abs(known.length - name.length) <= 2 && editDistance(name, known) <= 2);
    if (meant !== undefined) yield `${name} is not an OpenTelemetry variable; did you mean ${meant}?`;
  }
}
