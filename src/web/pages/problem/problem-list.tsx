/** Problems as their messages tell them: why, what the cluster has done, and what is left to do. Each leads to its cause. */
import { useContext } from "preact/hooks";
import { type Problem, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { problemPath, tracePath } from "#view/paths.ts";
import { shortDuration, timestampMs } from "#view/time.ts";
import { pathInProject, shownProject } from "../data/address.ts";
import { isOpen } from "../data/problems.ts";
import { ChangeButton, type Changes } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { IsOutdated, Paragraph, Sentence, Time } from "../parts/parts.tsx";
import { silencing, unsilencing } from "./silences.tsx";

interface ProblemListProps {
  readonly problems: readonly Problem[];
  /** Without it, each problem shows only its reason, and links to the rest. */
  readonly changes?: Changes | undefined;
}

export function ProblemList({ problems, changes }: ProblemListProps) {
  return (
    <ul class="problems">
      {problems.map((problem) => (
        <Item key={`${problem.id} ${timestampMs(problem.startTime)}`} problem={problem} changes={changes} />
      ))}
    </ul>
  );
}

function Item({ problem, changes }: Omit<ProblemListProps, "problems"> & { readonly problem: Problem }) {
  const { id, title, reason, path, project, severity } = problem;
  const isHere = path.split("?", 1)[0] === location.pathname;
  const kind = !isOpen(problem) ? "ended" : severity === ProblemSeverity.FAILURE ? "failure" : "warning";
  return (
    <li data-kind={kind}>
      <h3>
        {isHere || path === "" ? title : <Link href={path}>{title}</Link>}{" "}
        {shownProject(project) !== "" && <span class="tag">project {project}</span>}
      </h3>
      <Period problem={problem} />
      <p>
        <Sentence text={reason} />{" "}
        {changes === undefined && <Link href={problemPath(id)}>{isOpen(problem) ? "What to do" : "Details"}</Link>}
      </p>
      {changes && <Details problem={problem} changes={changes} />}
    </li>
  );
}

function Period({ problem: { startTime, endTime } }: { readonly problem: Problem }) {
  if (endTime === undefined) return <Time at={startTime} isDuration />;
  const lastedMs = (timestampMs(endTime) ?? 0) - (timestampMs(startTime) ?? 0);
  return (
    <span>
      ended <Time at={endTime} />, after {shortDuration(Math.max(0, lastedMs))}
    </span>
  );
}

function Details({ problem, changes }: { readonly problem: Problem; readonly changes: Changes }) {
  const { response, advice, traceId, evidence, silence, project, title } = problem;
  const { failedRequest = "", failedTraceId = "", logLine = "" } = evidence ?? {};
  // Without a quorum, a silence could not be stored.
  const isChangeable = !useContext(IsOutdated) && isOpen(problem);
  const traceLink = (id: string, text: string) => <Link href={pathInProject(tracePath(id), project)}>{text}</Link>;
  return (
    <>
      {response !== "" && <Paragraph text={response} />}
      {failedRequest !== "" && <p>Failed request: {failedRequest}</p>}
      {logLine !== "" && (
        <p>
          Log: <code>{logLine}</code>
        </p>
      )}
      {advice !== "" && isOpen(problem) && <Paragraph class="advice" text={advice} />}
      {silence && (
        <p>
          Silenced by {silence.caller}: {silence.reason} (ends <Time at={silence.endTime} />)
        </p>
      )}
      <div class="actions">
        {failedTraceId !== "" && traceLink(failedTraceId, "Show the failed request")}
        {traceId !== "" && traceId !== failedTraceId && traceLink(traceId, "Show trace")}
        {isChangeable && (
          <ChangeButton
            changes={changes}
            change={silence ? unsilencing(silence) : silencing(problem)}
            subject={title}
          />
        )}
      </div>
    </>
  );
}
