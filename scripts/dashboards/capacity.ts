/** Rows of the fleet dashboard: free capacity, and the largest users. */
import {
  nodeAllocationUtilization,
  nodeFragmentation,
  projectDiskUsage,
  projectMemoryUsage,
  projectQuotaUtilization,
  projectVcpuUsage,
  projectVmUsage,
  schedulerQueueSize,
  schedulerQueueAge,
  vmCpuTime,
  vmMemoryUsage,
  vmDiskIo,
} from "../../src/gen/telemetry/metrics.ts";
import type { Row } from "./dashboard.ts";
import { nodeLink, vmLink } from "./links.ts";
import { table, timeSeries } from "./panels.ts";
import { labelName, legend, max, named, rate, select, sum, topk } from "./promql.ts";

export function room(): Row {
  const given = (title: string, resource: "cpu" | "memory" | "disk", advice: string) =>
    timeSeries({
      title,
      description: `Share of the available resources that is allocated to VMs, by node. ${advice}`,
      unit: "percentunit",
      max: 1,
      steps: [[0.95, "red"]],
      width: 6,
      queries: [
        {
          expr: named(select(nodeAllocationUtilization, { "blixard.node.resource": resource })),
          legend: legend("blixard.node.id"),
        },
      ],
      links: [nodeLink("series")],
    });
  return {
    question: "Is there capacity left?",
    panels: [
      given("CPU given to VMs", "cpu", "At 100 %, no further VM fits."),
      given("Memory given to VMs", "memory", "Memory is never overcommitted. At 100 %, no further VM fits."),
      given("Disk given to VMs", "disk", "Counts the maximum size of disks, not their current size."),
      timeSeries({
        title: "Largest VM that fits",
        description:
          "As a share of the node's free resources. A low value with many free resources means that one of them is used up, for example free memory but no CPU.",
        unit: "percentunit",
        max: 1,
        width: 6,
        queries: [{ expr: named(select(nodeFragmentation)), legend: legend("blixard.node.id") }],
        links: [nodeLink("series")],
      }),
      timeSeries({
        title: "Waiting for a node",
        description:
          "VMs without a node. If this stays above 0 for minutes, `blixard vm get NAME` shows which resources are missing.",
        width: 12,
        queries: [{ expr: sum([], select(schedulerQueueSize)), legend: "VMs" }],
      }),
      timeSeries({
        title: "Longest wait for a node",
        description: "How long the oldest pending VM has been waiting.",
        unit: "s",
        width: 12,
        queries: [{ expr: max([], select(schedulerQueueAge)), legend: "oldest" }],
      }),
    ],
  };
}

export function projects(): Row {
  const perProject = ["job", "blixard.project.name"] as const;
  const perQuota = [...perProject, "blixard.project.resource"] as const;
  return {
    question: "What do projects hold?",
    panels: [
      table({
        title: "Projects",
        description:
          "What counts towards the quotas, including stopped VMs. Servers report it, so select at least one.",
        width: 12,
        height: 8,
        labels: { [labelName("blixard.project.name")]: "Project" },
        sortBy: "Memory",
        columns: [
          { title: "VMs", expr: max(perProject, select(projectVmUsage)) },
          { title: "vCPUs", expr: max(perProject, select(projectVcpuUsage)) },
          { title: "Memory", unit: "bytes", expr: max(perProject, select(projectMemoryUsage)) },
          { title: "Disk", unit: "bytes", expr: max(perProject, select(projectDiskUsage)) },
        ],
      }),
      timeSeries({
        title: "Quotas used",
        description: "At 100 %, the project can create nothing more. `blixard project get NAME` shows its quotas.",
        unit: "percentunit",
        steps: [[0.9, "red"]],
        width: 12,
        queries: [
          {
            expr: max(perQuota, select(projectQuotaUtilization)),
            legend: legend("blixard.project.name", "blixard.project.resource"),
          },
        ],
        emptyUntil: ["a project has a quota", "no quotas"],
      }),
    ],
  };
}

export function costs(): Row {
  const perVm = ["job", "blixard.project.name", "blixard.vm.name"] as const;
  return {
    question: "Which VMs use the most?",
    panels: [
      timeSeries({
        title: "CPU, ten highest",
        description: "CPUs used by the hypervisors of these VMs, including their guests.",
        queries: [
          { expr: topk(10, sum(perVm, rate(vmCpuTime))), legend: legend("blixard.project.name", "blixard.vm.name") },
        ],
        links: [vmLink("series")],
        emptyUntil: ["a VM runs", "no VM runs"],
      }),
      timeSeries({
        title: "Memory, ten highest",
        description: "Physical memory that these VMs use.",
        unit: "bytes",
        queries: [
          {
            expr: topk(10, sum(perVm, select(vmMemoryUsage, { "blixard.vm.memory_state": "resident" }))),
            legend: legend("blixard.project.name", "blixard.vm.name"),
          },
        ],
        links: [vmLink("series")],
        emptyUntil: ["a VM runs", "no VM runs"],
      }),
      timeSeries({
        title: "Disk, ten highest",
        description: "Bytes read and written by guests.",
        unit: "Bps",
        queries: [
          { expr: topk(10, sum(perVm, rate(vmDiskIo))), legend: legend("blixard.project.name", "blixard.vm.name") },
        ],
        links: [vmLink("series")],
        emptyUntil: ["a VM with a disk runs", "no VM with a disk runs"],
      }),
    ],
  };
}
