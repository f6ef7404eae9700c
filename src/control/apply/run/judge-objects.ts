/**
 * Says how far the objects of an apply are: its VMs, groups, jobs and services. The verdicts on versions come from
 * `../../judge/`. This adds who has started each, because only what the apply has started can take it back. Pure.
 */
import { JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, goodOf, isInProgress, targetOf, versionOf } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { progressOf, runsAtCreation, runSentence } from "#kinds/declared/job/job-texts.ts";
import { assignedOf as runsOf, isActive } from "#kinds/declared/job/runs.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import { membersWithServices, servicesOf } from "#kinds/declared/network/vm-services.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { selects } from "#model/network/plan-connection.ts";
import { healthOf, isProblemOfCheck, whyNotServing } from "#model/network/service-members.ts";
import { standingOf } from "#model/network/serving.ts";
import { isCleanExit } from "#model/vm/vm-exit.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { verdictOfGroup, verdictOfVm } from "../../judge/read-verdict.ts";
import type { Dependency } from "../plan-after.ts";
import type { Authorship } from "./authorship.ts";
import { owesRun } from "./plan-starts.ts";
import type { Plan } from "../plan-apply.ts";
import { releaseHints } from "#kinds/declared/group/group-texts.ts";

export interface ObjectVerdict {
  readonly kind: "pending" | "good" | "bad";
  readonly message: string;
  /** The apply has started what is judged. */
  readonly isOwn?: boolean;
  /** Another loop has a deadline for it, so it does not stay pending. */
  readonly isTimed?: boolean;
  /** It counts as bad when the apply has waited this long for nothing else. */
  readonly patienceMs?: number;
  readonly hint?: string;
  readonly log?: { readonly source: string; readonly version: number };
}

export interface Judged {
  readonly view: StoreView;
  readonly nowMs: number;
  readonly authorship: Authorship;
  /** The plan has expected these versions of groups, by their paths. */
  readonly versions: ReadonlyMap<string, number>;
}

export function plannedVersionsOf(plan: Plan | undefined): Judged["versions"] {
  const versions = plan?.versions ?? [];
  return new Map(
    versions.map(({ project, group, number }) => [pathOf({ kind: groupKind.name, project, name: group }), number]),
  );
}

/** A test of the API has no nodes, and replaces this. */
export type Judge = (judged: Judged) => ObjectJudge;

export interface ObjectJudge {
  verdictOf(subject: ObjectName): ObjectVerdict;
  /** Returns undefined if the condition holds. */
  whyNotReached(dependency: Dependency): string | undefined;
  /** A VM that serves must not stop while another one of its service, which is meant to replace it, fails its check. */
  whyVmMustStay(vm: Vm, isLeaving: (other: Vm) => boolean): string | undefined;
}

const GOOD: ObjectVerdict = { kind: "good", message: "" };
const DELETED: ObjectVerdict = { kind: "bad", message: "it has been deleted" };
/** The nodes need this long to check the VMs of a service with its new settings. */
const FIRST_CHECK_MS = 10_000;
/** A single VM has as long to pass a check. */
const FAILING_CHECK_MS = 120_000;

export const judgeObjects: Judge = (judged) => {
  const { view } = judged;
  let checks: ReadonlyMap<string, readonly Vm[]> | undefined;
  /** Searching a network for each of its services would take quadratic time. */
  const checkedBy = (serviceId: string): readonly Vm[] => (checks ??= indexChecks(view)).get(serviceId) ?? [];
  return {
    verdictOf(subject) {
      if (subject.kind === "vm") return judgeVm(judged, subject);
      if (subject.kind === groupKind.name) return judgeGroup(judged, subject);
      if (subject.kind === jobKind.name) return judgeJob(judged, subject);
      return subject.kind === serviceKind.name ? judgeService(judged, subject, checkedBy) : GOOD;
    },
    whyNotReached(dependency) {
      if (dependency.on.kind === "vm") return whyVmIsNot(view, dependency);
      return dependency.on.kind === groupKind.name ? whyGroupIsNot(view, dependency) : whyJobIsNot(judged, dependency);
    },
    whyVmMustStay(vm, isLeaving) {
      for (const service of servicesOf(view, vm).filter((each) => whyNotServing(each, vm) === "")) {
        const others = checkedBy(service.id).filter((other) => other.intent.id !== vm.intent.id && !isLeaving(other));
        const failing = others.find((other) => isProblemOfCheck(whyNotServing(service, other)));
        if (failing !== undefined)
          return `service ${service.name} does not use ${failing.intent.name}, because ${whyNotServing(service, failing)}`;
      }
      return undefined;
    },
  };
};

function indexChecks(view: StoreView): ReadonlyMap<string, readonly Vm[]> {
  const index = new Map<string, Vm[]>();
  for (const vm of view.vms().filter((each) => each.status.checks !== undefined && healthOf(each).isReady))
    for (const { serviceId } of vm.status.checks ?? []) index.getOrInsertComputed(serviceId, () => []).push(vm);
  return index;
}

function judgeVm({ view, nowMs, authorship }: Judged, { project, name }: ObjectName): ObjectVerdict {
  const vm = view.findVm(name, project);
  if (vm === undefined || isBeingDeleted(vm.intent)) return DELETED;
  const { intent, status } = vm;
  const [newest] = intent.operations;
  const isOwn = authorship.includes(newest) && newest?.kind !== "update";
  const { kind, message } = verdictOfVm(vm, nowMs);
  const isTimed = intent.release?.state === "proving";
  const log = { source: `vm/${name}`, version: 0 };
  if (kind !== "good") return { kind, message, isOwn, isTimed, log };
  if (status.observedGeneration < intent.generation) return { kind: "pending", message: stateText(vm), isOwn };
  if (status.state === "running" && !areVolumesSettled(vm))
    return { kind: "pending", message: "its volumes are changing", isOwn: authorship.includes(newest) };
  if (status.state === intent.desiredState || hasCompleted(vm)) return GOOD;
  // Its restart policy does not start it again.
  const hasEnded = status.completion?.generation === intent.generation;
  return { kind: hasEnded ? "bad" : "pending", message: stateText(vm), isOwn, log };
}

function stateText({ status: { state, message } }: Vm): string {
  return `it is ${state}${message && ` (${message})`}`;
}

function hasCompleted({ intent, status }: Vm): boolean {
  return status.completion?.generation === intent.generation && !!status.lastExit && isCleanExit(status.lastExit);
}

function judgeGroup(judged: Judged, subject: ObjectName): ObjectVerdict {
  const { view, nowMs, authorship } = judged;
  const group = view.object(groupKind, subject.project, subject.name);
  const [newest] = group === undefined ? [] : assignedOf(group).versions;
  if (group === undefined || newest === undefined) return DELETED;
  const isAwaited = authorship.isOwn(newest.created) || newest.number === judged.versions.get(pathOf(subject));
  const version = isAwaited ? newest : (targetOf(group) ?? newest);
  const { number, before, release } = version;
  const isOwn = authorship.includes(version.created);
  const { kind, message, reason } = verdictOfGroup(view, group, number, nowMs);
  const log =
    reason === "job_failed" && release?.jobRun
      ? { source: `job/${before}`, version: release.jobRun }
      : { source: `group/${subject.name}`, version: number };
  const hint = releaseHints(group, version).join(" ");
  if (kind !== "good") return { kind, message: message || "its release begins", isOwn, isTimed: true, log, hint };
  const { count, problem } = assignedOf(group);
  const { serving, other } = countMembers(view, group.metadata.id, number);
  if (serving === count && other?.isChanging !== true) return GOOD;
  const why = problem || other?.problem;
  const shortfall = `${serving} of ${count} members serve${why ? `; ${why}` : ""}`;
  // A higher count adds no version.
  return { kind: "pending", message: shortfall, isOwn: isOwn || authorship.includes(group.metadata.updated) };
}

/** A member on a lost node may stay beside its replacement, and its deletion may never end. */
function countMembers(view: StoreView, groupId: string, version: number) {
  const members = membersWithServices(view, groupId).flatMap(({ vm, services }) => {
    const { phase, problem } = standingOf(vm, services);
    const isOld = vm.intent.owner?.version !== version;
    if (phase === "leaving" && view.node(vm.placement?.nodeId ?? "")?.alive !== true) return [];
    const text = `${vm.intent.name}: ${problem || "it has another version"}`;
    const isStarted = !isOld && vm.status.state === "running";
    return {
      isServing: phase === "serving" && !isOld,
      isChanging: isOld || phase === "leaving",
      isStarted,
      problem: text,
    };
  });
  return {
    serving: members.filter(({ isServing }) => isServing).length,
    hasStarted: members.some(({ isStarted }) => isStarted),
    other: members.find(({ isChanging }) => isChanging) ?? members.find(({ isServing }) => !isServing),
  };
}

/** Other runs than those of the apply count only for a job that runs once. */
function judgeJob({ view, authorship }: Judged, { project, name }: ObjectName): ObjectVerdict {
  const job = view.object(jobKind, project, name);
  if (job === undefined) return DELETED;
  const { runs } = runsOf(job);
  const own = runs.find(
    (run) => authorship.isOwn(run.requested) || (authorship.includes(run.requested) && isActive(run)),
  );
  const run = own ?? (runsAtCreation(job.spec) && !owesRun(job) ? runs[0] : undefined);
  if (run === undefined || run.state === JobRunState.SUCCEEDED) return GOOD;
  const isOwn = own !== undefined;
  if (isActive(run))
    return { kind: "pending", message: progressOf(run, view.vmsOwnedBy(job.metadata.id)), isTimed: true };
  // The release that waits for the run must record this cause, before the rollback calls it undone.
  const group = run.release && view.objectById(groupKind, run.release.groupId);
  if (group !== undefined && isInProgress(versionOf(group, run.release?.version ?? 0)))
    return { kind: "pending", message: runSentence(job, run), isTimed: true };
  const hint = runsAtCreation(job.spec) ? `\`blixard job run ${name}\` runs it again.` : "";
  return {
    kind: "bad",
    message: runSentence(job, run),
    isOwn,
    hint,
    log: { source: `job/${name}`, version: run.number },
  };
}

/** A wrong port or check takes a service down without any release that could fail. */
function judgeService(
  { view, nowMs, authorship }: Judged,
  subject: ObjectName,
  checkedBy: (id: string) => readonly Vm[],
): ObjectVerdict {
  const object = view.object(serviceKind, subject.project, subject.name);
  const service = object && serviceOf(object);
  if (service?.check === undefined || !authorship.includes(object?.metadata.updated)) return GOOD;
  const checked = checkedBy(service.id);
  const [first] = checked;
  if (first !== undefined && !checked.some((vm) => whyNotServing(service, vm) === "")) {
    const message = `it does not use ${first.intent.name}, because ${whyNotServing(service, first)}`;
    return { kind: "pending", message, isOwn: true, patienceMs: FAILING_CHECK_MS };
  }
  const isCurrent = first !== undefined && object?.metadata.generation === 1;
  if (isCurrent || !isWithinLast(FIRST_CHECK_MS, timeFromMessage(object?.metadata.updated?.time), nowMs)) return GOOD;
  const isSelected = (vm: Vm): boolean => healthOf(vm).isReady && selects(service.selector, vm.intent.spec.labels);
  const hasVms = first !== undefined || view.vmsByName(subject.project).some(isSelected);
  return hasVms ? { kind: "pending", message: "it checks its VMs", isTimed: true } : GOOD;
}

function whyVmIsNot(view: StoreView, { on, condition }: Dependency): string | undefined {
  const vm = view.findVm(on.name, on.project);
  if (vm === undefined) return DELETED.message;
  if (hasCompleted(vm)) return undefined;
  if (condition === "completed") return stateText(vm);
  if (condition === "started")
    return healthOf(vm).isReady || vm.status.state === "starting" ? undefined : stateText(vm);
  // It may still return to its earlier settings.
  if (vm.intent.release?.earlier !== undefined) return "it has yet to prove its new settings";
  return standingOf(vm, servicesOf(view, vm)).problem || undefined;
}

/** A first version is ready when it serves. A later one must also have replaced its predecessor. */
function whyGroupIsNot(view: StoreView, { on, condition }: Dependency): string | undefined {
  const group = view.object(groupKind, on.project, on.name);
  const version = group && targetOf(group);
  if (group === undefined || version === undefined) return "no release of it has succeeded";
  const { count } = assignedOf(group);
  const { serving, hasStarted } = countMembers(view, group.metadata.id, version.number);
  if (condition === "started") return hasStarted || count === 0 ? undefined : "no member runs";
  if (!isInProgress(version)) return serving > 0 || count === 0 ? undefined : "no member serves";
  return goodOf(group) === undefined && serving >= count ? undefined : (version.release?.message ?? "");
}

function whyJobIsNot({ view, authorship }: Judged, { on, condition }: Dependency): string | undefined {
  const job = view.object(jobKind, on.project, on.name);
  if (job === undefined) return DELETED.message;
  if (condition === "runnable") return undefined;
  const { runs } = runsOf(job);
  const run = runs.find(({ requested }) => authorship.includes(requested)) ?? runs[0];
  if (run === undefined) return "it has not run";
  const isReached =
    run.state === JobRunState.SUCCEEDED || (condition === "started" && run.state === JobRunState.RUNNING);
  return isReached ? undefined : runSentence(job, run);
}
