/** A job runs a program in a VM of its own until it ends. Requests add runs, and the leader carries them out. */
import { create, equals } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import {
  type Job,
  type JobAssigned,
  JobSchema,
  JobService,
  type JobSettings,
  JobSettingsSchema,
  type JobSpec,
} from "#gen/api/blixard/v1/job_pb.ts";
import { invalid } from "#model/names.ts";
import { hasNewMarks } from "#model/secret/credential-marks.ts";
import { nextRunMs, parseSchedule, scheduleField, timeZoneField } from "#model/schedule.ts";
import { durationField, flagField, integerField } from "#model/vm/vm-field-kinds.ts";
import { minuteText, timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { type AssignRequest, defineKind, type Kind, type KindView, type ObjectOf, type PinnedVm } from "../../kind.ts";
import { pinVm, sharedFixed, templateField } from "../../vm-settings.ts";
import { detailsOfJob, explainJob, progressOf, runsAtCreation, runStateName, warningsOfJob } from "./job-texts.ts";
import { activeRunOf, addRun, assignedOf, failedRunOf } from "./runs.ts";
import { allNodesHave } from "#model/cluster/rolling-upgrade.ts";

export const jobKind: Kind<Job> = defineKind({
  name: "job",
  plural: "jobs",
  summary: "programs that run once, on a schedule, or before a release",
  example: ["migrate", "--image", "demo", "--on-demand"],
  examples: {
    "Run a program once, and end with its exit code": "blixard job create import --image shop --wait -- import-prices",
    "Run it every night": "blixard job create report --image shop --schedule '0 3 * * *' -- send-report",
    "Let releases run it": "blixard job create migrate --image shop --network shop --on-demand -- migrate",
  },
  schema: JobSchema,
  service: JobService,
  fields: {
    template: templateField,
    schedule: scheduleField,
    timeZone: timeZoneField,
    onDemand: flagField({
      title: "On demand",
      summary: "Run only for releases and for `job run`. Without this or a schedule, it runs once when it is created",
      default: false,
    }),
    timeLimit: durationField({
      title: "Time limit",
      summary: "Time after which a run is ended, including the wait for a node and the boot",
      otherwise: "1h",
      minimum: 1000,
      maximum: 30 * 86_400_000,
    }),
    retries: integerField({
      title: "Retries",
      summary: "How often a failed run is repeated. A run that has timed out, or whose result is unknown, is not",
      minimum: 0,
      maximum: 6,
      default: 0,
    }),
    paused: flagField({ title: "Paused", summary: "Begin no scheduled runs", default: false }),
  },
  changeable: ["template", "schedule", "timeZone", "onDemand", "timeLimit", "retries", "paused"],
  vm: {
    fixed: { ...sharedFixed, restartPolicy: { value: "never", hint: "Use `retries` to repeat a run that fails." } },
    pinned: (job) => [settingsOf(job)],
  },
  normalize: normalizeJob,
  validate: refuseRunsOnOlderNodes,
  assign: planAssigned,
  status(job, view, nowMs) {
    const run = activeRunOf(job);
    const nextMs = nextScheduledMs(job, run === undefined ? undefined : nowMs);
    return {
      nextRunTime: nextMs === Infinity ? undefined : timeToMessage(nextMs),
      progress: run === undefined ? "" : progressOf(run, view.vmsOwnedBy(job.metadata.id)),
    };
  },
  columns: [
    { title: "Runs", text: ({ spec }) => spec.schedule || (spec.onDemand ? "on demand" : "once") },
    { title: "Last run", text: (job) => runStateName(assignedOf(job).runs[0]) },
    { title: "Exit code", text: (job) => String(assignedOf(job).runs[0]?.exitCode ?? "") },
    { title: "Next run", text: ({ spec, status }) => (spec.paused ? "paused" : minuteText(status?.nextRunTime)) },
  ],
  details: detailsOfJob,
  explain: explainJob,
  warnings: warningsOfJob,
  isFailing: (job) => failedRunOf(job) !== undefined,
});

/** A job pins no secrets, because a scheduled run needs the password of its day. */
export function settingsOf(job: Job): PinnedVm {
  return { ...(assignedOf(job).settings ?? create(JobSettingsSchema)), secretVersions: {} };
}

export function timeLimitMsOf({ timeLimit }: JobSpec): number {
  return (timeLimit && durationMs(timeLimit)) || 3_600_000;
}

/** Any number of missed runs become one. Infinity: none is scheduled. */
export function nextScheduledMs(job: ObjectOf<Job>, afterMs = timeFromMessage(assignedOf(job).scheduleTime)): number {
  return job.spec.schedule === "" || job.spec.paused ? Infinity : nextRunMs(job.spec, afterMs);
}

/** A file with a job and its group would run the job twice. @throws BlixardError INVALID_ARGUMENT */
export function refuseSecondRun(job: ObjectOf<Job> | undefined): void {
  if (job === undefined || !runsAtCreation(job.spec)) return;
  const { name } = job.metadata;
  const hint = `Give the job \`on_demand = true\`, or use \`blixard job update ${name} --on-demand\`.`;
  throw invalid("spec.before", `job ${name} runs when it is created, and the release would run it again`, hint);
}

/** A leader of 0.2.0 would give each run a guest of its own, without the volumes. */
function refuseRunsOnOlderNodes({ spec }: ObjectOf<Job>, view: KindView): void {
  if (!spec.vm?.runsIn || allNodesHave(view.nodes(), "programRestarts")) return;
  throw invalid("spec.vm.runsIn", "a node still has an earlier release", "Upgrade all nodes first.");
}

function normalizeJob(spec: JobSpec): JobSpec {
  if (spec.schedule !== "") {
    if (!spec.onDemand) return { ...spec, ...parseSchedule(spec) };
    throw invalid(
      "spec.onDemand",
      "the job also has a schedule",
      "Leave out one of them. `job run` works for every job.",
    );
  }
  if (!spec.paused) return { ...spec, timeZone: "" };
  throw invalid("spec.paused", "only a schedule can be paused", "Use `--on-demand` for a job that should not run yet.");
}

function planAssigned(job: ObjectOf<Job>, view: KindView, { before, returnsTo }: AssignRequest<Job>): JobAssigned {
  const { spec, metadata } = job;
  const { vm, template, imageDigest, isImageShared } = returnsTo ?? pinVm(jobKind, job, view);
  const settings = create(JobSettingsSchema, { vm, template, imageDigest, isImageShared });
  const earlier = assignedOf(job);
  const isSame =
    earlier.settings !== undefined && equals(JobSettingsSchema, withoutMarks(earlier.settings), withoutMarks(settings));
  const isSameSchedule = (["schedule", "timeZone", "paused"] as const).every(
    (name) => before?.spec[name] === spec[name],
  );
  const assigned = {
    ...earlier,
    settings: isSame && !hasNewMarks(earlier.settings?.vm, vm) ? earlier.settings : settings,
    scheduleTime: isSameSchedule ? earlier.scheduleTime : metadata.updated?.time,
    isChanged: earlier.isChanged || !isSame,
  };
  const runsNow = before === undefined && returnsTo === undefined && runsAtCreation(spec);
  return runsNow ? addRun(assigned, { requested: metadata.created }) : assigned;
}

/** A job does not run again for the marks of its credentials. */
function withoutMarks(settings: JobSettings): JobSettings {
  return { ...settings, vm: settings.vm && { ...settings.vm, credentialMarks: [] } };
}
