/** Dashboard of one or more nodes: health, allocated resources, and the state of their VMs. */
import {
  nodeCpuLimit,
  nodeCpuAllocated,
  nodeCpuReserved,
  nodeMemoryLimit,
  nodeMemoryAllocated,
  nodeMemoryReserved,
  nodeDiskLimit,
  nodeDiskAllocated,
  nodeDiskReserved,
  nodeState,
  nodeSchedulable,
  nodeHeartbeatAge,
  nodeHeartbeatMissed,
  nodeKvmUsable,
  nodeCertificateExpirationTimestamp,
  nodeGuardianConnected,
  nodeGuardianExits,
  storeReachable,
  storeMemberRestarts,
  vmUptime,
  vmCpuTime,
  vmVcpuLimit,
  vmMemoryLimit,
  vmMemoryUsage,
  vmUsageAge,
  processUptime,
} from "../../src/gen/telemetry/metrics.ts";
import { type DashboardSpec, type Row, lokiVariable, projectVariable } from "./dashboard.ts";
import { dashboardLink, uids, vmLink } from "./links.ts";
import { logs, stat, states, table, timeSeries, yesNo, stateTimeline } from "./panels.ts";
import { increase, labelName, legend, max, named, rate, select, sum, type Metric } from "./promql.ts";
import { daemon, runtimeMetrics, short } from "./machine.ts";
import { operationPanels } from "./vm-operations.ts";

const NODE = legend("blixard.node.id");

export function nodeDashboard(): DashboardSpec {
  return {
    uid: uids.node,
    title: "Blixard / Node",
    description: "One node: its state, resources, VMs and daemon.",
    variables: [projectVariable(), lokiVariable()],
    rows: [fit(), given(), short(), vms(), operations(), daemon(), words()],
  };
}

function fit(): Row {
  return {
    question: "Is the node ready?",
    panels: [
      stat({
        title: "Ready",
        description: "State of the node: ready, starting, stopping or down.",
        width: 3,
        graph: false,
        mappings: [yesNo],
        queries: [{ expr: `min(${select(nodeState, { "blixard.node.state": "ready" })})`, legend: "ready" }],
      }),
      stat({
        title: "Takes VMs",
        description: "A cordoned node keeps its VMs and gets no new ones: `blixard node uncordon NODE`.",
        width: 3,
        graph: false,
        mappings: [states([1, "yes", "green"], [0, "cordoned", "orange"])],
        queries: [{ expr: `min(${select(nodeSchedulable)})` }],
      }),
      stat({
        title: "KVM",
        description:
          "Whether the node's last test guest ran under KVM. Without KVM, guests are emulated and much slower; `blixard node list` shows the reason. No data: KVM is disabled in the configuration.",
        width: 3,
        graph: false,
        mappings: [states([1, "usable", "green"], [0, "emulated", "orange"])],
        queries: [{ expr: `min(${select(nodeKvmUsable)})` }],
      }),
      stat({
        title: "Guardian",
        description:
          "The parent process of all guests. While it does not respond, guests keep running but cannot be started or stopped.",
        width: 3,
        graph: false,
        mappings: [states([1, "answers", "green"], [0, "gone", "red"])],
        queries: [{ expr: `min(${select(nodeGuardianConnected)})` }],
      }),
      stat({
        title: "Store",
        description: "Whether the store responded to the last request. Without the store, VMs cannot be changed.",
        width: 3,
        graph: false,
        mappings: [states([1, "answers", "green"], [0, "silent", "red"])],
        queries: [{ expr: `min(${select(storeReachable)})` }],
        links: [dashboardLink("Consensus", uids.consensus)],
      }),
      stat({
        title: "Last heartbeat",
        description: "Time since the last confirmed heartbeat. After 15 s, the node counts as lost.",
        width: 3,
        unit: "s",
        decimals: 1,
        steps: [
          [5, "orange"],
          [10, "red"],
        ],
        queries: [{ expr: max([], select(nodeHeartbeatAge)) }],
      }),
      stat({
        title: "Daemon's age",
        description: "Time since the daemon started. Guests can be older, because they survive a restart.",
        emptyUntil: runtimeMetrics,
        width: 3,
        unit: "s",
        graph: false,
        queries: [{ expr: `min(${select(processUptime)})` }],
      }),
      stat({
        title: "VMs",
        description: "Guests running on this node.",
        width: 3,
        queries: [{ expr: `count(${select(vmUptime)}) or vector(0)` }],
      }),
      stat({
        title: "Next certificate expires in",
        description:
          "Certificates in use, for example for the metrics page, OTLP and the store. The metrics listener reloads renewed files within ten seconds.",
        width: 4,
        height: 6,
        unit: "s",
        graph: false,
        base: "red",
        steps: [
          [7 * 86_400, "orange"],
          [21 * 86_400, "green"],
        ],
        queries: [{ expr: `min(${select(nodeCertificateExpirationTimestamp)}) - time()` }],
        emptyUntil: ["a certificate is configured", "no certificates"],
      }),
      stateTimeline({
        title: "State",
        description: "State of the nodes over time. Gaps mean missing metrics.",
        width: 10,
        mappings: [states([1, "ready", "green"], [0, "not ready", "orange"])],
        queries: [{ expr: named(select(nodeState, { "blixard.node.state": "ready" })), legend: NODE }],
      }),
      timeSeries({
        title: "Infrastructure failures",
        description:
          "Unconfirmed heartbeats, and exits of the guardian and the consensus member. All should stay at 0. Annotations show other events at the same time.",
        width: 10,
        height: 6,
        queries: [
          { expr: sum([], increase(nodeHeartbeatMissed)), legend: "missed heartbeats" },
          { expr: sum([], increase(nodeGuardianExits)), legend: "guardians ended" },
          { expr: sum([], increase(storeMemberRestarts)), legend: "consensus members restarted" },
        ],
      }),
    ],
  };
}

function given(): Row {
  const resource = (title: string, unit: string, advice: string, metrics: readonly [Metric, Metric, Metric]) => {
    const [limit, allocated, reserved] = metrics;
    return timeSeries({
      title,
      description: `Allocated, available and reserved resources. ${advice}`,
      unit,
      limits: ["available"],
      queries: [
        { expr: sum([], select(limit)), legend: "available" },
        { expr: sum([], select(allocated)), legend: "given" },
        { expr: sum([], select(reserved)), legend: "reserved" },
      ],
    });
  };
  return {
    question: "Which resources are allocated?",
    panels: [
      resource("vCPUs", "short", "vCPUs can exceed the CPUs of the machine. Check the CPU pressure below.", [
        nodeCpuLimit,
        nodeCpuAllocated,
        nodeCpuReserved,
      ]),
      resource("Memory", "bytes", "Memory is never overcommitted.", [
        nodeMemoryLimit,
        nodeMemoryAllocated,
        nodeMemoryReserved,
      ]),
      resource("Disk", "bytes", "Maximum sizes of disks.", [nodeDiskLimit, nodeDiskAllocated, nodeDiskReserved]),
    ],
  };
}

function vms(): Row {
  const perVm = ["job", "blixard.project.name", "blixard.vm.name"] as const;
  return {
    question: "Which VMs run here, and what do they use?",
    panels: [
      table({
        title: "VMs",
        description:
          "Guests on this node. Names link to the VM's dashboard. “Usage is” shows the age of the values, which grows if a guest hangs.",
        labels: { [labelName("blixard.project.name")]: "Project", [labelName("blixard.vm.name")]: "VM" },
        rowLink: { ...vmLink("row"), column: "VM" },
        sortBy: "CPUs used",
        emptyUntil: ["a VM runs here", "no VM runs here"],
        columns: [
          { title: "Up", unit: "s", decimals: 0, expr: max(perVm, select(vmUptime)) },
          { title: "vCPUs", expr: max(perVm, select(vmVcpuLimit)) },
          { title: "CPUs used", decimals: 2, expr: sum(perVm, rate(vmCpuTime)) },
          { title: "Memory", unit: "bytes", expr: max(perVm, select(vmMemoryLimit)) },
          {
            title: "Memory occupied",
            unit: "bytes",
            expr: sum(perVm, select(vmMemoryUsage, { "blixard.vm.memory_state": "resident" })),
          },
          { title: "Usage is", unit: "s", decimals: 0, steps: [[60, "orange"]], expr: max(perVm, select(vmUsageAge)) },
        ],
      }),
    ],
  };
}

function operations(): Row {
  return {
    question: "Do operations on VMs succeed?",
    panels: [
      ...operationPanels({
        failed: "`blixard vm trace NAME` shows the failed step.",
        slow: "If this node is slower than others, check its resources above.",
      }),
    ],
  };
}

function words(): Row {
  return {
    question: "What does the node log?",
    collapsed: true,
    panels: [
      logs({
        title: "Log of the node",
        description: "Logs of the node, stored in Loki. Records link to their trace.",
        expr: '{service_name=~".+"} | service_instance_id=~"$instance"',
        emptyUntil: ["logs are sent to Loki", "no logs in Loki"],
      }),
    ],
  };
}
