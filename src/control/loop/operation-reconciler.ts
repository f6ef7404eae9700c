/**
 * Deletes old records of operations. If too many arrive, the project that has most loses its oldest ones earlier. So a
 * busy client can neither fill the store, nor shorten the time in which others can repeat their requests.
 *
 * Leases cannot do this job: one for each record would double the writes, and a shared one would delete a day's records
 * at once.
 *
 * Any server dates a record, and its clock may be wrong. So dates only sort the records into hours, and the leader
 * measures the age of each hour from its newest revision on.
 */
import type { Clock } from "#base/clock.ts";
import { largestOf } from "#base/shares.ts";
import { OPERATION_RETENTION_MS, type OperationRepository, type RecordedOperation } from "#store/writes/operations.ts";
import type { Logger } from "#telemetry/port.ts";
import type { Expiry } from "./expiry.ts";
import { nothingDone, outcomeOf, type Reconciler } from "./reconciler.ts";

export interface OperationReconcilerOptions {
  readonly expiry: Expiry;
  readonly operations: OperationRepository;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum size of all records. Default 1 GiB, a quarter of the store. */
  readonly maximumBytes?: number;
}

const PERIOD_MS = 600_000;
const HOUR_MS = 3_600_000;
export const MAXIMUM_OPERATION_BYTES = 2 ** 30;

export function createOperationReconciler(options: OperationReconcilerOptions): Reconciler {
  const { operations, clock, expiry, logger, maximumBytes = MAXIMUM_OPERATION_BYTES } = options;
  /** Only projects whose retention is shorter than usual have an entry. */
  const retentions = new Map<string, number>();
  const retentionOf = (project: string): number => retentions.get(project) ?? OPERATION_RETENTION_MS;
  /** The last sweep found that the records of these hours are old, up to these revisions. */
  let oldRevisions = new Map<number, bigint>();
  let nextSweepMs = 0;

  function isOver([hour, revision]: readonly [number, bigint]): boolean {
    const subject = `the operations of hour ${hour} up to revision ${revision}`;
    return expiry({ subject, startTimeMs: hour * HOUR_MS, durationMs: OPERATION_RETENTION_MS }) <= 0;
  }

  return {
    name: "operations",
    async reconcile({ term }) {
      if (clock.monotonicMs() < nextSweepMs) return nothingDone;
      const newestRevisions = new Map<number, bigint>();
      function isOld({ project, timeMs, revision }: RecordedOperation): boolean {
        const hour = Math.floor(timeMs / HOUR_MS);
        if (revision <= (oldRevisions.get(hour) ?? 0n)) return true;
        if (revision > (newestRevisions.get(hour) ?? 0n)) newestRevisions.set(hour, revision);
        // A full store is worse than a retry that is not recognized, so the clock is believed for a project with too many.
        return retentions.has(project) && clock.now() - timeMs > retentionOf(project);
      }
      const { removed, remainingBytes } = await operations.removeOld(term, isOld);
      oldRevisions = new Map(newestRevisions.entries().filter(isOver));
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
      oldRevisions.clear();
      nextSweepMs = 0;
    },
  };
}

/** @param fill size of the records as a share of the maximum */
export function planRetentionMs(retentionMs: number, fill: number): number {
  if (fill > 1) return retentionMs / (2 * fill);
  return fill < 0.25 ? Math.min(OPERATION_RETENTION_MS, retentionMs * 2) : retentionMs;
}
