/**
 * Exports metrics to one destination at an interval: as cumulative values, so that a lost export only loses detail, or
 * as deltas (delta-tracker.ts), which are kept until they are delivered. Requests are sent one at a time. If one fails,
 * the rest of the export is skipped, because the next export includes it. Exports never overlap: when the next one is
 * due, retries of the previous one stop.
 *
 * The end of a series (a point without a value) is sent until it is delivered, or until the same attributes exist
 * again.
 */
import { setImmediate } from "node:timers/promises";
import { otelSdkMetricReaderCollectionDuration, telemetryTombstonesDropped } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { EndedSeries, MetricFamily, MetricsReader } from "../metrics/snapshot.ts";
import type { Metrics } from "../port.ts";
import type { MetricTemporality } from "../telemetry-options.ts";
import { DeltaTracker, findSuccessors } from "./encode/delta-tracker.ts";
import { encodeMetrics, type MetricsEncoderOptions } from "./encode/encode-metrics.ts";
import { ProtobufWriter } from "./encode/protobuf-writer.ts";
import type { SignalSender } from "./signal-sender.ts";

export interface MetricsExporter {
  /** Starts an export after the current one. Resolves when it is finished. */
  flush(): Promise<void>;
  /** Exports at the interval until `stop`. */
  start(): void;
  /** Stops the interval. A running export continues. */
  stop(): void;
}

export interface MetricsExporterOptions {
  /** Index among the destinations of metrics. Default 0. */
  readonly index?: number;
  readonly reader: MetricsReader;
  readonly sender: SignalSender;
  readonly metrics: Metrics;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly encoder: Omit<MetricsEncoderOptions, "now" | "deltas" | "writer" | "onOversized">;
  /** Default: cumulative. */
  readonly temporality?: MetricTemporality | undefined;
  readonly intervalMs: number;
  /** Maximum time for one export with its retries, which also end when the next export is due. Default 30,000. */
  readonly timeoutMs?: number | undefined;
}

const FIRST_DELAY_MS = 2_000;
/** Maximum number of ended series to remember for a destination that is down. */
const MAXIMUM_UNSENT = 100_000;

const COMPONENT_TYPE = "periodic_metric_reader";

/** The result makes one export, and remembers what the next one must repeat. It does not throw. */
function createExport(options: MetricsExporterOptions): () => Promise<void> {
  const { sender, clock, metrics } = options;
  const duration = metrics.bind(otelSdkMetricReaderCollectionDuration, {
    "otel.component.type": COMPONENT_TYPE,
    "otel.component.name": `${COMPONENT_TYPE}/${options.index ?? 0}`,
  });
  const retryForMs = Math.min(options.intervalMs, options.timeoutMs ?? telemetryDefaults.metrics.exportTimeoutMs);
  const deltas = new DeltaTracker({
    temporality: options.temporality ?? "cumulative",
    histogramAggregation: options.encoder.histogramAggregation ?? "explicit_bucket_histogram",
    maximumEnded: MAXIMUM_UNSENT,
    onForgotten: (count) => metrics.bind(telemetryTombstonesDropped, {}).add(count),
  });
  const encoder: MetricsEncoderOptions = {
    ...options.encoder,
    now: () => clock.now(),
    deltas,
    writer: new ProtobufWriter(),
    onOversized: (points) => sender.abandon(points, "too_large"),
  };
  let unsent: readonly EndedSeries[] = [];
  /** Number of points that the current export has not delivered yet. */
  let left = 0;

  function takeUnsent(families: readonly MetricFamily[], ended: readonly EndedSeries[]): readonly EndedSeries[] {
    const successors = findSuccessors(unsent, families);
    const candidates = [
      ...unsent.filter(({ series }) => !successors.has(series)),
      // Deltas need no final point.
      ...ended.filter(({ descriptor, series }) => !deltas.isDelta(descriptor, series)),
    ];
    const excess = candidates.length - MAXIMUM_UNSENT;
    if (excess <= 0) return candidates;
    metrics.bind(telemetryTombstonesDropped, {}).add(excess);
    return candidates.slice(excess);
  }

  async function exportOnce(): Promise<void> {
    left = 0;
    const { families, ended } = options.reader.read();
    if (!sender.accepts()) {
      // A series that this destination never saw needs no final point.
      unsent = [];
      deltas.forgetEnded();
      return;
    }
    left = ended.length + families.reduce((sum, { series }) => sum + series.length, 0);
    unsent = takeUnsent(families, ended);
    const requests = encodeMetrics(families, { series: unsent, deltas: deltas.takeEnded(families) }, encoder);
    const giveUpAtMs = clock.monotonicMs() + retryForMs;
    const delivered = new Set<EndedSeries>();
    let encodingMs = 0;
    for (;;) {
      const startedMs = clock.monotonicMs();
      const { value: request, done } = requests.next();
      encodingMs += clock.monotonicMs() - startedMs;
      if (done === true) break;
      if (request === undefined) {
        await setImmediate();
        continue;
      }
      const delivery = await sender.deliver(request, Math.max(0, giveUpAtMs - clock.monotonicMs()));
      if (delivery !== "delivered") {
        // Marks the rest as seen, in case these series end before the next export.
        deltas.enroll(families);
        break;
      }
      left = Math.max(0, left - request.items);
      deltas.commit(request.deltas, request.timeMs);
      for (const one of request.ended) delivered.add(one);
    }
    duration.record(encodingMs / 1_000);
    unsent = unsent.filter((one) => !delivered.has(one));
  }

  // An unexpected error costs one export, but neither the next one nor the process.
  return () => exportOnce().catch((error: unknown) => sender.abandon(left, "encoding_failed", error));
}

export function createMetricsExporter(options: MetricsExporterOptions): MetricsExporter {
  const { clock } = options;
  const exportOnce = createExport(options);
  const stopped = new AbortController();
  let running: Promise<void> | undefined;

  function exportNow(): Promise<void> {
    running ??= exportOnce().finally(() => void (running = undefined));
    return running;
  }

  let nextMs = 0;
  const exports = options.tasks.repeat({ name: "telemetry_export", clock, signal: stopped.signal }, async () => {
    await exportNow();
    // Counted from the end of a slow export, to avoid more load on a slow collector.
    nextMs = Math.max(nextMs + options.intervalMs, clock.monotonicMs());
    return nextMs - clock.monotonicMs();
  });

  return {
    async flush() {
      await running;
      await exportNow();
    },
    start() {
      const delayMs = Math.min(FIRST_DELAY_MS, options.intervalMs);
      nextMs = clock.monotonicMs() + delayMs;
      exports.start(delayMs);
    },
    stop: () => stopped.abort(),
  };
}
