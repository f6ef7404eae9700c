/** A clock that only the test advances. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Clock } from "#base/clock.ts";

export interface ManualClock extends Clock {
  /** Advances from one pending delay to the next. After each, callers that waited for it can run. */
  advance(durationMs: number): Promise<void>;
  /** Number of pending delays. */
  readonly pending: number;
  /** Changes the wall clock. This must not affect delays. */
  setTime(timeMs: number): void;
}

interface Waiting {
  readonly endMs: number;
  readonly resolve: () => void;
}

export function createManualClock(startTimeMs = 1_700_000_000_000): ManualClock {
  let elapsedMs = 0;
  let wallClockMs = startTimeMs;
  const waiting = new Set<Waiting>();

  function delay(delayMs: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) return Promise.reject(signal.reason);
    if (delayMs <= 0) return Promise.resolve();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const abort = (): void => {
      if (waiting.delete(entry)) reject(signal?.reason);
    };
    const entry: Waiting = {
      endMs: elapsedMs + delayMs,
      resolve() {
        signal?.removeEventListener("abort", abort);
        resolve();
      },
    };
    waiting.add(entry);
    signal?.addEventListener("abort", abort, { once: true });
    return promise;
  }

  return {
    now: () => wallClockMs + elapsedMs,
    monotonicMs: () => elapsedMs,
    delay,
    get pending() {
      return waiting.size;
    },
    setTime(timeMs) {
      wallClockMs = timeMs - elapsedMs;
    },
    async advance(durationMs) {
      const endMs = elapsedMs + durationMs;
      await nextTurn();
      for (;;) {
        const next = [...waiting].filter((entry) => entry.endMs <= endMs).toSorted((a, b) => a.endMs - b.endMs)[0];
        if (next === undefined) break;
        waiting.delete(next);
        elapsedMs = next.endMs;
        next.resolve();
        await nextTurn();
      }
      elapsedMs = endMs;
    },
  };
}
