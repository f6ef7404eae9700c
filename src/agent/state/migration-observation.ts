/** Updates the state of a VM while its guest migrates from or to this node. Pure. */
import type { Moment } from "#base/clock.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { GUEST_ARRIVED, GUEST_ARRIVING, GUEST_SENT, MIGRATION_FAILED } from "#model/vm/vm-migration.ts";
import { acknowledge, enterState, type NewMachine, type VmObservation } from "./vm-observation.ts";

export function migrationBegan(observed: VmObservation, assignment: VmAssignment, nowMs: number): VmObservation {
  const message = `moving to ${assignment.migration?.toNodeId} while it runs`;
  return enterState(acknowledge(observed, assignment), "migrating", "migration_requested", message, nowMs);
}

/** The guest is halted until the store has decided where it runs. */
export function guestSent(observed: VmObservation, assignment: VmAssignment, nowMs: number): VmObservation {
  if (observed.state !== "migrating") return observed;
  const message = `its guest is complete on ${assignment.migration?.toNodeId}, and is about to continue there`;
  const machine = observed.machine && { ...observed.machine, isSent: true };
  return enterState({ ...observed, machine }, "paused", GUEST_SENT, message, nowMs);
}

/** Whether the guest of this node's machine now belongs to another node. The end of that machine is not its end. */
export function hasGuestLeft({ machine }: VmObservation, { role }: VmAssignment): boolean {
  return machine?.isSent === true && role !== "primary";
}

/** The VM stays here. @param phase `paused`: its guest may still be halted */
export function migrationCalledOff(
  before: VmObservation,
  { migration }: VmAssignment,
  { failure, phase }: { readonly failure: string; readonly phase: "ready" | "paused" },
  nowMs: number,
): VmObservation {
  const observed = { ...before, failedMigration: migration?.epoch ?? 0 };
  if (observed.state !== "migrating" && observed.reason !== GUEST_SENT) return observed;
  const state = phase === "ready" ? "running" : "paused";
  const next = enterState(observed, state, MIGRATION_FAILED, `it could not move: ${failure}`, nowMs);
  const { machine } = observed;
  return machine === undefined ? next : { ...next, machine: { ...machine, phase, isSent: undefined } };
}

export function guestOffered(observed: VmObservation): VmObservation {
  return { ...observed, isOffered: true };
}

export function machineArriving(
  observed: VmObservation,
  assignment: VmAssignment,
  machine: NewMachine,
  bootTimeoutMs: number,
  nowMs: number,
): VmObservation {
  const message = `arriving from ${assignment.migration?.fromNodeId}`;
  return {
    ...enterState(acknowledge(observed, assignment), "migrating", GUEST_ARRIVING, message, nowMs),
    observedRestartGeneration: assignment.restartGeneration,
    // The operations are complete: the guest runs on its old node.
    settledGeneration: assignment.generation,
    isOffered: false,
    machine: {
      ...machine,
      phase: "arriving",
      arrivesBy: assignment.migration,
      readyAtMs: undefined,
      bootTimeoutMs,
      bootUntilMs: Infinity,
      readiness: undefined,
    },
  };
}

/** The guest has not arrived, and another node still has it. */
export function arrivalFailed(observed: VmObservation): VmObservation {
  const copyCheckAtMs = observed.copyCheckAtMs === undefined ? undefined : 0;
  return { ...observed, machine: undefined, isOffered: false, copyCheckAtMs };
}

/** The guest runs on this node from now on. */
export function guestArrived(
  observed: VmObservation,
  assignment: VmAssignment,
  migrationPauseMs: number,
  now: Moment,
): VmObservation {
  const { machine } = observed;
  if (machine === undefined) return observed;
  const running = enterState(observed, "running", GUEST_ARRIVED, "the guest continues on this node", now.timeMs);
  const { generation } = assignment;
  return {
    ...running,
    observedGeneration: generation,
    settledGeneration: generation,
    hasDisks: true,
    migrationPauseMs,
    machine: { ...machine, phase: "ready", readyAtMs: now.monotonicMs, readiness: machine.readiness ?? "hypervisor" },
  };
}
