/**
 * Decides the next step for one VM, with a reason, from its goal and its observed state. Pure. After each step, the
 * supervisor calls it again. All times are monotonic.
 *
 *   no machine ──launch──► booting ──(ready)──► ready ⇄ pause/resume ⇄ paused
 *       ▲                     │ too late: give up │                      │
 *       └───────(machine gone)┴──────stop─────────┴──────────────────────┘
 *   no machine ──remove──► removed        (the VM is deleted, or moved to another node)
 *
 *   ready ──restart_programs──► ready, with other programs ──check_programs──► …
 *   ready ──migrate──► on another node
 *   no machine ──receive──► arriving ──continue──► ready      (there)
 *   no machine ──keep_copy──► its disks follow those on another node ──launch──► …      (that node is lost)
 *
 * A VM is removed only if its assignment says so. A VM without a record in the control plane is an orphan: the store
 * may be new, restored or damaged. The node keeps it unchanged until an operator adopts or deletes it.
 */
import { hasSameContent } from "#base/same-content.ts";
import { COPY_DAMAGED } from "#disks/rules/vm-disk-sets.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { haveSameLimits } from "#model/vm/vm-limits.ts";
import { isSender } from "#model/vm/vm-migration.ts";
import { isCopyPrepared } from "#disks/node/copy-observation.ts";
import type { StopPurpose } from "./machine-observation.ts";
import { isKept, type MachineObservation, type VmObservation } from "./vm-observation.ts";
import { findAwaitedVolume } from "#disks/rules/vm-volumes.ts";
import { volumesDueAtMs, WAITING_FOR_VOLUME } from "#disks/node/volume-observation.ts";
import { owesBoot } from "#model/program-restart.ts";

export type VmGoal =
  | { readonly kind: "assigned"; readonly assignment: VmAssignment }
  /** The control plane has no record of this VM here. Its last assignment is no longer valid. */
  | { readonly kind: "orphaned"; readonly assignment?: VmAssignment | undefined };

export type VmStep =
  | { readonly kind: "none"; readonly reason: string }
  | { readonly kind: "wait"; readonly untilMs: number; readonly reason: string }
  | VmAction;

/** A step that has effects. */
export type VmAction =
  /** `operation`: a user requested it. `recovery`: the restart policy did. */
  | { readonly kind: "launch"; readonly cause: "operation" | "recovery" }
  | { readonly kind: "stop"; readonly purpose: StopPurpose; readonly force: boolean }
  /** Gives the running guest the programs of a restart that needs no boot. */
  | { readonly kind: "restart_programs"; readonly restartGeneration: number }
  /** Asks the guest whether those programs are ready. */
  | { readonly kind: "check_programs" }
  /** Kills a guest that was not ready in time. */
  | { readonly kind: "give_up" }
  /** Kills a guest that has failed its liveness check for too long. */
  | { readonly kind: "end_hung" }
  | { readonly kind: "pause" }
  /** Saves the guest's memory, from which it continues at its next start, and ends the machine. */
  | { readonly kind: "suspend" }
  | { readonly kind: "resume" }
  /** Prepares for a copy of the VM's disks, which another node writes, or checks its files. */
  | { readonly kind: "keep_copy" }
  /** Sends the guest to another node. */
  | { readonly kind: "migrate" }
  /** Creates a machine for the guest that another node sends. It must not run. */
  | { readonly kind: "receive" }
  /** Ends that machine: its guest does not come. */
  | { readonly kind: "drop_arrival" }
  /** The guest has arrived and belongs to this node now. */
  | { readonly kind: "continue" }
  /** The VM is in the assigned state. The node only has to report that, and the state if it is given. */
  | { readonly kind: "settle"; readonly state: "stopped" | undefined }
  /** Gives the VM up. Its disk set becomes idle. */
  | { readonly kind: "remove" }
  /** Gives the machine the VM's limits: when it is new or was adopted, and when they have changed. */
  | { readonly kind: "limit" }
  | { readonly kind: "delete_previous_roots" }
  /** Deletes obsolete disk sets, and reports the others. */
  | { readonly kind: "follow_disk_sets" }
  /** Does what the states of its volumes ask for: takes, attaches, grows, detaches and releases them. */
  | { readonly kind: "follow_volumes" }
  /** Reports that the guest starts only when this volume has arrived. */
  | { readonly kind: "await_volume"; readonly disk: VmDisk }
  /** Finds out what data the node has of an orphan, and reports it. */
  | { readonly kind: "keep" };

export function planVmStep(goal: VmGoal, observed: VmObservation, nowMs: number): VmStep {
  const step = goal.kind === "orphaned" ? planOrphan(observed) : planAssigned(goal.assignment, observed, nowMs);
  if (step.kind === "none" || step.kind === "wait") return step;
  const repeated = goal.kind === "orphaned" || goal.assignment.generation === observed.observedGeneration;
  if (repeated && observed.retryAtMs !== undefined && nowMs < observed.retryAtMs) {
    return { kind: "wait", untilMs: observed.retryAtMs, reason: "the last try failed" };
  }
  return step;
}

/**
 * Returns whether a new goal interrupts the current step. A launch is cancelled if the VM should no longer run. A user
 * can force a graceful stop. Waiting for a volume gives way to any request. A pause or a suspension can be called off
 * while its guest is drained. All other steps are completed first.
 */
export function supersedes(goal: VmGoal, underWay: VmAction): boolean {
  const wantsMachine = goal.kind === "assigned" && wantsGuest(goal.assignment);
  if (underWay.kind === "launch") return !wantsMachine;
  if (underWay.kind === "follow_volumes" || underWay.kind === "check_programs") return true;
  if (underWay.kind === "restart_programs")
    return !wantsMachine || goal.assignment.restartGeneration > underWay.restartGeneration;
  if (underWay.kind === "migrate") return !wantsMachine || !isSender(goal.assignment);
  if (underWay.kind === "receive") return goal.kind === "orphaned" || goal.assignment.role !== "receiver";
  if (underWay.kind === "keep_copy") return goal.kind === "orphaned" || !keepsCopy(goal.assignment);
  if (goal.kind === "orphaned") return false;
  const { desiredState, force } = goal.assignment;
  if (underWay.kind === "pause") return desiredState !== "paused";
  if (underWay.kind === "suspend") return wantsMachine || force;
  return underWay.kind === "stop" && force;
}

/** An orphan stays frozen, because the store may have forgotten that it has moved. */
export function mayThaw(goal: VmGoal): boolean {
  return goal.kind === "assigned" && (goal.assignment.role === "primary" || goal.assignment.role === "receiver");
}

function wantsGuest({ role, desiredState }: VmAssignment): boolean {
  return role === "primary" && (desiredState === "running" || desiredState === "paused");
}

/** Another node writes to the disks here. */
export function keepsCopy(assignment: VmAssignment): boolean {
  return assignment.role === "copy" || assignment.role === "receiver";
}

function planOrphan(observed: VmObservation): VmStep {
  if (observed.removed) return { kind: "none", reason: "gone" };
  return isKept(observed) ? { kind: "none", reason: "kept until a user adopts or deletes it" } : { kind: "keep" };
}

/** Limits are applied, and obsolete disks are deleted, when there is nothing else to do. */
function planAssigned(assignment: VmAssignment, observed: VmObservation, nowMs: number): VmStep {
  const step = planVolumes(planAssignment(assignment, observed, nowMs), assignment, observed, nowMs);
  if (step.kind !== "none" && step.kind !== "wait") return step;
  if (needsLimits(assignment, observed)) return { kind: "limit" };
  if (hasProvedRoot(assignment, observed)) return { kind: "delete_previous_roots" };
  return hasSameContent(assignment.diskSets, observed.followedDiskSets) ? step : { kind: "follow_disk_sets" };
}

/** Volumes come before a launch, and otherwise when there is nothing else to do. */
function planVolumes(step: VmStep, assignment: VmAssignment, observed: VmObservation, nowMs: number): VmStep {
  const { spec, role } = assignment;
  if (role !== "primary" || (step.kind !== "launch" && step.kind !== "none" && step.kind !== "wait")) return step;
  const dueAtMs = volumesDueAtMs(spec, observed);
  if (dueAtMs !== undefined && dueAtMs <= nowMs) return { kind: "follow_volumes" };
  if (step.kind === "launch") {
    const awaited = findAwaitedVolume(spec);
    if (awaited === undefined) return step;
    const isReported = observed.reason === WAITING_FOR_VOLUME && observed.observedGeneration === assignment.generation;
    if (!isReported) return { kind: "await_volume", disk: awaited };
    if (dueAtMs === undefined) return { kind: "none", reason: "a volume has not arrived" };
  }
  if (dueAtMs === undefined || (step.kind === "wait" && step.untilMs < dueAtMs)) return step;
  return { kind: "wait", untilMs: dueAtMs, reason: "a volume could not be attached or detached" };
}

function needsLimits({ spec }: VmAssignment, { machine }: VmObservation): boolean {
  if (machine === undefined || machine.phase === "arriving") return false;
  return machine.limits === undefined || !haveSameLimits(machine.limits, spec);
}

function hasProvedRoot(assignment: VmAssignment, { machine, observedRestartGeneration }: VmObservation): boolean {
  if (assignment.rootResetTimeMs === undefined || assignment.keepsPreviousRoot) return false;
  if (assignment.role !== "primary" || observedRestartGeneration < assignment.restartGeneration) return false;
  // A silent guest counts as running after its boot timeout, also if it hangs.
  return machine?.readiness !== undefined && machine.readiness !== "hypervisor" && !machine.hasOnlyOneRoot;
}

function planAssignment(assignment: VmAssignment, observed: VmObservation, nowMs: number): VmStep {
  if (assignment.role === "former") return planLeaving(assignment, observed);
  if (isCalledOff(assignment, observed)) return { kind: "drop_arrival" };
  if (assignment.role === "receiver") return planReceiver(assignment, observed, nowMs);
  if (keepsCopy(assignment)) return planCopy(assignment, observed, nowMs);
  // This holds even if the guest is halted or has ended: only the control plane knows whether it has left already.
  const isMoving = isSender(assignment) && assignment.migration?.epoch !== observed.failedMigration;
  if (isMoving && observed.machine?.phase !== "arriving") return { kind: "migrate" };
  if (observed.machine !== undefined) return planMachine(assignment, observed, observed.machine, nowMs);
  if (!wantsGuest(assignment)) {
    return observed.state === "stopped" && observed.rest?.kind !== "waiting" && isSettled(assignment, observed)
      ? { kind: "none", reason: "stopped" }
      : { kind: "settle", state: "stopped" };
  }
  return planStart(assignment, observed, nowMs);
}

/**
 * After a swap, the VM's new copy has the epoch of the migration. If the VM is here without it, its other node was lost, and
 * the memory that has arrived may be incomplete.
 */
function isCalledOff({ migration, diskCopy }: VmAssignment, { machine }: VmObservation): boolean {
  if (machine?.phase !== "arriving" || machine.arrivesBy?.swap === undefined) return false;
  const { epoch } = machine.arrivesBy;
  return migration?.epoch !== epoch && diskCopy?.epoch !== epoch;
}

function planCopy(assignment: VmAssignment, observed: VmObservation, nowMs: number): VmStep {
  const { reason, copyCheckAtMs = 0, machine } = observed;
  if (machine !== undefined) return { kind: "none", reason: "a restored store has forgotten that the VM runs here" };
  if (reason === COPY_DAMAGED) return { kind: "none", reason: "the copy is damaged" };
  return nowMs < copyCheckAtMs && isCopyPrepared(observed, assignment)
    ? { kind: "wait", untilMs: copyCheckAtMs, reason: "another node writes to the copy" }
    : { kind: "keep_copy" };
}

/** The other node still has the VM. */
function planReceiver(assignment: VmAssignment, observed: VmObservation, nowMs: number): VmStep {
  if (observed.machine !== undefined) return { kind: "none", reason: "the guest is arriving" };
  return observed.isOffered && observed.copyCheckAtMs !== undefined
    ? { kind: "receive" }
    : planCopy(assignment, observed, nowMs);
}

function planLeaving(assignment: VmAssignment, observed: VmObservation): VmStep {
  const { machine } = observed;
  // A frozen guest may have a successor already, so it must not run to shut down. A blocked one cannot.
  const cannotShutDown = machine?.isFrozen === true || machine?.phase === "blocked";
  if (machine !== undefined) return { kind: "stop", purpose: "delete", force: assignment.force || cannotShutDown };
  if (observed.removed) return { kind: "none", reason: "removed, waits for the control plane to forget it" };
  return { kind: "remove" };
}

function planMachine(
  assignment: VmAssignment,
  observed: VmObservation,
  machine: MachineObservation,
  nowMs: number,
): VmStep {
  if (machine.phase === "arriving") return { kind: "continue" };
  if (!wantsGuest(assignment)) {
    return assignment.operationKind === "suspend"
      ? { kind: "suspend" }
      : { kind: "stop", purpose: "stop", force: assignment.force };
  }
  if (assignment.restartGeneration > observed.observedRestartGeneration)
    return planRestart(assignment, observed, machine);
  // The end of the machine has failed, and a start has come before the next attempt. A saved guest is still halted.
  if (observed.state === "stopping") {
    return observed.hasSavedMemory ? { kind: "suspend" } : { kind: "stop", purpose: "restart", force: false };
  }
  if (machine.isFrozen === true) return { kind: "none", reason: "frozen until it has a lease again" };
  if (machine.phase === "booting") {
    if (machine.bootUntilMs === Number.POSITIVE_INFINITY) return { kind: "none", reason: "its health check fails" };
    return nowMs >= machine.bootUntilMs
      ? { kind: "give_up" }
      : { kind: "wait", untilMs: machine.bootUntilMs, reason: "the guest boots" };
  }
  const wanted = assignment.desiredState === "paused" ? "paused" : "ready";
  // A blocked guest continues by itself when its disks can be written again.
  const isAsWanted = machine.phase === wanted || (machine.phase === "blocked" && wanted === "ready");
  if (!isAsWanted) return { kind: wanted === "paused" ? "pause" : "resume" };
  if (machine.phase === "ready" && machine.liveness?.state === "hung") return { kind: "end_hung" };
  // A program may keep failing for ever, so a later request does not wait for it.
  const isAcknowledged = observed.observedGeneration >= assignment.generation;
  if (machine.phase === "ready" && machine.programWatch !== undefined && isAcknowledged) {
    const { checkAtMs: untilMs } = machine.programWatch;
    return nowMs < untilMs ? { kind: "wait", untilMs, reason: "its programs start" } : { kind: "check_programs" };
  }
  return isSettled(assignment, observed) ? { kind: "none", reason: "as wanted" } : { kind: "settle", state: undefined };
}

function planRestart(assignment: VmAssignment, observed: VmObservation, machine: MachineObservation): VmStep {
  const { restartGeneration, force } = assignment;
  const mayStayUp = machine.acceptsPlans === true && machine.phase === "ready" && observed.state === "running";
  if (!mayStayUp || owesBoot(assignment, observed)) return { kind: "stop", purpose: "restart", force };
  if (machine.isFrozen === true) return { kind: "none", reason: "frozen until it has a lease again" };
  return machine.refusedRestartGeneration === restartGeneration && assignment.keepsPreviousRoot === true
    ? { kind: "none", reason: "the guest has refused these settings, so the earlier ones return" }
    : { kind: "restart_programs", restartGeneration };
}

function planStart(assignment: VmAssignment, observed: VmObservation, nowMs: number): VmStep {
  const { rest } = observed;
  const cause = isSettled(assignment, observed) ? "recovery" : "operation";
  if (rest === undefined || rest.generation < assignment.generation) {
    return assignment.completion === undefined ? { kind: "launch", cause } : { kind: "settle", state: "stopped" };
  }
  if (rest.kind === "ended") return { kind: "none", reason: "its guest ended and the restart policy leaves it down" };
  if (nowMs < rest.untilMs) return { kind: "wait", untilMs: rest.untilMs, reason: "pause before the next start" };
  return { kind: "launch", cause };
}

function isSettled(assignment: VmAssignment, observed: VmObservation): boolean {
  return observed.settledGeneration >= assignment.generation;
}
