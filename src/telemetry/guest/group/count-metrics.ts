/** Counts the requests that one machine reports in its histograms. */
import type { Clock } from "#base/clock.ts";
import type { Steps } from "#base/turns.ts";
import { noDurations, sumCounts } from "#model/group/request-counts.ts";
import type { HttpCheck, RequestCounter } from "../../guest-port.ts";
import { readRequestPoints, type RequestPoint } from "./request-points.ts";
import { hasFailed, isCheck, type ServedRequest } from "./served-request.ts";

interface Series extends Pick<RequestPoint, "instrument" | "timeMs" | "requests" | "durations" | "durationSumMs"> {
  readonly seenAtMs: number;
}

/** What one export has said about the present. Each process of a guest sends its own. */
interface Level {
  readonly requestsPerSecond: number;
  readonly timeMs: number;
}

/** Further series are forwarded, but say nothing about a release. */
const MAXIMUM_SERIES = 1024;
const MAXIMUM_LEVELS = 256;
const POINTS_PER_STEP = 16;
const FORGET_MS = 3 * 60_000;
const IN_PROGRESS_VALID_MS = 15_000;
/** No VM serves more between two exports. */
const MAXIMUM_REQUESTS = 1e8;
/** The points of one export have nearly the same time. */
const JITTER_MS = 250;
/** A rate over less time would be mostly chance. */
const LEAST_PERIOD_MS = 1000;

/** @param onIgnored is called for each point of a series beyond the limit */
export function createMetricsCounter(clock: Pick<Clock, "monotonicMs">, onIgnored: () => void) {
  const known = new Map<string, Series>();
  /** Every series that has begun since then is known. */
  let completeSinceMs = clock.monotonicMs();
  let levels: Level[] = [];

  /**
   * Returns what the series had before this point. Undefined: that is unknown, because it comes from a template, from
   * another node, or from before the daemon started.
   * @param exported the time of each instrument's last export. In Go, a new series has the start of its instrument
   */
  function baseOf(point: RequestPoint, exported: ReadonlyMap<string, number>, nowMs: number) {
    const earlier = known.get(point.series);
    if (earlier !== undefined && earlier.requests <= point.requests) return earlier;
    const zero = { requests: 0, ...noDurations, timeMs: point.startTimeMs };
    const exportedMs = exported.get(point.instrument) ?? Infinity;
    if (!point.isDelta && exportedMs < point.timeMs) return { ...zero, timeMs: exportedMs };
    return point.isDelta || point.timeMs - point.startTimeMs <= nowMs - completeSinceMs ? zero : undefined;
  }

  /** @param request is stamped, and so valid */
  return function* count(request: Buffer, counter: RequestCounter, checks: readonly HttpCheck[]): Steps<void> {
    const nowMs = clock.monotonicMs();
    const exported = new Map<string, number>();
    for (const [key, { seenAtMs, instrument, timeMs }] of known) {
      if (nowMs - seenAtMs <= FORGET_MS) exported.set(instrument, Math.max(timeMs, exported.get(instrument) ?? 0));
      else if (known.delete(key)) completeSinceMs = Math.max(completeSinceMs, seenAtMs);
    }
    let [total, periodMs, seen] = [sumCounts([]), LEAST_PERIOD_MS, 0];
    let [lastMs, endMs] = [0, 0];
    for (const point of readRequestPoints(request)) {
      if (++seen % POINTS_PER_STEP === 0) yield;
      const { series, instrument, timeMs, requests, durations, durationSumMs, served, isDelta } = point;
      if (isCheck(served)) continue;
      if (!known.has(series) && known.size >= MAXIMUM_SERIES) {
        onIgnored();
        continue;
      }
      const base = baseOf(point, exported, nowMs);
      if (!isDelta) known.set(series, { instrument, timeMs, requests, durations, durationSumMs, seenAtMs: nowMs });
      if (base === undefined || durations === undefined || requests - base.requests > MAXIMUM_REQUESTS) continue;
      const elapsedMs = Math.min(Math.max(0, timeMs - base.timeMs), FORGET_MS);
      const added = requests - base.requests;
      const kept = Math.max(0, added - checksAmong(served, checks, elapsedMs));
      const changes = durations.map((value, index) => value - (base.durations?.[index] ?? 0));
      const sumMs = kept > 0 ? Math.max(0, durationSumMs - base.durationSumMs) || 0 : 0;
      const failures = hasFailed(served) === true ? kept : 0;
      const change = { requests: kept, failures, durations: slowestOf(changes, kept), durationSumMs: sumMs };
      total = sumCounts([total, change]);
      periodMs = Math.max(periodMs, elapsedMs);
      [lastMs, endMs] = [Math.max(lastMs, base.timeMs), Math.max(endMs, timeMs)];
    }
    if (seen === 0) return;
    // The levels since this process's last export come from other processes.
    const others = levels.filter(({ timeMs }) => timeMs > lastMs + JITTER_MS && timeMs < endMs + JITTER_MS);
    const level = { requestsPerSecond: (total.requests * 1000) / periodMs, timeMs: endMs };
    levels = [...others, level].slice(-MAXIMUM_LEVELS);
    counter.addExport(
      total,
      levels.reduce((sum, { requestsPerSecond }) => sum + requestsPerSecond, 0),
    );
    const inProgress = known
      .values()
      .filter(({ durations, seenAtMs }) => durations === undefined && nowMs - seenAtMs < IN_PROGRESS_VALID_MS)
      .reduce((sum, { requests }) => sum + Math.max(0, requests), 0);
    counter.setWaiting(Math.min(Math.round(inProgress), MAXIMUM_REQUESTS));
  };
}

/**
 * Histograms have no user agent. A route that only a check uses is left out. Where checks and clients share a series, as
 * in a server without routes, the number of checks follows from the time.
 */
function checksAmong(served: ServedRequest, checks: readonly HttpCheck[], elapsedMs: number): number {
  const { method = "GET", path: target = "", route = target, status } = served;
  if (method !== "GET") return 0;
  if (route !== "/" && checks.some(({ path }) => path === route)) return Infinity;
  if (!(Number(status) < 400)) return 0;
  const mixed = checks.filter(({ path }) => path === route || ["", "*", "/*"].includes(route));
  return mixed.reduce((sum, { intervalMs }) => sum + Math.round(elapsedMs / intervalMs), 0);
}

/** Checks are the fastest requests. A bucket can also shrink, when an exponential histogram changes its scale. */
function slowestOf(changes: readonly number[], requests: number): number[] {
  let [slower, taken] = [0, 0];
  const durations = changes.toReversed().map((change) => {
    slower += change;
    const share = Math.max(0, Math.min(slower, requests) - taken);
    taken += share;
    return share;
  });
  return durations.toReversed();
}
