/**
 * Decides when the leader may delete something because its time is over. The wall clock alone cannot decide that: while
 * it is ahead, everything seems to be over, and what it has dated then would stay for too long.
 */
import { type Clock, CLOCK_TOLERANCE_MS, isInFuture, momentOf } from "#base/clock.ts";
import type { Logger } from "#telemetry/port.ts";

/** A wrong clock is usually corrected within this time. */
export const CLOCK_SETTLING_MS = 600_000;

export interface SteadyClock {
  /** Unix time in ms. It follows a step back at once, and a step ahead only when that has lasted. */
  now(): number;
  /** False soon after a step ahead, and after the start, when nothing shows whether the clock has made one. */
  isSettled(): boolean;
}

/** A step counts from the first call after it. */
export function createSteadyClock(clock: Clock): SteadyClock {
  /** Both offsets are the wall clock minus the monotonic clock. */
  let lastOffsetMs = clock.now() - clock.monotonicMs();
  let trustedOffsetMs = lastOffsetMs;
  let settledAtMs = clock.monotonicMs() + CLOCK_SETTLING_MS;

  function read() {
    const { timeMs, monotonicMs } = momentOf(clock);
    const offsetMs = timeMs - monotonicMs;
    if (offsetMs > lastOffsetMs + CLOCK_TOLERANCE_MS) settledAtMs = monotonicMs + CLOCK_SETTLING_MS;
    lastOffsetMs = offsetMs;
    const isSettled = monotonicMs >= settledAtMs;
    if (isSettled || offsetMs <= trustedOffsetMs + CLOCK_TOLERANCE_MS) trustedOffsetMs = offsetMs;
    return { nowMs: monotonicMs + trustedOffsetMs, isSettled };
  }

  return { now: () => read().nowMs, isSettled: () => read().isSettled };
}

export interface Period {
  /** It is unique, and appears in the log: `the lifetime of VM 1a2b`. */
  readonly subject: string;
  readonly startTimeMs: number;
  readonly durationMs: number;
}

/** Returns the ms that are left. The period is over if they are not positive. Ask at least every few minutes. */
export type Expiry = (period: Period) => number;

export function createExpiry(clock: Clock, logger: Logger): Expiry {
  const steady = createSteadyClock(clock);
  /** The times are monotonic. */
  const watches = new Map<string, { readonly firstMs: number; lastMs: number; hasWarned: boolean }>();
  let sweptMs = clock.monotonicMs();

  function watch(key: string) {
    const nowMs = clock.monotonicMs();
    const watched = watches.getOrInsert(key, { firstMs: nowMs, lastMs: nowMs, hasWarned: false });
    watched.lastMs = nowMs;
    if (nowMs > sweptMs + CLOCK_SETTLING_MS) {
      for (const [other, { lastMs }] of watches) if (lastMs < sweptMs) watches.delete(other);
      sweptMs = nowMs;
    }
    return watched;
  }

  return ({ subject, startTimeMs, durationMs }) => {
    const watched = watch(`${subject} ${startTimeMs}`);
    const endTimeMs = startTimeMs + durationMs;
    const byClockMs = endTimeMs - steady.now();
    // Either the cluster was down for long, or this server has started with a clock that is ahead.
    const isDoubtful = byClockMs < -CLOCK_SETTLING_MS && !steady.isSettled();
    // Whatever the wall clock says, the period began before this process first saw it.
    const leftMs = Math.min(watched.firstMs + durationMs - watched.lastMs, isDoubtful ? Infinity : byClockMs);
    const isHeld = leftMs > 0 && clock.now() > endTimeMs + CLOCK_TOLERANCE_MS;
    if (!watched.hasWarned && (isHeld || isInFuture(startTimeMs, clock.now()))) {
      watched.hasWarned = true;
      logger.warn(
        isHeld
          ? `${subject} seems to be over, but the clock may be ahead; the deletion waits for up to ${CLOCK_SETTLING_MS / 60_000} min`
          : `${subject} begins in the future, at ${new Date(startTimeMs).toISOString()}; a clock is or was wrong, so this server measures it itself`,
      );
    }
    return leftMs;
  };
}
