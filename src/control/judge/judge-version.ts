/**
 * The one rule that judges a version: the first of a group, a later one, or the settings of a single VM. Pure.
 *
 *   bad      a guest has ended, its programs keep failing, a member has dropped out or missed its deadline,
 *            or the requests are worse
 *   good     all members serve, one has done so for `PROVING_MS`, and the requests leave no doubt
 *   pending  otherwise
 *
 * Members are observed side by side: a fault of the version shows on the one that has run longest.
 */
import { isPassing } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { failsCheck, PROVING_MS, STEADY_MS } from "#model/network/serving.ts";
import { COLD_START_EXITS, failuresOf, PROGRAM_LOOP, programFailuresOf } from "#model/vm/crash-loop.ts";
import { describeExit, type VmExit } from "#model/vm/vm-exit.ts";
import type { Vm } from "#model/vm/vm.ts";
import { type Comparison, judgeRequests } from "./judge-requests.ts";
import { isServing, isSteady, type Member, nameOfMember } from "./members.ts";
import type { Reason, Verdict } from "./verdict.ts";
import { failureOfProgramRestart } from "#model/program-restart.ts";

export interface Trial {
  /** Names the version in messages, as "version 7" does. Undefined: they are about a single VM. */
  readonly subject: string | undefined;
  /** So many members must serve. */
  readonly count: number;
  /** These members have the version. */
  readonly fresh: readonly Member[];
  /** These members have another one. */
  readonly old: readonly Member[];
  /** There is a version to go back to. */
  readonly hasFallback: boolean;
  /** It has been good before, or a user has promoted it. */
  readonly isTrusted: boolean;
  /** All members were requested at once, so in a full cluster they start one by one. */
  readonly mayQueue: boolean;
  readonly deadlineMs: number;
  /** Undefined: its requests do not count. */
  readonly comparison: Comparison | undefined;
}

export const DEFAULT_DEADLINE_MS = 600_000;
/** The guest starts a program again by itself, so one failure does not yet make its version bad. */
const PROGRAM_FAILURES = 3;
/** In a loop, the guest waits for half of this before it starts a program again. */
const PROVING_AFTER_LOOP_MS = 60_000;

export function judgeVersion(trial: Trial): Verdict {
  const { fresh, count, comparison, isTrusted } = trial;
  const requests = comparison && judgeRequests(comparison);
  const fault =
    findExit(trial) ??
    findFailingProgram(trial) ??
    (requests?.kind === "bad" ? requests : undefined) ??
    findDropOut(trial) ??
    findMissedDeadline(trial);
  if (fault !== undefined) return { ...fault, kind: "bad" };
  const awaited = fresh.find((member) => !isServing(member));
  if (awaited !== undefined && fresh.filter(isServing).length < count)
    return { kind: "pending", ...whyNotServing(awaited) };
  if (!hasProved(fresh, count, isTrusted)) return { kind: "pending", reason: "observing", message: "" };
  return requests ?? { kind: "good", reason: "serving", message: "" };
}

/** A member whose guest has ended before, or whose program has failed, must prove itself, whatever the others do. */
export function hasProved(members: readonly Member[], count: number, isTrusted = false): boolean {
  const isProved = ({ phaseMs }: Member): boolean => phaseMs >= (isTrusted ? STEADY_MS : PROVING_MS);
  const good = members
    .filter((each) => isServing(each) && (isProved(each) || newFailuresOf(each.vm).length === 0))
    .filter((each) => isTrusted || hasSteadyPrograms(each));
  return count === 0 || (good.length >= count && good.some(isProved));
}

function hasSteadyPrograms({ vm, quietMs }: Member): boolean {
  const { length } = programFailuresOf(vm);
  return length === 0 || quietMs >= (length < PROGRAM_LOOP.failures ? PROVING_MS : PROVING_AFTER_LOOP_MS);
}

export function whyNotServing(member: Member): Reason {
  const reason = member.phase === "unplaced" ? "no_room" : "starting";
  const name = nameOfMember(member);
  // A liveness check with a wrong port or path keeps a member in this phase until the release's deadline.
  const { status } = member.vm;
  const justStarts = member.phase === "starting" && !status.liveness?.message && !failsCheck(status);
  return { reason, message: justStarts ? `${name} starts` : `${name} does not serve: ${member.problem}` };
}

/** A single VM also knows the exits of its earlier settings. The newest comes first. */
export function newFailuresOf(vm: Vm): readonly VmExit[] {
  const failures = failuresOf(vm);
  const oldIndex = failures.findIndex(({ timeMs }) => timeMs === vm.intent.release?.oldFailureTimeMs);
  return oldIndex < 0 ? failures : failures.slice(0, oldIndex);
}

function findExit({ subject, fresh, old, hasFallback }: Trial): Reason | undefined {
  for (const member of fresh) {
    const { vm } = member;
    const exits = newFailuresOf(vm);
    const getsAnotherTry = !hasFallback && exits.length < COLD_START_EXITS && vm.status.completion === undefined;
    const exit = (getsAnotherTry ? undefined : exits[0]) ?? findFailedStart(vm, old);
    if (exit === undefined) continue;
    const onNode = vm.status.errorCode === "PORT_TAKEN" ? `on node ${vm.placement?.nodeId}, ` : "";
    const where = subject === undefined ? onNode : `${subject} ended on ${nameOfMember(member)}: `;
    return { reason: "member_exited", message: where + describeExit(exit) };
  }
  return undefined;
}

/** The guests of a trusted version may have run for months. The worker of a first version may wait for its database. */
function findFailingProgram({ subject, fresh, hasFallback, isTrusted }: Trial): Reason | undefined {
  const limit = hasFallback ? PROGRAM_FAILURES : PROGRAM_LOOP.failures;
  for (const member of isTrusted ? [] : fresh) {
    const failures = programFailuresOf(member.vm);
    const where = subject === undefined ? "" : `${subject} does not work on ${nameOfMember(member)}: `;
    const lasting = failureOfProgramRestart(member.vm);
    if (lasting !== undefined) return { reason: "member_exited", message: where + lasting };
    if (failures[0] === undefined || failures.length < limit) continue;
    const fault = `its programs have failed ${failures.length} times, and last ${failures[0].message}`;
    return { reason: "member_exited", message: where + fault };
  }
  return undefined;
}

/** While old members serve, it can be tried again until the deadline. */
function findFailedStart({ status }: Vm, old: readonly Member[]): VmExit | undefined {
  const { state, lastExit, errorCode = "" } = status;
  const hasFailed = state === "failed" && lastExit?.cause === "start_failed" && !isPassing({ code: errorCode });
  return hasFailed && !old.some(isServing) ? lastExit : undefined;
}

/** If the old members fail too, the cause is something that they share. Checks notice that a few seconds apart. */
function findDropOut({ subject, hasFallback, fresh, old }: Trial): Reason | undefined {
  const dropped = fresh.find(
    ({ phase, hasServed, phaseMs }) => phase === "unhealthy" && hasServed && phaseMs >= STEADY_MS,
  );
  if (dropped === undefined || !hasFallback || (old.length > 0 && !old.some(isSteady))) return undefined;
  const where = subject === undefined ? "" : `${subject} stopped serving on ${nameOfMember(dropped)}: `;
  return { reason: "check_failed", message: where + dropped.problem };
}

function findMissedDeadline({ subject, fresh, deadlineMs, mayQueue }: Trial): Reason | undefined {
  const late = fresh.find((member) => !isServing(member) && member.waitedMs >= deadlineMs);
  if (late === undefined) return undefined;
  // A large surge also asks for many members at once.
  const isQueued = mayQueue || late.phase === "unplaced";
  if (isQueued && fresh.some((member) => isServing(member) && member.phaseMs < deadlineMs)) return undefined;
  const limit = formatDuration(deadlineMs);
  const when =
    subject === undefined ? `after ${limit}, ` : `${subject} did not serve on ${nameOfMember(late)} within ${limit}: `;
  return {
    reason: late.phase === "unplaced" ? "no_room" : late.phase === "unhealthy" ? "check_failed" : "deadline",
    message: when + late.problem,
  };
}
