/**
 * Updates the state of a VM while some of its programs restart without a boot. The VM stays `running`. Pure.
 *
 *   (prepared) ─► stopping ─► starting ─► ready
 *                     └──────────┴──────► failed
 *
 * The node cannot know to which program nginx forwards. So it holds the requests of the whole VM while any program is
 * away that accepted connections before. A worker restarts without that.
 */
import type { Moment } from "#base/clock.ts";
import { MAIN_PROGRAM, programNamesOf } from "#model/program-names.ts";
import {
  LONGEST_HOLD_MS,
  type ProgramRestart,
  programsText,
  revisionOf,
  stoppedProgramsOf,
} from "#model/program-restart.ts";
import type { VmAssignment, VmCheck } from "#model/vm/vm.ts";
import type { ProgramStatus } from "#runtime/machine-programs.ts";
import { acknowledge, type MachineObservation, type ProgramWatch, type VmObservation } from "./vm-observation.ts";

/** The node has found this out about the guest. */
export interface SeenPrograms {
  readonly programs: readonly ProgramStatus[];
  readonly listening: readonly string[];
  readonly checks: readonly VmCheck[];
}

const CHECK_INTERVAL_MS = { whileHolding: 100, otherwise: 1000 };

function withMachine(observed: VmObservation, change: Partial<MachineObservation>): VmObservation {
  return observed.machine === undefined ? observed : { ...observed, machine: { ...observed.machine, ...change } };
}

export function machineAcceptsPlans(observed: VmObservation, acceptsPlans: boolean): VmObservation {
  if ((observed.machine?.acceptsPlans === true) === acceptsPlans) return observed;
  return { ...withMachine(observed, { acceptsPlans: acceptsPlans || undefined }), retryAtMs: undefined };
}

/** The failure of an earlier restart must not count against this one. Requests that wait go on waiting. */
export function programRestartBegan(observed: VmObservation, assignment: VmAssignment): VmObservation {
  const earlier = observed.machine?.programRestart;
  const began = acknowledge(observed, assignment);
  return earlier?.state === "failed"
    ? withMachine(began, { programRestart: { ...earlier, state: "starting" } })
    : began;
}

export function programsStopping(
  observed: VmObservation,
  assignment: VmAssignment,
  seen: SeenPrograms,
  now: Moment,
): VmObservation {
  const { programRestart: earlier, programWatch } = observed.machine ?? {};
  const unfinished = earlier?.state === "ready" ? undefined : earlier;
  const running = programNamesOf(assignment.spec).filter((name) => !stoppedProgramsOf(assignment).includes(name));
  const isRenewed = (name: string): boolean =>
    revisionOf(assignment.programControl, name) > observed.observedRestartGeneration;
  const programs = running.filter((name) => isRenewed(name) || unfinished?.programs.includes(name));
  const leaving = seen.programs.filter(({ name, state }) => state !== "stopped" && !running.includes(name));
  const touched = [...programs, ...leaving.map(({ name }) => name)];
  // A bad version may never have listened, and an earlier daemon may have stopped the old process already.
  const listeningPrograms = touched.filter(
    (name) => seen.listening.includes(name) || unfinished?.listeningPrograms.includes(name),
  );
  const passing = seen.checks.filter(({ isPassing }) => isPassing).map(({ serviceId }) => serviceId);
  const programRestart = {
    programs,
    state: "stopping",
    timeMs: now.timeMs,
    message: touched.length === 0 ? "no program changes" : `the guest changes ${programsText(touched)}`,
    holdsRequests: listeningPrograms.length > 0,
    listeningPrograms,
  } as const;
  return withMachine(observed, {
    programRestart,
    programWatch: watchFrom(now, [...new Set([...passing, ...(programWatch?.serviceIds ?? [])])]),
    ...(touched.includes(MAIN_PROGRAM) && { liveness: undefined }),
  });
}

/** A new daemon does not know for how long requests have waited. */
export function watchFrom({ monotonicMs }: Moment, serviceIds: readonly string[] = []): ProgramWatch {
  return { checkAtMs: monotonicMs, holdUntilMs: monotonicMs + LONGEST_HOLD_MS, serviceIds };
}

/** The guest has the new plan. The failures of the old processes say nothing about the new ones. */
export function programsStarted(observed: VmObservation, assignment: VmAssignment, now: Moment): VmObservation {
  const { programRestart, programWatch } = observed.machine ?? {};
  if (programRestart === undefined) return observed;
  const started = withMachine(observed, {
    programRestart: { ...programRestart, state: "starting", timeMs: now.timeMs },
    programWatch: watchFrom(now, programWatch?.serviceIds),
    programFailures: undefined,
  });
  const observedRestartGeneration = assignment.restartGeneration;
  return { ...started, observedRestartGeneration, errorCode: undefined, retryAtMs: undefined, failedSteps: 0 };
}

/** The old processes serve on, as far as they are left. */
export function planRefused(
  observed: VmObservation,
  assignment: VmAssignment,
  why: string,
  now: Moment,
): VmObservation {
  const { programs = [], listeningPrograms = [] } = observed.machine?.programRestart ?? {};
  const failed = { state: "failed", timeMs: now.timeMs, message: why, holdsRequests: false } as const;
  return withMachine(observed, {
    programRestart: { programs, listeningPrograms, ...failed },
    programWatch: undefined,
    refusedRestartGeneration: assignment.restartGeneration,
  });
}

/** @param seen undefined: the guest has not answered */
export function programsChecked(observed: VmObservation, seen: SeenPrograms | undefined, now: Moment): VmObservation {
  const { programRestart: before, programWatch: watch } = observed.machine ?? {};
  if (before === undefined || watch === undefined) return observed;
  const mayHold = before.holdsRequests && now.monotonicMs < watch.holdUntilMs;
  const { state, message } = seen === undefined ? before : judgePrograms(before, seen, mayHold ? watch : undefined);
  // After a failure, the requests wait for the earlier version.
  const holdsRequests = mayHold && state !== "ready";
  const intervalMs = CHECK_INTERVAL_MS[holdsRequests && state === "starting" ? "whileHolding" : "otherwise"];
  const isOver = state !== "starting" && !holdsRequests;
  const timeMs = state === before.state ? before.timeMs : now.timeMs;
  return withMachine(observed, {
    programRestart: { ...before, state, message, holdsRequests, timeMs },
    programWatch: isOver ? undefined : { ...watch, checkAtMs: now.monotonicMs + intervalMs },
  });
}

/** @param hold undefined: no request waits, so only the programs' own checks count */
function judgePrograms(
  restart: ProgramRestart,
  { programs, listening, checks }: SeenPrograms,
  hold: ProgramWatch | undefined,
): Pick<ProgramRestart, "state" | "message"> {
  const awaited = programs.filter(({ name }) => restart.programs.includes(name));
  // The check of a stopped program's service will not pass again, so nothing waits for it.
  if (awaited.length === 0) return { state: "ready", message: "the other programs run on" };
  for (const { name, state, exit } of awaited) {
    if (state !== "ended" || exit === undefined || exit.code + exit.signal === 0) continue;
    const how = exit.signal === 0 ? `ended with exit code ${exit.code}` : `was killed by signal ${exit.signal}`;
    return { state: "failed", message: `program ${name} ${how}` };
  }
  const isDeaf = (name: string): boolean =>
    hold !== undefined && restart.listeningPrograms.includes(name) && !listening.includes(name);
  const late = awaited.filter(
    ({ name, state }) => state === "starting" || state === "waiting" || (state === "ready" && isDeaf(name)),
  );
  if (late.length > 0)
    return { state: "starting", message: `it waits for ${programsText(late.map(({ name }) => name))}` };
  const check = checks.find(({ serviceId, isPassing }) => !isPassing && hold?.serviceIds.includes(serviceId));
  if (check !== undefined)
    return { state: "starting", message: `it waits for the check of service ${check.serviceName}` };
  return { state: "ready", message: `it has started ${programsText(restart.programs)}` };
}

/** The liveness check may go through any program, and a new main program gets the time of a boot to pass it. */
export function pausesLiveness({ programRestart: restart }: MachineObservation): boolean {
  if (restart === undefined) return false;
  const awaitsMain = restart.state === "starting" && restart.programs.includes(MAIN_PROGRAM);
  return restart.holdsRequests || restart.state === "stopping" || awaitsMain;
}
