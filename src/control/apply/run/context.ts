/** Declares what the phases of an apply share, and makes a plan for them from the present state of the cluster. */
import { type ApplyHeader, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ApplyItemRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createTurns } from "#base/turns.ts";
import { pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Logger } from "#telemetry/port.ts";
import type { Plan } from "../plan-apply.ts";
import { isImport } from "../steps.ts";
import { authorshipOf } from "./authorship.ts";
import { isEarlier } from "./earlier.ts";
import type { ApplyPorts, Journal } from "./journal.ts";
import { type Judge, type ObjectJudge, plannedVersionsOf } from "./judge-objects.ts";
import type { Failure } from "./plan-next.ts";
import { explainStay, failureOfProblem, isRepetition, planRecord, type RecordPlan } from "./plan-record.ts";
import type { Refusal } from "./write-steps.ts";

export interface ApplyContext {
  readonly journal: Journal;
  readonly ports: ApplyPorts;
  readonly judge: Judge;
  readonly view: () => StoreView;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** The state to which the cluster should get: that of the file, or in a rollback the earlier one. */
export interface Goal {
  readonly header: ApplyHeader;
  readonly items: readonly ApplyItemRecord[];
  readonly isRollback: boolean;
  /** These sentences name what the apply has left out so far. */
  readonly notes: readonly string[];
  /** An object that should have been rolled back was left out. */
  readonly isPartial: boolean;
}

/** The next phase goes on with `goal`, which lacks what this one had to leave out. */
export interface PhaseResult {
  readonly goal: Goal;
  readonly failure?: Failure | undefined;
  /** The failure takes the apply back, unless the user has asked to keep it. */
  readonly rollsBack?: boolean;
}

const INTERVAL = { leastMs: 250, perObjectMs: 1 };
/** The first refusal of a step may only mean that its plan was out of date. */
const MAXIMUM_REFUSALS = 2;

/** The pauses grow with the apply, so a large one costs no more in each second. */
export function intervalMsOf(objectCount: number): number {
  return INTERVAL.leastMs + objectCount * INTERVAL.perObjectMs;
}

export function withGaps(goal: Goal, notes: readonly string[], isPartial = false): Goal {
  return { ...goal, notes: [...new Set([...goal.notes, ...notes])], isPartial: goal.isPartial || isPartial };
}

export function judgeNow({ judge, journal, view, clock }: ApplyContext, plan: Plan | undefined): ObjectJudge {
  return judge({
    view: view(),
    nowMs: clock.now(),
    authorship: authorshipOf(journal.record()),
    versions: plannedVersionsOf(plan),
  });
}

type Planned = { readonly goal: Goal } & (
  | { readonly plan: RecordPlan; readonly failure?: undefined }
  | { readonly plan?: undefined; readonly failure: Failure }
);

/** The plan has only the steps that the leader still has to write. */
export async function planNow(context: ApplyContext, given: Goal, phase: "converge" | "prune"): Promise<Planned> {
  const { journal, clock, view, signal } = context;
  const record = journal.record();
  const isPruning = phase === "prune";
  let plan: RecordPlan;
  try {
    plan = await planRecord({
      header: given.header,
      items: given.items,
      project: record.project,
      appliedFrom: given.isRollback || record.apply.undoes !== "" ? "" : record.appliedFrom,
      isPruning,
      isRollback: given.isRollback,
      view: view(),
      caller: journal.callerNow(),
      timeMs: clock.now(),
      turns: createTurns(clock, signal),
    });
  } catch (error) {
    if (!(error instanceof BlixardError) || error.code !== "PERMISSION_DENIED") throw error;
    return { goal: given, failure: failureOfRefusal({ step: undefined, error }) };
  }
  // A VM may take an empty volume while it stops for its rollback. That must not leave it stopped halfway.
  const leaveData = [...new Set([...given.header.leaveData, ...plan.leftEmpty])];
  const header = given.isRollback ? { ...given.header, leaveData } : given.header;
  const goal = withGaps({ ...given, header }, plan.notes, plan.refusal !== undefined);
  if (plan.refusal !== undefined && !goal.isRollback)
    return { goal, failure: failureOfRefusal({ step: undefined, error: plan.refusal }) };
  const [problem] = plan.problems;
  if (problem !== undefined) return { goal, failure: failureOfProblem(plan, problem) };
  const isSettled = isPruning ? () => true : journal.isSettled;
  const steps = plan.steps.filter(
    (step) => !isImport(step) && !isRepetition(view(), step, authorshipOf(record), isSettled),
  );
  return { goal, plan: { ...plan, steps } };
}

function failureOfRefusal({ step, error: { message, code, hint } }: Refusal): Failure {
  return { message: step === undefined ? message : `${titleOfObject(step.change)}: ${message}`, code, hint };
}

/**
 * A step that is refused again fails the apply. A rollback only leaves that object out.
 * @param earlier the refusals before this one in the same phase
 */
export function judgeRefusal(goal: Goal, refusal: Refusal, earlier: readonly Refusal[]): PhaseResult {
  const pathOfStep = ({ step }: Refusal): string | undefined => step && pathOf(step.change);
  const path = pathOfStep(refusal);
  if (earlier.filter((each) => pathOfStep(each) === path).length + 1 < MAXIMUM_REFUSALS) return { goal };
  const item = goal.items.filter(isEarlier).find((each) => pathOf(each.earlier.object) === path);
  if (!goal.isRollback || item === undefined) return { goal, failure: failureOfRefusal(refusal) };
  const { note, error } = explainStay(item, refusal.error);
  return {
    goal: withGaps({ ...goal, items: goal.items.filter((each) => each !== item) }, [note], error !== undefined),
  };
}

interface Pause {
  /** A rollback keeps its own state instead. */
  readonly state: ApplyState;
  readonly progress: string;
  readonly remainingCount: number;
  readonly durationMs: number;
}

/** Shows users what the apply waits for. */
export async function pause({ journal, clock, signal }: ApplyContext, { durationMs, ...shown }: Pause): Promise<void> {
  const { apply } = journal.record();
  const next = apply.state === ApplyState.GOING_BACK ? { ...shown, state: apply.state } : shown;
  if (next.state !== apply.state || next.progress !== apply.progress || next.remainingCount !== apply.remainingCount)
    await journal.update(next);
  await clock.delay(durationMs, signal);
}
