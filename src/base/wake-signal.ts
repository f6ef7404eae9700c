/**
 * Wakes a loop. Several `wake()` calls before the next wait count as one. For loops that are woken by events and at an
 * interval.
 */
import type { Clock } from "./clock.ts";
import { NOT_NEEDED } from "./waiting.ts";

export interface WakeSignal {
  wake(): void;
  /**
   * Resolves after `wake()` (at once if it was called since the last wait), when the monotonic clock reaches `untilMs`,
   * or when `stop` is aborted. Only one waiter at a time.
   */
  wait(stop: AbortSignal, untilMs?: number): Promise<void>;
}

export function createWakeSignal(clock: Clock): WakeSignal {
  let woken = false;
  let release: (() => void) | undefined;
  return {
    wake() {
      woken = true;
      release?.();
    },
    async wait(stop, untilMs) {
      if (!woken && !stop.aborted) await sleepUntil(stop, untilMs);
      woken = false;
    },
  };

  function sleepUntil(stop: AbortSignal, untilMs: number | undefined): Promise<void> {
    return new Promise((resolve) => {
      const timer = new AbortController();
      const finish = (): void => {
        release = undefined;
        stop.removeEventListener("abort", finish);
        timer.abort(NOT_NEEDED);
        resolve();
      };
      release = finish;
      stop.addEventListener("abort", finish, { once: true });
      if (untilMs === undefined) return;
      clock.delay(untilMs - clock.monotonicMs(), timer.signal).then(finish, () => undefined);
    });
  }
}
