/** A release waits for one run of its job. All releases of one apply share that run. Pure. */
import { create } from "@bufbuild/protobuf";
import {
  type Job,
  type JobAssigned,
  type JobRelease,
  JobReleaseSchema,
  JobRunState,
} from "#gen/api/blixard/v1/job_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { runSentence } from "#kinds/declared/job/job-texts.ts";
import { activeRunOf, addRun, assignedOf, isActive } from "#kinds/declared/job/runs.ts";
import { applyIdOf } from "#model/applied.ts";

export interface ReleaseRun {
  readonly state: "running" | "succeeded" | "failed";
  readonly message: string;
  /** Undefined: the release has no run yet. */
  readonly number?: number;
  /** The run begins when the caller stores this. */
  readonly assigned?: JobAssigned;
}

export function runForRelease(
  job: ObjectOf<Job>,
  wanted: Pick<JobRelease, "groupId" | "group" | "version">,
  requested: Change,
): ReleaseRun {
  const assigned = assignedOf(job);
  const applyId = applyIdOf(requested.operationId);
  const own = assigned.runs.find(
    ({ release, requested: cause }) =>
      (release?.groupId === wanted.groupId && release.version === wanted.version) ||
      (applyId !== undefined && applyIdOf(cause?.operationId) === applyId),
  );
  if (own !== undefined) {
    const result = own.state === JobRunState.SUCCEEDED ? "succeeded" : "failed";
    return { state: isActive(own) ? "running" : result, message: runSentence(job, own), number: own.number };
  }
  const other = activeRunOf(job);
  if (other !== undefined)
    return { state: "running", message: `run ${other.number} of job ${job.metadata.name} must end first` };
  const next = addRun(assigned, { requested, release: create(JobReleaseSchema, wanted) });
  return { ...runForRelease({ ...job, assigned: next }, wanted, requested), assigned: next };
}
