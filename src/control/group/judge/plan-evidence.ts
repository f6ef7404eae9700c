/**
 * Judges a version by all sources, and says why. Each source is compared only with itself. Pure.
 *
 * Choosing one source for each VM fails in usual cases: Node.js and Python have histograms for HTTP but only spans for
 * gRPC, and the edge does not see calls from other VMs.
 */
import { create } from "@bufbuild/protobuf";
import { type Evidence, type SourceEvidence, SourceEvidenceSchema, Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { countSources, type MemberReading, sumCounts } from "#model/group/request-counts.ts";
import { compareRound, failedShare, type Finding, findWorse, type Share, type Side } from "./compare-source.ts";

export interface Versions {
  readonly newVersion: number;
  readonly oldVersion: number;
}

export type Round = Readonly<Record<"newMembers" | "oldMembers", readonly MemberReading[]>>;

/** With so many requests of each version, the rule finds one that fails a fifth of them. */
const ENOUGH_REQUESTS = 100;

export function planEvidence(before: Evidence, round: Round, versions: Versions): Evidence {
  const sources = countSources.flatMap((source) => {
    const earlier = before.sources.find((each) => each.source === source);
    const [ofNew, ofOld] = [sideOf(round.newMembers, source), sideOf(round.oldMembers, source)];
    if (earlier === undefined && ofNew.requests + ofOld.requests === 0) return [];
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
  return { ...before, sources, ...judgeHarmless(sources, versions), ...exampleOf(round, "errors") };
}

function sideOf(members: readonly MemberReading[], source: string): Side {
  const readings = members
    .filter(({ isDisturbed }) => !isDisturbed)
    .map(({ sources }) => sources.filter((each) => each.source === source));
  const waiting = readings.map((ofNodes) => ofNodes.reduce((sum, each) => sum + each.waiting, 0));
  return { ...sumCounts(readings.flat()), waiting };
}

function judgeHarmless(sources: readonly SourceEvidence[], versions: Versions) {
  const sizeOf = ({ newTotal, oldTotal }: SourceEvidence) => Math.min(newTotal?.requests ?? 0, oldTotal?.requests ?? 0);
  const enough = sources.find((each) => sizeOf(each) >= ENOUGH_REQUESTS);
  const shown = enough ?? sources.find((each) => sizeOf(each) > 0) ?? sources[0];
  const shares = { ofNew: failedShare(shown?.newTotal), ofOld: failedShare(shown?.oldTotal) };
  const counts = shown ? describe({ kind: "errors", ...shares }, shown, versions) : "no request was seen";
  // With a volume, for example, the old member has stopped before the new one starts.
  const isAlone = shares.ofNew.all >= ENOUGH_REQUESTS && shares.ofOld.all === 0;
  const lack = isAlone ? "nothing to compare with" : "too little traffic to compare";
  return enough === undefined
    ? { verdict: Verdict.TOO_LITTLE_TRAFFIC, message: `${lack}: ${counts}` }
    : { verdict: Verdict.NOT_WORSE, message: counts };
}

function describe(finding: Finding, evidence: SourceEvidence, { newVersion, oldVersion }: Versions): string {
  const [young, old] = [`version ${newVersion}`, `version ${oldVersion}`];
  const { source, newWaiting, oldWaiting } = evidence;
  const origin = source === "metrics" || source === "spans" ? `, by the application's ${source}` : "";
  if (finding.kind === "hangs") {
    const most = oldWaiting === 0 ? "none" : `at most ${numberText(oldWaiting)}`;
    return `${young} left ${newWaiting} requests without an answer, ${old} ${most}${origin}`;
  }
  const noun = `${source === "connections" ? "connection" : "request"}${finding.ofNew.all === 1 ? "" : "s"}`;
  const [ofNew, ofOld] = [`${shareText(finding.ofNew)} ${noun}`, `${shareText(finding.ofOld)}${origin}`];
  if (finding.kind === "errors") return `${young} failed ${ofNew}, ${old} ${ofOld}`;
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
