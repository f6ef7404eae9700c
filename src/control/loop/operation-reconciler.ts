/**
 * Deletes old records of operations. If too many arrive, the project that has most loses its oldest ones earlier. So a
 * busy client can neither fill the store, nor shorten the time in which others can repeat their requests.
 *
 * Leases cannot do this job: one for each record would double the writes, and a shared one would delete a day's records
 * at once.
 */
import type { Clock } from "#base/clock.ts";
import { largestOf } from "#base/shares.ts";
import { leastAgeMs } from "#model/cluster/measured-time.ts";
import { OPERATION_RETENTION_MS, type OperationRepository } from "#store/writes/operations.ts";
import type { Logger } from "#telemetry/port.ts";
import type { Timekeeper } from "./expiry.ts";
import { nothingDone, outcomeOf, type Reconciler } from "./reconciler.ts";

export interface OperationReconcilerOptions extends Pick<Timekeeper, "present"> {
  readonly operations: OperationRepository;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum size of all records. Default 1 GiB, a quarter of the store. */
  readonly maximumBytes?: number;
}

const PERIOD_MS = 600_000;
export const MAXIMUM_OPERATION_BYTES = 2 ** 30;

export function createOperationReconciler(options: OperationReconcilerOptions): Reconciler {
  const { operations, clock, present, logger, maximumBytes = MAXIMUM_OPERATION_BYTES } = options;
  /** Only projects whose retention is shorter than usual have an entry. */
  const retentions = new Map<string, number>();
  const retentionOf = (project: string): number => retentions.get(project) ?? OPERATION_RETENTION_MS;
  let nextSweepMs = 0;

  return {
    name: "operations",
    async reconcile({ term }) {
      const now = present();
      if (now === undefined || clock.monotonicMs() < nextSweepMs) return nothingDone;
      // A full store is worse than a retry that is not recognized, so the clock is believed for a project with too many.
      const isOld = (project: string, timeMs: number): boolean =>
        (retentions.has(project) ? now.nowMs - timeMs : leastAgeMs(timeMs, now)) > retentionOf(project);
      const { removed, remainingBytes } = await operations.removeOld(term, isOld);
      const fill = remainingBytes.values().reduce((sum, bytes) => sum + bytes, 0) / maximumBytes;
      const [largest = ""] = largestOf(remainingBytes, ([, bytes]) => bytes) ?? [];
      for (const project of fill > 1 ? [largest] : [...retentions.keys()]) {
        const next = planRetentionMs(retentionOf(project), fill);
        if (next < OPERATION_RETENTION_MS) retentions.set(project, next);
        else retentions.delete(project);
      }
      if (fill > 1) {
        const hours = (retentionOf(largest) / 3_600_000).toPrecision(2);
        logger.warn(`too many stored operations: retries in project ${largest} are only recognized for ${hours} h`);
      }
      nextSweepMs = fill > 1 ? 0 : clock.monotonicMs() + PERIOD_MS;
      return outcomeOf(undefined, { removed });
    },
    termEnded() {
      retentions.clear();
    },
  };
}

/** @param fill size of the records as a share of the maximum */
export function planRetentionMs(retentionMs: number, fill: number): number {
  if (fill > 1) return retentionMs / (2 * fill);
  return fill < 0.25 ? Math.min(OPERATION_RETENTION_MS, retentionMs * 2) : retentionMs;
}
