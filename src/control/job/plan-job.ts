/** Decides the leader's next step for a job. A result is stored before its VM is deleted. Pure. */
import { type Job, type JobAssigned, type JobRun, JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { formatDuration } from "#base/quantity.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { isInProgress } from "#kinds/declared/group/versions.ts";
import { nextScheduledMs, timeLimitMsOf } from "#kinds/declared/job/job.ts";
import { progressOf } from "#kinds/declared/job/job-texts.ts";
import { activeRunOf, addRun, assignedOf, changeActiveRun, delayMsOf, vmOfRun } from "#kinds/declared/job/runs.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { mayHaveGuest } from "#model/cluster/node-loss.ts";
import { whyMoved } from "#model/vm/move-vm.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import type { Expiry } from "../loop/expiry.ts";
import { findEndOfRun } from "../scheduler/leave-drive.ts";
import { cancelled, judgeRun, type RunResult } from "./judge-run.ts";

export type JobStep =
  | { readonly kind: "wait"; readonly forMs: number }
  | { readonly kind: "schedule" }
  | { readonly kind: "create_vm"; readonly run: JobRun }
  | { readonly kind: "store"; readonly assigned: JobAssigned; readonly ended?: JobRun }
  | { readonly kind: "delete_vm"; readonly vm: Vm };

export interface JobTime {
  readonly nowMs: number;
  readonly expiry: Expiry;
}

export function planJob(job: ObjectOf<Job>, view: StoreView, time: JobTime): JobStep {
  const run = activeRunOf(job);
  const vms = view.vmsOwnedBy(job.metadata.id);
  const left = vms.find(({ intent }) => intent.owner?.version !== run?.number && !isBeingDeleted(intent));
  if (left !== undefined) return { kind: "delete_vm", vm: left };
  return run === undefined ? planSchedule(job, time.nowMs) : planRun(job, run, view, time);
}

function planSchedule(job: ObjectOf<Job>, nowMs: number): JobStep {
  const assigned = assignedOf(job);
  const forMs = nextScheduledMs(job) - nowMs;
  // A clock that was ahead must not hold the schedule up until that time.
  if (forMs !== Infinity && isInFuture(timeFromMessage(assigned.scheduleTime), nowMs))
    return { kind: "store", assigned: { ...assigned, scheduleTime: timeToMessage(nowMs) } };
  return forMs <= 0 ? { kind: "schedule" } : { kind: "wait", forMs };
}

function planRun(job: ObjectOf<Job>, run: JobRun, view: StoreView, { nowMs, expiry }: JobTime): JobStep {
  const vms = view.vmsOwnedBy(job.metadata.id);
  const vm = vmOfRun(run, vms);
  const limitMs = timeLimitMsOf(job.spec);
  const subject = `the time limit of run ${run.number} of job ${job.metadata.id}`;
  const leftMs = expiry({
    subject,
    startTimeMs: timeFromMessage(run.createTime),
    durationMs: delayMsOf(run) + limitMs,
  });
  const result =
    judgeRun(run, vm) ??
    judgeRelease(run, view) ??
    judgeDrive(run, vm, view) ??
    (leftMs > 0 ? undefined : timedOut(run, vms, limitMs));
  if (result !== undefined) return planEnd(job, { ...run, ...result, endTime: timeToMessage(nowMs) });
  if (vm !== undefined && run.vmId === "") {
    const { id: vmId, name: vmName } = vm.intent;
    return { kind: "store", assigned: changeActiveRun(assignedOf(job), { vmId, vmName, message: "" }) };
  }
  if (vm !== undefined || vms.some(mayHaveGuest)) return { kind: "wait", forMs: leftMs };
  return run.retry > 0 && leftMs > limitMs ? { kind: "wait", forMs: leftMs - limitMs } : { kind: "create_vm", run };
}

/** A migration that has begun may finish, but none begins for a release that has ended. */
function judgeRelease({ state, release }: JobRun, view: KindView): RunResult | undefined {
  if (release === undefined || state !== JobRunState.PENDING) return undefined;
  const version = view.objectById(groupKind, release.groupId)?.assigned?.versions[0];
  return version?.number === release.version && isInProgress(version) ? undefined : cancelled("its release had ended");
}

/** The run would hold up the next ones until its time limit. Its program may have done a part of its work. */
function judgeDrive({ state }: JobRun, vm: Vm | undefined, view: StoreView): RunResult | undefined {
  const failure = vm !== undefined && state === JobRunState.RUNNING ? findEndOfRun(view, vm) : undefined;
  if (failure === undefined) return undefined;
  return { state: JobRunState.UNKNOWN, message: whyMoved({ ...failure, fromNodeId: vm?.placement?.nodeId ?? "" }) };
}

function timedOut(run: JobRun, vms: readonly Vm[], limitMs: number): RunResult {
  const within = `within ${formatDuration(limitMs)}`;
  if (run.state === JobRunState.PENDING)
    return { state: JobRunState.TIMED_OUT, message: `it did not start ${within}; ${progressOf(run, vms)}` };
  const status = vmOfRun(run, vms)?.status;
  return status?.state === "lost"
    ? { state: JobRunState.UNKNOWN, message: `${status.nodeId} was lost, and did not return ${within}` }
    : { state: JobRunState.TIMED_OUT, message: `it did not end ${within}` };
}

function planEnd(job: ObjectOf<Job>, ended: JobRun): JobStep {
  const { state, retry, requested, release, createTime, endTime } = ended;
  // Scheduled times during a run are left out. A new leader whose clock is behind must not repeat the last one.
  const scheduleTime = timeToMessage(Math.max(timeFromMessage(createTime), timeFromMessage(endTime)));
  const assigned = { ...changeActiveRun(assignedOf(job), ended), scheduleTime };
  const isRepeated = state === JobRunState.FAILED && retry < job.spec.retries && ended.cancelled === undefined;
  const next = { requested, release, retry: retry + 1, createTime: endTime };
  return { kind: "store", ended, assigned: isRepeated ? addRun(assigned, next) : assigned };
}
