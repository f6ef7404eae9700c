/** Keeps a schedule from running because of a clock that is ahead for a moment. */
import { type Clock, CLOCK_TOLERANCE_MS, momentOf } from "#base/clock.ts";

/** A wrong clock is usually corrected within this time. */
const SETTLING_MS = 600_000;

/** It follows a step back at once, and a step ahead only when that has lasted. A step counts from the next call. */
export function createSteadyClock(clock: Clock): Pick<Clock, "now"> {
  /** Both offsets are the wall clock minus the monotonic clock. */
  let lastOffsetMs = clock.now() - clock.monotonicMs();
  let trustedOffsetMs = lastOffsetMs;
  let settledAtMs = 0;

  return {
    now() {
      const { timeMs, monotonicMs } = momentOf(clock);
      const offsetMs = timeMs - monotonicMs;
      if (offsetMs > lastOffsetMs + CLOCK_TOLERANCE_MS) settledAtMs = monotonicMs + SETTLING_MS;
      lastOffsetMs = offsetMs;
      if (monotonicMs >= settledAtMs || offsetMs <= trustedOffsetMs + CLOCK_TOLERANCE_MS) trustedOffsetMs = offsetMs;
      return monotonicMs + trustedOffsetMs;
    },
  };
}
