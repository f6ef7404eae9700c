/** Asks the nodes what the store does not know, in the background, and keeps the answers for one term of the leader. */
import type { CheckNodeResponse } from "#gen/api/blixard/node/v1/problem_pb.ts";
import type { ProblemEvidence } from "#gen/api/blixard/v1/problem_pb.ts";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { EvidenceQuery } from "#model/log/log-query.ts";
import type { NodeChecks } from "./find-reported-problems.ts";
import { type Finding, joinEvidence } from "./finding.ts";

export interface ProblemPorts {
  /** Leaves out the nodes that do not answer. */
  checkNodes(signal: AbortSignal): Promise<NodeChecks>;
  /** Returns undefined if the nodes that answer have nothing. */
  readEvidence(project: string, query: EvidenceQuery, signal: AbortSignal): Promise<ProblemEvidence | undefined>;
}

export interface QuestionOptions {
  readonly ports: () => ProblemPorts | undefined;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const CHECK_INTERVAL_MS = 20_000;
const EVIDENCE = {
  /** A problem opens without its evidence after this time. */
  waitMs: 8_000,
  /** Guests send their spans and logs in batches, so these may come a little later than the failure. */
  attempts: 3,
  pauseMs: 10_000,
  /** Each search asks all nodes. */
  concurrent: 4,
} as const;

interface Search {
  /** Another query, such as one for the next run of a job, begins another search. */
  readonly key: string;
  readonly startMs: number;
  attempts: number;
  nextMs: number;
  found?: ProblemEvidence | undefined;
}

export function createNodeQuestions({ ports, clock, tasks }: QuestionOptions) {
  let checks: NodeChecks | undefined;
  let nextCheckMs = 0;
  const searches = new Map<string, Search>();
  let runningCount = 0;

  function search(own: Search, project: string, query: EvidenceQuery, signal: AbortSignal): void {
    const connected = ports();
    if (connected === undefined || runningCount >= EVIDENCE.concurrent || clock.monotonicMs() < own.nextMs) return;
    runningCount++;
    own.nextMs = Infinity;
    tasks.run({ name: "problem_evidence", signal }, async () => {
      try {
        own.found = joinEvidence(await connected.readEvidence(project, query, signal), own.found);
      } finally {
        runningCount--;
        own.attempts++;
        const isComplete = Boolean(own.found?.logLine && (!query.failedTraceId || own.found.failedRequest));
        if (!isComplete && own.attempts < EVIDENCE.attempts) own.nextMs = clock.monotonicMs() + EVIDENCE.pauseMs;
      }
    });
  }

  return {
    /** Returns undefined until the nodes have been asked once. */
    checks: (): NodeChecks | undefined => checks,
    /** Begins a round if one is due. */
    checkNodes(signal: AbortSignal): void {
      const connected = ports();
      if (connected === undefined || clock.monotonicMs() < nextCheckMs) return;
      nextCheckMs = Infinity;
      tasks.run({ name: "problem_checks", signal }, async () => {
        try {
          const { answers, measured } = await connected.checkNodes(signal);
          // `measured` has every node that the cluster still has.
          const earlier = [...(checks?.answers ?? [])].filter(([nodeId]) => measured.has(nodeId));
          checks = { answers: new Map<string, CheckNodeResponse>([...earlier, ...answers]), measured };
        } finally {
          nextCheckMs = clock.monotonicMs() + CHECK_INTERVAL_MS;
        }
      });
    },
    /** @param isStored an earlier leader has found the evidence, and the node that had it may be gone */
    collectEvidence(findings: ReadonlyMap<string, Finding>, isStored: (id: string) => boolean, signal: AbortSignal) {
      for (const id of searches.keys()) if (!findings.has(id)) searches.delete(id);
      for (const [id, { project, evidence: query }] of findings) {
        if (query === undefined) continue;
        const key = `${query.logSource} ${query.logVersion}`;
        const known = searches.get(id);
        const nextMs = known === undefined && isStored(id) ? Infinity : 0;
        const own = known?.key === key ? known : { key, startMs: clock.monotonicMs(), attempts: 0, nextMs };
        searches.set(id, own);
        search(own, project, query, signal);
      }
    },
    evidenceOf: (id: string): ProblemEvidence | undefined => searches.get(id)?.found,
    isAwaited(id: string): boolean {
      const own = searches.get(id);
      return own?.attempts === 0 && clock.monotonicMs() - own.startMs < EVIDENCE.waitMs;
    },
  };
}
