/** Waits for a store that is slow, elects a leader or restarts, where giving up would waste much more than a call. */
import type { Clock } from "#base/clock.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";

export interface StoreTroubleOptions {
  readonly clock: Clock;
  /** No attempt begins after this time. */
  readonly limitMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Called before each retry. */
  readonly onTrouble?: (error: BlixardError) => Promise<void>;
}

const TROUBLES: ReadonlySet<ErrorCode> = new Set(["STORE_UNAVAILABLE", "QUORUM_LOST", "STORE_OUTCOME_UNKNOWN"]);
const RETRY_MS = 1_000;

/** @param work must be safe to repeat after an unknown outcome. @throws its last error */
export async function outlastStoreTrouble<T>(options: StoreTroubleOptions, work: () => Promise<T>): Promise<T> {
  const { clock, signal } = options;
  const deadlineMs = clock.monotonicMs() + options.limitMs;
  for (;;) {
    try {
      return await work();
    } catch (error) {
      const isTrouble = error instanceof BlixardError && TROUBLES.has(error.code);
      if (!isTrouble || clock.monotonicMs() + RETRY_MS > deadlineMs) throw error;
      await options.onTrouble?.(error);
      if (!(await pause(clock, RETRY_MS, signal))) throw error;
    }
  }
}
