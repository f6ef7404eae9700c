/** The real clock, for the composition root. */
import type { Clock } from "#base/clock.ts";
import { MAXIMUM_TIMER_MS } from "#base/waiting.ts";

/** If the difference to the wall clock exceeds this, the clock was set or the machine slept. */
const MAXIMUM_DRIFT_MS = 50;

/**
 * Unix time with fractions of a ms that advances evenly. It starts from the wall clock, follows the monotonic clock,
 * and is corrected only if the two diverge.
 *
 * By default, delays do not keep the process alive. A node keeps itself alive until it has stopped; a command that may
 * wait needs `keepsAlive`.
 */
export function createSystemClock({ keepsAlive = false }: { readonly keepsAlive?: boolean } = {}): Clock {
  let offsetMs = Date.now() - performance.now();
  return {
    now() {
      const monotonicMs = performance.now();
      if (Math.abs(Date.now() - (monotonicMs + offsetMs)) > MAXIMUM_DRIFT_MS) offsetMs = Date.now() - monotonicMs;
      return monotonicMs + offsetMs;
    },
    monotonicMs: () => performance.now(),
    async delay(delayMs, signal) {
      signal?.throwIfAborted();
      for (let leftMs = delayMs; leftMs > 0; leftMs -= MAXIMUM_TIMER_MS)
        await startTimer(Math.min(leftMs, MAXIMUM_TIMER_MS), keepsAlive, signal);
    },
  };
}

/** This avoids `node:timers/promises`, which creates an error with its stack for every delay that is aborted. */
function startTimer(delayMs: number, keepsAlive: boolean, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const cancel = (): void => {
      clearTimeout(timer);
      reject(signal?.reason as Error);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", cancel);
      resolve();
    }, delayMs);
    if (!keepsAlive) timer.unref();
    signal?.addEventListener("abort", cancel, { once: true });
  });
}
