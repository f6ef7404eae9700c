/** The edge: requests to routes, and connections to published ports. */
import {
  edgeConnectionActive,
  edgeRequestActive,
  edgeConnectionFailures,
  edgeConnections,
  edgeIo,
  edgeRecordDrops,
  edgeRequests,
  edgeRetries,
  edgeUnroutedRequests,
  httpServerRequestDuration,
} from "../../src/gen/telemetry/metrics.ts";
import { failureResults } from "../../src/model/network/traffic.ts";
import { type DashboardSpec, labelVariable, projectVariable, type Row } from "./dashboard.ts";
import { uids } from "./links.ts";
import { type PanelOptions, type PanelSpec, timeSeries } from "./panels.ts";
import { type Label, labelName, legend, named, quantile, rate, select, sum, topk } from "./promql.ts";

const SERVICE = ["blixard.project.name", "blixard.service.name"] as const;
const VM = [...SERVICE, "blixard.vm.name"] as const;
const chosen = { "blixard.project.name": "$project", "blixard.service.name": "$service" } as const;
/** The metrics server has the same histogram, without a service. */
const ofVms = { ...chosen, "blixard.vm.id": { not: "" } } as const;
/** A WebSocket lasts as long as its client likes. */
const timed = { ...ofVms, "http.response.status_code": { not: "101" } } as const;
const emptyUntil = ["a route or a published port has had clients", "no clients"] as const;

export function edgeDashboard(): DashboardSpec {
  const where = `job=~"$job", ${labelName("blixard.project.name")}=~"$project"`;
  return {
    uid: uids.edge,
    title: "Blixard / Edge",
    description:
      "What clients get from routes and published TCP ports. A node counts the clients that it has accepted, wherever the VM runs.",
    variables: [
      projectVariable(),
      labelVariable({ name: "service", label: "Service", metric: edgeIo, of: "blixard.service.name", where }),
    ],
    rows: [services(), vms(), ports(), nodes()],
  };
}

function panel(options: PanelOptions, labels: readonly Label[], expr: string, exemplars = false): PanelSpec {
  return timeSeries({
    width: 6,
    min: 0,
    emptyUntil,
    ...options,
    queries: [{ expr, legend: legend(...labels), exemplars }],
  });
}

/** Shows the ten largest sums by these labels. */
function largest(options: PanelOptions, labels: readonly Label[], series: string): PanelSpec {
  return panel(options, labels, topk(10, sum(labels, series)));
}

function failedShare(by: readonly Label[], matchers: typeof chosen): string {
  const failures = rate(edgeRequests, { ...matchers, "blixard.edge.request.result": failureResults });
  return topk(10, `${sum(by, failures)} / (${sum(by, rate(edgeRequests, matchers))} > 0)`);
}

function services(): Row {
  return {
    question: "Do clients get good answers in time?",
    panels: [
      largest(
        { title: "Requests", description: "A request is counted when it ends.", unit: "reqps", width: 8 },
        SERVICE,
        rate(edgeRequests, chosen),
      ),
      panel(
        {
          title: "Failed requests",
          description: "Abandoned and refused requests do not count as failed.",
          unit: "percentunit",
          width: 8,
        },
        SERVICE,
        failedShare(SERVICE, chosen),
      ),
      panel(
        {
          title: "Duration: 95th percentile",
          description: "It lasts until the end of the answer. The points lead to traces.",
          unit: "s",
          width: 8,
        },
        SERVICE,
        quantile(0.95, httpServerRequestDuration, SERVICE, timed),
        true,
      ),
      largest(
        {
          title: "Requests without a good answer",
          description: "A hang shows as `timeout` or `abandoned`, and a crash as `broken`.",
          unit: "reqps",
          width: 12,
        },
        [...SERVICE, "blixard.edge.request.result"],
        rate(edgeRequests, { ...chosen, "blixard.edge.request.result": { not: "answered" } }),
      ),
      largest(
        {
          title: "Statuses",
          description: "A gRPC call has its own status here if it failed before its answer began.",
          unit: "reqps",
          width: 12,
        },
        ["http.response.status_code", "rpc.status_code"],
        rate(httpServerRequestDuration, { ...ofVms, "http.response.status_code": { not: "" } }),
      ),
    ],
  };
}

function vms(): Row {
  return {
    question: "Is one VM worse than the others?",
    panels: [
      panel(
        {
          title: "Failed requests of each VM",
          description: "`blixard vm trace VM --list` shows some of them.",
          unit: "percentunit",
        },
        VM,
        failedShare(VM, ofVms),
      ),
      panel(
        { title: "95th percentile of each VM", description: "These are the ten slowest VMs.", unit: "s" },
        VM,
        topk(10, quantile(0.95, httpServerRequestDuration, VM, timed)),
      ),
      largest(
        { title: "Requests in progress", description: "The number grows at a VM that hangs." },
        VM,
        select(edgeRequestActive, chosen),
      ),
      largest(
        { title: "Retries", description: "The proxy could not reach the VM, and tried again.", unit: "ops" },
        VM,
        rate(edgeRetries, chosen),
      ),
    ],
  };
}

function ports(): Row {
  return {
    question: "Who connects to published TCP ports, and how much data flows?",
    panels: [
      largest(
        { title: "New connections", description: "They include those that failed.", unit: "ops" },
        SERVICE,
        rate(edgeConnections, chosen),
      ),
      largest(
        {
          title: "Failed connections",
          description: "`refused`: the project uses its whole share of the proxy.",
          unit: "ops",
        },
        [...SERVICE, "blixard.edge.connection.failure"],
        rate(edgeConnectionFailures, chosen),
      ),
      largest(
        { title: "Open connections", description: "A connection stays with its VM." },
        VM,
        select(edgeConnectionActive, chosen),
      ),
      largest(
        { title: "Data", description: "It includes routes. `receive` is what clients send.", unit: "Bps" },
        [...SERVICE, "network.io.direction"],
        rate(edgeIo, chosen),
      ),
    ],
  };
}

function nodes(): Row {
  const common = { unit: "reqps", width: 8 } as const;
  return {
    question: "What do the proxies of the nodes see?",
    panels: [
      largest(
        {
          ...common,
          title: "Requests at each node",
          description: "With a floating address, one node gets all of them.",
        },
        ["blixard.node.id"],
        named(rate(edgeRequests, chosen)),
      ),
      largest(
        {
          ...common,
          title: "Requests for no service",
          description: "`blixard explain connection URL` says where a request ends.",
        },
        ["blixard.edge.unrouted.reason"],
        rate(edgeUnroutedRequests),
      ),
      largest(
        {
          ...common,
          title: "Requests that are missing here",
          description: "The proxy served them, but the daemon could not record them.",
        },
        ["blixard.node.id", "blixard.edge.drop.reason"],
        named(rate(edgeRecordDrops)),
      ),
    ],
  };
}
