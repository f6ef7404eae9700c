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
  type QueryEvidence,
  type SourceEvidence,
  SourceEvidenceSchema,
  Verdict,
} from "#gen/api/blixard/v1/group_pb.ts";
import { countSources, isReadFromTraffic, type MemberReading, sumCounts } from "#model/group/request-counts.ts";
import { compareQueries, makesTooManyQueries, type Work } from "./compare-queries.ts";
import {
  compareRound,
  ENOUGH_REQUESTS,
  failedShare,
  failsMost,
  type Finding,
  findWorse,
  hasUnexplainedFailures,
  type Side,
} from "./compare-source.ts";
import {
  describeFailedQueries,
  describeFailures,
  describeFinding,
  describeManyQueries,
  describeSlowQueries,
  type Versions,
} from "./describe-evidence.ts";

export interface Round {
  readonly newMembers: readonly MemberReading[];
  /** Undefined: the old version has no members. */
  readonly oldMembers: readonly MemberReading[] | undefined;
}

/** Members export their metrics at the same interval. */
export const JUDGE_INTERVAL_MS = 10_000;
/** The calls are judged only if they are more than this many times the requests of each other source. */
const MORE_CALLS = 1.1;

/** Begins with requests that the nodes remember. They are not weighed, but count in the totals. */
export function beginEvidence({ newMembers, oldMembers: recalled = [] }: Round): Evidence {
  const oldMembers = recalled.map(withEnoughTraffic);
  const sources = countSources.flatMap((source) => {
    // Until the first round, the node does not know that the guest of a single VM is cold.
    const [ofNew, ofOld] = [sideOf(isReadFromTraffic(source) ? [] : newMembers, source), sideOf(oldMembers, source)];
    const totals = { newTotal: sumCounts([ofNew]), oldTotal: sumCounts([ofOld]) };
    const rate = oldMembers.flatMap(({ sources }) => sources).find((each) => each.source === source)?.requestsPerSecond;
    const oldMemberRounds = source === "queries" && rate ? ofOld.requests / rate / (JUDGE_INTERVAL_MS / 1000) : 0;
    return ofNew.requests + ofOld.requests === 0
      ? []
      : { source, ...totals, oldMemberRounds, oldWaiting: Math.max(0, ...ofOld.waiting) };
  });
  return create(EvidenceSchema, { verdict: Verdict.TOO_LITTLE_TRAFFIC, sources });
}

/** A predecessor that has only just started has little but its cold traffic, and that is better than no comparison. */
function withEnoughTraffic(member: MemberReading): MemberReading {
  if (member.sources.every(({ cold, requests }) => cold === undefined || requests >= ENOUGH_REQUESTS)) return member;
  return { ...member, sources: member.sources.map((each) => ({ ...each, ...sumCounts([each, each.cold]) })) };
}

export function planEvidence(before: Evidence, round: Round, versions: Versions): Evidence {
  const sources = countSources.flatMap((source) => {
    const earlier = before.sources.find((each) => each.source === source);
    const [ofNew, ofOld] = [sideOf(round.newMembers, source), round.oldMembers && sideOf(round.oldMembers, source)];
    if (earlier === undefined && ofNew.requests + (ofOld?.requests ?? 0) === 0) return [];
    return compareRound(earlier ?? create(SourceEvidenceSchema, { source }), ofNew, ofOld);
  });
  const hasEdge = sources.some(({ source }) => source === "edge");
  const [ofNew, ofOld] = [workOf(round.newMembers), round.oldMembers && workOf(round.oldMembers)];
  const statements = undisturbed(round.newMembers).flatMap((member) =>
    member.sources.flatMap((each) => each.statements ?? []),
  );
  const queries = compareQueries(before.queries, { ofNew, ofOld, statements }, sources);
  const next = { ...before, sources, queries };
  const judged = sources.filter((each) => !isRepetition(each, sources));
  for (const evidence of judged) {
    // Only the edge can tell a request that hangs from a stream of events.
    if (hasEdge && evidence.source !== "edge") evidence.hangingRounds = 0;
    const finding = findWorse(evidence);
    if (finding === undefined) continue;
    const verdict = finding.kind === "errors" ? Verdict.MORE_ERRORS : Verdict.SLOWER;
    const cause =
      finding.kind === "errors" ? describeFailedQueries(queries, sources, evidence) : describeSlowQueries(queries);
    const message = describeFinding(finding, evidence, versions) + cause;
    return { ...next, verdict, message, ...exampleOf(round, finding.kind) };
  }
  if (queries !== undefined && makesTooManyQueries(queries))
    return {
      ...next,
      verdict: Verdict.SLOWER,
      message: describeManyQueries(queries, versions),
      ...exampleOf(round, "slow"),
    };
  const result = judgeUnproved(judged, queries, versions) ?? judgeHarmless(judged, versions);
  const unprovedRounds = result.verdict === Verdict.UNPROVED ? before.unprovedRounds + 1 : 0;
  return { ...next, ...result, unprovedRounds, ...exampleOf(round, "errors") };
}

/** The traffic also has the requests of routes and of the application's SDK. A second test of those could only err. */
function isRepetition(evidence: SourceEvidence, sources: readonly SourceEvidence[]): boolean {
  const sizeOf = ({ newTotal, oldTotal }: SourceEvidence) => (newTotal?.requests ?? 0) + (oldTotal?.requests ?? 0);
  const others = sources.filter(({ source }) => !isReadFromTraffic(source) && source !== "connections");
  return evidence.source === "calls" && others.some((other) => MORE_CALLS * sizeOf(other) >= sizeOf(evidence));
}

function workOf(members: readonly MemberReading[]): Work {
  return { calls: sideOf(members, "calls"), queries: sideOf(members, "queries") };
}

function undisturbed(members: readonly MemberReading[]): readonly MemberReading[] {
  return members.filter(({ isDisturbed }) => !isDisturbed);
}

function sideOf(members: readonly MemberReading[], source: string): Side {
  const readings = undisturbed(members).map(({ sources }) => sources.filter((each) => each.source === source));
  const waiting = readings.map((ofNodes) => ofNodes.reduce((sum, each) => sum + each.waiting, 0));
  return { ...sumCounts(readings.flat()), waiting };
}

/** A first version has nothing that could explain its failures, so only a majority of them counts. */
function judgeUnproved(sources: readonly SourceEvidence[], queries: QueryEvidence | undefined, versions: Versions) {
  const doubted = sources.find(failsMost) ?? (versions.oldName ? sources.find(hasUnexplainedFailures) : undefined);
  if (doubted === undefined) return undefined;
  const message = describeFailures(doubted, versions) + describeFailedQueries(queries, sources, doubted);
  return { verdict: Verdict.UNPROVED, message };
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

/** The application's own trace says why the request has failed, so it comes first. */
function exampleOf({ newMembers }: Round, kind: Finding["kind"]) {
  const readings = newMembers.flatMap(({ sources }) => sources);
  const spans = [...readings.filter(({ source }) => source === "spans"), ...readings].map((each) =>
    kind === "slow" ? each.slowExample : each.failedExample,
  );
  const { traceId = "", spanId = "" } = spans.find((span) => span !== undefined) ?? {};
  return { failedTraceId: traceId, failedSpanId: spanId };
}
