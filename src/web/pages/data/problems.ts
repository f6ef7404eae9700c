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
  const known = useProblems({ subject, withEnded, allProjects }, withEnded ? ENDED_INTERVAL_MS : INTERVAL_MS);
  if (known.value === undefined) return known;
  // Each project has a problem of its own about a lost node, which follows from that of the cluster.
  const ids = new Set(known.value.items.filter(({ project }) => project === "").map(({ id }) => id));
  return { ...known, value: { ...known.value, items: known.value.items.filter(({ causedBy }) => !ids.has(causedBy)) } };
}

export function isOpen({ endTime }: Problem): boolean {
  return endTime === undefined;
}

export function needsAttention(problem: Problem): boolean {
  return isOpen(problem) && problem.silence === undefined;
}
