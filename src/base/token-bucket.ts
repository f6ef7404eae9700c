/** Allows a burst at once, and a fixed rate in the long run. */
export interface TokenBucket {
  /** Takes one token if there is one. */
  take(): boolean;
  /** Takes tokens for work whose cost is known only afterwards. The bucket may go into debt. */
  charge(tokens: number): void;
  /** Time until the debt is paid. 0: there is none. */
  waitMs(): number;
}

export function createTokenBucket(burst: number, perSecond: number, monotonicMs: () => number): TokenBucket {
  let tokens = burst;
  let filledMs = monotonicMs();

  function fill(): number {
    const nowMs = monotonicMs();
    tokens = Math.min(burst, tokens + ((nowMs - filledMs) / 1000) * perSecond);
    filledMs = nowMs;
    return tokens;
  }

  return {
    take() {
      if (fill() < 1) return false;
      tokens--;
      return true;
    },
    charge: (cost) => void (tokens = fill() - cost),
    waitMs: () => (Math.max(0, -fill()) / perSecond) * 1000,
  };
}
