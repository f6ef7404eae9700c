/**
 * The OTLP client. It has a route for each destination of each signal (destination-route.ts), and queues before it.
 * Routes are independent: a destination that does not accept metrics still gets its spans, and does not affect others.
 *
 * Memory per destination: for spans and for log records, a queue of 32,768 items and 48 MiB (batchLimitsOf) and the
 * request that is being sent; for metrics, one request of 4 MiB; with a spool, one more request of 4 MiB. If the process is killed, the data in memory is lost: about one second's worth, or more while a
 * destination does not respond.
 *
 * Only create-telemetry.ts uses it. The telemetry of guests has routes of its own (forwarder.ts).
 */
import { join } from "node:path";
import { telemetryGap } from "#gen/telemetry/events.ts";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { RecordedSpan, SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { LogRecord } from "../logging/log-record.ts";
import type { MetricsSource } from "../metrics/snapshot.ts";
import type { Logger, Metrics } from "../port.ts";
import { createSignalSpool, type SignalSpool } from "./spool/signal-spool.ts";
import { systemDisk, type SpoolDisk } from "./spool/spool-disk.ts";
import type { BatchOptions, OtlpOptions, SpoolOptions } from "../telemetry-options.ts";
import { batchLimitsOf, createBatchExporter, createBatchSignals, type BatchExporter } from "./batch-exporter.ts";
import { resolveDestination, type Destination, type OtlpSignal } from "./destination.ts";
import { createDestinationRoute, type DestinationRoute, type DestinationRouteOptions } from "./destination-route.ts";
import type { DestinationStatus } from "./destination-status.ts";
import { createLogEncoding } from "./encode/encode-logs.ts";
import { spanEncoding } from "./encode/encode-spans.ts";
import { createMetricsExporter, type MetricsExporter } from "./metrics-exporter.ts";
import type { SendOutcome } from "./send-outcome.ts";
import type { ItemEncoding } from "./request-queue.ts";
import { createTransport, type SignalSenderTiming } from "./signal-sender.ts";

export interface OtlpClient {
  exportSpan(span: RecordedSpan): void;
  exportLog(record: LogRecord): void;
  /** Starts exporting metrics at an interval, and sending what an earlier process stored. */
  start(): void;
  /**
   * Stops the interval and sends the remaining data quickly. Resolves when everything was delivered, stored or lost.
   */
  flush(): Promise<void>;
  /** Aborts running requests, so that `flush` resolves soon. */
  abort(): void;
  /** Call it after `flush`. */
  close(): Promise<void>;
  /** State of each destination of each signal, in the order of the configuration. */
  status(): readonly DestinationStatus[];
  /** Sends one request over the real connection of a signal. Undefined if the destination does not exist. */
  tryOut(
    where: Pick<DestinationStatus, "signal" | "index">,
    request: Uint8Array,
    abort: AbortSignal,
  ): Promise<SendOutcome> | undefined;
}

export interface OtlpClientOptions extends RoutesOptions {
  readonly tracing: readonly OtlpOptions[];
  readonly tracingBatch?: BatchOptions | undefined;
  readonly metrics: readonly OtlpOptions[];
  readonly logging: readonly OtlpOptions[];
  readonly loggingBatch?: BatchOptions | undefined;
  /** Default 10,000. */
  readonly metricsIntervalMs: number | undefined;
  /** Maximum time of one export with its retries. Default: the exporter's. */
  readonly metricsTimeoutMs?: number | undefined;
  /** Absent if metrics are disabled. */
  readonly source: MetricsSource | undefined;
  readonly resource: SpanResource;
}

export interface RoutesOptions {
  /** Absent: undelivered data waits in memory. */
  readonly spool?: SpoolOptions | undefined;
  readonly scope: SpanScope;
  readonly clock: Clock;
  /** Records the client's own metrics. */
  readonly selfMetrics: Metrics;
  /** Writes to stderr only. */
  readonly stderrLogger: Logger;
  readonly tasks: Tasks;
  /** Logs events that are also exported, such as the one about an outage. Called when needed. */
  readonly logger: () => Logger;
  /** Whose data the routes carry, if not the node's. It becomes part of their names. */
  readonly owner?: string;
  readonly onExported?: DestinationRouteOptions["onExported"];
  readonly disk?: SpoolDisk;
  readonly timing?: SignalSenderTiming;
}

/** @throws BlixardError CONFIG_INVALID */
export function createOtlpClient(options: OtlpClientOptions): OtlpClient {
  const tracesRoutes = createRoutes("traces", options.tracing, options);
  const metricsRoutes = createRoutes("metrics", options.source === undefined ? [] : options.metrics, options);
  const logsRoutes = createRoutes("logs", options.logging, options);
  const spans = tracesRoutes.routes.map((route) =>
    createQueue(route, options, { kind: "span", batch: options.tracingBatch, encoding: spanEncoding }),
  );
  const logs = logsRoutes.routes.map((route) =>
    createQueue(route, options, {
      kind: "log",
      batch: options.loggingBatch,
      encoding: createLogEncoding(options.resource, options.scope),
    }),
  );
  const { source } = options;
  const metrics = source === undefined ? [] : metricsRoutes.routes.map((route) => createPoints(route, source, options));
  const signals = [tracesRoutes, metricsRoutes, logsRoutes];
  const routesOf = { traces: tracesRoutes, metrics: metricsRoutes, logs: logsRoutes };
  const routes = signals.flatMap((signal) => signal.routes);

  return {
    exportSpan(span) {
      for (const { exporter } of spans) exporter.enqueue(span);
    },
    exportLog(record) {
      for (const { exporter } of logs) exporter.enqueue(record, record.eventName === telemetryGap.name);
    },
    start() {
      for (const exporter of metrics) exporter.start();
      for (const { spool } of signals) options.tasks.run({ name: "telemetry_export" }, async () => spool?.tidy());
      for (const { route } of routes) route.start();
    },
    async flush() {
      for (const exporter of metrics) exporter.stop();
      for (const { route } of routes) route.sender.hurry();
      await Promise.all([
        ...[...spans, ...logs].map(({ exporter }) => exporter.flush()),
        ...metrics.map((exporter) => exporter.flush()),
        ...routes.map(({ route }) => route.stopReplay()),
      ]);
    },
    abort() {
      for (const { route } of routes) route.sender.abort();
    },
    async close() {
      await Promise.all(routes.map(({ route }) => route.close()));
    },
    tryOut: ({ signal, index }, request, abort) => routesOf[signal].routes[index]?.route.tryOut(request, abort),
    status: () => [
      ...spans.map((queue) => queue.status()),
      ...metricsRoutes.routes.map(({ route }) => route.status({ items: 0, capacity: 0 })),
      ...logs.map((queue) => queue.status()),
    ],
  };
}

interface ConfiguredRoute {
  readonly route: DestinationRoute;
  readonly destination: Destination;
  readonly otlp: OtlpOptions;
  readonly index: number;
}

interface SignalRoutes {
  readonly routes: readonly ConfiguredRoute[];
  readonly spool: SignalSpool | undefined;
}

/** @throws BlixardError CONFIG_INVALID */
export function createRoutes(
  signal: OtlpSignal,
  destinations: readonly OtlpOptions[],
  options: RoutesOptions,
): SignalRoutes {
  const resolved = withOwnNames(
    destinations.map((otlp) => resolveDestination(otlp, signal)),
    options.owner,
  );
  const spool = createSpool(signal, resolved, options);
  const routes = destinations.map((otlp, index) => {
    const destination = resolved[index] ?? resolveDestination(otlp, signal);
    const route = createDestinationRoute({
      ...options,
      destination,
      signal,
      index,
      transport: createTransport(destination, signal, `${options.scope.name}/${options.scope.version}`),
      random: Math.random,
      metrics: options.selfMetrics,
      spool: spool?.placeOf(destination),
      // Many backends refuse points that are older than their newest. Guests can send more than a replay delivers.
      keepsOrder: signal === "metrics" && options.owner === undefined,
    });
    return { route, destination, otlp, index };
  });
  return { routes, spool };
}

/** Two destinations with the same address (for example for two tenants) are distinguished by their number. */
function withOwnNames(destinations: readonly Destination[], owner: string | undefined): readonly Destination[] {
  const seen = new Map<string, number>();
  return destinations.map((destination) => {
    const count = (seen.get(destination.display) ?? 0) + 1;
    seen.set(destination.display, count);
    const display = count === 1 ? destination.display : `${destination.display} #${count}`;
    return { ...destination, display: owner === undefined ? display : `${display} (${owner})` };
  });
}

function createSpool(
  signal: OtlpSignal,
  destinations: readonly Destination[],
  options: RoutesOptions,
): SignalSpool | undefined {
  const { spool } = options;
  if (spool === undefined || destinations.length === 0) return undefined;
  if (signal === "metrics" && !spool.replayMetrics) return undefined;
  return createSignalSpool({
    directory: join(spool.directory, signal),
    signal,
    destinations,
    maximumBytes: spool.maximumBytes,
    disk: options.disk ?? systemDisk,
    now: () => options.clock.now(),
    metrics: options.selfMetrics,
    stderrLogger: options.stderrLogger,
  });
}

interface Queue<T> {
  readonly exporter: BatchExporter<T>;
  status(): DestinationStatus;
}

interface QueueOptions<T> {
  readonly kind: "span" | "log";
  readonly batch: BatchOptions | undefined;
  readonly encoding: ItemEncoding<T>;
}

function createQueue<T>(
  { route, destination, index }: ConfiguredRoute,
  options: OtlpClientOptions,
  { kind, batch, encoding }: QueueOptions<T>,
): Queue<T> {
  const limits = batchLimitsOf(batch);
  const own = createBatchSignals(options.selfMetrics, kind, index, limits);
  const exporter = createBatchExporter({
    sender: route.sender,
    encoding,
    requestLimits: destination.requestLimits,
    clock: options.clock,
    tasks: options.tasks,
    limits,
    signals: {
      ...own,
      dropped(items) {
        own.dropped(items);
        route.signals.missed(items);
      },
    },
  });
  return {
    exporter,
    status: () => route.status({ items: exporter.queued, capacity: limits.maximumQueuedItems }),
  };
}

function createPoints(
  { route, destination, otlp, index }: ConfiguredRoute,
  source: MetricsSource,
  options: OtlpClientOptions,
): MetricsExporter {
  const { temporality, histogramAggregation } = otlp;
  return createMetricsExporter({
    index,
    reader: source.createReader(),
    sender: route.sender,
    metrics: options.selfMetrics,
    clock: options.clock,
    tasks: options.tasks,
    encoder: {
      resource: options.resource,
      scope: options.scope,
      ...destination.requestLimits,
      histogramAggregation,
    },
    intervalMs: options.metricsIntervalMs ?? telemetryDefaults.metrics.exportIntervalMs,
    temporality,
    timeoutMs: options.metricsTimeoutMs,
  });
}
