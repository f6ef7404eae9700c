/**
 * Time as a parameter. Rules and control loops use this port instead of `Date.now` and timers. The composition root
 * creates the real clock; simulations use one that they control.
 */
export interface Clock {
  /** Unix time in ms. */
  now(): number;
  /** Monotonic clock in ms. Only differences are meaningful. */
  monotonicMs(): number;
  /**
   * Resolves after `delayMs`, or immediately if it is not positive.
   * @throws the reason of `signal` when it is aborted
   */
  delay(delayMs: number, signal?: AbortSignal): Promise<void>;
}

/**
 * One moment in both clocks. Show `timeMs` to users, but wait and measure with `monotonicMs`, because the wall clock
 * can change at any time.
 */
export interface Moment {
  readonly timeMs: number;
  readonly monotonicMs: number;
}

export function momentOf(clock: Clock): Moment {
  return { timeMs: clock.now(), monotonicMs: clock.monotonicMs() };
}

/** The clocks of two healthy machines differ by less than this. */
export const CLOCK_TOLERANCE_MS = 60_000;

/**
 * Returns whether the time of something that has happened is still to come. Then a clock is or was wrong, and the age is
 * unknown. Nothing may wait for such a time, and nothing may be deleted because of it.
 */
export function isInFuture(timeMs: number, nowMs: number): boolean {
  return timeMs > nowMs + CLOCK_TOLERANCE_MS;
}

/** Returns whether it is known to have happened less than `periodMs` ago. */
export function isWithinLast(periodMs: number, timeMs: number, nowMs: number): boolean {
  return nowMs - timeMs < periodMs && !isInFuture(timeMs, nowMs);
}
