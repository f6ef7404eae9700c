/** Plays random requests of one canary and its old members through a node's counters and the leader's rule. */
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { gatherEvidence, recallRequests } from "#control/judge/gather-evidence.ts";
import { judgeRequests } from "#control/judge/judge-requests.ts";
import { DEFAULT_DEADLINE_MS } from "#control/judge/judge-version.ts";
import { beginEvidence } from "#control/judge/plan-evidence.ts";
import { type Evidence, EvidenceSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { addCalls, bucketOfCall, type CallCounts, callDurationBoundsMs, noCalls } from "#model/calls/call-counts.ts";
import { bucketOfDuration, type CountSource, type ReadMembers, sumCounts } from "#model/group/request-counts.ts";
import { countTraffic, type JudgedCalls } from "#telemetry/guest/group/count-traffic.ts";
import { createMemberCounts } from "#telemetry/guest/group/member-counts.ts";
import type { SeededRandom } from "./seeded-random.ts";

/** One member behaves like this in one second. */
export interface Behaviour {
  readonly failing: number;
  readonly medianMs: number;
  /** These shares of its requests never end, and take five seconds. */
  readonly hanging?: number;
  readonly stalling?: number;
  /** Each request also waits for these, one after the other. */
  readonly ofRequest?: readonly Queries[];
  /** It sends these beside its requests. */
  readonly background?: readonly Queries[];
}

/** A statement runs so often on average. */
export interface Queries {
  readonly text: string;
  readonly count: number;
  readonly eachMs: number;
  /** This share fails with PostgreSQL's `errorCode`. */
  readonly failing?: number;
  readonly errorCode?: string;
}

export interface ReleaseStory {
  /** All members together get these. */
  readonly requestsPerSecond: number;
  readonly sources: readonly CountSource[];
  readonly oldMembers?: number;
  /** The only old member has run for so long, and stops before the new one starts. */
  readonly predecessorSeconds?: number;
  readonly exportSeconds?: number;
  readonly canarySeconds?: number;
  /** @param member 0 is the canary, which begins at second 0 */
  behave(member: number, second: number): Behaviour;
}

const SPAN_EXPORT_SECONDS = 5;
const NO_DURATIONS = callDurationBoundsMs.map(() => 0);

export function equalCalls(calls: number, failures: number, eachMs: number): CallCounts {
  const durations = [...NO_DURATIONS.slice(0, bucketOfCall(eachMs)), calls];
  return { calls, failures, durationSumMs: calls * eachMs, longestMs: eachMs, durations };
}

/** Returns what a node reads if the queries are sent so many times. */
function sendQueries(queries: readonly Queries[], times: number, random: SeededRandom): readonly JudgedCalls[] {
  const round = (mean: number): number => Math.floor(mean + random.next());
  return queries.flatMap(({ text, count, eachMs, failing = 0, errorCode }) => {
    const calls = round(count * times);
    const failed = round(calls * failing);
    const facts = { side: "client", protocol: "postgresql", text } as const;
    return [
      ...(calls > failed ? [{ ...facts, ...equalCalls(calls - failed, 0, eachMs) }] : []),
      ...(failed > 0 ? [{ ...facts, status: errorCode, ...equalCalls(failed, failed, eachMs) }] : []),
    ];
  });
}

export async function playRelease(story: ReleaseStory, random: SeededRandom) {
  const { sources, predecessorSeconds, exportSeconds = 10, canarySeconds = 300 } = story;
  const isInPlace = predecessorSeconds !== undefined;
  const oldMembers = isInPlace ? 1 : (story.oldMembers ?? 3);
  let second = -(predecessorSeconds ?? 40);
  const clock = { now: () => 1e12 + second * 1000, monotonicMs: () => 1e6 + second * 1000 };
  const counts = createMemberCounts(clock);
  const members = Array.from({ length: oldMembers + 1 }, (_, index) => ({
    ...{ index, vmId: `vm-${index}`, phase: 60 + random.below(60), waiting: 0 },
    histogram: sumCounts([]),
    spans: [] as [failures: number, durationMs: number][],
  }));
  const [canary = "", ...oldVmIds] = members.map(({ vmId }) => vmId);
  const readMembers: ReadMembers = async ({ vmIds, period }) => {
    const read = (vmId: string) =>
      period ? counts.recall(vmId, period) : counts.read(vmId, vmId === canary ? "new" : "old");
    return { members: new Map(vmIds.map((vmId) => [vmId, { vmId, ...read(vmId) }])), isComplete: true };
  };
  const gap = (): number => (-Math.log(1 - random.next()) * (isInPlace ? 1 : members.length)) / story.requestsPerSecond;

  function serve(member: (typeof members)[number]): void {
    const behaviour = story.behave(member.index, second);
    const { failing, medianMs, hanging = 0, stalling = 0, ofRequest = [], background = [] } = behaviour;
    const queryMs = ofRequest.reduce((sum, { count, eachMs }) => sum + count * eachMs, 0);
    const answered = sources.includes("calls") ? noCalls() : undefined;
    const counterOf = (source: CountSource) =>
      sources.includes(source) ? counts.counterOf(member.vmId, source) : undefined;
    const [edge, spans, { histogram }] = [counterOf("edge"), counterOf("spans"), member];
    let inProgress = 0;
    for (let at = gap(); at < 1; at += gap()) {
      if (hanging > 0 && random.chance(hanging)) {
        member.waiting++;
        continue;
      }
      const failures = Number(random.chance(failing));
      // The 90th percentile is twice the median.
      const usualMs = medianMs * (1 / (1 - random.next()) - 1) ** 0.315;
      const durationMs = stalling > 0 && random.chance(stalling) ? 5000 : usualMs + queryMs;
      if (answered) addCalls(answered, equalCalls(1, failures, durationMs));
      if (at + durationMs / 1000 > 1) inProgress++;
      edge?.add(1, failures, durationMs);
      if (spans) member.spans.push([failures, durationMs]);
      const bucket = bucketOfDuration(durationMs);
      histogram.requests++;
      histogram.durationSumMs += durationMs;
      histogram.failures += failures;
      histogram.durations[bucket] = (histogram.durations[bucket] ?? 0) + 1;
    }
    if (answered) {
      const pages =
        answered.calls > 0 ? [{ side: "server", protocol: "http", text: "GET /", ...answered } as const] : [];
      const sent = [...sendQueries(ofRequest, answered.calls, random), ...sendQueries(background, 1, random)];
      countTraffic(counts, member.vmId, [...pages, ...sent]);
    }
    edge?.setWaiting(member.waiting + inProgress);
    if ((second + member.phase) % SPAN_EXPORT_SECONDS === 0)
      for (const span of member.spans.splice(0)) spans?.add(1, ...span);
    if ((second + member.phase) % exportSeconds !== 0) return;
    counterOf("metrics")?.addExport(histogram, 0);
    member.histogram = sumCounts([]);
  }

  const ports = { readMembers, clock };
  const sides = {
    newName: "version 7",
    oldName: "version 6",
    newVmIds: [canary],
    oldVmIds: isInPlace ? undefined : oldVmIds,
  };
  for (let evidence: Evidence | undefined; ; second++) {
    if (second === 0 && isInPlace)
      evidence = beginEvidence({ newMembers: [], oldMembers: await recallRequests(ports, "vm-1", { startTimeMs: 0 }) });
    if (second >= 0 && second % 10 === 0) {
      evidence = await gatherEvidence(ports, sides, evidence);
      // A new leader has only what was stored.
      if (second === 20) evidence = fromBinary(EvidenceSchema, toBinary(EvidenceSchema, evidence));
      const times = { observedMs: 1000 * second, wantedMs: 1000 * canarySeconds, patienceMs: DEFAULT_DEADLINE_MS };
      const { kind } = judgeRequests({ evidence, ...times });
      if (kind !== "pending") return { evidence, second, rejectedAfterSeconds: kind === "bad" ? second : Infinity };
    }
    for (const member of members) if (member.index === 0 ? second >= 0 : second < 0 || !isInPlace) serve(member);
  }
}

/** The canary is as good as the old members, and meets all that could make it look worse. */
export function aGoodRelease(random: SeededRandom, sharesTrouble = true): ReleaseStory {
  const background = random.pick([0, 0.001, 0.005, 0.02, 0.1]);
  const medianMs = random.pick([2, 20, 50, 200, 600]);
  const sharedFrom = (): number => (random.chance(0.3) && sharesTrouble ? random.below(300) : Infinity);
  const [outage, slowdown] = [sharedFrom(), sharedFrom()];
  const members = Array.from({ length: 1 + random.pick([1, 2, 3, 3, 5]) }, () => ({
    speed: random.between(0.8, 1.25),
    bursts: Array.from({ length: 3 }, () => random.below(1500)),
  }));
  return {
    requestsPerSecond: 10 ** random.between(-1, 2),
    oldMembers: members.length - 1,
    sources: random.pick<CountSource[]>([["edge"], ["metrics"], ["metrics", "spans"], ["edge", "metrics", "spans"]]),
    exportSeconds: random.pick([10, 10, 60]),
    behave(member, second) {
      const { speed = 1, bursts = [] } = members[member] ?? {};
      const isWithin = (start: number, length: number): boolean => second >= start && second < start + length;
      const hasBurst = bursts.some((start) => isWithin(start, 5));
      const coldness = member === 0 ? 1 + 10 * Math.exp(-second / 8) : 1;
      return {
        failing: hasBurst || isWithin(outage, 60) ? 0.3 : background,
        medianMs: medianMs * speed * coldness * (hasBurst || isWithin(slowdown, 60) ? 5 : 1),
      };
    },
  };
}
