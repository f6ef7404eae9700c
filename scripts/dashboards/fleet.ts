/** The first dashboard to open: is the cluster healthy, and if not, where to look next? */
import {
  nodeAllocationUtilization,
  nodeState,
  nodeBuildInfo,
  nodeSchedulable,
  nodeHeartbeatAge,
  nodePressure,
  raftQuorumMargin,
  schedulerQueueSize,
  vmCount,
  vmExits,
  vmPlacementAttempts,
} from "../../src/gen/telemetry/metrics.ts";
import { type DashboardSpec, projectVariable, type Row } from "./dashboard.ts";
import { dashboardLink, nodeLink, uids } from "./links.ts";
import { stat, states, table, timeSeries, yesNo } from "./panels.ts";
import { increaseFromZero, labelName, legend, max, named, rate, select, sum } from "./promql.ts";
import { backups } from "./backups.ts";
import { costs, projects, room } from "./capacity.ts";
import { objectives } from "./objectives.ts";
import { operationPanels, recoveryPanels, timeUntilReady } from "./vm-operations.ts";

const reporting = `group by (job, instance) (${select(nodeBuildInfo)})`;
const seenWithin = (range: string): string =>
  `group by (job, instance) (last_over_time(${select(nodeBuildInfo)}[${range}]))`;

export function fleetDashboard(): DashboardSpec {
  return {
    uid: uids.fleet,
    title: "Blixard / Fleet",
    description: "Overview of all nodes and VMs of a cluster.",
    variables: [projectVariable()],
    rows: [up(), objectives(), asked(), nodes(), room(), projects(), costs(), broken(), backups()],
  };
}

function up(): Row {
  return {
    question: "Is everything up?",
    panels: [
      stat({
        title: "Nodes reporting",
        description: "Nodes that currently report metrics.",
        width: 3,
        queries: [{ expr: `count(${reporting})` }],
      }),
      stat({
        title: "Nodes lost",
        description:
          "Nodes that reported within the last hour but not now. The machine or the daemon is down, or its metrics do not arrive. Run `blixard node list` on another node.",
        width: 3,
        steps: [[1, "red"]],
        queries: [{ expr: `count(${seenWithin("1h")} unless ${reporting}) or vector(0)` }],
      }),
      stat({
        title: "Nodes not ready",
        description: "Nodes that are starting, stopping or down. Select them in the table below.",
        width: 3,
        steps: [[1, "orange"]],
        queries: [{ expr: `sum(1 - ${select(nodeState, { "blixard.node.state": "ready" })})` }],
      }),
      stat({
        title: "VMs running",
        description:
          "Running VMs. The guest agent reported that the guest is ready or, without an agent, the hypervisor is running.",
        width: 3,
        queries: [{ expr: sum([], select(vmCount, { "blixard.vm.state": "running" })) }],
      }),
      stat({
        title: "VMs failed or lost",
        description:
          "VMs that should run but do not. `blixard vm list` shows them, and `blixard vm trace NAME` shows the reason.",
        width: 3,
        steps: [[1, "red"]],
        queries: [{ expr: sum([], select(vmCount, { "blixard.vm.state": ["failed", "lost"] })) }],
      }),
      stat({
        title: "VMs waiting for a node",
        description: "No node is suitable: see “Is there capacity left?”.",
        width: 3,
        steps: [[1, "orange"]],
        queries: [{ expr: sum([], select(schedulerQueueSize)) }],
      }),
      stat({
        title: "Tolerated failures",
        description:
          "Number of voters that can fail before the quorum is lost. On a single node, 0 is normal. With three servers, 0 means that the next failure stops all changes.",
        width: 3,
        graph: false,
        queries: [{ expr: `min(${select(raftQuorumMargin)})` }],
        links: [dashboardLink("Consensus", uids.consensus)],
      }),
      stat({
        title: "Alerts firing",
        description: "Alerts from Blixard's rules. Each has a runbook.",
        width: 3,
        steps: [[1, "red"]],
        queries: [{ expr: 'count(ALERTS{alertstate="firing", alertname=~"Blixard.+"}) or vector(0)' }],
      }),
      timeSeries({
        title: "VMs by state",
        description:
          "If VMs accumulate in a state, that step is stuck: pending (scheduler), preparing (images and disks) or starting (guests).",
        width: 24,
        height: 6,
        stacked: true,
        queries: [{ expr: `${sum(["blixard.vm.state"], select(vmCount))} > 0`, legend: legend("blixard.vm.state") }],
        emptyUntil: ["there is a VM", "no VMs"],
      }),
    ],
  };
}

function asked(): Row {
  return {
    question: "Do requests succeed?",
    panels: [
      ...operationPanels({
        failed: "For details, open an exemplar in the next panel, or run `blixard vm trace NAME`.",
        slow: "The VM dashboard shows the phases.",
      }),
      timeUntilReady(12),
      timeSeries({
        title: "Placement attempts",
        description:
          "Decisions of the scheduler. Errors are the reasons why no node was suitable. `blixard vm get NAME` shows them for a VM.",
        unit: "ops",
        width: 12,
        queries: [
          {
            expr: sum(["error.type"], rate(vmPlacementAttempts)),
            legend: `refused: ${legend("error.type")}`,
          },
        ],
        emptyUntil: ["a VM needed a node", "no placements yet"],
      }),
    ],
  };
}

function nodes(): Row {
  const worst = (expr: string): string => named(max(["job", "instance"], expr));
  const share = (resource: "cpu" | "memory" | "disk"): string =>
    worst(select(nodeAllocationUtilization, { "blixard.node.resource": resource }));
  const versions = `group by (job, instance, ${labelName("blixard.node.id")}, ${labelName("service.version")}) (${select(nodeBuildInfo)})`;
  const full = [
    [0.8, "orange"],
    [0.95, "red"],
  ] as const;
  return {
    question: "Which node needs attention?",
    panels: [
      table({
        title: "Nodes",
        description:
          "One line for each reporting node. Its name links to the node's dashboard. Click a column to sort.",
        labels: { [labelName("blixard.node.id")]: "Node", [labelName("service.version")]: "Version" },
        rowLink: { ...nodeLink("row"), column: "Node" },
        sortBy: "Waiting for CPU",
        columns: [
          { title: "Reports", mappings: [yesNo], expr: versions },
          {
            title: "Ready",
            mappings: [yesNo],
            expr: worst(select(nodeState, { "blixard.node.state": "ready" })),
          },
          {
            title: "Takes VMs",
            mappings: [states([1, "yes", "green"], [0, "cordoned", "orange"])],
            expr: worst(select(nodeSchedulable)),
          },
          {
            title: "VMs running",
            expr: worst(select(vmCount, { "blixard.vm.state": "running" })),
          },
          { title: "CPU given", unit: "percentunit", decimals: 0, steps: full, expr: share("cpu") },
          { title: "Memory given", unit: "percentunit", decimals: 0, steps: full, expr: share("memory") },
          { title: "Disk given", unit: "percentunit", decimals: 0, steps: full, expr: share("disk") },
          {
            title: "Waiting for CPU",
            unit: "percentunit",
            decimals: 1,
            steps: [[0.2, "orange"]],
            expr: pressure("cpu"),
          },
          {
            title: "Waiting for memory",
            unit: "percentunit",
            decimals: 1,
            steps: [[0.05, "orange"]],
            expr: pressure("memory"),
          },
          {
            title: "Waiting for disk",
            unit: "percentunit",
            decimals: 1,
            steps: [[0.2, "orange"]],
            expr: pressure("io"),
          },
          {
            title: "Last heartbeat",
            unit: "s",
            decimals: 1,
            steps: [[10, "orange"]],
            expr: worst(select(nodeHeartbeatAge)),
          },
        ],
      }),
    ],
  };

  function pressure(resource: "cpu" | "memory" | "io"): string {
    return worst(
      select(nodePressure, {
        "blixard.node.resource": resource,
        "blixard.node.pressure_kind": "some",
        "blixard.node.pressure_window": "60s",
      }),
    );
  }
}

function broken(): Row {
  const how = ["blixard.vm.exit_cause", "blixard.vm.exit_code", "blixard.vm.exit_signal"] as const;
  const failures = {
    "blixard.vm.exit_cause": [
      "program_failed",
      "out_of_memory",
      "panic",
      "boot_panic",
      "crash",
      "watchdog",
      "host_out_of_memory",
    ],
  } as const;
  return {
    question: "What broke?",
    panels: [
      ...recoveryPanels(6),
      timeSeries({
        title: "Guests that failed",
        description:
          "Panics, crashes and failed programs of container images, with their exit code or signal. Also of VMs that are not restarted. `blixard vm logs NAME` shows the output of a guest.",
        width: 6,
        queries: [
          {
            expr: named(`(${sum(["job", "instance", ...how], increaseFromZero(vmExits, failures))} > 0)`),
            legend: legend("blixard.node.id", ...how),
          },
        ],
        emptyUntil: ["a guest has failed", "no failures yet"],
      }),
    ],
  };
}
