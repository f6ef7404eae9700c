/**
 * The runs of a job. Pure.
 *
 *   pending ──a node takes the only permission to start a guest──► running ──► its result
 *
 * Nodes and the scheduler start a VM again in many cases. None of them has to know about jobs, because the second start is
 * refused here.
 *
 * A run therefore starts at most once. "Exactly once" is impossible if a node dies with the result, so such a run is
 * `unknown`, and a person decides.
 */
import { create } from "@bufbuild/protobuf";
import {
  type Job,
  type JobAssigned,
  JobAssignedSchema,
  type JobRun,
  JobRunSchema,
  JobRunState,
} from "#gen/api/blixard/v1/job_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { ObjectOf } from "../../kind.ts";

export const MAXIMUM_RUNS = 10;
const FIRST_RETRY_DELAY_MS = 10_000;

export function assignedOf({ assigned }: Job): JobAssigned {
  return assigned ?? create(JobAssignedSchema);
}

export function isActive({ state }: JobRun): boolean {
  return state === JobRunState.PENDING || state === JobRunState.RUNNING;
}

export function activeRunOf(job: Job): JobRun | undefined {
  return assignedOf(job).runs.find(isActive);
}

/** Returns the last result if it is bad. A cancelled run has no result, and neither has one that is being repeated. */
export function failedRunOf(job: Job): JobRun | undefined {
  const active = activeRunOf(job);
  const ended = assignedOf(job).runs.slice(active === undefined ? 0 : 1 + active.retry);
  const last = ended.find(({ state }) => state !== JobRunState.CANCELLED);
  return last?.state === JobRunState.SUCCEEDED ? undefined : last;
}

export function vmOfRun({ number }: JobRun, vms: readonly Vm[]): Vm | undefined {
  return vms.find(({ intent }) => intent.owner?.version === number);
}

/** A run is due this long after its creation. */
export function delayMsOf({ retry }: JobRun): number {
  return retry === 0 ? 0 : FIRST_RETRY_DELAY_MS * 2 ** (retry - 1);
}

export function addRun(
  assigned: JobAssigned,
  run: Partial<Pick<JobRun, "requested" | "release" | "retry" | "createTime">>,
): JobAssigned {
  const number = (assigned.runs[0]?.number ?? 0) + 1;
  const added = create(JobRunSchema, { number, state: JobRunState.PENDING, createTime: run.requested?.time, ...run });
  return { ...assigned, isChanged: false, runs: [added, ...assigned.runs].slice(0, MAXIMUM_RUNS) };
}

export function changeActiveRun(assigned: JobAssigned, changes: Partial<JobRun>): JobAssigned {
  return { ...assigned, runs: assigned.runs.map((run) => (isActive(run) ? { ...run, ...changes } : run)) };
}

/** @throws BlixardError JOB_RUNNING */
export function requestRun(job: ObjectOf<Job>, requested: Change): JobAssigned {
  const { name } = job.metadata;
  const run = activeRunOf(job);
  if (run === undefined) return addRun(assignedOf(job), { requested });
  throw new BlixardError("JOB_RUNNING", `run ${run.number} of job ${name} is still in progress`, {
    field: "name",
    hint: `Wait for it with \`blixard job wait ${name}\`, or end it with \`blixard job cancel ${name}\`.`,
  });
}

export function cancelRun(job: ObjectOf<Job>, cancelled: Change): JobAssigned {
  return changeActiveRun(assignedOf(job), { cancelled });
}

export interface GuestStart {
  readonly vm: Pick<VmIntent, "id" | "name" | "project" | "owner">;
  readonly instanceId: string;
  readonly timeMs: number;
}

/** Undefined: the guest must not start. A node whose answer was lost asks again, and gets the same one. */
export function permitStart(job: ObjectOf<Job>, { vm, instanceId, timeMs }: GuestStart): JobAssigned | undefined {
  const run = activeRunOf(job);
  if (run === undefined || vm.owner?.id !== job.metadata.id || vm.owner.version !== run.number) return undefined;
  if (run.state === JobRunState.RUNNING) return run.instanceId === instanceId ? job.assigned : undefined;
  if (run.cancelled !== undefined) return undefined;
  const start = { instanceId, startTime: timeToMessage(timeMs), vmId: vm.id, vmName: vm.name, message: "" };
  return changeActiveRun(assignedOf(job), { ...start, state: JobRunState.RUNNING });
}

/** The store has gone back to a snapshot. What was due then, or has become due since, may have run. */
export function distrustRuns(job: Job, timeMs: number): JobAssigned {
  const assigned = { ...assignedOf(job), scheduleTime: timeToMessage(timeMs) };
  if (activeRunOf(job)?.state !== JobRunState.PENDING) return assigned;
  const message = "the store was recovered from a snapshot, and it may have run since";
  return changeActiveRun(assigned, { state: JobRunState.UNKNOWN, message, endTime: timeToMessage(timeMs) });
}
