/** The commands that begin, end, list and wait for the runs of jobs. */
import { type Job, type JobRun, JobRunState, JobSchema, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { causeText, durationText, runSentence, runStateName } from "#kinds/declared/job/job-texts.ts";
import { activeRunOf, assignedOf, isActive } from "#kinds/declared/job/runs.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { timestampText } from "#view/time.ts";
import { GetTraceResponseSchema, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { traceLines, waterfallOptions } from "./vm/trace.ts";
import { defineCommand } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { ProgramFailedError } from "../failure.ts";
import { showLastLines } from "../log/last-lines.ts";
import { changeOptions, nodeOptions } from "../node-options.ts";
import type { Column } from "../output/table.ts";
import { startLimit, waitFor, type WaitOptions, waitOptions } from "../wait.ts";
import { nameArgument, objectCommands, report } from "./object-commands.ts";

type JobObject = ObjectOf<Job>;

const EXIT_CODE = "the exit code is that of the job's program, or 1 if the run has failed without one.";
const named = { name: nameArgument(jobKind) };

export const jobCreate = objectCommands.create(jobKind, {
  description: `Without --schedule and --on-demand, it runs at once. With --wait, ${EXIT_CODE}`,
  finish: (context, job, options) =>
    options.wait === true && activeRunOf(job as JobObject) !== undefined
      ? awaitResult(context, job as JobObject, options)
      : report(context, jobKind, job, "is created"),
});

export const jobRun = defineCommand({
  summary: "Runs a job now.",
  description: `A job has one run at a time. With --wait, ${EXIT_CODE}`,
  arguments: named,
  options: { ...waitOptions, ...changeOptions },
  examples: { "Run it, and wait for its end": "blixard job run migrate --wait" },
  async run(context, { name }, { operationId = "", ...options }) {
    const job = await context.node.client(JobService).runJob({ name, operationId });
    if (options.wait) return awaitResult(context, job as JobObject, options);
    await context.printer.outcome(JobSchema, job, `run ${activeRunOf(job)?.number} of job ${name} is requested`);
  },
});

export const jobWait = defineCommand({
  summary: "Waits for the end of a job's last run.",
  description: `It also waits for retries. Then ${EXIT_CODE}`,
  arguments: named,
  options: { timeout: waitOptions.timeout, ...nodeOptions },
  examples: { "Wait for a job that a file has created": "blixard job wait import" },
  readOnly: true,
  run: async (context, { name }, options) =>
    awaitResult(context, (await context.node.client(JobService).getJob({ name })) as JobObject, options),
});

export const jobCancel = defineCommand({
  summary: "Ends the run of a job that is in progress.",
  description: "Its program is asked to stop, and its VM is deleted. A release that waits for the run fails.",
  arguments: named,
  options: changeOptions,
  examples: { "End a run": "blixard job cancel migrate" },
  async run({ node, printer }, { name }, { operationId = "" }) {
    const job = await node.client(JobService).cancelJob({ name, operationId });
    const run = activeRunOf(job);
    const text =
      run === undefined ? `job ${name} has no run in progress` : `run ${run.number} of job ${name} is being cancelled`;
    await printer.outcome(JobSchema, job, text);
  },
});

const columns: readonly Column<JobRun>[] = [
  { title: "RUN", value: ({ number }) => String(number) },
  { title: "STATE", value: runStateName },
  { title: "EXIT CODE", value: ({ exitCode }) => String(exitCode ?? "") },
  { title: "STARTED", value: ({ startTime }) => timestampText(startTime) },
  { title: "TOOK", align: "right", value: durationText },
  { title: "ASKED BY", value: causeText },
  { title: "VM", value: ({ vmName }) => vmName },
  { title: "TRACE", value: ({ requested }) => requested?.trace?.traceId ?? "" },
  { title: "WHY", value: ({ message }) => message },
];

export const jobHistory = defineCommand({
  summary: "Lists the last ten runs of a job.",
  arguments: named,
  options: nodeOptions,
  examples: { "Show their exit codes": "blixard job history migrate" },
  readOnly: true,
  async run({ node, printer }, { name }) {
    const job = await node.client(JobService).getJob({ name });
    await printer.list(JobSchema, job, { rows: assignedOf(job).runs, columns, whenEmpty: "The job has not run yet." });
  },
});

export const jobTrace = defineCommand({
  summary: "Shows the trace of a job's run.",
  arguments: { ...named, run: { description: "Number of the run (default: the newest).", optional: true } },
  options: { ...waterfallOptions, ...nodeOptions },
  examples: { "See where its time went": "blixard job trace migrate" },
  readOnly: true,
  async run({ node, io, printer }, { name, run }, options) {
    const { runs } = assignedOf(await node.client(JobService).getJob({ name }));
    const value = runs.find(({ number }) => run === undefined || run === String(number))?.requested?.trace?.traceId;
    if (value === undefined) {
      const hint = `\`blixard job history ${name}\` lists its runs.`;
      throw new BlixardError("TRACE_NOT_FOUND", `job ${name} has no trace of such a run`, { hint });
    }
    const trace = await node.client(TelemetryService).getTrace({ subject: { case: "traceId", value } });
    await printer.message(GetTraceResponseSchema, trace, (layout) => traceLines(trace, options, layout, io));
  },
});

async function awaitResult(context: CommandContext, begun: JobObject, options: Partial<WaitOptions>): Promise<void> {
  const { job, run } = await followRun(context, begun, options);
  await context.printer.outcome(JobSchema, job, runSentence(begun, run));
}

/** Waits for the newest run that `begun` has, and for its retries. @throws ProgramFailedError unless it succeeds */
export async function followRun(context: CommandContext, begun: JobObject, { timeout }: Partial<WaitOptions>) {
  const { id, name, project } = begun.metadata;
  const [first] = assignedOf(begun).runs;
  const command = `\`blixard job run ${name}\``;
  if (first === undefined)
    throw new BlixardError("JOB_FAILED", `job ${name} has not run yet`, { hint: `${command} runs it.` });
  // Another server may not know the run yet.
  const runOf = (job: Job): JobRun =>
    assignedOf(job).runs.find(({ number, retry }) => number - retry === first.number - first.retry) ?? first;
  const job = await waitFor<Job>(context, startLimit(timeout), {
    name: `job ${name}`,
    goal: "complete",
    hint: `\`blixard job wait ${name}\` waits again.`,
    async *read(call) {
      yield await context.node.client(JobService).getJob({ name: id, project }, call);
    },
    judge(current) {
      const run = runOf(current);
      if (!isActive(run)) return undefined;
      const detail = current.status?.progress ?? "";
      const failed = assignedOf(current).runs.slice(1, 1 + run.retry);
      return {
        state: runStateName(run),
        detail,
        reason: detail,
        notes: failed.map((each) => runSentence(begun, each)),
      };
    },
  });
  const run = runOf(job);
  await showLastLines(context, { source: `job/${name}`, version: run.number, project });
  if (run.state === JobRunState.SUCCEEDED) return { job, run };
  const advice = run.state === JobRunState.FAILED ? "Remove the cause" : "Check what it has done";
  throw new ProgramFailedError(runSentence(begun, run), `${advice}. Then ${command} runs it again.`, run.exitCode || 1);
}
