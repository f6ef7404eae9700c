/** Finds the restarts of VMs and the runs of jobs that an apply still owes. They follow from what is stored. Pure. */
import { type Job, JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { jobKind, settingsOf } from "#kinds/declared/job/job.ts";
import { runsAtCreation } from "#kinds/declared/job/job-texts.ts";
import { activeRunOf, assignedOf, requestRun } from "#kinds/declared/job/runs.ts";
import { withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { type ObjectName, type ObjectOf, pathOf } from "#kinds/kind.ts";
import { isStopped, needsStop } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";
import type { Plan } from "../plan-apply.ts";
import { type Step, type StepCall, stepFor, type DeclaredObject } from "../steps.ts";
import type { Authorship } from "./authorship.ts";

export interface Restart {
  readonly vm: Vm;
  /** Its guest must end before it starts again, and the apply has requested that stop. */
  readonly hasBegun: boolean;
  /** It is undefined while the guest stops. */
  readonly step: Step | undefined;
}

/** VMs that are down come first, because their restart costs nothing. */
export function findRestarts(
  view: StoreView,
  targets: readonly DeclaredObject[],
  authorship: Authorship,
): readonly Restart[] {
  const rankOf = ({ vm, hasBegun }: Restart): number => (hasBegun ? 0 : vm.status.state === "running" ? 2 : 1);
  return targets
    .flatMap((target) => findRestart(view, target, authorship) ?? [])
    .toSorted((a, b) => rankOf(a) - rankOf(b));
}

function findRestart(view: StoreView, target: DeclaredObject, authorship: Authorship): Restart | undefined {
  const { content } = target.declaration;
  const stored = content.case === "vm" && !content.value.stopped ? view.findVm(target.name, target.project) : undefined;
  if (stored === undefined) return undefined;
  const vm = { ...stored, intent: withNewestSecrets(view, stored.intent) };
  const { intent } = vm;
  const request = (kind: "restart" | "stop" | "start"): Step =>
    stepFor(kind === "stop" ? "stop" : "restart", target, ({ vms }, given, signal) =>
      vms.changeVm(kind, { ...given, vm: intent.id, onlyChanged: kind === "restart" }, signal),
    );
  const [newest] = intent.operations;
  if (newest?.kind === "stop" && authorship.isOwn(newest))
    return { vm, hasBegun: true, step: isStopped(vm) ? request("start") : undefined };
  if (intent.pending === undefined || intent.desiredState !== "running") return undefined;
  // In a rollback, only a guest that has left its earlier settings restarts.
  if (target.earlier?.generation === intent.generation) return undefined;
  const hasTried = intent.operations.some(
    (each) => authorship.isOwn(each) && (each.kind === "restart" || each.kind === "start"),
  );
  return hasTried ? undefined : { vm, hasBegun: false, step: request(needsStop(vm) ? "stop" : "restart") };
}

export interface JobStart {
  readonly job: ObjectName;
  /** It is undefined while another run of the job is in progress. */
  readonly step: Step | undefined;
}

/**
 * A job runs once for all that wait for it.
 * @param starting the paths of the objects that have yet to start their guests
 */
export function findRuns(
  view: StoreView,
  plan: Plan,
  starting: Iterable<string>,
  authorship: Authorship,
): readonly JobStart[] {
  const runs = new Map<string, JobStart>();
  const waiting = new Set(starting);
  const named = new Set(
    plan.dependencies
      .values()
      .flatMap((own) => own.flatMap(({ on, condition }) => (condition === "runnable" ? [] : pathOf(on)))),
  );
  function consider(name: ObjectName, isWanted: (job: ObjectOf<Job>) => boolean): void {
    const job = view.object(jobKind, name.project, name.name);
    if (job === undefined || hasRunFor(job, authorship) || !isWanted(job)) return;
    const write: StepCall = ({ objects }, request, signal) =>
      objects.act(
        jobKind,
        {
          ...request,
          name: name.name,
          action: "run",
          plan: (_view, before, change) => ({ ...before, assigned: requestRun(before, change) }),
        },
        signal,
      );
    runs.set(pathOf(name), {
      job: name,
      step: activeRunOf(job) === undefined ? stepFor("run", name, write) : undefined,
    });
    waiting.add(pathOf(name));
  }
  for (const target of plan.targets.filter(({ kind, earlier }) => kind === jobKind.name && earlier === undefined)) {
    const isNew = (job: ObjectOf<Job>): boolean =>
      assignedOf(job).isChanged && authorship.includes(job.metadata.updated);
    consider(target, (job) => owesRun(job) || (named.has(pathOf(target)) && isNew(job)));
  }
  for (const path of waiting) {
    for (const { on, condition } of plan.dependencies.get(path) ?? []) {
      if (on.kind !== jobKind.name) continue;
      if (condition === "runnable") waiting.add(pathOf(on));
      else consider(on, (job) => !runsAtCreation(job.spec) || assignedOf(job).isChanged || hasFailed(job));
    }
  }
  return [...runs.values()];
}

/** A service of Compose that has completed runs its new version. Any other job that runs once does so only when it is created. */
export function owesRun(job: ObjectOf<Job>): boolean {
  const isService = settingsOf(job).vm?.labels[SERVICE_LABEL] !== undefined;
  return isService && runsAtCreation(job.spec) && assignedOf(job).isChanged;
}

/** The run of a replaced apply counts if it had the same settings, and has not failed. */
function hasRunFor(job: ObjectOf<Job>, authorship: Authorship): boolean {
  const { runs, isChanged } = assignedOf(job);
  if (runs.some(({ requested }) => authorship.isOwn(requested))) return true;
  return !isChanged && authorship.includes(runs[0]?.requested) && !hasFailed(job);
}

/** A run whose result is unknown is never repeated by itself. */
function hasFailed(job: ObjectOf<Job>): boolean {
  const state = assignedOf(job).runs[0]?.state;
  return state === JobRunState.FAILED || state === JobRunState.TIMED_OUT || state === JobRunState.CANCELLED;
}
