/** Panels about operations on VMs and their recovery, for several dashboards. */
import { vmDowntime, vmOperationDuration, vmRecoveryDuration, vmRestarts } from "../../src/gen/telemetry/metrics.ts";
import type { PanelSpec } from "./panels.ts";
import { heatmap, timeSeries } from "./panels.ts";
import { buckets, failureRatio, increase, legend, quantile, rate, readyByGuest, sum } from "./promql.ts";

const OPERATION = ["blixard.vm.operation"] as const;
const CAUSE = ["blixard.vm.exit_cause"] as const;
const untilOperation = ["there was an operation on a VM", "no operations yet"] as const;
const untilRestart = ["a guest ended unexpectedly", "none has ended yet"] as const;

/** @param advice where to look next */
export function operationPanels(advice: { readonly failed: string; readonly slow: string }): readonly PanelSpec[] {
  return [
    timeSeries({
      title: "VM operations",
      description: "Completed operations by kind. `recover` is an automatic restart by the node.",
      unit: "ops",
      queries: [{ expr: sum(OPERATION, rate(vmOperationDuration)), legend: legend(...OPERATION) }],
      emptyUntil: untilOperation,
    }),
    timeSeries({
      title: "Failed VM operations",
      description: `Share of failed operations. ${advice.failed}`,
      unit: "percentunit",
      steps: [[0.01, "red"]],
      queries: [{ expr: failureRatio(vmOperationDuration, OPERATION), legend: legend(...OPERATION) }],
      emptyUntil: untilOperation,
    }),
    timeSeries({
      title: "Duration of VM operations, 95th percentile",
      description: `Time from the request to its result. ${advice.slow} Points link to traces.`,
      unit: "s",
      queries: [
        { expr: quantile(0.95, vmOperationDuration, OPERATION), legend: legend(...OPERATION), exemplars: true },
      ],
      emptyUntil: untilOperation,
    }),
  ];
}

export function timeUntilReady(width?: number): PanelSpec {
  return heatmap({
    title: "Time until the guest is ready",
    description:
      "For new VMs. Two bands usually mean different images, or an image that was not cached. Points link to traces.",
    unit: "s",
    ...(width === undefined ? {} : { width }),
    expr: buckets(vmOperationDuration, { "blixard.vm.operation": "create", ...readyByGuest }),
    emptyUntil: ["a VM was created", "no VM was created yet"],
  });
}

export function recoveryPanels(width?: number): readonly PanelSpec[] {
  const size = width === undefined ? {} : { width };
  return [
    timeSeries({
      title: "Restarts, by cause",
      description:
        "Automatic restarts. `program_failed` and `out_of_memory`: the program of a container image ended. `crash` and `killed`: the hypervisor ended. `panic`: the guest's kernel panicked. `boot_timeout`: the guest was not ready in time. `blixard vm logs NAME` shows the output of a guest.",
      ...size,
      queries: [{ expr: `${sum(CAUSE, increase(vmRestarts))} > 0`, legend: legend(...CAUSE) }],
      emptyUntil: untilRestart,
    }),
    timeSeries({
      title: "Recovery time, 95th percentile",
      description: "Time from the end of a guest until it is ready again, including the delay before the restart.",
      unit: "s",
      ...size,
      queries: [
        { expr: quantile(0.95, vmRecoveryDuration, CAUSE, readyByGuest), legend: legend(...CAUSE), exemplars: true },
      ],
      emptyUntil: untilRestart,
    }),
    timeSeries({
      title: "VMs down",
      description: "Average number of VMs that should run but are down.",
      ...size,
      queries: [{ expr: `${sum(CAUSE, rate(vmDowntime))} > 0`, legend: legend(...CAUSE) }],
      emptyUntil: untilRestart,
    }),
  ];
}
