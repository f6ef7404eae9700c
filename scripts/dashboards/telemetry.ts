/** Dashboard of the telemetry itself: does it arrive, and what does it cost? */
import {
  nodeHistoryDamagedFiles,
  nodeHistoryLimit,
  nodeHistoryLost,
  nodeHistoryUsage,
  otelSdkExporterLogExported,
  otelSdkExporterMetricDataPointExported,
  otelSdkExporterOperationDuration,
  otelSdkExporterSpanExported,
  otelSdkProcessorLogQueueCapacity,
  otelSdkProcessorLogQueueSize,
  otelSdkProcessorSpanQueueCapacity,
  otelSdkProcessorSpanQueueSize,
  otelSdkSpanStarted,
  telemetryBaggageDropped,
  telemetryCollectionAge,
  telemetryCollectionDuration,
  telemetryDestinationState,
  telemetryExemplars,
  telemetryLogAttributesDropped,
  telemetryLogSuppressed,
  telemetryMeasurementsDropped,
  telemetryRecorderSpanCount,
  telemetryRecorderSpanDropped,
  telemetryRecorderSpanLimit,
  telemetryScrapeDuration,
  telemetryScrapeRejected,
  telemetryScrapeSize,
  telemetrySeriesCount,
  telemetrySeriesLimit,
  telemetrySeriesOverflows,
  telemetrySpoolDropped,
  telemetrySpoolItemCount,
  telemetrySpoolLimit,
  telemetrySpoolReplayed,
  telemetrySpoolUsage,
  telemetryTombstonesDropped,
} from "../../src/gen/telemetry/metrics.ts";
import type { DashboardSpec, Row } from "./dashboard.ts";
import { uids } from "./links.ts";
import { heatmap, type PanelOptions, stat, states, stateTimeline, timeSeries } from "./panels.ts";
import { buckets, failed, increase, legend, max, type Metric, quantile, rate, select, sum, topk } from "./promql.ts";

const exported = {
  spans: otelSdkExporterSpanExported,
  points: otelSdkExporterMetricDataPointExported,
  logs: otelSdkExporterLogExported,
} as const;
const byOtlp: PanelOptions["emptyUntil"] & object = [
  "an OTLP endpoint is set (`[observability.tracing] otlp_endpoint`)",
  "nothing is exported over OTLP",
];
const scraped: PanelOptions["emptyUntil"] & object = ["somebody scrapes", "nobody scrapes"];

export function telemetryDashboard(): DashboardSpec {
  return {
    uid: uids.telemetry,
    title: "Blixard / Telemetry",
    description: "The telemetry pipeline. `blixard telemetry doctor` checks it and suggests fixes.",
    rows: [arrives(), outage(), scrapes(), cardinality(), fresh(), traces(), lost()],
  };
}

function arrives(): Row {
  return {
    question: "Does telemetry arrive?",
    panels: [
      stateTimeline({
        title: "Destinations",
        description:
          "State of each destination by signal. `failing`: run `blixard telemetry doctor`. `unsupported`: it does not accept this signal, and the node tries again every ten minutes.",
        width: 24,
        mappings: [
          states([1, "ok", "green"], [0, "starting", "blue"], [2, "unsupported", "yellow"], [3, "failing", "red"]),
        ],
        queries: [
          { expr: destinationStates(), legend: legend("blixard.telemetry.signal", "blixard.telemetry.destination") },
        ],
        emptyUntil: byOtlp,
      }),
      timeSeries({
        title: "Exported",
        description: "Exported spans, metric points and log records per second.",
        queries: Object.entries(exported).map(([name, metric]) => ({
          expr: sum([], rate(metric, { "error.type": "" })),
          legend: name,
        })),
        emptyUntil: byOtlp,
      }),
      timeSeries({
        title: "Failed exports",
        description:
          "Lost spans, points and records by error. Buffered data does not count. If this continues, run `blixard telemetry doctor`.",
        queries: Object.entries(exported).map(([name, metric]) => ({
          expr: sum(["error.type"], rate(metric, failed)),
          legend: `${name}: ${legend("error.type")}`,
        })),
        emptyUntil: ["an export has failed", "no failed exports"],
      }),
      timeSeries({
        title: "Duration of exports, 99th percentile",
        description: "Time until the destination responds, by exporter. Near the timeout (10 s), exports fail.",
        unit: "s",
        queries: [
          {
            expr: quantile(0.99, otelSdkExporterOperationDuration, ["otel.component.name"]),
            legend: legend("otel.component.name"),
          },
        ],
        emptyUntil: byOtlp,
      }),
    ],
  };
}

/** Status of each destination and signal: ok 1, unsupported 2, failing 3, starting 0. */
function destinationStates(): string {
  const of = (state: "ok" | "unsupported" | "failing"): string =>
    max(
      ["blixard.telemetry.destination", "blixard.telemetry.signal"],
      select(telemetryDestinationState, { "blixard.telemetry.destination_state": state }),
    );
  return `${of("ok")} + 2 * ${of("unsupported")} + 3 * ${of("failing")}`;
}

function outage(): Row {
  const share = (used: Metric, limit: Metric, name: string) => ({
    expr: max([], `${sum(["job", "instance"], select(used))} / ${sum(["job", "instance"], select(limit))}`),
    legend: name,
  });
  return {
    question: "What happens while a destination is down?",
    panels: [
      timeSeries({
        title: "Queues",
        description:
          "Usage of the fullest queues in memory. If a queue is full, data is buffered on disk. If the disk buffer is full too, data is lost.",
        unit: "percentunit",
        max: 1,
        steps: [[0.8, "red"]],
        queries: [
          share(otelSdkProcessorSpanQueueSize, otelSdkProcessorSpanQueueCapacity, "spans"),
          share(otelSdkProcessorLogQueueSize, otelSdkProcessorLogQueueCapacity, "logs"),
        ],
        emptyUntil: byOtlp,
      }),
      timeSeries({
        title: "Spool on disk",
        description: "Buffered bytes on disk, and the limit. At the limit, the oldest data is dropped.",
        unit: "bytes",
        limits: ["/limit$/"],
        queries: [
          {
            expr: sum(["blixard.telemetry.signal"], select(telemetrySpoolUsage)),
            legend: legend("blixard.telemetry.signal"),
          },
          {
            expr: sum(["blixard.telemetry.signal"], select(telemetrySpoolLimit)),
            legend: `${legend("blixard.telemetry.signal")} limit`,
          },
        ],
        emptyUntil: byOtlp,
      }),
      timeSeries({
        title: "Waiting, replayed, lost",
        description: "Items on disk: buffered, delivered later, and lost.",
        queries: [
          { expr: sum([], select(telemetrySpoolItemCount)), legend: "waiting" },
          { expr: sum([], increase(telemetrySpoolReplayed)), legend: "replayed" },
          { expr: sum([], increase(telemetrySpoolDropped)), legend: "lost" },
        ],
        emptyUntil: byOtlp,
      }),
    ],
  };
}

function scrapes(): Row {
  return {
    question: "How are the scrapes?",
    panels: [
      timeSeries({
        title: "Duration of scrapes, 95th percentile",
        description: "Time until the whole page was sent, by format. Prometheus aborts after its `scrape_timeout`.",
        unit: "s",
        width: 6,
        queries: [
          {
            expr: quantile(0.95, telemetryScrapeDuration, ["blixard.telemetry.format"]),
            legend: legend("blixard.telemetry.format"),
          },
        ],
        emptyUntil: scraped,
      }),
      heatmap({
        title: "Time of a scrape",
        description: "Distribution of single scrapes.",
        unit: "s",
        width: 6,
        expr: buckets(telemetryScrapeDuration),
        exemplars: false,
        emptyUntil: scraped,
      }),
      timeSeries({
        title: "Size of a page, median",
        description: "Before compression. Increases with the number of series below.",
        unit: "bytes",
        width: 6,
        queries: [
          {
            expr: quantile(0.5, telemetryScrapeSize, ["blixard.telemetry.format"]),
            legend: legend("blixard.telemetry.format"),
          },
        ],
        emptyUntil: scraped,
      }),
      timeSeries({
        title: "Refused or aborted",
        description:
          "`busy`: too many concurrent scrapes. `stalled`: the scraper stopped reading. `timeout`: it took too long. `auth`: wrong credentials.",
        width: 6,
        queries: [
          {
            expr: sum(["blixard.telemetry.rejection_reason"], increase(telemetryScrapeRejected)),
            legend: legend("blixard.telemetry.rejection_reason"),
          },
        ],
        emptyUntil: ["a scrape was refused or aborted", "none was refused"],
      }),
    ],
  };
}

function cardinality(): Row {
  const metric = ["blixard.telemetry.metric"] as const;
  return {
    question: "How many series are there?",
    panels: [
      stat({
        title: "Series",
        description:
          "Series of the selected nodes. `blixard telemetry cardinality --vms N` estimates the number for more VMs.",
        width: 6,
        height: 8,
        queries: [{ expr: sum([], select(telemetrySeriesCount)) }],
      }),
      timeSeries({
        title: "Series, ten highest",
        description: "Metrics with the most series.",
        width: 9,
        queries: [{ expr: topk(10, sum(metric, select(telemetrySeriesCount))), legend: legend(...metric) }],
      }),
      timeSeries({
        title: "Metrics closest to their limit (top ten)",
        description:
          "Used share of each metric's limit, on the node where it is highest. At 100 %, further series are merged into one with `otel_metric_overflow`.",
        unit: "percentunit",
        width: 9,
        max: 1,
        steps: [[0.8, "red"]],
        queries: [
          {
            expr: topk(10, max(metric, `${select(telemetrySeriesCount)} / ${select(telemetrySeriesLimit)}`)),
            legend: legend(...metric),
          },
          { expr: sum(metric, increase(telemetrySeriesOverflows)), legend: `${legend(...metric)} overflows` },
        ],
      }),
    ],
  };
}

function fresh(): Row {
  const group = ["blixard.telemetry.group"] as const;
  return {
    question: "Are the metrics up to date?",
    panels: [
      timeSeries({
        title: "Age of metrics",
        description:
          "By group, on the node where it is highest. If a collection hangs, its metrics keep their last values and their age grows.",
        unit: "s",
        width: 12,
        steps: [[60, "red"]],
        queries: [{ expr: max(group, select(telemetryCollectionAge)), legend: legend(...group) }],
      }),
      timeSeries({
        title: "Time to collect, 95th percentile",
        description: "By group. Collection runs in the background and does not slow down scrapes.",
        unit: "s",
        width: 12,
        queries: [{ expr: quantile(0.95, telemetryCollectionDuration, group), legend: legend(...group) }],
      }),
    ],
  };
}

function traces(): Row {
  const sampling = ["otel.span.sampling_result"] as const;
  return {
    question: "Which traces are stored and exported?",
    panels: [
      timeSeries({
        title: "Spans started",
        description:
          "RECORD_AND_SAMPLE: exported. RECORD_ONLY: only stored on the node for `blixard vm trace`, unless its trace is promoted.",
        unit: "cps",
        queries: [{ expr: sum(sampling, rate(otelSdkSpanStarted)), legend: legend(...sampling) }],
      }),
      timeSeries({
        title: "History on disk",
        description: "Traces and charts on the nodes, and the limit. At the limit, ordinary requests go first.",
        unit: "bytes",
        limits: ["limit"],
        queries: [
          { expr: sum([], select(nodeHistoryUsage)), legend: "used" },
          { expr: sum([], select(nodeHistoryLimit)), legend: "limit" },
        ],
      }),
      timeSeries({
        title: "Lost history",
        description: "Spans and points that went before their time, by reason, and files that were damaged.",
        queries: [
          { expr: sum(["error.type"], increase(nodeHistoryLost)), legend: legend("error.type") },
          { expr: sum([], increase(nodeHistoryDamagedFiles)), legend: "damaged files" },
        ],
      }),
      timeSeries({
        title: "Spans that nodes remember",
        description:
          "Spans whose traces may still be exported, and the limit. It is normal that the limit is reached: new spans replace the oldest.",
        width: 12,
        limits: ["limit"],
        queries: [
          { expr: sum([], select(telemetryRecorderSpanCount)), legend: "kept" },
          { expr: sum([], select(telemetryRecorderSpanLimit)), legend: "limit" },
        ],
      }),
      timeSeries({
        title: "Exemplars",
        description:
          "Measurements with a link to their trace. If there are none, `exemplars` is off, or no traces are exported.",
        unit: "cps",
        width: 12,
        queries: [{ expr: sum([], rate(telemetryExemplars)), legend: "exemplars" }],
      }),
    ],
  };
}

function lost(): Row {
  return {
    question: "What was dropped?",
    panels: [
      timeSeries({
        title: "Log records and attributes",
        description:
          "Repeated records, and attributes that are not in the registry. `blixard telemetry log-level` changes the log level.",
        queries: [
          { expr: sum([], increase(telemetryLogSuppressed)), legend: "records alike" },
          { expr: sum([], increase(telemetryLogAttributesDropped)), legend: "attributes" },
        ],
      }),
      timeSeries({
        title: "Measurements and ends of series",
        description:
          "Invalid values, and ended series that could not be reported to a destination because it was down too long.",
        queries: [
          { expr: sum([], increase(telemetryMeasurementsDropped)), legend: "measurements" },
          { expr: sum([], increase(telemetryTombstonesDropped)), legend: "ends of series" },
        ],
        emptyUntil: ["something was dropped", "nothing was dropped"],
      }),
      timeSeries({
        title: "Spans and baggage",
        description: "Spans that were replaced by newer ones, and baggage that was not passed on, by reason.",
        queries: [
          { expr: sum([], increase(telemetryRecorderSpanDropped)), legend: "spans replaced" },
          {
            expr: sum(["blixard.telemetry.baggage_drop_reason"], increase(telemetryBaggageDropped)),
            legend: `baggage ${legend("blixard.telemetry.baggage_drop_reason")}`,
          },
        ],
      }),
    ],
  };
}
