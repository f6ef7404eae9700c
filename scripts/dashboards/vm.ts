/** Dashboard of one or more VMs: resource usage and duration of operations. */
import {
  vmCpuTime,
  vmDiskIo,
  vmDiskOperations,
  vmFailed,
  vmMemoryLimit,
  vmMemoryUsage,
  vmOperationActive,
  vmPhaseDuration,
  vmPlacementDuration,
  vmRecoveries,
  vmStateTransitions,
  vmUptime,
  vmUsageAge,
  vmVcpuLimit,
} from "../../src/gen/telemetry/metrics.ts";
import { type DashboardSpec, labelVariable, lokiVariable, projectVariable, type Row } from "./dashboard.ts";
import { nodeLink, uids } from "./links.ts";
import { logs, stat, table, timeSeries } from "./panels.ts";
import { increase, labelName, legend, max, named, quantile, rate, select, sum } from "./promql.ts";
import { recoveryPanels, timeUntilReady } from "./vm-operations.ts";

const chosen = { "blixard.vm.name": "$vm" } as const;
/** Names are unique only within a project. */
const VM = ["blixard.project.name", "blixard.vm.name"] as const;
const NAME = legend(...VM);
const running = ["a chosen VM runs", "no VM runs"] as const;

export function vmDashboard(): DashboardSpec {
  return {
    uid: uids.vm,
    title: "Blixard / VM",
    description:
      "Resource use, start times and restarts of VMs. For the state of a VM and its reason, run `blixard vm get NAME`.",
    variables: [
      projectVariable(),
      labelVariable({
        name: "vm",
        label: "VM",
        // Unlike the uptime, this metric also exists for stopped VMs.
        metric: vmFailed,
        of: "blixard.vm.name",
        where: `job=~"$job", instance=~"$instance", ${labelName("blixard.project.name")}=~"$project"`,
      }),
      lokiVariable(),
    ],
    rows: [which(), uses(), bringUp(), staysUp(), words()],
  };
}

function which(): Row {
  const perVm = ["job", "instance", ...VM, "blixard.vm.id"] as const;
  return {
    question: "Which VMs are these, and where do they run?",
    panels: [
      stat({
        title: "Up",
        description: "Time since the guest started. If it is always short, the guest is in a crash loop.",
        width: 6,
        unit: "s",
        graph: false,
        queries: [{ expr: select(vmUptime, chosen), legend: NAME }],
        emptyUntil: running,
      }),
      stat({
        title: "Age of metrics",
        description:
          "Time since the VM last reported its usage. If the guest or the hypervisor hangs, this value grows and the others stay the same.",
        width: 6,
        unit: "s",
        steps: [
          [30, "orange"],
          [120, "red"],
        ],
        queries: [{ expr: select(vmUsageAge, chosen), legend: NAME }],
        emptyUntil: running,
      }),
      table({
        title: "Where",
        description: "The node of each VM. Names link to the node's dashboard.",
        width: 12,
        height: 4,
        labels: {
          [labelName("blixard.project.name")]: "Project",
          [labelName("blixard.vm.name")]: "VM",
          [labelName("blixard.node.id")]: "Node",
          [labelName("blixard.vm.id")]: "Id",
        },
        rowLink: { ...nodeLink("row"), column: "Node" },
        sortBy: "vCPUs",
        emptyUntil: running,
        columns: [
          { title: "vCPUs", expr: named(max(perVm, select(vmVcpuLimit, chosen))) },
          { title: "Memory", unit: "bytes", expr: named(max(perVm, select(vmMemoryLimit, chosen))) },
        ],
      }),
    ],
  };
}

function uses(): Row {
  return {
    question: "Which resources do they use?",
    panels: [
      timeSeries({
        title: "CPU",
        description:
          "CPUs used by the hypervisor and its guest, and the VM's vCPUs. At the limit, the guest needs more.",
        limits: ["/limit$/"],
        queries: [
          { expr: sum(VM, rate(vmCpuTime, chosen)), legend: NAME },
          { expr: sum(VM, select(vmVcpuLimit, chosen)), legend: `${NAME} limit` },
        ],
        emptyUntil: running,
      }),
      timeSeries({
        title: "CPU by mode",
        description: "User is the guest's own work. High system time means much I/O, or an emulated guest.",
        stacked: true,
        queries: [
          {
            expr: sum([...VM, "cpu.mode"], rate(vmCpuTime, chosen)),
            legend: `${NAME} ${legend("cpu.mode")}`,
          },
        ],
        emptyUntil: running,
      }),
      timeSeries({
        title: "Memory",
        description:
          "`resident`: physical memory in use. `guest_used` and `guest_available`: reported by the guest agent. If little is available, the guest may kill processes.",
        unit: "bytes",
        limits: ["/limit$/"],
        queries: [
          {
            expr: sum([...VM, "blixard.vm.memory_state"], select(vmMemoryUsage, chosen)),
            legend: `${NAME} ${legend("blixard.vm.memory_state")}`,
          },
          { expr: sum(VM, select(vmMemoryLimit, chosen)), legend: `${NAME} limit` },
        ],
        emptyUntil: running,
      }),
      timeSeries({
        title: "Disk: bytes",
        description: "Bytes read and written by guests, by disk.",
        unit: "Bps",
        width: 12,
        queries: [
          {
            expr: sum([...VM, "blixard.vm.disk_name", "disk.io.direction"], rate(vmDiskIo, chosen)),
            legend: `${NAME} ${legend("blixard.vm.disk_name", "disk.io.direction")}`,
          },
        ],
        emptyUntil: ["a selected VM has a disk", "no VM with a disk"],
      }),
      timeSeries({
        title: "Disk: operations",
        description: "Many small operations cost more than a few large ones. Compare them with the bytes.",
        unit: "iops",
        width: 12,
        queries: [
          {
            expr: sum([...VM, "blixard.vm.disk_name", "disk.io.direction"], rate(vmDiskOperations, chosen)),
            legend: `${NAME} ${legend("blixard.vm.disk_name", "disk.io.direction")}`,
          },
        ],
        emptyUntil: ["a selected VM has a disk", "no VM with a disk"],
      }),
    ],
  };
}

function bringUp(): Row {
  const until = ["a VM was started", "no VM was started yet"] as const;
  return {
    question: "Which phases of starting take long? (all VMs of the selected nodes)",
    panels: [
      timeSeries({
        title: "Phases, median",
        description:
          "Duration of each phase of starting a VM. For a single VM, `blixard vm trace NAME` shows a waterfall. Points link to traces.",
        unit: "s",
        queries: [
          {
            expr: quantile(0.5, vmPhaseDuration, ["blixard.vm.phase"]),
            legend: legend("blixard.vm.phase"),
            exemplars: true,
          },
        ],
        emptyUntil: until,
      }),
      timeSeries({
        title: "Phases, 95th percentile",
        description:
          "If this is far above the median, some VMs are delayed, for example by an image that is not cached or a busy disk.",
        unit: "s",
        queries: [
          {
            expr: quantile(0.95, vmPhaseDuration, ["blixard.vm.phase"]),
            legend: legend("blixard.vm.phase"),
            exemplars: true,
          },
        ],
        emptyUntil: until,
      }),
      timeUntilReady(),
      timeSeries({
        title: "Time to find a node, 95th percentile",
        description: "Time from the stored request to the assignment.",
        unit: "s",
        queries: [{ expr: quantile(0.95, vmPlacementDuration), legend: "placement", exemplars: true }],
        emptyUntil: until,
      }),
      timeSeries({
        title: "Operations under way",
        description: "Operations in progress, by kind. If one never ends, `blixard vm list` shows the VM.",
        queries: [
          { expr: sum(["blixard.vm.operation"], select(vmOperationActive)), legend: legend("blixard.vm.operation") },
        ],
        emptyUntil: until,
      }),
      timeSeries({
        title: "Changes of state",
        description: "New states and their reasons. If many VMs fail with the same reason, they have a common cause.",
        queries: [
          {
            expr: sum(["blixard.vm.state", "blixard.vm.state_reason"], increase(vmStateTransitions)),
            legend: legend("blixard.vm.state", "blixard.vm.state_reason"),
          },
        ],
        emptyUntil: until,
      }),
    ],
  };
}

function staysUp(): Row {
  const until = ["a guest ended unexpectedly", "none has ended yet"] as const;
  return {
    question: "Do VMs stay up? (causes and times: all VMs of the selected nodes)",
    panels: [
      timeSeries({
        title: "Down",
        description:
          "Failed VMs that should run. `blixard vm get NAME` shows the reason. If a VM appears repeatedly, it is in a crash loop.",
        width: 12,
        queries: [{ expr: sum(VM, select(vmFailed, chosen)), legend: NAME }],
        emptyUntil: running,
      }),
      timeSeries({
        title: "Restarts, by VM",
        description: "Automatic restarts. The delay between restarts increases to five minutes.",
        width: 12,
        queries: [{ expr: `${sum(VM, increase(vmRecoveries, chosen))} > 0`, legend: NAME }],
        emptyUntil: until,
      }),
      ...recoveryPanels(),
    ],
  };
}

function words(): Row {
  return {
    question: "What do the logs say?",
    collapsed: true,
    panels: [
      logs({
        title: "Logs about these VMs",
        description: "States, exits, restarts and other records about the VM. Records link to their trace.",
        expr: `{service_name=~".+"} | ${labelName("blixard.vm.name")}=~"$vm" | ${labelName("blixard.project.name")}=~"$project"`,
        emptyUntil: ["logs are sent to Loki", "no logs in Loki"],
      }),
    ],
  };
}
