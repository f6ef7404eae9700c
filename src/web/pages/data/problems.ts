/** Reads the cluster's one list of problems, which the CLI and the notifiers also use. */
import type { ListProblemsRequest, Problem, Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import { type Polled, usePolled } from "./live-data.ts";
import { listAll, type Listed } from "./node-calls.ts";

type Query = Partial<Pick<ListProblemsRequest, "id" | "subject" | "withEnded" | "withConsequences" | "allProjects">>;

export interface KnownProblems extends Listed<Problem> {
  readonly silences: readonly Silence[];
}

export function useProblems(query: Query): Polled<KnownProblems> {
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
    { key: JSON.stringify(query) },
  );
}

/** A node and the cluster belong to no project. */
export function useProblemsOf(subject: string, withEnded: boolean): Polled<KnownProblems> {
  return useProblems({ subject, withEnded, allProjects: subject === "cluster" || subject.startsWith("node/") });
}

export function isOpen({ endTime }: Problem): boolean {
  return endTime === undefined;
}

export function needsAttention(problem: Problem): boolean {
  return isOpen(problem) && problem.silence === undefined;
}
