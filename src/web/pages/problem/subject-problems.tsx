/** The problems of the thing that a page is about. A message may be read long after its problem has ended. */
import { countText } from "#view/counts.ts";
import { isOpen, useProblemsOf } from "../data/problems.ts";
import { useChanges } from "../parts/changes.tsx";
import { Section, Warnings } from "../parts/parts.tsx";
import { ProblemList } from "./problem-list.tsx";

const SHOWN_ENDED = 10;

interface OpenProblemsProps {
  /** For example `group/web`. */
  readonly subject: string;
  /** An object has a warning at once. When it has lasted, a problem says the same and more. */
  readonly warnings?: readonly string[];
  readonly isFailure?: boolean;
}

export function OpenProblems({ subject, warnings = [], isFailure = false }: OpenProblemsProps) {
  const known = useProblemsOf(subject, false);
  const changes = useChanges(known.reload);
  const problems = known.value?.items ?? [];
  const notices = <Warnings of={warnings} isFailure={isFailure} />;
  return (
    <>
      {problems.length === 0 ? (
        notices
      ) : (
        <Section title="Problems">
          <ProblemList problems={problems} changes={changes} />
          {warnings.length > 0 && (
            <details>
              <summary>{countText(warnings.length, "warning")}</summary>
              {notices}
            </details>
          )}
        </Section>
      )}
      {changes.dialog}
    </>
  );
}

export function EndedProblems({ subject }: Pick<OpenProblemsProps, "subject">) {
  const ended = useProblemsOf(subject, true).value?.items.filter((problem) => !isOpen(problem)) ?? [];
  const changes = useChanges();
  if (ended.length === 0) return null;
  return (
    <Section title="Earlier problems">
      <ProblemList problems={ended.slice(0, SHOWN_ENDED)} changes={changes} />
    </Section>
  );
}
