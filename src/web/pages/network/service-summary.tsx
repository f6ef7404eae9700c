/** The parts of a service's summary: its health, its addresses and its last release. */
import { useContext } from "preact/hooks";
import type { ServiceSummary } from "#gen/api/blixard/v1/explain_pb.ts";
import { problemPath } from "#view/paths.ts";
import { healthOfService, lastReleaseLink, type ServiceHealth, servingCountText } from "#view/service-summary.ts";
import { pathInProject } from "../data/address.ts";
import { Link } from "../parts/link.tsx";
import { IsOutdated, StateMark, Time } from "../parts/parts.tsx";

interface SummaryProps {
  readonly of: ServiceSummary;
}

const healthMarks: Readonly<Record<ServiceHealth, string>> = {
  down: "failed",
  "has a problem": "failed",
  degraded: "pending",
  "has a warning": "pending",
  healthy: "running",
};

export function Health({ of: summary }: SummaryProps) {
  const health = healthOfService(summary);
  const { problem } = summary;
  if (useContext(IsOutdated)) {
    return (
      <>
        <StateMark state="unknown" />
        <p class="muted small">last known: {health}</p>
      </>
    );
  }
  return (
    <>
      <StateMark state={health} kind={healthMarks[health]} />
      <p class="muted small">
        {servingCountText(summary)}
        {problem && [
          " · ",
          <Link key="problem" href={problemPath(problem.id)}>
            {problem.title}
          </Link>,
        ]}
      </p>
    </>
  );
}

export function Addresses({ urls }: { readonly urls: readonly string[] }) {
  if (urls.length === 0) return <span class="muted">only inside its network</span>;
  return urls.map((url) => (
    <div key={url} class="address">
      {/^https?:\/\/[^*]/.test(url) ? (
        <a href={url} target="_blank" rel="noreferrer">
          {url}
        </a>
      ) : (
        url.replace(/^0\.0\.0\.0:(.*)/, "port $1 of every node")
      )}
    </div>
  ));
}

const releaseMarks: Readonly<Record<string, string>> = { succeeded: "running", failed: "failed", cancelled: "stopped" };

export function LastRelease({ of: { lastRelease, project } }: SummaryProps) {
  if (lastRelease === undefined) return <span class="muted">none</span>;
  const [title, path] = lastReleaseLink(lastRelease);
  return (
    <>
      <Link href={pathInProject(path, project)}>{title}</Link>
      <p class="muted small">
        <StateMark state={lastRelease.state} kind={releaseMarks[lastRelease.state] ?? "starting"} />{" "}
        <Time at={lastRelease.time} />
      </p>
    </>
  );
}
