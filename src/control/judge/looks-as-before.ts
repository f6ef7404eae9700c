/**
 * Says whether the first traffic of a single VM makes a longer comparison needless. Pure.
 *
 * The traffic of a cold program cannot count against it, but it can speak for it. A rollback needs bad requests or
 * queries in three rounds, so a fault that a minute could prove usually shows in the first two.
 */
import { type MemberReading, sumCounts } from "#model/group/request-counts.ts";
import { areManyMoreQueries } from "./compare-queries.ts";
import { ENOUGH_REQUESTS, failedShare, isLarger, isNoticeablySlower } from "./compare-source.ts";

/** The nodes remember this of a predecessor. */
export interface PastTraffic {
  readonly all: readonly MemberReading[];
  /** This is its last `RECENT_MS`. A service that was idle then will hardly get traffic now. */
  readonly recent: readonly MemberReading[];
}

export const RECENT_MS = 60_000;
/** With less than this share of its predecessor's rate, a program may not have begun its work yet. */
const WORKING_SHARE = 0.25;

/** @param servedMs the new version has had its traffic in this time */
export function looksAsBefore(newMembers: readonly MemberReading[], past: PastTraffic, servedMs: number): boolean {
  const compare = (source: string) => {
    const [ofNew, ofOld] = [trafficOf(newMembers, source).all, trafficOf(past.all, source)];
    // The migrations and failures of the predecessor's own start are no measure.
    const expected = (trafficOf(past.recent, source).warm.requests * servedMs) / RECENT_MS;
    const hasWorked = ofNew.requests >= Math.min(ENOUGH_REQUESTS, Math.floor(WORKING_SHARE * expected));
    const shares = { ofNew: failedShare(ofNew), ofOld: failedShare(ofOld.warm) };
    const failsMore = ofNew.failures > 0 && (shares.ofOld.bad === 0 || isLarger(shares));
    return { ofNew, ofOld: ofOld.all, isUsual: hasWorked && !failsMore };
  };
  const [calls, queries] = [compare("calls"), compare("queries")];
  if (newMembers.some(({ isDisturbed }) => isDisturbed) || !calls.isUsual || !queries.isUsual) return false;
  if (calls.ofNew.requests === 0 || calls.ofOld.requests === 0) return true;
  const perRequest = (side: "ofNew" | "ofOld"): number => queries[side].requests / calls[side].requests;
  return !isNoticeablySlower(calls.ofNew, calls.ofOld) && !areManyMoreQueries(perRequest("ofNew"), perRequest("ofOld"));
}

function trafficOf(members: readonly MemberReading[], source: string) {
  const readings = members.flatMap(({ sources }) => sources.filter((each) => each.source === source));
  return { all: sumCounts(readings.flatMap((each) => [each, each.cold])), warm: sumCounts(readings) };
}
