/** Shows the answer of `blixard explain`, newest first: who did what, when and why. */
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import { tracePath } from "#view/paths.ts";
import type { Loading } from "../data/live-data.ts";
import { Link } from "./link.tsx";
import { Loaded, Paragraph, Section, Time } from "./parts.tsx";

export const EXPLAIN_INTERVAL_MS = 15_000;

interface TimelineProps {
  readonly explained: Loading<{ readonly entries: readonly TimelineEntry[] }>;
}

export function Timeline({ explained }: TimelineProps) {
  return (
    <Section title="What happened">
      <Loaded of={explained}>
        {({ entries }) => (
          <ol class="timeline" reversed>
            {entries.toReversed().map((entry, index) => (
              <Entry key={entries.length - index} entry={entry} />
            ))}
          </ol>
        )}
      </Loaded>
    </Section>
  );
}

function Entry({ entry: { kind, message, reasons, time, actor, traceId } }: { readonly entry: TimelineEntry }) {
  return (
    <li data-kind={kind}>
      <Paragraph text={message} />
      {reasons.map((reason) => (
        <Paragraph key={reason} class="muted" text={reason} />
      ))}
      <p class="muted">
        <Time at={time} /> · {actor}
        {traceId === "" ? null : (
          <>
            {" · "}
            <Link href={tracePath(traceId)}>Show trace</Link>
          </>
        )}
      </p>
    </li>
  );
}
