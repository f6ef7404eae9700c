/** Metrics and events of a node's VMs: states, exits, restarts and phases. */
import {
  vmCount,
  vmDiskFaults,
  vmDowntime,
  vmExits,
  vmFailed,
  vmFreezes,
  vmFreezeTime,
  vmLivenessFailures,
  vmPanics,
  vmPhaseDuration,
  vmReboots,
  vmRecoveries,
  vmRecoveryDuration,
  vmRestarts,
  vmStateTransitions,
} from "#gen/telemetry/metrics.ts";
import { vmAdopted, vmDiskFault, vmExited, vmRestarted, vmStateChanged } from "#gen/telemetry/events.ts";
import { vmAwaitDisk } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { type VmAssignment, type VmState, vmStates, type ReadinessSource } from "#model/vm/vm.ts";
import { vmAttributes, type VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { DiskFault } from "#runtime/runtime.ts";
import type { Attributes, CounterCell, GaugeCell, ManualSpan, SpanOptions, Telemetry } from "#telemetry/port.ts";
import type { GuestEnd } from "../state/guest-end.ts";
import type { VmObservation } from "../state/vm-observation.ts";

export interface VmTelemetry {
  readonly telemetry: Telemetry;
  /** Attributes of all spans of this VM. */
  identify(vm: VmIdentity): ReturnType<typeof vmAttributes> & { "blixard.node.id": string };
  /** The node has a new VM. Without a name, it is an orphan. */
  appeared(vm: VmIdentity | undefined, observed: VmObservation): void;
  /** The node no longer has the VM. */
  disappeared(vmId: string, observed: VmObservation): void;
  changed(vm: VmIdentity, before: VmObservation, after: VmObservation): void;
  exited(vm: VmIdentity, instanceId: string | undefined, exit: VmExit): void;
  /** @param restarts including this one */
  restarted(assignment: VmAssignment, ended: GuestEnd, restarts: number): void;
  /** `source`: how it is known that the VM is ready. Without an agent, this may only be the start of its hypervisor. */
  recovered(exit: VmExit, source: ReadinessSource, downForMs: number, span: TraceContext): void;
  /** The caller ends the span when the guest runs again. */
  diskFault(vm: VmIdentity, fault: DiskFault, place: Omit<SpanOptions<typeof vmAwaitDisk>, "attributes">): ManualSpan;
  adopted(vm: VmIdentity, instanceId: string, pid: number | undefined): void;
  phase(
    phase: "image" | "kernel_boot" | "guest_init" | "guest_ready",
    durationMs: number,
    error?: unknown,
    /** Default: the active trace. */
    span?: TraceContext,
  ): void;
}

export function createVmTelemetry(telemetry: Telemetry, nodeId: string): VmTelemetry {
  const { metrics, logger } = telemetry;
  const identify: VmTelemetry["identify"] = (vm) => ({ ...vmAttributes(vm), "blixard.node.id": nodeId });
  // Without the initial zero, a rate would miss the first restart.
  for (const cause of vmRestarts.attributes["blixard.vm.exit_cause"].values) {
    metrics.bind(vmExits, { "blixard.vm.exit_cause": cause }).add(0);
    metrics.bind(vmRestarts, { "blixard.vm.exit_cause": cause }).add(0);
    metrics.bind(vmDowntime, { "blixard.vm.exit_cause": cause, "blixard.vm.readiness": "guest" }).add(0);
  }
  metrics.bind(vmPanics, {}).add(0);
  metrics.bind(vmFreezes, {}).add(0);
  for (const outcome of vmFreezeTime.attributes["blixard.vm.freeze_outcome"].values) {
    metrics.bind(vmFreezeTime, { "blixard.vm.freeze_outcome": outcome }).add(0);
  }
  for (const state of vmLivenessFailures.attributes["blixard.vm.liveness"].values) {
    metrics.bind(vmLivenessFailures, { "blixard.vm.liveness": state }).add(0);
  }

  return {
    telemetry,
    identify,
    ...createStateTelemetry(telemetry, identify),
    exited(vm, instanceId, exit) {
      if (exit.cause === "panic" || exit.cause === "boot_panic") metrics.bind(vmPanics, {}).add(1);
      const how = {
        "blixard.vm.exit_cause": exit.cause,
        "blixard.vm.exit_code": exit.exitCode,
        "blixard.vm.exit_signal": exit.signal,
      };
      metrics.bind(vmExits, how).add(1);
      logger.event(vmExited, `the guest of VM ${vm.vmName} ended: ${exit.cause}`, {
        ...identify(vm),
        "blixard.vm.instance_id": instanceId,
        ...how,
      });
    },
    restarted(assignment, { exit, downForMs }, restarts) {
      metrics.bind(vmRestarts, { "blixard.vm.exit_cause": exit.cause }).add(1);
      logger.event(vmRestarted, `starting VM ${assignment.vmName} again; its guest ended: ${exit.cause}`, {
        ...identify(assignment),
        "blixard.vm.exit_cause": exit.cause,
        "blixard.vm.restart_count": restarts,
        "blixard.vm.restart_policy": assignment.spec.restartPolicy,
        "blixard.vm.restart_delay": Math.max(0, downForMs) / 1000,
      });
    },
    recovered(exit, source, downForMs, span) {
      const seconds = downForMs / 1000;
      const attributes = { "blixard.vm.exit_cause": exit.cause, "blixard.vm.readiness": source } as const;
      metrics.bind(vmRecoveryDuration, attributes).record(seconds, span);
      metrics.bind(vmDowntime, attributes).add(seconds, span);
    },
    diskFault(vm, { disk, reason, message, isRead }, place) {
      const attributes = { ...identify(vm), "blixard.vm.disk_name": disk, "blixard.vm.disk_fault": reason };
      const text = `the host cannot ${isRead === true ? "read" : "write"} disk ${disk} of VM ${vm.vmName}: ${message}`;
      const span = telemetry.tracing.startSpan(vmAwaitDisk, { ...place, attributes });
      span.setError(new BlixardError(reason === "disk_full" ? "DISK_FULL" : "HYPERVISOR_FAILED", text));
      telemetry.tracing.run(span.context, () => logger.event(vmDiskFault, text, attributes));
      return span;
    },
    adopted(vm, instanceId, pid) {
      logger.event(vmAdopted, `VM ${vm.vmName} was found running, and its guest was kept`, {
        ...identify(vm),
        "blixard.vm.instance_id": instanceId,
        "process.pid": pid,
      });
    },
    phase(phase, durationMs, error, span) {
      metrics
        .bind(vmPhaseDuration, { "blixard.vm.phase": phase, ...errorType(error) })
        .record(Math.max(0, durationMs) / 1000, span);
    },
  };
}

/** Counts the VMs in each state, and keeps the series of single VMs, which end with the VM. */
function createStateTelemetry(
  { metrics, logger }: Telemetry,
  identify: VmTelemetry["identify"],
): Pick<VmTelemetry, "appeared" | "disappeared" | "changed"> {
  const series = new Map<string, VmSeries>();
  // `pending` VMs have no node, so the leader counts them.
  for (const state of vmStates) if (state !== "pending") count(state, 0);

  function count(state: VmState, difference: number): void {
    metrics.bind(vmCount, { "blixard.vm.state": state }).add(difference);
  }

  function beginSeries(vm: VmIdentity, observed: VmObservation): void {
    const attributes = vmAttributes(vm);
    const cells: VmSeries = {
      failed: metrics.bind(vmFailed, attributes),
      recoveries: metrics.bind(vmRecoveries, attributes),
      reboots: metrics.bind(vmReboots, attributes),
      diskFault: undefined,
    };
    cells.failed.set(isFailed(observed));
    cells.recoveries.inherit(observed.restarts);
    cells.reboots.inherit(observed.reboots);
    series.set(vm.vmId, cells);
    followDiskFault(cells, vm, observed);
  }

  function followSeries(vm: VmIdentity, before: VmObservation, after: VmObservation): void {
    if (after.removed) return endSeries(vm.vmId);
    const cells = series.get(vm.vmId);
    if (cells === undefined) return;
    cells.failed.set(isFailed(after));
    cells.recoveries.add(Math.max(0, after.restarts - before.restarts));
    cells.reboots.add(Math.max(0, after.reboots - before.reboots));
    followDiskFault(cells, vm, after);
  }

  function followDiskFault(cells: VmSeries, vm: VmIdentity, observed: VmObservation): void {
    const fault = diskFaultOf(observed);
    if (cells.diskFault?.fault === fault) return;
    cells.diskFault?.cell.remove();
    cells.diskFault = undefined;
    if (fault === undefined) return;
    const cell = metrics.bind(vmDiskFaults, { ...vmAttributes(vm), "blixard.vm.disk_fault": fault });
    cell.set(1);
    cells.diskFault = { fault, cell };
  }

  function endSeries(vmId: string): void {
    const cells = series.get(vmId);
    cells?.failed.remove();
    cells?.recoveries.remove();
    cells?.reboots.remove();
    cells?.diskFault?.cell.remove();
    series.delete(vmId);
  }

  return {
    appeared(vm, observed) {
      // A VM that has left may stay known for long, because of its older disks.
      if (observed.removed) return;
      count(observed.state, 1);
      if (vm !== undefined) beginSeries(vm, observed);
    },
    disappeared(vmId, observed) {
      if (!observed.removed) count(observed.state, -1);
      endSeries(vmId);
    },
    changed(vm, before, after) {
      followSeries(vm, before, after);
      const warning = after.machine?.warnings?.at(-1);
      if (warning !== undefined && warning !== before.machine?.warnings?.at(-1)) {
        logger.warn(`VM ${vm.vmName}: ${warning}`, identify(vm));
      }
      if (after.removed && !before.removed) count(before.state, -1);
      if (after.removed || before.state === after.state) return;
      count(before.state, -1);
      count(after.state, 1);
      const change = {
        "blixard.vm.previous_state": before.state,
        "blixard.vm.state": after.state,
        "blixard.vm.state_reason": after.reason,
      } as const;
      metrics.bind(vmStateTransitions, change).add(1);
      logger.event(vmStateChanged, `VM ${vm.vmName} is ${after.state}: ${after.message}`, {
        ...identify(vm),
        ...change,
        "blixard.vm.generation": after.observedGeneration,
        "error.type": after.errorCode,
      });
    },
  };
}

interface VmSeries {
  readonly failed: GaugeCell;
  readonly recoveries: CounterCell;
  readonly reboots: CounterCell;
  diskFault: { readonly fault: DiskFault["reason"]; readonly cell: GaugeCell } | undefined;
}

function diskFaultOf({ machine, reason }: VmObservation): DiskFault["reason"] | undefined {
  if (machine?.phase !== "blocked") return undefined;
  return reason === "disk_full" ? "disk_full" : "disk_error";
}

function isFailed({ state }: VmObservation): 0 | 1 {
  return state === "failed" ? 1 : 0;
}

/** `error.type` of a failed measurement. */
export function errorType(error: unknown): Attributes & { "error.type"?: string } {
  if (error === undefined) return {};
  return { "error.type": error instanceof BlixardError ? error.code : "INTERNAL" };
}
