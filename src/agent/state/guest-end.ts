/** Updates the state of a VM when its guest ends. The restart policy decides what follows. Pure. */
import type { Moment } from "#base/clock.ts";
import { judgeCleanExit, judgeReboot, planRestart } from "#model/vm/restart-policy.ts";
import { describeExit, exitMeanings, isCleanExit, isPlannedExit, type VmExit } from "#model/vm/vm-exit.ts";
import type { VmAssignment, VmCompletion, VmState } from "#model/vm/vm.ts";
import { enterState, type MachineObservation, type VmObservation } from "./vm-observation.ts";

/**
 * The guest ended by itself, was killed because it was not ready in time, or did not start. The restart policy decides
 * what follows.
 */
export function guestEnded(
  observed: VmObservation,
  assignment: VmAssignment,
  reported: VmExit,
  now: Moment,
  errorCode?: string,
): VmObservation {
  const healthyFromMs = whenReady(observed.machine);
  const history = {
    consecutiveEnds: observed.consecutiveEnds,
    consecutiveReboots: observed.consecutiveReboots,
    readyForMs: healthyFromMs === undefined ? undefined : now.monotonicMs - healthyFromMs,
  };
  // Only the node knows how the check has failed.
  const check = reported.cause === "liveness_failed" ? observed.machine?.liveness : undefined;
  const hang = check && { detail: check.message || reported.detail, hangTimeMs: check.changeTimeMs };
  const policy = assignment.spec.restartPolicy;
  const judged = judgeCleanExit({ policy, exit: { ...reported, ...hang }, history });
  const { exit, consecutiveReboots } = judgeReboot(judged, history);
  const plan = planRestart({ policy, exit, history });
  const generation = observed.observedGeneration;
  const ended: VmObservation = {
    ...observed,
    machine: undefined,
    lastExit: exit,
    consecutiveReboots,
    errorCode: errorCode ?? exitMeanings[exit.cause].errorCode,
    settledGeneration: Math.max(observed.settledGeneration, generation),
  };
  switch (plan.kind) {
    case "restart": {
      const message = `${describeExit(exit)}; the node starts it again`;
      return {
        ...enterState(ended, stateBeforeRestart(exit), plan.reason, message, now.timeMs),
        consecutiveEnds: plan.consecutiveEnds,
        rest: {
          kind: "waiting",
          untilMs: now.monotonicMs + plan.delayMs,
          startTimeMs: now.timeMs + plan.delayMs,
          endedAtMs: endedAt(exit, now),
          exit,
          generation,
        },
      };
    }
    case "stopped":
    case "failed":
      return {
        ...enterState(ended, plan.kind, plan.reason, `${describeExit(exit)}; it stays stopped`, now.timeMs),
        rest: { kind: "ended", generation },
        completion: { generation, cause: exit.cause },
      };
  }
}

/** The VM gets the state in which its guest has ended before it came to this node. */
export function completedEarlier(observed: VmObservation, completion: VmCompletion, nowMs: number): VmObservation {
  const { reason, message, errorCode } = exitMeanings[completion.cause];
  const state = isCleanExit(completion) || isPlannedExit(completion) ? "stopped" : "failed";
  return {
    ...enterState(observed, state, reason, `${message}; it stays stopped`, nowMs),
    errorCode,
    rest: { kind: "ended", generation: completion.generation },
    completion,
  };
}

/**
 * A guest that reports nothing may still boot while its hypervisor runs. So it has as long to boot as any other before
 * it counts as healthy. Otherwise a slow guest that never gets through its boot would be restarted forever without a delay.
 */
function whenReady(machine: MachineObservation | undefined): number | undefined {
  if (machine?.readyAtMs === undefined || machine.readiness !== "hypervisor") return machine?.readyAtMs;
  return machine.readyAtMs + machine.bootTimeoutMs;
}

/** Exit that a launch recovers from. */
export interface GuestEnd {
  readonly exit: VmExit;
  /** Time between the exit and the launch. */
  readonly downForMs: number;
}

/** Returns the guest's end that a launch by the restart policy recovers from. */
export function endBeforeLaunch({ rest }: VmObservation, monotonicMs: number): GuestEnd | undefined {
  return rest?.kind === "waiting" ? { exit: rest.exit, downForMs: monotonicMs - rest.endedAtMs } : undefined;
}

/** The guest may have ended while no daemon ran. Only the wall clock shows when. */
export function endedAt(exit: VmExit, now: Moment): number {
  return now.monotonicMs - Math.max(0, now.timeMs - exit.timeMs);
}

function stateBeforeRestart(exit: VmExit): VmState {
  if (exit.cause === "reboot" || exit.routine === true || isPlannedExit(exit)) return "preparing";
  return isCleanExit(exit) ? "stopped" : "failed";
}
