/** Describes jobs and their runs. Pure. */
import { type Job, type JobRun, JobRunState, type JobSpec } from "#gen/api/blixard/v1/job_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import type { Vm } from "#model/vm/vm.ts";
import { minuteText, timeFromMessage } from "#wire/common-codec.ts";
import type { ObjectOf } from "../../kind.ts";
import { mayHaveGuest } from "#model/cluster/node-loss.ts";
import { activeRunOf, assignedOf, delayMsOf, failedRunOf, isActive, vmOfRun } from "./runs.ts";

const UNKNOWN = { word: "unknown", verb: "has an unknown result" } as const;
const states = new Map<JobRunState, { readonly word: string; readonly verb: string }>([
  [JobRunState.PENDING, { word: "pending", verb: "has not started yet" }],
  [JobRunState.RUNNING, { word: "running", verb: "is running" }],
  [JobRunState.SUCCEEDED, { word: "succeeded", verb: "succeeded" }],
  [JobRunState.FAILED, { word: "failed", verb: "failed" }],
  [JobRunState.TIMED_OUT, { word: "timed out", verb: "timed out" }],
  [JobRunState.CANCELLED, { word: "cancelled", verb: "was cancelled" }],
]);

export function runsAtCreation({ schedule, onDemand }: JobSpec): boolean {
  return schedule === "" && !onDemand;
}

export function runStateName(run: JobRun | undefined): string {
  return run === undefined ? "" : (states.get(run.state) ?? UNKNOWN).word;
}

/** `run 3 of job migrate failed: exit code 1` */
export function runSentence({ metadata }: ObjectOf<Job>, run: JobRun): string {
  return `run ${run.number} of job ${metadata.name} ${outcomeText(run)}`;
}

function outcomeText({ state, message }: JobRun): string {
  return `${(states.get(state) ?? UNKNOWN).verb}${message && `: ${message}`}`;
}

export function causeText({ release, requested, retry }: JobRun): string {
  const cause =
    release === undefined ? (requested?.caller ?? "") : `version ${release.version} of group ${release.group}`;
  return retry === 0 ? cause : `${cause}, retry ${retry}`;
}

export function durationText({ startTime, endTime }: JobRun): string {
  if (startTime === undefined || endTime === undefined) return "";
  return formatDuration(Math.max(1, Math.round((timeFromMessage(endTime) - timeFromMessage(startTime)) / 1000)) * 1000);
}

/** @param vms all VMs of the job */
export function progressOf(run: JobRun, vms: readonly Vm[]): string {
  const vm = vmOfRun(run, vms);
  if (vm !== undefined) return `${vm.intent.name} is ${vm.status.state}: ${vm.status.message}`;
  if (run.message !== "") return run.message;
  const earlier = vms.find(mayHaveGuest);
  if (earlier !== undefined) return `it waits until ${earlier.intent.name} is gone: ${earlier.status.message}`;
  return run.retry === 0 ? "it waits for its VM" : `it begins ${formatDuration(delayMsOf(run))} after the last failure`;
}

export function detailsOfJob(job: ObjectOf<Job>): readonly (readonly [string, string])[] {
  const [run] = assignedOf(job).runs;
  if (run === undefined) return [];
  return [
    [`Run ${run.number}`, isActive(run) ? (job.status?.progress ?? "") : outcomeText(run)],
    ["Asked by", `${causeText(run)}, ${minuteText(run.createTime)}`],
    ["Took", durationText(run)],
  ];
}

export function explainJob(job: ObjectOf<Job>): string {
  const [run] = assignedOf(job).runs;
  const { nextRunTime, progress = "" } = job.status ?? {};
  const next = nextRunTime === undefined ? "" : ` The next run is due at ${minuteText(nextRunTime)}.`;
  if (run === undefined) return `It has not run yet.${next}`;
  const outcome = outcomeText(isActive(run) ? { ...run, message: progress } : run);
  return `Run ${run.number} (${causeText(run)}) ${outcome}.${next}`;
}

export function warningsOfJob(job: ObjectOf<Job>): readonly string[] {
  const { name } = job.metadata;
  const [failed, active] = [failedRunOf(job), activeRunOf(job)];
  const warnings: string[] = [];
  if (failed !== undefined) {
    const check = failed.state === JobRunState.UNKNOWN ? " Check what it has done before you run it again." : "";
    const log =
      failed.startTime === undefined ? "" : ` \`blixard logs job/${name} --run ${failed.number}\` shows its log.`;
    warnings.push(`Run ${failed.number} ${outcomeText(failed)}.${check}${log}`);
  }
  if (active?.message) warnings.push(`Run ${active.number} ${outcomeText(active)}.`);
  if (runsAtCreation(job.spec) && assignedOf(job).isChanged)
    warnings.push(`It has not run with its new settings. \`blixard job run ${name}\` runs it.`);
  return warnings;
}
