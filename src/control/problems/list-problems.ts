/** Reads the stored problems for one reader, such as a caller of the API or a notifier. Pure. */
import { type Problem, ProblemSeverity, type Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import { projectKind } from "#kinds/declared/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";

/** Problems and silences of the cluster have this project. */
export const OF_CLUSTER = "";

export interface ProblemQuery {
  /** Says whether the reader gets the problems of a project, or those `OF_CLUSTER`. */
  readonly sees: (project: string) => boolean;
  readonly withEnded?: boolean;
  /** Otherwise, a problem is left out if the reader sees its cause. */
  readonly withConsequences?: boolean;
}

/** Returns the problems in the order of `rankOf`, each with its silence. */
export function listProblems(view: StoreView, nowMs: number, query: ProblemQuery): readonly Problem[] {
  const { sees, withEnded = false, withConsequences = false } = query;
  const records = Array.from(view.problems.values(), ({ value }) => value).filter(
    (problem) => (withEnded || isOpen(problem)) && isOfPresentProject(view, problem),
  );
  const projectsOfCauses = new Map(records.map(({ id, project }) => [id, project]));
  const seesCause = ({ causedBy }: Problem): boolean => {
    const project = projectsOfCauses.get(causedBy);
    return project !== undefined && sees(project);
  };
  const silences = new Map(listSilences(view, nowMs, sees).map((each) => [`${each.project} ${each.target}`, each]));
  const ownSilenceOf = (problem: Problem): Silence | undefined =>
    targetsOf(problem).flatMap((target) => silences.get(`${problem.project} ${target}`) ?? [])[0];
  const parts = Map.groupBy(silences.size === 0 ? [] : records.filter(isOpen), ({ causedBy }) => causedBy);
  /** A summary is silent while all its parts are. */
  function silenceOfParts({ id, partCount }: Problem): Silence | undefined {
    const all = (partCount === 0 ? [] : (parts.get(id) ?? [])).map(ownSilenceOf);
    return all.includes(undefined) ? undefined : all[0];
  }
  return records
    .filter((problem) => sees(problem.project) && (withConsequences || !seesCause(problem)))
    .map((problem) => {
      const silence = ownSilenceOf(problem) ?? silenceOfParts(problem);
      return { rank: rankOf(problem), problem: silence && isOpen(problem) ? { ...problem, silence } : problem };
    })
    .toSorted((left, right) => (left.rank < right.rank ? -1 : 1))
    .map(({ problem }) => problem);
}

/** Returns the silences that have not ended. */
export function listSilences(view: StoreView, nowMs: number, sees: ProblemQuery["sees"]): readonly Silence[] {
  return Array.from(view.silences.values(), ({ value }) => value).filter(
    (silence) => sees(silence.project) && timeFromMessage(silence.endTime) > nowMs && isOfPresentProject(view, silence),
  );
}

export function isOpen({ endTime }: Problem): boolean {
  return endTime === undefined;
}

/** Returns an empty ID for the cluster, and undefined if there is no such project. */
export function projectIdOf(view: StoreView, project: string): string | undefined {
  return project === OF_CLUSTER ? "" : view.object(projectKind, project, project)?.metadata.id;
}

export function isOfPresentProject(view: StoreView, { project, projectId }: Problem | Silence): boolean {
  return projectIdOf(view, project) === projectId;
}

/** Returns `group/web`, or `cluster`. */
export function subjectText({ subject }: Pick<Problem, "subject">): string {
  return [subject?.kind, subject?.name].filter(Boolean).join("/");
}

function targetsOf(problem: Problem): readonly string[] {
  return [problem.id, subjectText(problem)];
}

/** Subtracting a time from this gives a number that always has the same length. */
const LATEST_TIME_MS = 9e14;

/** Returns a text that sorts open failures first, then open warnings, then what has ended. Each part begins with the newest. */
export function rankOf(problem: Problem): string {
  const urgency = problem.severity === ProblemSeverity.FAILURE ? "a" : "b";
  return `${isOpen(problem) ? urgency : "c"} ${LATEST_TIME_MS - Math.round(timeFromMessage(problem.startTime))} ${problem.id}`;
}
