/** The real clock, for the composition root. */
import type { Clock } from "#base/clock.ts";
import { followWallClock } from "#base/follow-wall-clock.ts";
import { MAXIMUM_TIMER_MS } from "#base/waiting.ts";

/**
 * By default, delays do not keep the process alive. A node keeps itself alive until it has stopped; a command that may
 * wait needs `keepsAlive`.
 */
export function createSystemClock({ keepsAlive = false }: { readonly keepsAlive?: boolean } = {}): Clock {
  const monotonicMs = (): number => performance.now();
  return {
    now: followWallClock(() => Date.now(), monotonicMs),
    monotonicMs,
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
