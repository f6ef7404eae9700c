/** Shows the runs of a job, and has the button that begins or cancels one. */
import { type Job, type JobRun, JobRunState, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { causeText, durationText, explainJob, runStateName } from "#kinds/declared/job/job-texts.ts";
import { activeRunOf, assignedOf, isActive } from "#kinds/declared/job/runs.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { tracePath, vmPath } from "#view/paths.ts";
import { commandInProject } from "../data/address.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { Paragraph, Section, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";

interface JobProps {
  readonly job: ObjectOf<Job>;
}

const markKinds: Readonly<Partial<Record<JobRunState, string>>> = {
  [JobRunState.PENDING]: "starting",
  [JobRunState.RUNNING]: "starting",
  [JobRunState.SUCCEEDED]: "running",
  [JobRunState.CANCELLED]: "stopped",
};

const columns: readonly Column<JobRun>[] = [
  {
    title: "Run",
    kind: "name",
    cell: (run) =>
      isActive(run) && run.vmName !== "" ? (
        <Link href={vmPath(run.vmName)}>Run {run.number}</Link>
      ) : (
        `Run ${run.number}`
      ),
  },
  {
    title: "State",
    kind: "prose",
    cell: (run) => (
      <>
        <StateMark state={runStateName(run)} kind={markKinds[run.state] ?? "failed"} />
        {run.message !== "" && <Paragraph class="small muted" text={run.message} />}
      </>
    ),
  },
  { title: "Asked by", kind: "prose", shownFrom: "medium", cell: causeText },
  { title: "Started", shownFrom: "medium", cell: ({ startTime }) => startTime && <Time at={startTime} /> },
  { title: "Took", kind: "number", shownFrom: "medium", cell: durationText },
  {
    title: "Trace",
    cell: ({ requested }) => requested?.trace && <Link href={tracePath(requested.trace.traceId)}>Trace</Link>,
  },
];

export function JobDetails({ job }: JobProps) {
  const { runs } = assignedOf(job);
  return (
    <Section title="Runs">
      <Paragraph text={explainJob(job)} />
      {runs.length > 0 && (
        <Table label="Table of runs" columns={columns} rows={runs} keyOf={({ number }) => String(number)} />
      )}
    </Section>
  );
}

export function JobActions({ job }: JobProps) {
  const changes = useChanges();
  const { id, name } = job.metadata;
  const running: Change = {
    method: JobService.method.runJob,
    title: `Run ${name} now?`,
    consequence: "Its program runs once more, and may change data.",
    command: () => commandInProject("job", "run", name),
    answer: "Run",
    async run({ jobs }, { operationId }) {
      await jobs.runJob({ name: id, operationId });
      return { text: `A run of ${name} is requested. The table of runs shows how it goes.` };
    },
  };
  const cancelling: Change = {
    method: JobService.method.cancelJob,
    title: `End the run of ${name}?`,
    consequence: "Its program is asked to stop. A release that waits for the run fails.",
    command: () => commandInProject("job", "cancel", name),
    answer: "End the run",
    async run({ jobs }, { operationId }) {
      await jobs.cancelJob({ name: id, operationId });
      return { text: `The program of ${name} is asked to stop.` };
    },
  };
  return (
    <>
      <ChangeButton changes={changes} change={activeRunOf(job) === undefined ? running : cancelling} />
      {changes.dialog}
    </>
  );
}
