/**
 * Judges a version by all sources, and says why. Each source is compared only with itself. Pure.
 *
 * Choosing one source for each VM fails in usual cases: Node.js and Python have histograms for HTTP but only spans for
 * gRPC, and the edge does not see calls from other VMs.
 */
import { create } from "@bufbuild/protobuf";
import {
  type Evidence,
  EvidenceSchema,
  type SourceEvidence,
  SourceEvidenceSchema,
  Verdict,
} from "#gen/api/blixard/v1/group_pb.ts";
import { countSources, type MemberReading, sumCounts } from "#model/group/request-counts.ts";
import {
  compareRound,
  ENOUGH_REQUESTS,
  failedShare,
  failsMost,
  type Finding,
  findWorse,
  hasUnexplainedFailures,
  type Share,
  type Side,
} from "./compare-source.ts";

/** Messages call the versions so, as in "version 7". */
export interface Versions {
  readonly newName: string;
  /** Undefined: it is a first version. */
  readonly oldName: string | undefined;
}

export interface Round {
  readonly newMembers: readonly MemberReading[];
  /** Undefined: the old version has no members. */
  readonly oldMembers: readonly MemberReading[] | undefined;
}

/** Begins with requests that the nodes remember. They are not weighed, but count in the totals. */
export function beginEvidence({ newMembers, oldMembers = [] }: Round): Evidence {
  const sources = countSources.flatMap((source) => {
    const [ofNew, ofOld] = [sideOf(newMembers, source), sideOf(oldMembers, source)];
    const totals = { newTotal: sumCounts([ofNew]), oldTotal: sumCounts([ofOld]) };
    return ofNew.requests + ofOld.requests === 0
      ? []
      : { source, ...totals, oldWaiting: Math.max(0, ...ofOld.waiting) };
  });
  return create(EvidenceSchema, { verdict: Verdict.TOO_LITTLE_TRAFFIC, sources });
}

export function planEvidence(before: Evidence, round: Round, versions: Versions): Evidence {
  const sources = countSources.flatMap((source) => {
    const earlier = before.sources.find((each) => each.source === source);
    const [ofNew, ofOld] = [sideOf(round.newMembers, source), round.oldMembers && sideOf(round.oldMembers, source)];
    if (earlier === undefined && ofNew.requests + (ofOld?.requests ?? 0) === 0) return [];
    return compareRound(earlier ?? create(SourceEvidenceSchema, { source }), ofNew, ofOld);
  });
  const hasEdge = sources.some(({ source }) => source === "edge");
  for (const evidence of sources) {
    // Only the edge can tell a request that hangs from a stream of events.
    if (hasEdge && evidence.source !== "edge") evidence.hangingRounds = 0;
    const finding = findWorse(evidence);
    if (finding === undefined) continue;
    const verdict = finding.kind === "errors" ? Verdict.MORE_ERRORS : Verdict.SLOWER;
    const message = describe(finding, evidence, versions);
    return { ...before, sources, verdict, message, ...exampleOf(round, finding.kind) };
  }
  const judged = judgeUnproved(sources, versions) ?? judgeHarmless(sources, versions);
  const unprovedRounds = judged.verdict === Verdict.UNPROVED ? before.unprovedRounds + 1 : 0;
  return { ...before, sources, ...judged, unprovedRounds, ...exampleOf(round, "errors") };
}

function sideOf(members: readonly MemberReading[], source: string): Side {
  const readings = members
    .filter(({ isDisturbed }) => !isDisturbed)
    .map(({ sources }) => sources.filter((each) => each.source === source));
  const waiting = readings.map((ofNodes) => ofNodes.reduce((sum, each) => sum + each.waiting, 0));
  return { ...sumCounts(readings.flat()), waiting };
}

/** A first version has nothing that could explain its failures, so only a majority of them counts. */
function judgeUnproved(sources: readonly SourceEvidence[], versions: Versions) {
  const doubted = sources.find(failsMost) ?? (versions.oldName ? sources.find(hasUnexplainedFailures) : undefined);
  return doubted && { verdict: Verdict.UNPROVED, message: describeFailures(doubted, versions) };
}

function judgeHarmless(sources: readonly SourceEvidence[], versions: Versions) {
  const sizeOf = ({ newTotal, oldTotal }: SourceEvidence) => Math.min(newTotal?.requests ?? 0, oldTotal?.requests ?? 0);
  const enough = sources.find((each) => sizeOf(each) >= ENOUGH_REQUESTS);
  const shown = enough ?? sources.find((each) => sizeOf(each) > 0) ?? sources[0];
  const counts = shown ? describeFailures(shown, versions) : "no request was seen";
  const isAlone = shown !== undefined && failedShare(shown.oldTotal).all === 0;
  const lack = isAlone ? "nothing to compare with" : "too little traffic to compare";
  return enough === undefined
    ? { verdict: Verdict.TOO_LITTLE_TRAFFIC, message: `${lack}: ${counts}` }
    : { verdict: Verdict.NOT_WORSE, message: counts };
}

function describeFailures(evidence: SourceEvidence, versions: Versions): string {
  const [ofNew, ofOld] = [failedShare(evidence.newTotal), failedShare(evidence.oldTotal)];
  return describe({ kind: "errors", ofNew, ofOld }, evidence, versions);
}

function describe(finding: Finding, evidence: SourceEvidence, { newName: young, oldName: old }: Versions): string {
  const { source, newWaiting, oldWaiting } = evidence;
  const origin = source === "metrics" || source === "spans" ? `, by the application's ${source}` : "";
  if (finding.kind === "hangs") {
    const most = oldWaiting === 0 ? "none" : `at most ${numberText(oldWaiting)}`;
    return `${young} left ${newWaiting} requests without an answer, ${old} ${most}${origin}`;
  }
  const noun = `${source === "connections" ? "connection" : "request"}${finding.ofNew.all === 1 ? "" : "s"}`;
  const [ofNew, ofOld] = [`${shareText(finding.ofNew)} ${noun}`, `${shareText(finding.ofOld)}${origin}`];
  if (finding.kind === "errors") return `${young} failed ${ofNew}${old === undefined ? origin : `, ${old} ${ofOld}`}`;
  const limit = finding.limitMs < 1000 ? `${finding.limitMs} ms` : `${finding.limitMs / 1000} s`;
  return `${young} took longer than ${limit} for ${ofNew}, ${old} for ${ofOld}`;
}

function shareText({ bad, all }: Share): string {
  return `${numberText(Math.min(bad, all))} of ${all}`;
}

function numberText(count: number): string {
  return ["none", "one"][count] ?? String(count);
}

/** The application's own trace says why the request has failed, so it comes first. */
function exampleOf({ newMembers }: Round, kind: Finding["kind"]) {
  const readings = newMembers.flatMap(({ sources }) => sources);
  const spans = [...readings.filter(({ source }) => source === "spans"), ...readings].map((each) =>
    kind === "slow" ? each.slowExample : each.failedExample,
  );
  const { traceId = "", spanId = "" } = spans.find((span) => span !== undefined) ?? {};
  return { failedTraceId: traceId, failedSpanId: spanId };
}
