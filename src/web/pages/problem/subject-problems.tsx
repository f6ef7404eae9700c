/** The problems of the thing that a page is about. A message may be read long after its problem has ended. */
import { isOpen, useProblemsOf } from "../data/problems.ts";
import { useChanges } from "../parts/changes.tsx";
import { Section, Warnings } from "../parts/parts.tsx";
import { ProblemList } from "./problem-list.tsx";

const SHOWN_ENDED = 10;

interface OpenProblemsProps {
  /** For example `group/web`. */
  readonly subject: string;
  /** An object has a warning at once. It becomes a problem when it lasts, and is then shown only as that. */
  readonly warnings?: readonly string[];
  readonly isFailure?: boolean;
}

export function OpenProblems({ subject, warnings = [], isFailure = false }: OpenProblemsProps) {
  const known = useProblemsOf(subject, false);
  const changes = useChanges(known.reload);
  const problems = known.value?.items ?? [];
  const told = problems
    .map(({ reason }) => reason)
    .join(" ")
    .toLowerCase();
  const isTold = (warning: string): boolean =>
    told.includes(
      warning
        .split(/[.;](?: |$)/, 1)
        .join("")
        .toLowerCase(),
    );
  return (
    <>
      {problems.length > 0 && (
        <Section title="Problems">
          <ProblemList problems={problems} changes={changes} />
        </Section>
      )}
      <Warnings of={warnings.filter((warning) => !isTold(warning))} isFailure={isFailure} />
      {changes.dialog}
    </>
  );
}

export function EndedProblems({ subject }: Pick<OpenProblemsProps, "subject">) {
  const ended = useProblemsOf(subject, true).value?.items.filter((problem) => !isOpen(problem)) ?? [];
  if (ended.length === 0) return null;
  return (
    <Section title="Earlier problems">
      <ProblemList problems={ended.slice(0, SHOWN_ENDED)} />
    </Section>
  );
}
