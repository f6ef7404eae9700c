/** The part of the rule that decides by the evidence about requests, and by how long it has been gathered. Pure. */
import { type Evidence, Verdict as Result } from "#gen/api/blixard/v1/group_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { mayMakeTooManyQueries } from "./compare-queries.ts";
import { failsMost, isSuspect } from "./compare-source.ts";
import { JUDGE_INTERVAL_MS } from "./plan-evidence.ts";
import type { Verdict } from "./verdict.ts";

export interface Comparison {
  readonly evidence: Evidence | undefined;
  /** The version has served for `observedMs` of the time for which it should be compared. */
  readonly observedMs: number;
  readonly wantedMs: number;
  /** A version that fails most of its requests gets this long to show better ones. */
  readonly patienceMs: number;
}

/** A verdict takes several rounds. A version that looks worse when its time is over gets this much more. */
const DOUBT_MS = 60_000;
/** A cold cache and too many queries differ only after two periods. */
const DOUBT_ABOUT_QUERIES_MS = 180_000;
/** On a quiet service, a good version needs many minutes to outweigh a stray failure. */
const PATIENCE_FOR_FEW_FAILURES = 6;
const reasons = { errors: "more_errors", slow: "slower", unproved: "unproved" } as const;

export function judgeRequests({ evidence, observedMs, wantedMs, patienceMs }: Comparison): Verdict {
  const { verdict, message = "", sources = [], unprovedRounds = 0 } = evidence ?? {};
  if (verdict === Result.MORE_ERRORS) return { kind: "bad", reason: reasons.errors, message };
  if (verdict === Result.SLOWER) return { kind: "bad", reason: reasons.slow, message };
  if (observedMs >= wantedMs && verdict === Result.UNPROVED) {
    const limitMs = patienceMs * (sources.some(failsMost) ? 1 : PATIENCE_FOR_FEW_FAILURES);
    const end = `${formatDuration(limitMs)} brought too few good requests to outweigh the failures: ${message}`;
    return unprovedRounds * JUDGE_INTERVAL_MS < limitMs
      ? { kind: "pending", reason: reasons.unproved, message: `it waits for more good requests, because ${message}` }
      : { kind: "bad", reason: reasons.unproved, message: end };
  }
  const doubtMs = mayMakeTooManyQueries(evidence?.queries)
    ? DOUBT_ABOUT_QUERIES_MS
    : sources.some(isSuspect)
      ? DOUBT_MS
      : 0;
  const isOver = observedMs >= wantedMs + doubtMs;
  return isOver ? { kind: "good", reason: "serving", message } : { kind: "pending", reason: "observing", message: "" };
}

/** Checks cannot show that such a fault has ended, so the version does not become good by serving. */
export function isAboutRequests(reason: string | undefined): boolean {
  return Object.values(reasons).some((each) => each === reason);
}
