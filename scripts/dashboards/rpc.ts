/** Dashboard of the API: rate, errors and duration by method. */
import {
  grpcServerCallActive,
  grpcServerCallDuration,
  grpcServerRejected,
  grpcServerRequestSize,
  grpcServerResponseSize,
  grpcServerStreamActive,
  httpServerRequestDuration,
} from "../../src/gen/telemetry/metrics.ts";
import { type DashboardSpec, labelVariable, type Row } from "./dashboard.ts";
import { uids } from "./links.ts";
import { heatmap, stat, table, timeSeries } from "./panels.ts";
import { buckets, failed, failureRatio, labelName, legend, quantile, rate, rateOfSum, select, sum } from "./promql.ts";

const chosen = { "rpc.method": "$method" } as const;
const METHOD = legend("rpc.method");
const byMethod = ["rpc.method"] as const;

export function rpcDashboard(): DashboardSpec {
  return {
    uid: uids.rpc,
    title: "Blixard / RPC",
    description:
      "API calls served by the nodes. Errors of the caller (not found, invalid) do not count as errors here.",
    variables: [
      labelVariable({
        name: "method",
        label: "Method",
        metric: grpcServerCallDuration,
        of: "rpc.method",
        where: 'job=~"$job", instance=~"$instance"',
      }),
    ],
    rows: [overall(), methods(), load(), others()],
  };
}

function overall(): Row {
  return {
    question: "Does the API answer?",
    panels: [
      stat({
        title: "Calls",
        description: "Per second, of the chosen methods.",
        unit: "reqps",
        queries: [{ expr: sum([], rate(grpcServerCallDuration, chosen)) }],
      }),
      stat({
        title: "Failed",
        description: "Share of calls that failed because of the server.",
        unit: "percentunit",
        decimals: 2,
        steps: [
          [0.001, "orange"],
          [0.01, "red"],
        ],
        queries: [{ expr: failureRatio(grpcServerCallDuration, [], chosen) }],
      }),
      stat({
        title: "99th percentile",
        description: "Duration of calls. Streams last as long as the caller wants; select methods to exclude them.",
        unit: "s",
        queries: [{ expr: quantile(0.99, grpcServerCallDuration, [], chosen) }],
      }),
      stat({
        title: "Calls under way",
        description: "Calls in progress, including streams.",
        queries: [{ expr: sum([], select(grpcServerCallActive, chosen)) }],
      }),
      stat({
        title: "Refused",
        description: "Calls that were refused before processing, per second. Reasons are shown below.",
        unit: "reqps",
        steps: [[0.1, "orange"]],
        queries: [{ expr: sum([], rate(grpcServerRejected)) }],
      }),
      stat({
        title: "Streams",
        description: "Open streams of the chosen methods: watches, logs, consoles.",
        queries: [{ expr: sum([], select(grpcServerStreamActive, chosen)) }],
      }),
    ],
  };
}

function methods(): Row {
  return {
    question: "Which method is slow, or fails?",
    panels: [
      timeSeries({
        title: "Rate, by method",
        description: "Completed calls per second.",
        unit: "reqps",
        queries: [{ expr: sum(byMethod, rate(grpcServerCallDuration, chosen)), legend: METHOD }],
      }),
      timeSeries({
        title: "Errors, by method",
        description: "Share of failed calls.",
        unit: "percentunit",
        steps: [[0.01, "red"]],
        queries: [{ expr: failureRatio(grpcServerCallDuration, byMethod, chosen), legend: METHOD }],
      }),
      timeSeries({
        title: "Duration, 95th percentile, by method",
        description: "Points link to traces, which show the slow step.",
        unit: "s",
        queries: [{ expr: quantile(0.95, grpcServerCallDuration, byMethod, chosen), legend: METHOD, exemplars: true }],
      }),
      heatmap({
        title: "Duration",
        description: "All calls of the selected methods. Points link to traces.",
        unit: "s",
        width: 12,
        expr: buckets(grpcServerCallDuration, chosen),
      }),
      timeSeries({
        title: "Errors, by status",
        description:
          "Status codes of failed calls, per second. For UNAVAILABLE and DEADLINE_EXCEEDED, check the consensus dashboard. INTERNAL is a bug; the trace has the details.",
        unit: "reqps",
        width: 12,
        queries: [
          {
            expr: sum(["rpc.status_code"], rate(grpcServerCallDuration, { ...chosen, ...failed })),
            legend: legend("rpc.status_code"),
          },
        ],
        emptyUntil: ["a call has failed", "no failed calls"],
      }),
      table({
        title: "Methods",
        description: "All methods. Click a column to sort.",
        labels: { [labelName("rpc.method")]: "Method" },
        sortBy: "Calls /s",
        columns: [
          { title: "Calls /s", unit: "reqps", decimals: 2, expr: sum(byMethod, rate(grpcServerCallDuration, chosen)) },
          {
            title: "Failed",
            unit: "percentunit",
            decimals: 2,
            steps: [[0.01, "red"]],
            expr: failureRatio(grpcServerCallDuration, byMethod, chosen),
          },
          { title: "Median", unit: "s", expr: quantile(0.5, grpcServerCallDuration, byMethod, chosen) },
          { title: "p95", unit: "s", expr: quantile(0.95, grpcServerCallDuration, byMethod, chosen) },
          { title: "p99", unit: "s", expr: quantile(0.99, grpcServerCallDuration, byMethod, chosen) },
        ],
      }),
    ],
  };
}

function load(): Row {
  return {
    question: "Are there too many requests?",
    panels: [
      timeSeries({
        title: "Refused, by reason",
        description:
          "`auth`: wrong or missing credentials. `overload`: too many concurrent calls. `invalid`: the request exceeds a limit. `shutting_down`: the node is stopping.",
        unit: "reqps",
        queries: [
          {
            expr: sum(["blixard.grpc.rejection_reason"], rate(grpcServerRejected)),
            legend: legend("blixard.grpc.rejection_reason"),
          },
        ],
      }),
      timeSeries({
        title: "Active calls and streams, by method",
        description: "Streams that their callers never close stay here.",
        queries: [{ expr: sum(byMethod, select(grpcServerCallActive, chosen)), legend: METHOD }],
      }),
      timeSeries({
        title: "Bytes",
        description: "Size of messages received and sent, before compression. Image imports are large.",
        unit: "Bps",
        queries: [
          { expr: sum([], rateOfSum(grpcServerRequestSize, chosen)), legend: "received" },
          { expr: sum([], rateOfSum(grpcServerResponseSize, chosen)), legend: "sent" },
        ],
      }),
    ],
  };
}

function others(): Row {
  const by = ["http.route", "http.response.status_code"] as const;
  // Requests to routes have a project.
  const own = { "blixard.project.name": "" };
  return {
    question: "Who else sends requests? (metrics page and health checks over HTTP)",
    panels: [
      timeSeries({
        title: "HTTP requests",
        description:
          "Requests to the metrics listener, by route and status. 401: wrong credentials. 503: too many concurrent scrapes.",
        unit: "reqps",
        width: 12,
        queries: [{ expr: sum(by, rate(httpServerRequestDuration, own)), legend: legend(...by) }],
        emptyUntil: ["the metrics page is scraped", "nobody scrapes"],
      }),
      timeSeries({
        title: "HTTP requests: 95th percentile",
        description: "Duration of requests. Near the scrape timeout, metrics are lost.",
        unit: "s",
        width: 12,
        queries: [
          { expr: quantile(0.95, httpServerRequestDuration, ["http.route"], own), legend: legend("http.route") },
        ],
        emptyUntil: ["the metrics page is scraped", "nobody scrapes"],
      }),
    ],
  };
}
