/** Limits the series of one VM. Those that it has go on when it reaches the limit; new ones wait until old ones end. */

/** Longer than the interval of SDKs, which is a minute by default. */
const EXPIRY_MS = 10 * 60_000;
const SWEEP_INTERVAL_MS = 60_000;

/** Returns a function that says whether a series is admitted. */
export function createSeriesLimit(limit: number, monotonicMs: () => number): (key: string, weight: number) => boolean {
  const series = new Map<string, { readonly weight: number; seenAtMs: number }>();
  let total = 0;
  let sweptAtMs = monotonicMs();

  function sweep(nowMs: number): void {
    sweptAtMs = nowMs;
    for (const [key, { weight, seenAtMs }] of series) {
      if (nowMs - seenAtMs < EXPIRY_MS) continue;
      series.delete(key);
      total -= weight;
    }
  }

  return (key, weight) => {
    const nowMs = monotonicMs();
    if (nowMs - sweptAtMs >= SWEEP_INTERVAL_MS) sweep(nowMs);
    const known = series.get(key);
    if (known !== undefined) {
      known.seenAtMs = nowMs;
      return true;
    }
    if (total + weight > limit) return false;
    series.set(key, { weight, seenAtMs: nowMs });
    total += weight;
    return true;
  };
}
