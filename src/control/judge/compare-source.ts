/**
 * The rule that compares new members with old ones, by the counts of one source. Pure.
 *
 * Each round asks how its bad requests are divided between the versions: as if new members had six times as many, or only
 * 1.5 times as many? The ratio of the two likelihoods multiplies a suspicion. Unlike a test of significance, this may be
 * looked at after every round, and an outage that hits both versions lowers it. `docs/explanation/releases.md` has more.
 *
 * A fixed limit for the share of errors would reject good versions at low traffic.
 */
import { create } from "@bufbuild/protobuf";
import { type SourceEvidence, SourceEvidenceSchema } from "#gen/api/blixard/v1/group_pb.ts";
import {
  bucketOfDuration,
  isReadFromTraffic,
  LEAST_SLOW_MS,
  type RequestCounts,
  sumCounts,
} from "#model/group/request-counts.ts";
import { durationBoundsMs, durationQuantileMs } from "#model/network/traffic.ts";

/** The members of one version have done this in one round. */
export interface Side extends RequestCounts {
  /** The requests without an answer, for each member. */
  readonly waiting: readonly number[];
}

export interface Share {
  readonly bad: number;
  readonly all: number;
}

export type Finding =
  | { readonly kind: "errors"; readonly ofNew: Share; readonly ofOld: Share }
  | { readonly kind: "slow"; readonly ofNew: Share; readonly ofOld: Share; readonly limitMs: number }
  | { readonly kind: "hangs" };

const WORSE = 6;
const TOLERATED = 1.5;
/** Suspicions are logarithms. */
const PROOF = Math.log(200);
const DOUBT = Math.log(8);
/** Failures come in bursts, so a proof needs three rounds. */
const MOST_OF_ONE_ROUND = Math.log(10);
/** A good beginning must not hide a fault that begins late. */
const LEAST = Math.log(1 / 30);

/**
 * A request is slow if it takes `factor` times the old 90th percentile. Old members count as having at least `usualShare`
 * of these, so new ones need about three times that share. The first test is for most requests, the second for a few.
 */
const slowTests = [
  { field: "slowSuspicion", factor: 1, leastMs: LEAST_SLOW_MS, usualShare: 0.1 },
  { field: "tailSuspicion", factor: 5, leastMs: 1000, usualShare: 0.01 },
] as const;
const NOTICEABLE_MS = 50;
/** A percentile of fewer requests says nothing. */
const LEAST_TIMED_REQUESTS = 10;

/** Requests hang if a new member has many more of them waiting than an old one ever had, in several rounds in a row. */
const HANGING = { least: 4, factor: 4, rounds: 3, leastShareOfRound: 0.1 };
/** A request that has ended sooner is not part of a backlog from an earlier round. */
const BACKLOG_MS = 5000;

/** With so many requests of each version, the rule finds one that fails a fifth of them. */
export const ENOUGH_REQUESTS = 100;
/** A share of failures that is this far above the tolerated one needs more requests. */
const UNEXPLAINED_SHARE = 0.02;
/** With so many requests, the suspicion decides alone. */
const PLENTY_OF_REQUESTS = 1000;
/** A predecessor weighs as much as ten old members. No failure in few requests says little, so it gets two more. */
const PREDECESSOR = { weight: 10, addedFailures: 2, addedRequests: 4 };
/** Fewer failures that were read from the traffic hold no release up. */
const LEAST_READ_FAILURES = 3;

/** @param ofOld undefined if the old version has no members. Its totals then stand in */
export function compareRound(before: SourceEvidence, counted: Side, ofOld: Side | undefined): SourceEvidence {
  const newTotal = sumCounts([before.newTotal, counted]);
  const ofNew = before.source === "queries" ? asBusyAsOld(before, counted, ofOld) : counted;
  if (ofOld !== undefined) {
    const { comparable, backlog } = splitBacklog(before.backlog, ofNew, ofOld);
    const oldTotal = sumCounts([before.oldTotal, ofOld]);
    const oldMemberRounds = before.source === "queries" ? before.oldMemberRounds + ofOld.waiting.length : 0;
    return compareSides({ ...before, backlog, oldMemberRounds }, comparable, ofOld, { newTotal, oldTotal });
  }
  const oldTotal = sumCounts([before.oldTotal]);
  const factor = oldTotal.requests === 0 ? 0 : (PREDECESSOR.weight * ofNew.requests) / oldTotal.requests;
  const requests = factor * oldTotal.requests;
  const standIn = {
    requests,
    failures:
      (requests * (oldTotal.failures + PREDECESSOR.addedFailures)) / (oldTotal.requests + PREDECESSOR.addedRequests),
    durations: oldTotal.durations.map((count) => factor * count),
    durationSumMs: factor * oldTotal.durationSumMs,
    waiting: [0],
  };
  return compareSides(before, ofNew, standIn, { newTotal, oldTotal });
}

/**
 * No load balancer spreads queries evenly. If a timer fails one query in each member, and only an old member runs a batch,
 * the new one fails a far larger share. So a new member counts as having sent at least as many queries as an old one.
 */
function asBusyAsOld({ oldTotal, oldOpen, newOpen, oldMemberRounds }: SourceEvidence, ofNew: Side, ofOld?: Side): Side {
  const ofOldMember = ofOld
    ? (ofOld.requests + (oldOpen?.requests ?? 0)) / Math.max(1, ofOld.waiting.length)
    : (oldTotal?.requests ?? 0) / Math.max(1, oldMemberRounds);
  const missing = ofOldMember * ofNew.waiting.length - (newOpen?.requests ?? 0);
  return ofNew.requests === 0 ? ofNew : { ...ofNew, requests: Math.max(ofNew.requests, missing) };
}

/**
 * What new members get while no old one serves has no counterpart. In an outage of their database, they would have many
 * more waiting requests than an old member that returns, and then its first timeouts would come minutes after theirs.
 * So those requests are not weighed, neither while they wait nor when they end.
 */
function splitBacklog(before: number, ofNew: Side, ofOld: Side): { comparable: Side; backlog: number } {
  if (ofNew.waiting.length === 0) return { comparable: ofNew, backlog: before };
  const waiting = sumOf(ofNew.waiting);
  if (ofOld.waiting.length === 0) return { comparable: { ...sumCounts([]), waiting: [] }, backlog: waiting };
  const { requests, failures, durations } = ofNew;
  const long = slowShare(ofNew, BACKLOG_MS).bad;
  // The failures of a cold member have no duration.
  const mayBeOld = long + Math.min(failures, requests - sumOf(durations));
  const ended = Math.min(before, mayBeOld);
  const backlog = Math.min(before - ended, waiting);
  const without = (count: number, part: number, all: number): number => (part === 0 ? count : count * (1 - part / all));
  const comparable = {
    ...ofNew,
    requests: requests - ended,
    failures: Math.max(0, failures - ended),
    durations: durations.map((count, bucket) =>
      bucket > bucketOfDuration(BACKLOG_MS) ? without(count, ended, mayBeOld) : count,
    ),
    waiting: ofNew.waiting.map((count) => Math.round(without(count, backlog, waiting))),
  };
  return { comparable, backlog };
}

function compareSides(
  before: SourceEvidence,
  ofNew: Side,
  ofOld: Side,
  totals: Record<"newTotal" | "oldTotal", ReturnType<typeof sumCounts>>,
): SourceEvidence {
  const [newOpen, oldOpen] = [sumCounts([before.newOpen, ofNew]), sumCounts([before.oldOpen, ofOld])];
  const { $typeName: _, ...known } = before;
  const next = create(SourceEvidenceSchema, {
    ...known,
    ...compareWaiting(before, ofNew, ofOld),
    ...totals,
    newOpen,
    oldOpen,
  });
  // Members that export only once a minute do so in different rounds.
  if (newOpen.requests === 0 || oldOpen.requests === 0) return next;
  // Of long requests, those that fail end first. Without the waiting ones, a young member would look bad.
  const failed = ({ failures, requests }: RequestCounts, { waiting }: Side): Share => ({
    bad: failures,
    all: requests + sumOf(waiting),
  });
  next.errorSuspicion = weigh(before.errorSuspicion, failed(newOpen, ofNew), failed(oldOpen, ofOld));
  // The slow queries of a report or a batch say nothing about the member that happens to run it.
  for (const test of before.source === "queries" ? [] : slowTests) {
    const limitMs = limitOf(test, next);
    if (limitMs === undefined) continue;
    const { bad, all } = slowShare(oldOpen, limitMs);
    const usual = { bad: Math.max(bad, all * test.usualShare), all };
    next[test.field] = weigh(before[test.field], slowShare(newOpen, limitMs), usual);
  }
  return { ...next, newOpen: undefined, oldOpen: undefined };
}

function compareWaiting(before: SourceEvidence, ofNew: Side, ofOld: Side) {
  const newWaiting = Math.max(0, ...ofNew.waiting);
  const oldWaiting = Math.max(before.oldWaiting, ...ofOld.waiting);
  // A busy member always has some. A tenth of a round's requests means a mean wait of one second.
  const usual = (ofNew.requests / ofNew.waiting.length) * HANGING.leastShareOfRound;
  const isComparable = ofOld.requests + (before.oldTotal?.requests ?? 0) > 0 && ofOld.waiting.length > 0;
  const hangs = isComparable && newWaiting >= Math.max(usual, HANGING.least + HANGING.factor * oldWaiting);
  return { newWaiting, oldWaiting, hangingRounds: hangs ? before.hangingRounds + 1 : 0 };
}

function weigh(suspicion: number, ofNew: Share, ofOld: Share): number {
  if (ofNew.all === 0 || ofOld.all === 0) return suspicion;
  const ofAny = Math.log((TOLERATED * ofNew.all + ofOld.all) / (WORSE * ofNew.all + ofOld.all));
  const ratio = ofNew.bad * Math.log(WORSE / TOLERATED) + (ofNew.bad + ofOld.bad) * ofAny;
  return Math.max(LEAST, suspicion + Math.min(ratio, MOST_OF_ONE_ROUND));
}

export function findWorse(evidence: SourceEvidence): Finding | undefined {
  const { newTotal, oldTotal } = evidence;
  const errors = { ofNew: failedShare(newTotal), ofOld: failedShare(oldTotal) };
  if (evidence.errorSuspicion >= PROOF && isLarger(errors)) return { kind: "errors", ...errors };
  if (evidence.hangingRounds >= HANGING.rounds) return { kind: "hangs" };
  // From 240 to 260 ms, all requests cross the limit of a bucket, and nobody minds.
  if (!isNoticeablySlower(newTotal, oldTotal)) return undefined;
  for (const test of slowTests.toReversed()) {
    const limitMs = limitOf(test, evidence);
    if (limitMs === undefined || evidence[test.field] < PROOF) continue;
    const slow = { ofNew: slowShare(newTotal, limitMs), ofOld: slowShare(oldTotal, limitMs) };
    if (isLarger(slow)) return { kind: "slow", limitMs, ...slow };
  }
  return undefined;
}

export function isNoticeablySlower(ofNew: RequestCounts | undefined, ofOld: RequestCounts | undefined): boolean {
  return meanMsOf(ofNew) >= TOLERATED * meanMsOf(ofOld) + NOTICEABLE_MS;
}

/** Such a version has not shown that it works, even if the old one fails as often. */
export function failsMost({ source, newTotal, oldTotal }: SourceEvidence): boolean {
  const [{ bad, all }, ofOld] = [failedShare(newTotal), failedShare(oldTotal)];
  const isNewFault = isReadFromTraffic(source) && bad >= LEAST_READ_FAILURES && ofOld.all > 0 && ofOld.bad === 0;
  return (canOutweigh(source) || isNewFault) && bad > all / 2;
}

/** The new version has failures that those of the old one do not explain, and too few requests for a proof. */
export function hasUnexplainedFailures({ source, newTotal, oldTotal }: SourceEvidence): boolean {
  const [ofNew, ofOld] = [failedShare(newTotal), failedShare(oldTotal)];
  if (!canOutweigh(source) || ofNew.all >= PLENTY_OF_REQUESTS) return false;
  if (ofOld.bad === 0 && ofNew.all < ENOUGH_REQUESTS) return ofNew.bad > 0;
  // The old version may have been lucky, and a predecessor gets no further requests that would show it.
  const explained = (TOLERATED * (ofOld.bad + 1)) / (ofOld.all + 2) + UNEXPLAINED_SHARE;
  return ofNew.bad > explained * ofNew.all;
}

/** A client that was refused a few times while the program started may keep its next connection for days. */
function canOutweigh(source: string): boolean {
  return source !== "connections" && !isReadFromTraffic(source);
}

export function isSuspect({ errorSuspicion, slowSuspicion, tailSuspicion, hangingRounds }: SourceEvidence): boolean {
  return Math.max(errorSuspicion, slowSuspicion, tailSuspicion) >= DOUBT || hangingRounds > 0;
}

export function failedShare(counts: RequestCounts | undefined): Share {
  return { bad: counts?.failures ?? 0, all: counts?.requests ?? 0 };
}

/** The totals must support the verdict, because people read those. */
export function isLarger({ ofNew, ofOld }: Record<"ofNew" | "ofOld", Share>): boolean {
  return ofNew.bad * ofOld.all > TOLERATED * ofOld.bad * ofNew.all;
}

function limitOf({ factor, leastMs }: (typeof slowTests)[number], { oldTotal }: SourceEvidence): number | undefined {
  if (oldTotal === undefined || sumOf(oldTotal.durations) < LEAST_TIMED_REQUESTS) return undefined;
  return durationBoundsMs[bucketOfDuration(Math.max(leastMs, factor * (durationQuantileMs(oldTotal, 0.9) ?? 0)))];
}

function slowShare(counts: RequestCounts | undefined, limitMs: number): Share {
  const durations = counts?.durations ?? [];
  return { bad: sumOf(durations.slice(bucketOfDuration(limitMs) + 1)), all: sumOf(durations) };
}

function meanMsOf(counts: RequestCounts | undefined): number {
  return counts === undefined ? 0 : counts.durationSumMs / Math.max(1, sumOf(counts.durations));
}

function sumOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0);
}
