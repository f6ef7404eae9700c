/** Everything that a node knows about one VM, as a value, and the status report made from it. Pure. */
import { hasSameContent } from "#base/same-content.ts";
import {
  type Accelerator,
  FROZEN_WARNING,
  type KeptVm,
  type RuntimeDriver,
  type VmCheck,
  type VmStatus,
} from "#model/vm/vm.ts";
import type { VmGoal } from "../state/plan-vm-step.ts";
import { isKept, type VmObservation } from "../state/vm-observation.ts";
import { resourcesOf } from "#model/cluster/vm-resources.ts";
import type { VmIdentity } from "#model/telemetry/vm-attributes.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { volumeReportsOf } from "#disks/node/volume-observation.ts";

export interface VmLife {
  readonly vmId: string;
  readonly goal: VmGoal;
  readonly observed: VmObservation;
  /** It is set if the node keeps something of the VM, but the control plane has no record of it. */
  readonly orphan: KeptVm | undefined;
  /** The last results of the services' health checks. */
  readonly checks?: readonly VmCheck[] | undefined;
}

export interface ReportingNode {
  readonly nodeId: string;
  readonly driver: RuntimeDriver;
  readonly accelerator: Accelerator;
}

export function identityOf({ vmId, goal, orphan }: VmLife): VmIdentity {
  const { vmName = vmId, project = DEFAULT_PROJECT } = goal.assignment ?? orphan?.description ?? {};
  return { vmId, vmName, project };
}

/** Each set counts with the size of the VM's disks, as for the scheduler. */
export function olderDiskBytesOf({ goal: { assignment }, observed }: VmLife): number {
  return assignment === undefined
    ? 0
    : observed.diskSets.filter(({ state }) => state === "idle").length * resourcesOf(assignment).diskBytes;
}

export function statusOf(node: ReportingNode, { vmId, goal, observed, orphan, checks }: VmLife): VmStatus {
  const { machine, rest } = observed;
  const hardware = machine?.hardware;
  const volumes = volumeReportsOf(observed);
  const isOrphan = goal.kind === "orphaned";
  return {
    vmId,
    nodeId: node.nodeId,
    driver: node.driver,
    // The node may have got KVM after the guest started.
    accelerator: hardware?.accelerator ?? node.accelerator,
    machine: hardware && {
      machineType: hardware.machineType,
      hypervisorVersion: hardware.hypervisorVersion,
      cpu: hardware.cpu,
      ...(hardware.runtime && { runtime: hardware.runtime }),
      ...(hardware.addressBits !== undefined && { addressBits: hardware.addressBits }),
    },
    warnings: machine?.isFrozen === true ? [FROZEN_WARNING, ...(machine.warnings ?? [])] : machine?.warnings,
    cpuLimitWarning: machine?.cpuLimitWarning,
    programFailures: machine?.programFailures,
    acceptsPlans: machine?.acceptsPlans,
    programRestart: machine?.programRestart,
    volumes: volumes.length === 0 ? undefined : volumes,
    migrationPauseMs: observed.migrationPauseMs,
    epoch: isOrphan ? 0 : goal.assignment.epoch,
    state: observed.state,
    reason: observed.reason,
    message: observed.message,
    stateTimeMs: observed.stateTimeMs,
    observedGeneration: observed.observedGeneration,
    observedRestartGeneration: observed.observedRestartGeneration,
    restarts: observed.restarts,
    reboots: observed.reboots,
    hasDisks: observed.hasDisks,
    hasSavedMemory: observed.hasSavedMemory,
    readiness: machine?.readiness,
    startTimeMs: machine?.startTimeMs,
    publishedPorts: machine?.publishedPorts ?? [],
    lastExit: observed.lastExit,
    completion: observed.completion,
    nextRestartTimeMs: rest?.kind === "waiting" ? rest.startTimeMs : undefined,
    errorCode: observed.errorCode,
    snapshots: observed.snapshots,
    checks: machine === undefined || checks?.length === 0 ? undefined : checks,
    liveness: machine?.liveness,
    removed: observed.removed,
    diskSets: observed.diskSets.length === 0 ? undefined : observed.diskSets,
    ...(observed.snapshotEvents && { snapshotEvents: observed.snapshotEvents }),
    ...(isOrphan && orphan !== undefined ? { orphan } : {}),
  };
}

/**
 * A VM is reported when the node starts to act on its assignment. An orphan is reported while it exists, and once when
 * it is gone.
 */
export function isWorthReporting({ goal, observed }: VmLife, reported: VmStatus | undefined): boolean {
  if (goal.kind === "assigned") return observed.observedGeneration > 0;
  return observed.removed ? reported?.orphan !== undefined : isKept(observed);
}

/** Returns whether a report would change nothing. The stored status has more fields, such as its order. */
export function isKnown(status: VmStatus, stored: VmStatus): boolean {
  const fields = Object.keys(status) as (keyof VmStatus)[];
  return fields.every((field) => hasSameContent(status[field], stored[field]));
}
