/** Shows the answer of `blixard explain`, newest first: who did what, when and why. */
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import { tracePath } from "#view/paths.ts";
import { type ChartMark, isBadNews } from "#view/usage-charts.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import type { Loading } from "../data/live-data.ts";
import { Link } from "./link.tsx";
import { Loaded, Paragraph, Section, Time } from "./parts.tsx";

export const EXPLAIN_INTERVAL_MS = 15_000;
const SHOWN_AT_FIRST = 25;

interface TimelineProps {
  readonly explained: Loading<{ readonly entries: readonly TimelineEntry[] }>;
}

export function Timeline({ explained }: TimelineProps) {
  return (
    <Section title="What happened">
      <Loaded of={explained}>{({ entries }) => <Entries entries={entries} />}</Loaded>
    </Section>
  );
}

interface EntriesProps {
  readonly entries: readonly TimelineEntry[];
  /** An entry that is marked on charts gets the number of its mark. */
  readonly marks?: readonly ChartMark[];
}

export function Entries({ entries, marks = [] }: EntriesProps) {
  const shown = parameterOf("events") === "all" ? entries : entries.slice(-SHOWN_AT_FIRST);
  const markOf = (entry: TimelineEntry) => marks.find((mark) => mark.entries.includes(entry))?.number;
  return (
    <>
      <ol class="timeline" aria-label="Events" reversed>
        {shown.toReversed().map((entry, index) => (
          <Entry key={entries.length - index} entry={entry} mark={markOf(entry)} />
        ))}
      </ol>
      {shown.length < entries.length && (
        <button type="button" onClick={() => setParameters({ events: "all" })}>
          Show {entries.length - shown.length} earlier
        </button>
      )}
    </>
  );
}

function Entry({ entry, mark }: { readonly entry: TimelineEntry; readonly mark: number | undefined }) {
  const { kind, message, reasons, time, actor, traceId, path } = entry;
  const links = [
    [kind.startsWith("problem") ? "Show problem" : "Show release", path === location.pathname ? "" : path],
    ["Show trace", traceId && tracePath(traceId)],
  ] as const;
  return (
    <li data-bad={isBadNews(entry)} data-mark={mark}>
      <Paragraph text={message} />
      {reasons.map((reason) => (
        <Paragraph key={reason} class="muted" text={reason} />
      ))}
      <p class="muted">
        <Time at={time} /> · {actor}
        {links.map(
          ([title, href]) =>
            href !== "" && [
              " · ",
              <Link key={title} href={href}>
                {title}
              </Link>,
            ],
        )}
      </p>
    </li>
  );
}
