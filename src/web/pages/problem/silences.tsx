/** Silences a problem for a while, and lists the silences. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type Problem, ProblemService, type Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import { parseDuration } from "#base/quantity.ts";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { shownProject } from "../data/address.ts";
import { type Change, type Changes, changesColumn } from "../parts/changes.tsx";
import { Section, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";

const durations = [
  ["1h", "1 hour"],
  ["8h", "8 hours"],
  ["24h", "1 day"],
  ["168h", "1 week"],
  ["720h", "30 days"],
] as const;

function commandOf(project: string, ...words: readonly string[]): string {
  const option = shownProject(project) === "" ? [] : ["--project", project];
  return quoteWordsForShell(["blixard", ...words, ...option]);
}

export function silencing({ id, title, project }: Problem): Change {
  return {
    method: ProblemService.method.createSilence,
    project,
    title: `Silence “${title}”?`,
    consequence: "It stays on the list, but no notifier reports it until the silence ends.",
    nameLabel: "Reason",
    placeholder: "TEXT",
    choice: { label: "For", options: durations },
    command: (reason, duration) => commandOf(project, "silence", id, "--for", duration, "--reason", reason),
    answer: "Silence",
    async run({ problems }, { operationId, name: reason, choice }) {
      const duration = durationFromMs(parseDuration(choice) ?? 0);
      await problems.createSilence({ target: id, project, reason, duration, operationId });
      return { text: `“${title}” is silenced for ${durations.find(([value]) => value === choice)?.[1]}.` };
    },
  };
}

export function unsilencing({ target, project }: Silence): Change {
  return {
    method: ProblemService.method.deleteSilence,
    project,
    title: `End the silence of ${target}`,
    consequence: undefined,
    command: () => commandOf(project, "unsilence", target),
    answer: "End the silence",
    async run({ problems }, { operationId }) {
      await problems.deleteSilence({ target, project, operationId });
      return { text: "The silence has ended." };
    },
  };
}

/** These silences match no problem now, but would hide one that returns. */
export function IdleSilences({
  silences,
  changes,
}: {
  readonly silences: readonly Silence[];
  readonly changes: Changes;
}) {
  if (silences.length === 0) return null;
  const columns: readonly Column<Silence>[] = [
    { title: "Of", kind: "name", cell: ({ target }) => target },
    { title: "Project", cell: ({ project }) => project },
    { title: "Reason", kind: "prose", cell: ({ reason }) => reason },
    { title: "By", cell: ({ caller }) => caller },
    { title: "Ends", cell: ({ endTime }) => <Time at={endTime} /> },
    changesColumn(
      changes,
      ({ target }) => `of ${target}`,
      (silence: Silence) => [unsilencing(silence)],
    ),
  ];
  return (
    <Section title="Other silences" aside={<p>They match no problem now.</p>}>
      <Table
        label="Table of silences"
        columns={columns}
        rows={silences}
        keyOf={({ project, target }) => `${project} ${target}`}
        stacks
      />
    </Section>
  );
}
