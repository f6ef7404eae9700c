/**
 * Decides what an apply does next. Pure.
 *
 *   write what may be written ─► wait until all objects are good ─► wait for second copies ─► converged
 *      ▲    │                        │
 *      └────┴─ `after` holds now     └─► an object that it has started is bad ─► fail
 *
 * An object that was broken before cannot take the apply back, or no fix could be released while something else is down. But
 * the apply does not succeed, and prunes nothing.
 */
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { findMissingCopies } from "../missing-copies.ts";
import type { Plan } from "../plan-apply.ts";
import type { Step } from "../steps.ts";
import type { ObjectJudge, ObjectVerdict } from "./judge-objects.ts";
import type { Authorship } from "./authorship.ts";
import { findRestarts, findRuns, type Restart } from "./plan-starts.ts";
import type { ErrorCode } from "#base/errors.ts";

export interface Facts {
  readonly view: StoreView;
  readonly judge: ObjectJudge;
  readonly authorship: Authorship;
  readonly plan: Plan;
  /** These steps of the plan are not written yet. */
  readonly steps: readonly Step[];
  readonly restartsVms: boolean;
  /** Nothing can take it back any more, so a bad object is only reported. */
  readonly isRollback: boolean;
  /** For this long, it has written nothing, and waited only for things without a deadline. */
  readonly stalledMs: number;
}

export interface Failure extends Pick<ObjectVerdict, "message" | "log"> {
  readonly project?: string;
  readonly code?: string | undefined;
  readonly hint?: string | undefined;
}

export type Next =
  | { readonly kind: "write"; readonly steps: readonly Step[] }
  | { readonly kind: "wait"; readonly state: ApplyState; readonly progress: string; readonly isTimed: boolean }
  | { readonly kind: "fail"; readonly failure: Failure; readonly rollsBack: boolean }
  /** In a rollback, `problems` names the objects that do not work with their earlier settings either. */
  | { readonly kind: "converged"; readonly problems: readonly Judgement[] };

/** A VM has less time to boot, even without KVM. */
export const STALL_LIMIT_MS = 15 * 60_000;

const codes: Readonly<Record<string, ErrorCode>> = { vm: "VM_FAILED", group: "RELEASE_FAILED", job: "JOB_FAILED" };

interface Judgement extends ObjectVerdict {
  readonly object: ObjectName;
}

export function planNext(facts: Facts): Next {
  const { view, judge, authorship, plan, isRollback } = facts;
  const steps = facts.steps.filter(({ stage }) => stage.kind !== "prune");
  const unwritten = new Set(steps.map(({ change }) => pathOf(change)));
  const vms = facts.restartsVms ? plan.targets.filter((each) => !unwritten.has(pathOf(each))) : [];
  const restarts = findRestarts(view, vms, authorship);
  const starting = new Set([
    ...steps.filter(({ startsGuests }) => startsGuests).map(({ change }) => pathOf(change)),
    ...restarts.map(({ vm }) => pathOfVm(vm)),
  ]);
  const runs = findRuns(view, plan, starting, authorship);
  for (const { job } of runs) starting.add(pathOf(job));
  const owed = unwritten.union(starting);
  const judgeAll = (objects: readonly ObjectName[]): readonly Judgement[] =>
    objects.filter((object) => !owed.has(pathOf(object))).map((object) => ({ ...judge.verdictOf(object), object }));
  const { services = [], others = [] } = Object.groupBy(judgedObjectsOf(plan), ({ kind }) =>
    kind === serviceKind.name ? "services" : "others",
  );
  const verdicts = [...judgeAll(others)];
  const fatal = isRollback ? undefined : verdicts.find(({ kind, isOwn }) => kind === "bad" && isOwn);
  if (fatal !== undefined) return { kind: "fail", failure: failureOf(fatal), rollsBack: true };

  const gate = createGate(facts, owed);
  const isHeld = (path: string): boolean => starting.has(path) && gate.whyClosed(path) !== undefined;
  const due = steps.filter((step) => !step.isBlocked && !isStepHeld(step, isHeld));
  if (due.length > 0) return { kind: "write", steps: due };
  const turn = planRestart(
    facts,
    restarts.filter(({ vm, hasBegun }) => hasBegun || !isHeld(pathOfVm(vm))),
    restarts,
    verdicts,
  );
  const starts = [
    ...runs.flatMap(({ job, step }) => (unwritten.has(pathOf(job)) || isHeld(pathOf(job)) ? [] : (step ?? []))),
    ...(turn.step === undefined ? [] : [turn.step]),
  ];
  if (starts.length > 0) return { kind: "write", steps: starts };

  const bad = verdicts.filter(({ kind }) => kind === "bad");
  const blocker = bad.find(({ object }) => gate.isAwaited(pathOf(object), starting));
  if (blocker !== undefined) return { kind: "fail", failure: failureOf(blocker), rollsBack: true };
  if (owed.size === 0 && !verdicts.some(({ kind, isTimed }) => kind === "pending" && isTimed))
    verdicts.unshift(...judgeAll(services));
  const pending = verdicts.filter(({ kind }) => kind === "pending");
  const reasons = [
    ...plan.waits.map((wait) => `it waits for ${wait}`),
    ...pending.map((each) => failureOf(each).message),
    ...(turn.reason === undefined ? [] : [turn.reason]),
    ...runs.flatMap(({ job, step }) => (step === undefined ? `another run of job ${job.name} must end first` : [])),
    ...starting
      .values()
      .map(gate.whyClosed)
      .filter((reason) => reason !== undefined)
      .take(1),
  ];
  if (reasons.length > 0) {
    const isTimed = pending.some((each) => each.isTimed) || runs.some(({ step }) => step === undefined);
    return planWait(facts, {
      reasons,
      pending,
      isTimed,
      rollsBack: owed.size > 0 || pending.some(({ isOwn }) => isOwn),
    });
  }
  const [broken] = bad;
  if (broken !== undefined && !isRollback) return { kind: "fail", failure: failureOf(broken), rollsBack: false };
  return planEnd(facts, bad);
}

/** These are the declared objects, and the jobs of their projects that they wait for. */
function judgedObjectsOf({ targets, dependencies }: Plan): readonly ObjectName[] {
  const awaited = dependencies.values().flatMap((own) => own.map(({ on }) => on));
  const objects = [...targets, ...awaited.filter(({ kind }) => kind === "job")];
  return [...new Map(objects.map((object) => [pathOf(object), object])).values()];
}

function pathOfVm({ intent: { project, name } }: Vm): string {
  return pathOf({ kind: "vm", project, name });
}

export function failureOf({ object, message, log, hint }: Judgement): Failure {
  return {
    message: `${titleOfObject(object)}: ${message}`,
    project: object.project,
    code: codes[object.kind],
    hint,
    ...(log && { log }),
  };
}

/** @param owed the paths of the objects for which the apply still has to do something */
function createGate({ judge, plan }: Facts, owed: ReadonlySet<string>) {
  const known = new Map<string, string | undefined>();
  function whyClosed(path: string): string | undefined {
    return known.getOrInsertComputed(path, () => {
      for (const dependency of plan.dependencies.get(path) ?? []) {
        const { on, condition } = dependency;
        const why = owed.has(pathOf(on)) ? "it has not started yet" : judge.whyNotReached(dependency);
        if (why !== undefined) return `${path.split("/").at(-1)} comes after ${titleOfObject(on)}: ${why}`;
        const ofJob = condition === "runnable" ? whyClosed(pathOf(on)) : undefined;
        if (ofJob !== undefined) return ofJob;
      }
      return undefined;
    });
  }
  return {
    whyClosed,
    isAwaited: (awaited: string, starting: ReadonlySet<string>): boolean =>
      starting
        .values()
        .some(
          (path) =>
            whyClosed(path) !== undefined && plan.dependencies.get(path)?.some(({ on }) => pathOf(on) === awaited),
        ),
  };
}

/** A VM that stays gives way at once, because it may be waiting for the one that needs its port. */
function isStepHeld({ change, stage }: Step, isHeld: (path: string) => boolean): boolean {
  if (change.action === "stop" || change.action === "release") return false;
  if (isHeld(pathOf(change))) return true;
  if (stage.kind !== "handover") return false;
  return stage.givers.some(isHeld) || (stage.takers.length > 0 && stage.takers.every(isHeld));
}

/** One VM restarts at a time, and only while the others work. */
function planRestart(
  { judge, plan }: Facts,
  free: readonly Restart[],
  all: readonly Restart[],
  verdicts: readonly Judgement[],
): { step?: Step | undefined; reason?: string } {
  const [next] = free;
  if (next === undefined) return {};
  const { name } = next.vm.intent;
  if (next.hasBegun) return next.step === undefined ? { reason: `VM ${name} stops` } : { step: next.step };
  if (verdicts.some(({ object, kind }) => object.kind === "vm" && kind === "pending")) return {};
  // A VM that is about to be deleted replaces none. It may be the very one for which the apply goes back.
  const ending = [...all.map(({ vm }) => vm), ...plan.leavingMembers].map(({ intent }) => intent.id);
  const outdated = new Set([...ending, ...plan.prunedVmIds]);
  const reason = judge.whyVmMustStay(next.vm, ({ intent }) => outdated.has(intent.id));
  return reason === undefined ? { step: next.step } : { reason };
}

interface Waiting {
  readonly reasons: readonly string[];
  readonly pending: readonly Judgement[];
  readonly isTimed: boolean;
  readonly rollsBack: boolean;
}

function planWait({ plan, stalledMs }: Facts, { reasons, pending, isTimed, rollsBack }: Waiting): Next {
  const progress = `${reasons[0]}${reasons.length > 1 ? ` (and ${reasons.length - 1} more)` : ""}`;
  const limitMs = pending.reduce((least, { patienceMs = least }) => Math.min(least, patienceMs), STALL_LIMIT_MS);
  if (!isTimed && stalledMs >= limitMs)
    return { kind: "fail", failure: { message: `after ${formatDuration(limitMs)}, ${progress}` }, rollsBack };
  return { kind: "wait", state: plan.waits.length > 0 ? ApplyState.WRITING : ApplyState.RELEASING, progress, isTimed };
}

/** A copy can take hours, so it has no deadline. */
function planEnd(facts: Facts, problems: readonly Judgement[]): Next {
  const { view, judge, plan, isRollback } = facts;
  const vms = plan.targets.flatMap(({ kind, name, project }) =>
    kind === "vm" ? (view.findVm(name, project) ?? []) : [],
  );
  const [copy] = isRollback ? [] : findMissingCopies(view, plan.targets, vms);
  if (copy !== undefined)
    return { kind: "wait", state: ApplyState.COPYING, progress: `it waits for ${copy}`, isTimed: true };
  const leaving = new Set(plan.prunedVmIds);
  const isLeaving = ({ intent }: Vm): boolean => leaving.has(intent.id);
  const reasons = plan.prunedVmIds
    .flatMap((id) => view.vm(id) ?? [])
    .flatMap((vm) => judge.whyVmMustStay(vm, isLeaving) ?? []);
  if (reasons.length === 0 || isRollback) return { kind: "converged", problems };
  return planWait(facts, { reasons, pending: [], isTimed: false, rollsBack: false });
}
