/** Says in one sentence how two versions compare. Pure. */
import type { QueryEvidence, SourceEvidence } from "#gen/api/blixard/v1/group_pb.ts";
import { findCause, leadingStatement, perRequest } from "./compare-queries.ts";
import { failedShare, type Finding, type Share } from "./compare-source.ts";

/** Messages call the versions so, as in "version 7". */
export interface Versions {
  readonly newName: string;
  /** Undefined: it is a first version. */
  readonly oldName: string | undefined;
}

const nouns: Readonly<Record<string, readonly [one: string, several: string]>> = {
  connections: ["connection", "connections"],
  queries: ["query", "queries"],
};

export function describeFailures(evidence: SourceEvidence, versions: Versions): string {
  const [ofNew, ofOld] = [failedShare(evidence.newTotal), failedShare(evidence.oldTotal)];
  return describeFinding({ kind: "errors", ofNew, ofOld }, evidence, versions);
}

export function describeFinding(finding: Finding, evidence: SourceEvidence, versions: Versions): string {
  const { newName: young, oldName: old } = versions;
  const { source, newWaiting, oldWaiting } = evidence;
  const origin = source === "metrics" || source === "spans" ? `, by the application's ${source}` : "";
  if (finding.kind === "hangs") {
    const most = oldWaiting === 0 ? "none" : `at most ${numberText(oldWaiting)}`;
    return `${young} left ${newWaiting} requests without an answer, ${old} ${most}${origin}`;
  }
  const [one, several] = nouns[source] ?? ["request", "requests"];
  const noun = finding.ofNew.all === 1 ? one : several;
  const [ofNew, ofOld] = [`${shareText(finding.ofNew)} ${noun}`, `${shareText(finding.ofOld)}${origin}`];
  if (finding.kind === "errors") return `${young} failed ${ofNew}${old === undefined ? origin : `, ${old} ${ofOld}`}`;
  const limit = finding.limitMs < 1000 ? `${finding.limitMs} ms` : `${finding.limitMs / 1000} s`;
  return `${young} took longer than ${limit} for ${ofNew}, ${old} for ${ofOld}`;
}

export function describeManyQueries(queries: QueryEvidence, versions: Versions): string {
  const { ofNew, ofOld } = perRequest(queries) ?? {};
  const [newTime, oldTime] = [timeText(ofNew?.requestMs), timeText(ofOld?.requestMs)];
  const times = `${versions.newName} took ${newTime} for a request on average, ${versions.oldName} ${oldTime}`;
  return times + describeSlowQueries(queries);
}

/** Continues a sentence about slow requests. Empty: the queries do not explain them. */
export function describeSlowQueries(queries: QueryEvidence | undefined): string {
  const cause = queries && findCause(queries);
  const { ofNew, ofOld } = (queries && perRequest(queries)) ?? {};
  if (cause === undefined || ofNew === undefined || ofOld === undefined) return "";
  const change =
    cause === "calls"
      ? `a request makes ${meanText(ofNew.queries)} queries instead of ${meanText(ofOld.queries)}`
      : `the queries of a request take ${timeText(ofNew.queryMs)} instead of ${timeText(ofOld.queryMs)}`;
  const statement = leadingStatement(queries, cause);
  return `; ${change}${statement ? `, ${cause === "calls" ? "most often" : "above all"} \`${statement.text}\`` : ""}`;
}

/** Continues a sentence about failures. Empty: the new version has no failed queries, or the old one has some too. */
export function describeFailedQueries(
  queries: QueryEvidence | undefined,
  sources: readonly SourceEvidence[],
  doubted: SourceEvidence,
): string {
  const statement = leadingStatement(queries, "failures");
  const isOld = sources.some(({ source, oldTotal }) => source === "queries" && failedShare(oldTotal).bad > 0);
  if (statement === undefined || (isOld && doubted.source !== "queries")) return "";
  return `; the database answered \`${statement.text}\` with error ${statement.errorCode}`;
}

function shareText({ bad, all }: Share): string {
  return `${numberText(Math.min(bad, all))} of ${all}`;
}

function numberText(count: number): string {
  return ["none", "one"][count] ?? String(count);
}

function meanText(mean: number): string {
  return String(Number(mean.toFixed(mean < 10 ? 1 : 0)));
}

function timeText(timeMs = 0): string {
  return timeMs < 1000 ? `${meanText(timeMs)} ms` : `${meanText(timeMs / 1000)} s`;
}
