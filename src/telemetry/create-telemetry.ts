/**
 * Creates telemetry: the port for the rest of Blixard, and behind it the recorder, the metrics engine, the logger and
 * the OTLP client.
 *
 *   spans ──→ recorder ──(decision)──→ batch ──┐
 *   cells ──→ engine ────(interval)────────────┼──→ one sender for each signal ──→ collector
 *   logger ─→ stderr, and with an endpoint batch ┘
 *
 * The daemon calls `createTelemetry` first and `shutdown` last. Errors in telemetry are logged to stderr and never
 * thrown at callers.
 */
import { otelSdkLogCreated, telemetryLogAttributesDropped, telemetryLogSuppressed } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";
import type { SpanResource } from "#model/telemetry/recorded-span.ts";
import { createGuestTelemetry, type GuestTelemetryRuntime } from "./guest/guest-telemetry.ts";
import { createMetricsServer, type MetricsServer, type MetricsServerOptions } from "./http/metrics-server.ts";
import { createHumanFormatter, formatJson, withPriority } from "./logging/format.ts";
import type { LogSink } from "./logging/log-record.ts";
import { isKnownAttribute } from "./logging/known-attributes.ts";
import { createLogger, type LogDrop, type LoggerRuntime } from "./logging/logger.ts";
import { createStderrWriter } from "./logging/stderr-writer.ts";
import type { CardinalityReport } from "./metrics/cardinality.ts";
import { createInertMetrics } from "./metrics/inert-metrics.ts";
import { createMetricsEngine, type MetricsEngine } from "./metrics/metrics-engine.ts";
import type { DestinationStatus } from "./otlp/destination-status.ts";
import { createOtlpClient, type OtlpClient } from "./otlp/otlp-client.ts";
import { destinationsOfGuests, type Ending } from "./otlp/routes.ts";
import type { Logger, LogLevel, Metrics, Telemetry, Tracing } from "./port.ts";
import { createReportedTasks } from "./reported-tasks.ts";
import { observeRecorder } from "./recorder/observe-recorder.ts";
import { createRecorder, type RecordingPipeline, type SpanRecorder } from "./recorder/recorder.ts";
import { readHostFacts } from "./resource/host-facts.ts";
import { createResource, createScope } from "./resource/resource.ts";
import { observeRuntimeMetrics } from "./runtime-metrics/runtime-metrics.ts";
import type { SpanKeeper } from "./span-keeper.ts";
import { createSystemClock } from "./system-clock.ts";
import type { TelemetryOptions } from "./telemetry-options.ts";
import { type ContextPolicy, createContextPolicy } from "./tracing/context-policy.ts";
import { createInertTracing } from "./tracing/inert-tracing.ts";
import { createExceptions, type Exceptions, notingExceptions } from "./tracing/exceptions.ts";
import { createRandomIds } from "./tracing/random-ids.ts";
import { createTracing, type TracingRuntime } from "./tracing/tracing.ts";

/** Options of the metrics server. Telemetry itself provides the content of the page. */
export type ListenerOptions = Pick<
  MetricsServerOptions,
  "bind" | "allowedHosts" | "readiness" | "knownNodes" | "limits" | "tls" | "basicAuth" | "bearerToken" | "created"
> & {
  /** Add `otel_scope_*` labels to every series. Default false. */
  readonly scopeLabels?: boolean | undefined;
};

export interface TelemetryRuntime extends Telemetry {
  readonly recorder: SpanRecorder;
  readonly guests: GuestTelemetryRuntime;
  /** Resource attributes of this node, on all signals. */
  readonly resource: SpanResource;
  readonly clock: Clock;
  /** Opens `/metrics`, `/discovery/prometheus`, `/healthz` and `/readyz`. The caller must close it. */
  startMetricsServer(options: ListenerOptions): Promise<MetricsServer>;
  /** Current minimum severity of log records. */
  logLevel(): LogLevel;
  setLogLevel(level: LogLevel): void;
  /** From now on, log records about a VM also name its project. */
  followProjects(projectOfVm: (vmId: string) => string | undefined): void;
  /** From now on, all spans also go to this keeper. It comes later, because it has metrics and tasks of its own. */
  keepSpansIn(keeper: SpanKeeper): void;
  /** State of each destination, by signal. */
  destinations(): readonly DestinationStatus[];
  /** Sends one request over a destination's existing connection, for the doctor. */
  readonly tryOut: OtlpClient["tryOut"];
  /** Current number of series of each metric. */
  cardinality(): CardinalityReport;
  /** Sends the remaining data within `timeoutMs`, then stops everything. Only the first call has an effect. */
  shutdown(timeoutMs: number): Promise<void>;
}

/** @throws BlixardError CONFIG_INVALID if an OTLP endpoint or header is not valid */
export function createTelemetry(options: TelemetryOptions): TelemetryRuntime {
  const foundation = createFoundation(
    options,
    () => logger,
    () => tracing,
  );
  const { clock, resource, scope, engine, metrics, stderrLogger } = foundation;
  // The OTLP client logs through a logger and a tracer whose records the client itself exports.
  const client = createOtlpClient(options, { ...foundation, spool: options.spool, logger: () => logger });
  const policy = createContextPolicy(options.context ?? {}, metrics);
  let keeper: SpanKeeper | undefined;
  const recorder = createRecorder({
    resource,
    samplingRatio: options.tracing.samplingRatio,
    slowThresholdsMs: options.tracing.slowThresholdsMs,
    limits: options.tracing.recorder,
    exportSpan: (span) => client.exportSpan(span),
    keepSpan: (span, part) => keeper?.keepSpan(span, part),
    now: () => clock.now(),
  });
  const exportRecord = countExports((record) => client.exportLog(record), metrics);
  const exceptions = createExceptions({
    signal: options.tracing.exceptions,
    logsLeave: () => client.status().some(({ signal, state }) => signal === "logs" && state !== "unsupported"),
    emit: (record) => logger.passes(record.level) && exportRecord(record),
    now: () => clock.now(),
  });
  const tracing: TracingRuntime = createSpans(options, foundation, { policy, recorder, exceptions });
  let projectOfVm: ((vmId: string) => string | undefined) | undefined;
  const logger: LoggerRuntime = notingExceptions(
    createLogger({
      projectOfVm: (vmId) => projectOfVm?.(vmId),
      level: options.logging.level,
      sinks: [foundation.stderrSink, exportRecord],
      now: () => clock.now(),
      activeContext: () => tracing.active(),
      contextAttributes: (context) => policy.attributes(context.baggage),
      isKnownAttribute,
      limits: options.logging.limits,
      onDropped: countDropped(metrics),
    }),
    exceptions,
  );

  engine?.keepExemplars({
    filter: options.metrics.exemplars ?? "trace_based",
    active: () => tracing.activeOpen(),
    isPromoted: (traceId) => recorder.isPromoted(traceId),
  });
  // This comes after the tracer, because it starts tasks.
  const guests = createGuestTelemetry({
    ...foundation,
    nodeId: options.resource.nodeId,
    site: destinationsOfGuests(options),
    spool: options.spool,
    limits: options.guests,
    keeper: { keepOfVm: (spans) => keeper?.keepOfVm(spans) },
  });
  const groups = new DisposableStack();
  if (options.tracing.enabled) groups.use(observeRecorder(metrics, recorder));
  if (options.metrics.enabled && options.metrics.runtimeMetrics) groups.use(observeRuntimeMetrics(metrics));
  client.start();
  let stopping: Promise<void> | undefined;

  async function stop(timeoutMs: number): Promise<void> {
    logger.flush();
    await Promise.all([client, guests.routes].map((each) => shutDownClient(each, timeoutMs)));
    groups.dispose();
    engine?.stop();
    stderrLogger.flush();
  }

  return {
    metrics,
    tracing,
    logger,
    tasks: foundation.tasks,
    recorder,
    guests,
    resource,
    clock,
    startMetricsServer: (server) =>
      createMetricsServer({
        ...server,
        source: engine ?? { families: () => [] },
        metrics,
        clock,
        resource: resource.attributes,
        scopeLabels: server.scopeLabels === true ? scope : undefined,
      }),
    followProjects: (lookUp) => void (projectOfVm = lookUp),
    keepSpansIn: (given) => void (keeper = given),
    logLevel: () => logger.level(),
    setLogLevel(level) {
      logger.setLevel(level);
      stderrLogger.setLevel(level);
    },
    destinations: () => client.status(),
    tryOut: (...attempt) => client.tryOut(...attempt),
    cardinality: () => engine?.cardinality() ?? { metrics: [], series: 0, samples: 0 },
    shutdown: (timeoutMs) => (stopping ??= stop(timeoutMs)),
  };
}

/** All signals are built on these parts. */
type Foundation = ReturnType<typeof createFoundation>;

/** The logger and the tracer are created later. Only errors of metrics and running tasks need them. */
function createFoundation(options: TelemetryOptions, logger: () => Logger, tracing: () => Tracing) {
  const clock = options.clock ?? createSystemClock();
  const stderrSink = createStderrSink(options);
  /** Logs errors of the export, which must not go through the part that failed. */
  const stderrLogger = createLogger({
    level: options.logging.level,
    sinks: [stderrSink],
    now: () => clock.now(),
    activeContext: () => undefined,
  });
  const engine = createEngine(options, clock, logger);
  const metrics: Metrics = engine ?? createInertMetrics();

  return {
    clock,
    resource: createResource(options.resource, readHostFacts()),
    scope: createScope(options.resource.serviceVersion),
    engine,
    metrics,
    stderrSink,
    stderrLogger,
    tasks: createReportedTasks({
      metrics,
      clock,
      logger: (name) => (name === "telemetry_export" ? stderrLogger : logger()),
      tracing,
    }),
  };
}

function createSpans(
  { tracing }: TelemetryOptions,
  { clock, resource, scope, metrics }: Foundation,
  parts: { readonly policy: ContextPolicy; readonly recorder: RecordingPipeline; readonly exceptions: Exceptions },
): TracingRuntime {
  const { policy, recorder, exceptions } = parts;
  if (!tracing.enabled) return createInertTracing(policy);
  return createTracing({
    resource,
    scope,
    samplingRatio: tracing.samplingRatio,
    ...recorder,
    policy,
    limits: tracing.limits,
    exceptions,
    metrics,
    now: () => clock.now(),
    ids: createRandomIds(tracing.idGenerator === "xray" ? { traceTime: () => clock.now() } : {}),
  });
}

function createStderrSink({ logging, writeLog }: TelemetryOptions): LogSink {
  const plain = logging.format === "json" ? formatJson : createHumanFormatter({ colour: logging.colour });
  const format = logging.toJournal === true ? withPriority(plain) : plain;
  const write = writeLog ?? createStderrWriter();
  return (record) => write(format(record));
}

function createEngine(options: TelemetryOptions, clock: Clock, logger: () => Logger): MetricsEngine | undefined {
  if (!options.metrics.enabled) return undefined;
  const { seriesLimits, exponentialHistograms, cardinalityLimit } = options.metrics;
  return createMetricsEngine({
    clock,
    seriesLimits,
    exponentialHistograms,
    seriesLimit: cardinalityLimit,
    onCollectionError: (group, error) =>
      logger().warn("a group of metrics could not be collected", { "blixard.telemetry.group": group }, error),
  });
}

function countDropped(metrics: Metrics): (what: LogDrop, count: number) => void {
  const cells = {
    attributes: metrics.bind(telemetryLogAttributesDropped, {}),
    records: metrics.bind(telemetryLogSuppressed, {}),
  };
  return (what, count) => cells[what].add(count);
}

function countExports(sink: LogSink, metrics: Metrics): LogSink {
  const created = metrics.bind(otelSdkLogCreated, {});
  return (record) => {
    sink(record);
    created.add(1);
  };
}

/** Extra time to flush the spool after the network deadline. */
const KEEPING_TIMEOUT_MS = 2_000;

async function shutDownClient(client: Ending, timeoutMs: number): Promise<void> {
  // Unlike others, these timers keep the process alive until the last data has been sent.
  const deadline = setTimeout(() => client.abort(), timeoutMs);
  const ended = client.flush().then(() => {
    client.abort();
    return client.close();
  });
  await atMost(createSystemClock({ keepsAlive: true }), timeoutMs + KEEPING_TIMEOUT_MS, ended);
  clearTimeout(deadline);
}
