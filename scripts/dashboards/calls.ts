/** Calls: the requests and queries that nodes read from the traffic of guests, and what databases say about themselves. */
import {
  dbClientOperationDuration,
  httpClientRequestDuration,
  httpServerRequestDuration,
  rpcClientCallDuration,
  rpcServerCallDuration,
  vmConnectionDuration,
  vmDbConnectionCount,
  vmDbConnectionLimit,
  vmDbQuestions,
  vmDbWaits,
} from "../../src/gen/telemetry/metrics.ts";
import { type DashboardSpec, projectVariable, type Row } from "./dashboard.ts";
import { uids, vmLink } from "./links.ts";
import { type PanelOptions, type PanelSpec, table, timeSeries } from "./panels.ts";
import {
  failed,
  inGuests,
  increase,
  type Label,
  labelName,
  legend,
  max,
  type Metric,
  rate,
  select,
  sum,
  topk,
} from "./promql.ts";

/** A guest's `job` has the name of its group or VM. */
const ENDPOINT = ["job", "http.request.method", "http.route"] as const;
const DATABASE = ["blixard.project.name", "blixard.vm.name"] as const;
const WITHOUT_CALLS = ["guests have had such calls, and nodes push them (`otlp_guests_enabled`)", "no calls"] as const;
const WITHOUT_DATABASES = ["PostgreSQL, MySQL, MariaDB or Redis in a guest has had traffic", "no database"] as const;

export function callsDashboard(): DashboardSpec {
  return {
    uid: uids.calls,
    title: "Blixard / Calls",
    description:
      "Where the time of programs goes. Nodes read their requests and queries from the traffic, so the programs need no SDK.",
    variables: [projectVariable()],
    rows: [requests(), queries(), databases(), others()],
  };
}

/** Shows the ten largest series. */
function graph(options: PanelOptions, labels: readonly Label[], expr: string): PanelSpec {
  const query = { expr: topk(10, expr), legend: legend(...labels) };
  return timeSeries({ width: 8, min: 0, emptyUntil: WITHOUT_CALLS, ...options, queries: [query] });
}

/** Lists the calls of the chosen period by their total time, as `blixard calls` does. */
function ranking(options: PanelOptions, metric: Metric, titles: Partial<Record<Label, string>>): PanelSpec {
  const by = Object.keys(titles) as Label[];
  const [all, failures] = [inGuests(metric, {}, "$__range"), inGuests(metric, failed, "$__range")];
  return table({
    emptyUntil: WITHOUT_CALLS,
    ...options,
    labels: Object.fromEntries(by.map((label) => [labelName(label), titles[label] ?? ""])),
    sortBy: "Total time",
    columns: [
      { title: "Total time", expr: all.seconds(by), unit: "s" },
      { title: "Calls", expr: all.count(by), decimals: 0 },
      { title: "Failed", expr: failures.count(by), decimals: 0 },
      { title: "Median", expr: all.quantile(0.5, by), unit: "s" },
      { title: "99th percentile", expr: all.quantile(0.99, by), unit: "s" },
    ],
  });
}

function requests(): Row {
  const [all, failures] = [inGuests(httpServerRequestDuration), inGuests(httpServerRequestDuration, failed)];
  return {
    question: "Which pages are slow?",
    panels: [
      graph(
        { title: "Requests", description: "Health checks are left out.", unit: "reqps" },
        ENDPOINT,
        all.count(ENDPOINT),
      ),
      graph(
        { title: "Failed requests", description: "They got a server error, or no answer.", unit: "reqps" },
        ENDPOINT,
        failures.count(ENDPOINT),
      ),
      graph(
        { title: "Duration: 95th percentile", description: "Numbers and IDs in a path are folded.", unit: "s" },
        ENDPOINT,
        all.quantile(0.95, ENDPOINT),
      ),
      ranking(
        {
          title: "Endpoints by total time",
          description: "A fast page that everybody loads can cost more than a slow one.",
        },
        httpServerRequestDuration,
        { job: "Service", "http.request.method": "Method", "http.route": "Path" },
      ),
    ],
  };
}

function queries(): Row {
  const [all, failures] = [inGuests(dbClientOperationDuration), inGuests(dbClientOperationDuration, failed)];
  const byCode = ["job", "db.query.summary", "error.type"] as const;
  const byTable = ["job", "db.system.name", "db.operation.name", "db.collection.name"] as const;
  const answered = inGuests(httpServerRequestDuration).count(["job"]);
  return {
    question: "Do the queries explain it?",
    panels: [
      graph(
        { title: "Time in queries", description: "So many such queries were in progress on average." },
        byTable,
        all.seconds(byTable),
      ),
      graph(
        {
          title: "Queries for each request",
          description: "A step after a release is usually a query in a loop (N+1).",
        },
        ["job"],
        `${all.count(["job"])} / (${answered} > 0)`,
      ),
      graph(
        {
          title: "Failed queries",
          description: "The error is the database's own code, such as a SQLSTATE.",
          unit: "ops",
        },
        byCode,
        failures.count(byCode),
      ),
      ranking(
        { title: "Statements by total time", description: "They have no values. Redis shows only its commands." },
        dbClientOperationDuration,
        { job: "Caller", "db.operation.name": "Operation", "db.query.text": "Statement" },
      ),
    ],
  };
}

function databases(): Row {
  const common = { emptyUntil: WITHOUT_DATABASES, links: [vmLink("series")] };
  const byResult = [...DATABASE, "blixard.db.question.result"] as const;
  return {
    question: "Do queries wait for locks or for connections?",
    panels: [
      graph(
        {
          ...common,
          title: "Calls that waited for another client",
          description: "Their traces name who held the lock.",
        },
        DATABASE,
        sum(DATABASE, increase(vmDbWaits)),
      ),
      graph(
        {
          ...common,
          title: "Connections in use",
          description: "From 90 % on, `blixard problems` says who has them.",
          unit: "percentunit",
          max: 1,
        },
        DATABASE,
        max(DATABASE, `${select(vmDbConnectionCount)} / ${select(vmDbConnectionLimit)}`),
      ),
      graph(
        {
          ...common,
          title: "Questions to the databases",
          description: "A database that has `refused` them is not asked again until its VM restarts.",
          unit: "ops",
        },
        byResult,
        sum(byResult, rate(vmDbQuestions)),
      ),
    ],
  };
}

function others(): Row {
  const time = (title: string, description: string, metric: Metric, by: readonly Label[]): PanelSpec =>
    graph(
      { title, description: `${description} So many were in progress on average.`, width: 6 },
      by,
      inGuests(metric).seconds(by),
    );
  const to = ["job", "server.address"] as const;
  return {
    question: "What else do programs wait for?",
    panels: [
      time("Outgoing HTTP", "These requests go to other services.", httpClientRequestDuration, [...to, "url.template"]),
      time("Outgoing gRPC", "These calls go to other services.", rpcClientCallDuration, ["job", "rpc.method"]),
      time("Incoming gRPC", "The guests answer these calls.", rpcServerCallDuration, ["job", "rpc.method"]),
      time("TLS and other protocols", "Only the waits are known.", vmConnectionDuration, [...to, "server.port"]),
    ],
  };
}
