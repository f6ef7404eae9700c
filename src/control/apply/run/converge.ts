/**
 * The two loops of an apply, which are the same on the way there and on the way back. `plan-next.ts` decides.
 *
 * A plan reads every object, so it is made again only while a node has to free something, and after a refusal. Steps that
 * wait for their turn stay in memory. The pauses grow with the apply, so a large one costs no more in each second.
 */
import { type ApplyHeader, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ApplyItemRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createTurns } from "#base/turns.ts";
import { pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Logger } from "#telemetry/port.ts";
import type { Plan } from "../plan-apply.ts";
import { isImport, type Step } from "../steps.ts";
import { isEarlier } from "./earlier.ts";
import type { ApplyPorts, Journal } from "./journal.ts";
import { type Judge, type PartJudge, plannedVersionsOf } from "./judge-parts.ts";
import { lineageOf } from "./lineage.ts";
import { type Failure, failureOf, planNext, STALL_LIMIT_MS } from "./plan-next.ts";
import {
  explainStay,
  failureOfProblem,
  findReplacedImage,
  hasGuests,
  isRepetition,
  planRecord,
  type RecordPlan,
} from "./plan-record.ts";
import type { Refusal } from "./write-steps.ts";

export interface Run {
  readonly journal: Journal;
  readonly ports: ApplyPorts;
  readonly judge: Judge;
  readonly view: () => StoreView;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** Says where the apply goes. */
export interface Course {
  readonly header: ApplyHeader;
  items: readonly ApplyItemRecord[];
  readonly isGoingBack: boolean;
  notes: Set<string>;
  /** An object that should have gone back has not. */
  isIncomplete?: boolean;
}

type Outcome =
  | { readonly kind: "good"; readonly prunes: boolean; readonly deletions: readonly Step[] }
  | { readonly kind: "fail"; readonly failure: Failure; readonly goesBack: boolean };

const INTERVAL = { leastMs: 250, perObjectMs: 1 };
const INTERVALS_FOR_PLAN = 2;
/** The first refusal of a step may only mean that its plan was out of date. */
const MAXIMUM_REFUSALS = 2;

export function intervalMsOf(objectCount: number): number {
  return INTERVAL.leastMs + objectCount * INTERVAL.perObjectMs;
}

export function judgeNow({ judge, journal, view, clock }: Run, plan: Plan | undefined): PartJudge {
  return judge({
    view: view(),
    nowMs: clock.now(),
    lineage: lineageOf(journal.record()),
    versions: plannedVersionsOf(plan),
  });
}

export async function planNow(run: Run, course: Course, isPruning: boolean): Promise<RecordPlan | Failure> {
  const { journal, clock, view, signal } = run;
  const record = journal.record();
  try {
    const planning = {
      ...course,
      project: record.project,
      appliedFrom: course.isGoingBack || record.apply.undoes !== "" ? "" : record.appliedFrom,
      isPruning,
      view: view(),
      caller: journal.callerNow(),
    };
    const plan = await planRecord({ ...planning, timeMs: clock.now(), turns: createTurns(clock, signal) });
    for (const note of plan.notes) course.notes.add(note);
    if (plan.refusal !== undefined && !course.isGoingBack)
      return failureOfRefusal({ step: undefined, error: plan.refusal });
    course.isIncomplete ||= plan.refusal !== undefined;
    const [problem] = plan.problems;
    if (problem !== undefined) return failureOfProblem(plan, problem);
    const isSettled = isPruning ? () => true : journal.isSettled;
    const steps = plan.steps.filter(
      (step) => !isImport(step) && !isRepetition(view(), step, lineageOf(record), isSettled),
    );
    return { ...plan, steps };
  } catch (error) {
    if (error instanceof BlixardError && error.code === "PERMISSION_DENIED")
      return failureOfRefusal({ step: undefined, error });
    throw error;
  }
}

function failureOfRefusal({ step, error: { message, code, hint } }: Refusal): Failure {
  return { message: step === undefined ? message : `${titleOfObject(step.change)}: ${message}`, code, hint };
}

/** Returns a function that says whether a refusal ends the apply. On the way back, it only leaves its object out. */
function countRefusals(course: Course): (refusal: Refusal) => Failure | undefined {
  const counts = new Map<string, number>();
  return (refusal) => {
    const { step, error } = refusal;
    const path = step === undefined ? "" : pathOf(step.change);
    const count = (counts.get(path) ?? 0) + 1;
    counts.set(path, count);
    if (count < MAXIMUM_REFUSALS) return undefined;
    const item = course.items.filter(isEarlier).find(({ earlier }) => pathOf(earlier.object) === path);
    if (!course.isGoingBack || item === undefined) return failureOfRefusal(refusal);
    const stay = explainStay(item, error);
    course.notes.add(stay.note);
    course.isIncomplete ||= stay.error !== undefined;
    course.items = course.items.filter((each) => each !== item);
    return undefined;
  };
}

async function wait(
  { journal, clock, signal }: Run,
  course: Course,
  state: ApplyState,
  progress: string,
  steps: readonly Step[],
  forMs: number,
): Promise<void> {
  const { apply } = journal.record();
  const next = { state: course.isGoingBack ? ApplyState.GOING_BACK : state, progress, remainingCount: steps.length };
  if (next.state !== apply.state || progress !== apply.progress || steps.length !== apply.remainingCount)
    await journal.update(next);
  await clock.delay(forMs, signal);
}

/** Writes all steps but the last deletions, and waits until every part works. */
export async function converge(run: Run, course: Course): Promise<Outcome> {
  const { journal, clock, view } = run;
  const judgeRefusal = countRefusals(course);
  const failed = (failure: Failure): Outcome => ({ kind: "fail", failure, goesBack: true });
  let plan: RecordPlan | Failure | undefined;
  let steps: readonly Step[] = [];
  let stalledMs = 0;
  for (;;) {
    if (plan === undefined) {
      plan = await planNow(run, course, false);
      steps = "message" in plan ? [] : plan.steps;
    }
    if ("message" in plan) return failed(plan);
    const record = journal.record();
    const facts = { ...course, view: view(), judge: judgeNow(run, plan), lineage: lineageOf(record), plan, steps };
    const next = planNext({ ...facts, restartsVms: course.header.restart, stalledMs });
    if (next.kind === "fail") return next;
    if (next.kind === "prune") {
      for (const problem of next.problems)
        course.notes.add(`This does not work with its earlier settings either: ${failureOf(problem).message}.`);
      // If its return has failed, a part runs the new settings again.
      course.isIncomplete ||= next.problems.some(({ isOwn }) => isOwn);
      // Also after an early deletion, a successor may have waited for the pruning.
      const deletes = plan.steps.some(({ change }) => change.action === "delete");
      const prunes = deletes || steps.length + plan.prunedVmIds.length + plan.leavingMembers.length > 0;
      return { kind: "good", deletions: steps, prunes };
    }
    const intervalMs = intervalMsOf(plan.targets.length);
    if (next.kind === "wait") {
      const needsPlan: boolean = plan.waits.length > 0 || (plan.mayDisplaceVms && lacksNode(view(), plan));
      const pauseMs = needsPlan ? INTERVALS_FOR_PLAN * intervalMs : intervalMs;
      await wait(run, course, next.state, next.progress, steps, pauseMs);
      // Only the pauses count, so an outage of the store cannot fail the apply.
      stalledMs = next.isTimed ? 0 : stalledMs + pauseMs;
      if (needsPlan) plan = undefined;
      continue;
    }
    const replaced =
      next.steps.some(({ change }) => hasGuests(change)) && findReplacedImage(view(), course.items, record.project);
    if (replaced) return failed(replaced);
    const refusal = await journal.write(next.steps, plan.reservedAddresses);
    steps = steps.filter(({ change }) => !change.done);
    stalledMs = 0;
    if (refusal === undefined) continue;
    const failure = judgeRefusal(refusal);
    if (failure !== undefined) return failed(failure);
    await clock.delay(intervalMs, run.signal);
    plan = undefined;
  }
}

function lacksNode(view: StoreView, { targets }: Plan): boolean {
  const vms = targets.flatMap(({ kind, name, project }) => (kind === "vm" ? (view.findVm(name, project) ?? []) : []));
  return vms.some(({ placement }) => placement?.nodeId === undefined);
}

/** What a VM uses can only be deleted when that VM is gone, so this takes several plans. */
export async function prune(run: Run, course: Course, isDue: (step: Step) => boolean): Promise<Failure | undefined> {
  const { journal, view } = run;
  const judgeRefusal = countRefusals(course);
  if (!course.isGoingBack) await journal.update({ state: ApplyState.PRUNING, progress: "" });
  for (let stalledMs = 0; ;) {
    const plan = await planNow(run, course, true);
    if ("message" in plan) return plan;
    const steps = plan.steps.filter(isDue);
    const refusal = await journal.write(
      steps.filter(({ isBlocked }) => !isBlocked),
      plan.reservedAddresses,
    );
    const failure = refusal && judgeRefusal(refusal);
    if (failure !== undefined) return failure;
    if (refusal !== undefined) continue;
    const left = steps.filter(({ change }) => !change.done);
    // The deletion of a VM may wait for another one. Only the next plan can then request it.
    const deleted = plan.prunedVmIds.filter((id) => {
      const intent = view().intents.get(id)?.value;
      return intent === undefined || isBeingDeleted(intent);
    });
    let leaving = [...deleted, ...plan.leavingMembers.map(({ intent }) => intent.id)];
    const mayFreeMore = leaving.length + plan.waits.length > 0 || left.length < steps.length;
    const intervalMs = intervalMsOf(plan.targets.length + leaving.length);
    const whyWaiting = (): string | undefined => {
      leaving = leaving.filter((id) => view().intents.has(id));
      const name = view().intents.get(leaving[0] ?? "")?.value.name;
      return name && `the deletion of VM ${name}`;
    };
    for (
      let reason = plan.waits[0] ?? whyWaiting();
      reason !== undefined && stalledMs < STALL_LIMIT_MS;
      reason = whyWaiting()
    ) {
      await wait(run, course, ApplyState.PRUNING, `it waits for ${reason}`, left, intervalMs);
      stalledMs += intervalMs;
    }
    if (left.length > 0 && mayFreeMore && stalledMs < STALL_LIMIT_MS) continue;
    for (const { change } of left)
      course.notes.add(`${titleOfObject(change)} is still in use. The next apply with --prune deletes it.`);
    const slow = whyWaiting();
    if (slow !== undefined) course.notes.add(`The cluster still waits for ${slow}.`);
    return undefined;
  }
}
