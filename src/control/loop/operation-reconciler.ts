/**
 * Deletes old records of operations. If too many arrive, the oldest are deleted earlier, so that a busy client cannot
 * fill the store.
 */
import type { Clock } from "#base/clock.ts";
import { OPERATION_RETENTION_MS, type OperationRepository } from "#store/writes/operations.ts";
import type { Logger } from "#telemetry/port.ts";
import { nothingDone, outcomeOf, type Reconciler } from "./reconciler.ts";

export interface OperationReconcilerOptions {
  readonly operations: OperationRepository;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum size of all records. Default 1 GiB, a quarter of the store. */
  readonly maximumBytes?: number;
}

const PERIOD_MS = 600_000;
/** More than NTP corrects without setting the clock. */
const CLOCK_CHANGE_MS = 60_000;
const DEFAULT_MAXIMUM_BYTES = 2 ** 30;

export function createOperationReconciler(options: OperationReconcilerOptions): Reconciler {
  const { operations, clock, logger, maximumBytes = DEFAULT_MAXIMUM_BYTES } = options;
  let retentionMs = OPERATION_RETENTION_MS;
  let nextSweepMs = 0;
  /** Difference between both clocks at the last pass. */
  let offsetMs: number | undefined;

  /** A clock that is wrong after a start is usually set soon. Until then, new records could look old. */
  function waitForClock(): void {
    const offsetNowMs = clock.now() - clock.monotonicMs();
    const isSteady = offsetMs !== undefined && Math.abs(offsetNowMs - offsetMs) < CLOCK_CHANGE_MS;
    if (!isSteady) nextSweepMs = clock.monotonicMs() + PERIOD_MS;
    offsetMs = offsetNowMs;
  }

  return {
    name: "operations",
    async reconcile({ term }) {
      waitForClock();
      if (clock.monotonicMs() < nextSweepMs) return nothingDone;
      const { removed, remainingBytes } = await operations.removeBefore(term, clock.now() - retentionMs);
      const next = planRetentionMs(retentionMs, remainingBytes / maximumBytes);
      if (next < retentionMs) {
        const hours = (next / 3_600_000).toPrecision(2);
        logger.warn(`too many stored operations: retries are only recognized for ${hours} h`);
      }
      retentionMs = next;
      nextSweepMs = remainingBytes > maximumBytes ? 0 : clock.monotonicMs() + PERIOD_MS;
      return outcomeOf(undefined, { removed });
    },
    termEnded() {
      retentionMs = OPERATION_RETENTION_MS;
      offsetMs = undefined;
    },
  };
}

/** @param fill size of the records as a share of the maximum */
export function planRetentionMs(retentionMs: number, fill: number): number {
  if (fill > 1) return retentionMs / (2 * fill);
  return fill < 0.25 ? Math.min(OPERATION_RETENTION_MS, retentionMs * 2) : retentionMs;
}
