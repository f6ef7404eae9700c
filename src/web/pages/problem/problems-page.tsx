/** The problems of all projects that the user may see, or the one that a message names. */
import { useContext } from "preact/hooks";
import type { Problem } from "#gen/api/blixard/v1/problem_pb.ts";
import { countText } from "#view/counts.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { isOpen, type KnownProblems, needsAttention, useProblems } from "../data/problems.ts";
import { type Changes, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { Empty, IsOutdated, Loaded, PageHeader, Section } from "../parts/parts.tsx";
import { Incomplete, PAGE_LENGTH } from "../parts/table.tsx";
import { ProblemList } from "./problem-list.tsx";
import { IdleSilences } from "./silences.tsx";

export function ProblemsPage() {
  const id = parameterOf("id");
  const known = useProblems({ id, allProjects: true, withEnded: true, withConsequences: id !== "" });
  const changes = useChanges(known.reload);
  const isCurrent = known.failure === undefined;
  return (
    <>
      <PageHeader title={id === "" ? "Problems" : "Problem"}>
        <p class="muted">
          {id === "" ? (
            "What is wrong in all projects that you may see, and what was wrong in the last week."
          ) : (
            <Link href="/problems">All problems</Link>
          )}
        </p>
      </PageHeader>
      <Loaded of={known}>
        {(value) =>
          id === "" ? (
            <All known={value} isCurrent={isCurrent} changes={changes} />
          ) : (
            <One id={id} problems={value.items} changes={changes} />
          )
        }
      </Loaded>
      {changes.dialog}
    </>
  );
}

interface AllProps {
  readonly known: KnownProblems;
  readonly isCurrent: boolean;
  readonly changes: Changes;
}

function All({ known: { items, silences, isComplete }, isCurrent, changes }: AllProps) {
  const urgent = items.filter(needsAttention);
  const silenced = items.filter((problem) => isOpen(problem) && !needsAttention(problem));
  const used = new Set(silenced.map(({ silence }) => `${silence?.project} ${silence?.target}`));
  const idle = silences.filter(({ project, target }) => !used.has(`${project} ${target}`));
  return (
    <>
      {urgent.length === 0 && isCurrent && <NoProblems silencedCount={silenced.length} />}
      <Part title={countText(urgent.length, "problem")} problems={urgent} changes={changes} />
      <Part title="Silenced" problems={silenced} changes={changes} />
      <IdleSilences silences={idle} changes={changes} />
      <Part title="Ended" problems={items.filter((problem) => !isOpen(problem))} />
      {!isComplete && <Incomplete count={items.length} command="blixard problems" />}
    </>
  );
}

interface PartProps {
  readonly title: string;
  readonly problems: readonly Problem[];
  readonly changes?: Changes;
}

function One({ id, problems, changes }: Omit<PartProps, "title"> & { readonly id: string; readonly changes: Changes }) {
  const own = problems.filter((problem) => problem.id === id);
  if (own.length === 0)
    return <Empty>There is no such problem, or you may not see it. One that has ended is kept for a week.</Empty>;
  return (
    <>
      <Part title="It lasts" problems={own.filter(isOpen)} changes={changes} />
      <Part title="It has ended" problems={own.filter((problem) => !isOpen(problem))} changes={changes} />
      <Part title="What follows from it" problems={problems.filter((problem) => problem.id !== id)} />
    </>
  );
}

function Part({ title, problems, changes }: PartProps) {
  if (problems.length === 0) return null;
  const shown = parameterOf("problems") === "all" ? problems : problems.slice(0, PAGE_LENGTH);
  return (
    <Section title={title}>
      <ProblemList problems={shown} changes={changes} />
      {shown.length < problems.length && (
        <button type="button" onClick={() => setParameters({ problems: "all" })}>
          Show {problems.length - shown.length} more
        </button>
      )}
    </Section>
  );
}

/** With old data, nobody knows that there is no problem. */
export function NoProblems({ silencedCount }: { readonly silencedCount: number }) {
  if (useContext(IsOutdated)) return null;
  return (
    <div class="notice" data-kind="fine">
      <p>
        <strong>{silencedCount === 0 ? "No problems." : "No problem needs attention."}</strong>{" "}
        {silencedCount > 0 && <Link href="/problems">{countText(silencedCount, "is", "are")} silenced.</Link>}
      </p>
    </div>
  );
}
