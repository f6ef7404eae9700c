/**
 * The OTLP client. It has a route for each destination of each signal (destination-route.ts), and queues before it.
 * Routes are independent: a destination that does not accept metrics still gets its spans, and does not affect others.
 *
 * Memory per destination: for spans and for log records, a queue of 32,768 items and 48 MiB and the request that is
 * being sent; for metrics, one request of 4 MiB; with a spool, one more request of 4 MiB. If the process is killed, the
 * data in memory is lost: about one second's worth, or more while a destination does not respond.
 *
 * Only create-telemetry.ts uses it. The telemetry of guests has routes of its own (forwarder.ts).
 */
import { telemetryGap } from "#gen/telemetry/events.ts";
import type { RecordedSpan, SpanResource } from "#model/telemetry/recorded-span.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { LogRecord } from "../logging/log-record.ts";
import type { MetricsSource } from "../metrics/snapshot.ts";
import type { BatchOptions, TelemetryOptions } from "../telemetry-options.ts";
import { createBatchExporter } from "./batch-exporter.ts";
import type { OtlpSignal } from "./destination.ts";
import type { DestinationRoute, RoutesOptions } from "./destination-route.ts";
import type { DestinationStatus } from "./destination-status.ts";
import { createLogEncoding } from "./encode/encode-logs.ts";
import { spanEncoding } from "./encode/encode-spans.ts";
import { createMetricsExporter, type MetricsExporter } from "./metrics-exporter.ts";
import { createRoutes, enabledDestinations, type Ending } from "./routes.ts";
import type { SendOutcome } from "./send-outcome.ts";
import type { ItemEncoding } from "./request-queue.ts";

export interface OtlpClient extends Ending {
  exportSpan(span: RecordedSpan): void;
  exportLog(record: LogRecord): void;
  /** Starts exporting metrics at an interval, and sending what an earlier process stored. */
  start(): void;
  /** State of each destination of each signal, in the order of the configuration. */
  status(): readonly DestinationStatus[];
  /** Sends one request over the real connection of a signal. Undefined if the destination does not exist. */
  tryOut(
    where: Pick<DestinationStatus, "signal" | "index">,
    request: Uint8Array,
    abort: AbortSignal,
  ): Promise<SendOutcome> | undefined;
}

export interface ClientParts extends RoutesOptions {
  /** Undefined if metrics are disabled. */
  readonly engine: MetricsSource | undefined;
  readonly resource: SpanResource;
}

/** @throws BlixardError CONFIG_INVALID */
export function createOtlpClient(options: TelemetryOptions, parts: ClientParts): OtlpClient {
  const { engine, resource, scope } = parts;
  const routes = createRoutes(enabledDestinations(options), parts);
  const routesOf = (wanted: OtlpSignal) => routes.all.filter(({ signal }) => signal === wanted);
  const spans = createQueues("traces", spanEncoding, options.tracing.batch);
  const logs = createQueues("logs", createLogEncoding(resource, scope), options.logging.batch);
  const metrics = engine === undefined ? [] : routesOf("metrics").map((route) => createPoints(route, engine));
  const queues = { traces: spans, metrics: [], logs };

  function createQueues<T>(signal: "traces" | "logs", encoding: ItemEncoding<T>, limits: BatchOptions | undefined) {
    const kind = signal === "traces" ? "span" : "log";
    return routesOf(signal).map(({ sender, signals, index, destination: { requestLimits } }) => {
      const onDropped = (): void => signals.missed(1);
      return createBatchExporter({ ...parts, kind, index, sender, encoding, requestLimits, limits, onDropped });
    });
  }

  function createPoints(
    { sender, destination, otlp, index }: DestinationRoute,
    source: MetricsSource,
  ): MetricsExporter {
    return createMetricsExporter({
      ...parts,
      index,
      reader: source.createReader(),
      sender,
      encoder: { resource, scope, ...destination.requestLimits, histogramAggregation: otlp.histogramAggregation },
      intervalMs: options.metrics.exportIntervalMs ?? telemetryDefaults.metrics.exportIntervalMs,
      temporality: otlp.temporality,
      timeoutMs: options.metrics.exportTimeoutMs,
    });
  }

  return {
    exportSpan(span) {
      for (const exporter of spans) exporter.enqueue(span);
    },
    exportLog(record) {
      for (const exporter of logs) exporter.enqueue(record, record.eventName === telemetryGap.name);
    },
    start() {
      for (const exporter of metrics) exporter.start();
      routes.start();
    },
    async flush() {
      for (const exporter of metrics) exporter.stop();
      await Promise.all([routes, ...spans, ...logs, ...metrics].map((each) => each.flush()));
    },
    abort: () => routes.abort(),
    close: () => routes.close(),
    tryOut: ({ signal, index }, request, abort) => routesOf(signal)[index]?.transport.send(request, abort),
    status: () =>
      routes.all.map(({ destination, signal, index, signals, folder }) => ({
        destination: destination.display,
        signal,
        index,
        ...signals.current(),
        queue: queues[signal][index]?.usage() ?? { items: 0, capacity: 0 },
        spool: folder?.usage(),
      })),
  };
}
