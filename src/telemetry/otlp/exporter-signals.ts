/**
 * Metrics and logs about the exports of one signal to one destination: `otel.sdk.exporter.*`, the destination's state,
 * one line on stderr per change, and an event after an outage. Failures are not exported while they last, because the
 * export is what fails.
 */
import { telemetryDestinationState as stateChanged, telemetryGap } from "#gen/telemetry/events.ts";
import {
  otelSdkExporterLogExported,
  otelSdkExporterLogInflight,
  otelSdkExporterMetricDataPointExported,
  otelSdkExporterMetricDataPointInflight,
  otelSdkExporterOperationDuration,
  otelSdkExporterSpanExported,
  otelSdkExporterSpanInflight,
  telemetryDestinationState,
} from "#gen/telemetry/metrics.ts";
import { isWithinLast } from "#base/clock.ts";
import type { Logger, Metrics } from "../port.ts";
import type { Destination, OtlpSignal } from "./destination.ts";
import {
  destinationStates,
  type DestinationState,
  type ExportFailure,
  type DestinationStatus,
} from "./destination-status.ts";

export interface ExporterSignals {
  /** Change of the number of items in flight. */
  inflight(change: number): void;
  /** Number of exported items, or of lost ones with `errorType`. `error` is the cause, if it is not logged otherwise. */
  exported(items: number, errorType?: string, error?: unknown): void;
  /** Items that never reached the exporter. The part that dropped them counts them. */
  missed(items: number): void;
  /** Result of one attempt. */
  attempted(durationSeconds: number, errorType?: string): void;
  /** The current state and, for a bad one, the failure that caused it. */
  state(state: DestinationState, failure?: ExportFailure): void;
  /** Data of an earlier process has been waiting for the destination since then. Unix time in ms. */
  waitingSince(timeMs: number): void;
  /** Something to log once: a partial success, or an unusual response. */
  remark(text: string): void;
  current(): ExporterStatus;
}

type ExporterStatus = Omit<DestinationStatus, "destination" | "signal" | "index" | "queue" | "spool">;

export interface ExporterSignalsOptions {
  readonly destination: Destination;
  readonly signal: OtlpSignal;
  /** Index among the signal's destinations. Default 0. */
  readonly index?: number;
  readonly metrics: Metrics;
  /** Writes to stderr only. */
  readonly stderrLogger: Logger;
  /** Logs the event about an outage, which is also exported. Default: the other logger. */
  readonly logger?: () => Logger;
  /** Called for exported items, and with `errorType` for lost ones. */
  readonly onExported?: ((where: Where, items: number, errorType?: string) => void) | undefined;
  /** Unix time in ms. */
  readonly now: () => number;
}

type Where = { readonly "blixard.telemetry.destination": string; readonly "blixard.telemetry.signal": OtlpSignal };

const SINGULAR: Readonly<Record<OtlpSignal, string>> = { traces: "span", metrics: "metric", logs: "log" };

/** During an outage, losses are logged at this interval. */
const LOSS_REPORT_INTERVAL_MS = 60_000;
const MAXIMUM_REMARKS = 10;

export function createExporterSignals(options: ExporterSignalsOptions): ExporterSignals {
  const { destination, signal, metrics, stderrLogger, now } = options;
  const component = componentOf(destination, signal, options.index ?? 0);
  const where = { "blixard.telemetry.destination": destination.display, "blixard.telemetry.signal": signal };
  const inflight = metrics.bind(inflightMetric[signal], component);
  const withError = (errorType?: string) =>
    errorType === undefined ? component : { ...component, "error.type": errorType };
  const gap = createGapWatch(options, where);
  const reportLoss = createLossReport(options, where);
  const remarked = new Set<string>();
  let status: ExporterStatus = { state: "starting", exportedItems: 0, failedItems: 0, droppedItems: 0 };

  function enter(state: DestinationState): void {
    status = { ...status, state };
    for (const candidate of destinationStates) {
      const attributes = { ...where, "blixard.telemetry.destination_state": candidate };
      metrics.bind(telemetryDestinationState, attributes).set(candidate === state ? 1 : 0);
    }
  }

  function say(state: DestinationState, failure: ExportFailure | undefined): void {
    const attributes = {
      ...where,
      "blixard.telemetry.destination_state": state,
      ...(failure === undefined ? {} : { "error.type": failure.errorType }),
    } as const;
    if (state === "failing") {
      stderrLogger.warn(`cannot export ${signal} to ${destination.display}: ${failure?.reason}`, attributes);
    } else stderrLogger.event(stateChanged, describe(state, signal, destination.display), attributes);
  }

  enter("starting");
  return {
    inflight: (change) => inflight.add(change),
    exported(count, errorType, error) {
      metrics.bind(exportedMetric[signal], withError(errorType)).add(count);
      options.onExported?.(where, count, errorType);
      if (errorType === undefined) status = { ...status, exportedItems: status.exportedItems + count };
      else {
        status = { ...status, failedItems: status.failedItems + count };
        // The destination rejected these items although it works.
        if (errorType !== "rejected") gap.lost(count);
        reportLoss(count, error);
      }
    },
    missed(count) {
      status = { ...status, droppedItems: status.droppedItems + count };
      gap.lost(count);
      reportLoss(count);
    },
    attempted(durationSeconds, errorType) {
      metrics.bind(otelSdkExporterOperationDuration, withError(errorType)).record(durationSeconds);
    },
    state(state, failure) {
      if (failure !== undefined) status = { ...status, lastError: failure };
      if (state === "failing") gap.opened(now());
      if (state !== status.state) {
        enter(state);
        say(state, failure);
      }
      if (state === "ok") gap.closed();
    },
    waitingSince: (timeMs) => gap.opened(timeMs),
    remark(text) {
      if (remarked.size >= MAXIMUM_REMARKS || remarked.has(text)) return;
      remarked.add(text);
      stderrLogger.warn(`response of ${destination.display} for ${signal}: ${text}`, where);
    },
    current: () => status,
  };
}

function describe(state: DestinationState, signal: OtlpSignal, display: string): string {
  return state === "unsupported"
    ? `${display} does not accept ${signal}; trying again every ten minutes`
    : `${signal} are exported to ${display}`;
}

function createLossReport({ signal, stderrLogger, now }: ExporterSignalsOptions, where: Where) {
  let lostItems = 0;
  let reportedMs = -Infinity;
  return (items: number, error?: unknown): void => {
    lostItems += items;
    if (isWithinLast(LOSS_REPORT_INTERVAL_MS, reportedMs, now())) return;
    reportedMs = now();
    const attributes = { ...where, "blixard.telemetry.item_count": lostItems };
    stderrLogger.warn(`${signal} were lost: they could not be exported`, attributes, error);
    lostItems = 0;
  };
}

/** A gap lasts from the first failure (or the oldest item that an earlier process left) to the first success. */
function createGapWatch(options: ExporterSignalsOptions, where: Where) {
  const { destination, signal, now } = options;
  let fromMs: number | undefined;
  let lostItems = 0;
  return {
    opened: (timeMs: number) => void (fromMs = Math.min(fromMs ?? timeMs, timeMs)),
    lost: (items: number) => void (lostItems += items),
    closed() {
      if (fromMs !== undefined) {
        const loss = lostItems === 0 ? "nothing was lost" : `${lostItems} were lost`;
        const logger = options.logger?.() ?? options.stderrLogger;
        logger.event(telemetryGap, `${signal} could not be exported to ${destination.display} for a while; ${loss}`, {
          ...where,
          "blixard.telemetry.gap.from": new Date(fromMs).toISOString(),
          "blixard.telemetry.gap.to": new Date(now()).toISOString(),
          "blixard.telemetry.gap.lost": lostItems,
        });
      }
      fromMs = undefined;
      lostItems = 0;
    },
  };
}

function componentOf({ protocol, host, port }: Destination, signal: OtlpSignal, index: number) {
  const type = `otlp_${protocol.replace("/protobuf", "").replace("/", "_")}_${SINGULAR[signal]}_exporter`;
  return {
    "otel.component.type": type,
    "otel.component.name": `${type}/${index}`,
    "server.address": host,
    "server.port": port,
  };
}

const inflightMetric = {
  traces: otelSdkExporterSpanInflight,
  metrics: otelSdkExporterMetricDataPointInflight,
  logs: otelSdkExporterLogInflight,
} as const;

const exportedMetric = {
  traces: otelSdkExporterSpanExported,
  metrics: otelSdkExporterMetricDataPointExported,
  logs: otelSdkExporterLogExported,
} as const;
