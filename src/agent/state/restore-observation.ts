/**
 * Determines the state of a VM after a restart of the daemon, from its last stored status and what the runtime found on
 * the host. The host is right about machines, the status about history. Reports may have been lost, so any combination
 * is possible. Pure.
 */
import type { Moment } from "#base/clock.ts";
import { defaultRestartLimits } from "#model/vm/restart-policy.ts";
import { isOutdated } from "#model/vm/vm-placement.ts";
import { mayHaveMachine } from "#model/vm/vm-transitions.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { DRAINING, FROZEN_WARNING, type VmAssignment, type VmState, type VmStatus } from "#model/vm/vm.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import { endedAt, guestEnded } from "./guest-end.ts";
import { machineResumed } from "./machine-observation.ts";
import {
  acknowledge,
  type MachineObservation,
  newObservation,
  type NewMachine,
  stateOfPhase,
  type VmObservation,
} from "./vm-observation.ts";
import { watchFrom } from "./program-observation.ts";

export type FoundOnHost =
  | { readonly kind: "machine"; readonly machine: NewMachine }
  | { readonly kind: "exit"; readonly exit: VmExit }
  | { readonly kind: "nothing" };

// Status times are stored in ms. Start times of different launches differ by much more.
const SAME_START_TOLERANCE_MS = 50;

export function restoreObservation(
  assignment: VmAssignment,
  status: VmStatus | undefined,
  found: FoundOnHost,
  now: Moment,
): VmObservation {
  const reported = status === undefined ? newObservation(now.timeMs) : fromStatus(status, assignment, now);
  const before = { ...reported, hasDisks: reported.hasDisks || found.kind !== "nothing" };
  if (found.kind === "machine") {
    const adopted = withMachine(before, assignment, status, found.machine, now);
    // The last daemon may have let it continue without a report. If its disk still fails, the machine says so again.
    return adopted.machine?.phase === "blocked" ? machineResumed(adopted, now) : adopted;
  }
  // The VM of a job has only one guest. So this exit is its result, even if its start was never reported.
  const isUnreported = before.state === "scheduled" || before.state === "preparing";
  if (found.kind === "exit" && assignment.owner?.kind === "job" && assignment.role === "primary" && isUnreported)
    return guestEnded(acknowledge(before, assignment), assignment, found.exit, now);
  // The plan continues a launch or a stop that was interrupted. The guest has not ended by itself.
  if (status === undefined || !ranByItself(status.state)) return { ...before, machine: undefined };
  const exit = found.kind === "exit" ? found.exit : unexplainedExit(now.timeMs);
  return guestEnded(before, assignment, exit, now);
}

/** A VM without a record in the control plane. Its guest has no boot timeout. */
export function observeOrphan(found: FoundOnHost, now: Moment): VmObservation {
  const observed = newObservation(now.timeMs);
  if (found.kind !== "machine") return { ...observed, lastExit: found.kind === "exit" ? found.exit : undefined };
  const { instanceId, startTimeMs, publishedPorts } = found.machine;
  return {
    ...observed,
    state: "running",
    machine: {
      instanceId,
      startTimeMs,
      publishedPorts,
      phase: "ready",
      readyAtMs: now.monotonicMs,
      bootTimeoutMs: Number.POSITIVE_INFINITY,
      bootUntilMs: Number.POSITIVE_INFINITY,
      readiness: undefined,
    },
  };
}

function fromStatus(status: VmStatus, assignment: VmAssignment, now: Moment): VmObservation {
  // The VM may have come back since that report, and may even be leaving again.
  const removed = status.removed && assignment.role === "former" && !isOutdated(status, assignment.epoch);
  const settled = isOutcome(status.state) || status.restarts > 0;
  return {
    ...newObservation(status.stateTimeMs),
    state: status.state === "pending" || status.state === "lost" ? "scheduled" : status.state,
    // The request for which it was drained may have been withdrawn since.
    reason: status.reason === DRAINING ? "adopted" : status.reason,
    message: status.reason === DRAINING ? "found running after a restart of the node" : status.message,
    observedGeneration: status.observedGeneration,
    observedRestartGeneration: status.observedRestartGeneration,
    settledGeneration: settled ? status.observedGeneration : Math.max(0, status.observedGeneration - 1),
    restarts: status.restarts,
    reboots: status.reboots,
    hasDisks: status.hasDisks,
    hasSavedMemory: status.hasSavedMemory,
    lastExit: status.lastExit,
    errorCode: status.errorCode,
    snapshots: status.snapshots,
    ...(status.snapshotEvents && { snapshotEvents: status.snapshotEvents }),
    diskSets: status.diskSets ?? [],
    migrationPauseMs: status.migrationPauseMs,
    rest: restOf(status, now),
    completion: status.completion,
    removed,
  };
}

function restOf(status: VmStatus, now: Moment): VmObservation["rest"] {
  if (status.state !== "stopped" && status.state !== "failed") return undefined;
  const generation = status.observedGeneration;
  const { nextRestartTimeMs: startTimeMs, lastExit: exit } = status;
  if (startTimeMs === undefined || exit === undefined) return { kind: "ended", generation };
  // The wall clock may have been set since, so the delay is limited to its maximum.
  const leftMs = Math.min(startTimeMs - now.timeMs, defaultRestartLimits.maximumDelayMs);
  return {
    kind: "waiting",
    untilMs: now.monotonicMs + leftMs,
    startTimeMs: now.timeMs + leftMs,
    endedAtMs: endedAt(exit, now),
    exit,
    generation,
  };
}

function withMachine(
  before: VmObservation,
  assignment: VmAssignment,
  status: VmStatus | undefined,
  machine: NewMachine,
  now: Moment,
): VmObservation {
  const sameStart =
    status?.startTimeMs !== undefined && Math.abs(status.startTimeMs - machine.startTimeMs) <= SAME_START_TOLERANCE_MS;
  const phase = sameStart ? phaseOf(status) : "booting";
  const liveness = sameStart ? status.liveness : undefined;
  const bootTimeoutMs = bootTimeoutOf(assignment, status?.accelerator);
  const state = before.state === "stopping" ? "stopping" : stateOfPhase[phase];
  return {
    ...before,
    state,
    reason: state === before.state ? before.reason : "guest_booting",
    message:
      state === before.state ? before.message : "found running after a restart of the node; not known to be ready yet",
    stateTimeMs: state === before.state ? before.stateTimeMs : now.timeMs,
    // A machine without a status was launched for the current assignment.
    observedGeneration: status?.observedGeneration ?? assignment.generation,
    observedRestartGeneration: status?.observedRestartGeneration ?? assignment.restartGeneration,
    rest: undefined,
    removed: false,
    machine: {
      instanceId: machine.instanceId,
      phase,
      startTimeMs: machine.startTimeMs,
      readyAtMs: phase === "booting" ? undefined : now.monotonicMs - Math.max(0, now.timeMs - machine.startTimeMs),
      bootTimeoutMs,
      bootUntilMs: now.monotonicMs + bootTimeoutMs,
      readiness: phase === "booting" ? undefined : status?.readiness,
      publishedPorts: machine.publishedPorts,
      hardware: machine.hardware,
      // The guest may have recovered while no daemon ran, so it is judged again.
      liveness: liveness?.state === "hung" ? { ...liveness, state: "failing" } : liveness,
      warnings: sameStart ? status.warnings?.filter((warning) => warning !== FROZEN_WARNING) : undefined,
      cpuLimitWarning: sameStart ? status.cpuLimitWarning : undefined,
      programFailures: sameStart ? status.programFailures : undefined,
      ...(sameStart && programsOf(status, now)),
    },
  };
}

function programsOf({ acceptsPlans, programRestart }: VmStatus, now: Moment): Partial<MachineObservation> {
  const isOver = programRestart === undefined || programRestart.state === "ready";
  return {
    ...(acceptsPlans && { acceptsPlans }),
    ...(programRestart && { programRestart }),
    ...(!isOver && { programWatch: watchFrom(now) }),
  };
}

function phaseOf(status: VmStatus): MachineObservation["phase"] {
  if (status.state === "paused") {
    return status.reason === "disk_full" || status.reason === "disk_error" ? "blocked" : "paused";
  }
  return wasReady(status) ? "ready" : "booting";
}

function wasReady(status: VmStatus): boolean {
  const { state, readiness } = status;
  return state === "running" || ((state === "stopping" || state === "migrating") && readiness !== undefined);
}

function isOutcome(state: VmState): boolean {
  return state === "running" || state === "paused" || state === "stopped" || state === "failed";
}

/** States in which a guest was not asked to end. */
function ranByItself(state: VmState): boolean {
  return mayHaveMachine(state) && state !== "stopping";
}

function unexplainedExit(nowMs: number): VmExit {
  return {
    cause: "guardian_lost",
    exitCode: undefined,
    signal: undefined,
    timeMs: nowMs,
    detail: "the machine was gone when the node came back, and nothing tells why",
  };
}
