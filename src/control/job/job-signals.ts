/** The spans and metrics of jobs. Only the leader reports them. */
import { type Job, type JobRun, JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { jobFailed, jobRuns } from "#gen/telemetry/metrics.ts";
import { jobRun } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { runSentence, runStateName } from "#kinds/declared/job/job-texts.ts";
import { failedRunOf } from "#kinds/declared/job/runs.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import type { Metrics, Telemetry } from "#telemetry/port.ts";
import { timeFromMessage, traceContextFromMessage } from "#wire/common-codec.ts";

const RESULT = "blixard.job.result";
const results = jobRuns.attributes[RESULT].values;

export function attributesOf({ metadata }: ObjectOf<Job>) {
  return { "blixard.project.name": metadata.project, "blixard.job.name": metadata.name };
}

export function observeJobs(view: () => KindView, metrics: Metrics): Disposable {
  for (const result of results) metrics.bind(jobRuns, { [RESULT]: result });
  return metrics.observeGroup({
    name: "jobs",
    metrics: [jobFailed],
    intervalMs: 5000,
    timeoutMs: 5000,
    async collect(observer) {
      for (const job of view().objects(jobKind))
        observer.observe(jobFailed, failedRunOf(job) ? 1 : 0, attributesOf(job));
    },
  });
}

/** The span is made at the end from the stored times, because another leader may have begun the run. */
export function reportEnd({ tracing, metrics, logger }: Telemetry, job: ObjectOf<Job>, run: JobRun): void {
  const result = results.find((each) => each === runStateName(run).replace(" ", "_")) ?? "unknown";
  const attributes = { ...attributesOf(job), "blixard.job.run": run.number, [RESULT]: result };
  const parent = traceContextFromMessage(run.requested?.trace) ?? null;
  const span = tracing.startSpan(jobRun, { parent, attributes, startTimeMs: timeFromMessage(run.createTime) });
  const isBad = run.state !== JobRunState.SUCCEEDED && run.state !== JobRunState.CANCELLED;
  if (isBad) span.setError(new BlixardError("JOB_FAILED", runSentence(job, run)));
  span.end(Math.max(timeFromMessage(run.createTime), timeFromMessage(run.endTime)));
  metrics.bind(jobRuns, { [RESULT]: result }).add(1, span.context);
  tracing.run(span.context, () => logger.info(runSentence(job, run), attributes));
}
