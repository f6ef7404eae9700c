/** Decides whether a VM serves, and whose fault it is if not. Releases of groups and of single VMs use this rule. Pure. */
import type { NetworkService } from "./network.ts";
import { healthOf, NOT_CHECKED_YET, whyNotServing } from "./service-members.ts";
import { isBeingDeleted } from "../vm/vm-intent.ts";
import { CHECK_FAILS, UNHEALTHY, type Vm, type VmStatus } from "../vm/vm.ts";
import { failsLiveness, isWatchedForLiveness } from "../liveness/liveness.ts";
import { whyProgramsAreNotReady } from "../program-restart.ts";

/** A new VM has proved that it works when it has served for this long. */
export const STEADY_MS = 10_000;
/** The first VM of a version needs this long. A program that hangs after ten seconds fails its checks a little later. */
export const PROVING_MS = 20_000;

export type ServingPhase =
  /** It runs, and passes its liveness check and the checks of all services that select it. */
  | "serving"
  /** No node is suitable. */
  | "unplaced"
  | "starting"
  /** It runs, but fails a check. */
  | "unhealthy"
  /** Its guest has ended, or could not be started. */
  | "down"
  /** A user, a drain or the host has halted it. */
  | "interrupted"
  | "lost"
  /** It is being deleted. */
  | "leaving";

export interface Standing {
  readonly phase: ServingPhase;
  /** Says why the VM does not serve. Empty: it serves. */
  readonly problem: string;
}

export function standingOf(vm: Vm, services: readonly NetworkService[]): Standing {
  const { state, message } = vm.status;
  if (isBeingDeleted(vm.intent)) return { phase: "leaving", problem: "it is being deleted" };
  if (state === "lost") return { phase: "lost", problem: message };
  if (state === "pending" && (vm.placement?.refusals.length ?? 0) > 0)
    return { phase: "unplaced", problem: `no node is suitable: ${message}` };
  const { isReady, staysUp } = healthOf(vm);
  if (isHaltedByDisk(vm.status)) return { phase: "interrupted", problem: message };
  if (!staysUp || state === "paused")
    return { phase: "interrupted", problem: `it is ${state === "running" ? "about to stop" : state}` };
  if (!isReady && (state === "stopped" || state === "failed")) return { phase: "down", problem: message };
  const ofPrograms = state === "running" ? whyProgramsAreNotReady(vm) : undefined;
  if (ofPrograms !== undefined) return { phase: "starting", problem: ofPrograms };
  if (!isReady) return { phase: "starting", problem: failsCheck(vm.status) ? message : "it is starting" };
  const problems = services.map((service) => whyNotServing(service, vm)).filter((problem) => problem !== "");
  const failure = problems.find((problem) => problem !== NOT_CHECKED_YET);
  if (failure !== undefined) return { phase: "unhealthy", problem: failure };
  return problems.length > 0 ? { phase: "starting", problem: NOT_CHECKED_YET } : standingByLiveness(vm);
}

export function isHaltedByDisk({ state, reason }: VmStatus): boolean {
  return state === "paused" && (reason === "disk_full" || reason === "disk_error");
}

/** Returns whether the guest has said why it is not ready. */
export function failsCheck({ state, reason }: VmStatus): boolean {
  return state === "starting" && (reason === CHECK_FAILS || reason === UNHEALTHY);
}

/** Failed probes hold a release up, but only a check whose time is over counts against it. */
function standingByLiveness({ intent, status }: Vm): Standing {
  const { liveness, state, migrationPauseMs } = status;
  const hasBootedHere = state === "running" && migrationPauseMs === undefined;
  if (liveness === undefined && hasBootedHere && isWatchedForLiveness(intent))
    return { phase: "starting", problem: "its liveness check has not run yet" };
  if (liveness?.state !== "starting" && !failsLiveness(status)) return { phase: "serving", problem: "" };
  const isOver = liveness?.state === "waiting" || liveness?.state === "hung";
  return { phase: isOver ? "unhealthy" : "starting", problem: `its liveness check fails: ${liveness?.message}` };
}

/**
 * Says whether the VM's present guest has served, and has only failed checks since then. A failed liveness probe makes it
 * `starting`, and may come before the failure of a service's check.
 */
export function hasServedOf(vm: Vm, phase: ServingPhase, hadServed: boolean): boolean {
  return phase === "serving" || (hadServed && (phase === "unhealthy" || failsLiveness(vm.status)));
}
