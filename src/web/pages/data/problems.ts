/** Reads the cluster's one list of problems, which the CLI and the notifiers also use. */
import type { ListProblemsRequest, Problem, Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import { type Polled, usePolled } from "./live-data.ts";
import { listAll, type Listed } from "./node-calls.ts";

const INTERVAL_MS = 4_000;
const ENDED_INTERVAL_MS = 15_000;

type Query = Partial<Pick<ListProblemsRequest, "id" | "subject" | "withEnded" | "withConsequences" | "allProjects">>;

export interface KnownProblems extends Listed<Problem> {
  readonly silences: readonly Silence[];
}

export function useProblems(query: Query, intervalMs = INTERVAL_MS): Polled<KnownProblems> {
  return usePolled(
    async ({ problems }, call) => {
      const silences: Silence[] = [];
      const list = (page: object) => problems.listProblems({ ...page, ...query }, call);
      const listed = await listAll(list, call, (page) => {
        silences.push(...page.silences);
        return page.problems;
      });
      return { ...listed, silences };
    },
    { key: JSON.stringify(query), intervalMs },
  );
}

/** A node and the cluster belong to no project. */
export function useProblemsOf(subject: string, withEnded: boolean): Polled<KnownProblems> {
  const allProjects = subject === "cluster" || subject.startsWith("node/");
  return useProblems({ subject, withEnded, allProjects }, withEnded ? ENDED_INTERVAL_MS : INTERVAL_MS);
}

export function isOpen({ endTime }: Problem): boolean {
  return endTime === undefined;
}

export function needsAttention(problem: Problem): boolean {
  return isOpen(problem) && problem.silence === undefined;
}
