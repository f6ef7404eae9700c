/**
 * Combines many small control writes into few transactions. Each transaction compares the leadership and, for every
 * write in it, the records on which the decision was based. Writes whose records have changed are skipped and reported;
 * the others are applied.
 */
import { batchLimits, operationBytes } from "../kv/key-value-limits.ts";
import type { KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { checkTerm, type LeaderTerm, termCompare, termGet } from "../kv/leader-term.ts";
import type { RevisionCompare } from "./transaction-parts.ts";

export interface ControlWrite {
  /** The ID of the VM or other object that it changes, for the outcome. */
  readonly id: string;
  readonly compare: readonly RevisionCompare[];
  readonly operations: readonly StoreOperation[];
}

export interface BatchOutcome {
  readonly applied: readonly string[];
  /** IDs of objects whose records have changed. Decide again with a newer snapshot. */
  readonly stale: readonly string[];
  /** Revision of the last successful transaction. Undefined if there was none. */
  readonly revision: bigint | undefined;
}

/**
 * Reads `writes` batch by batch, so that encoding many records does not block the event loop.
 * @throws BlixardError NOT_LEADER, STORE_*. Earlier batches may have been applied, so read the store again
 */
export async function applyControlWrites(
  store: KeyValueStore,
  term: LeaderTerm,
  writes: Iterable<ControlWrite>,
): Promise<BatchOutcome> {
  const applied: string[] = [];
  const stale: string[] = [];
  let revision: bigint | undefined;
  for (const planned of planBatches(writes)) {
    let batch = planned;
    while (batch.length > 0) {
      const result = await store.transact(
        {
          compare: [termCompare(term), ...batch.flatMap((write) => write.compare)],
          success: batch.flatMap((write) => write.operations),
          failure: [
            termGet(term),
            ...batch.flatMap((write) => write.compare.map(({ key }) => ({ kind: "get" as const, key }))),
          ],
        },
        { signal: term.signal },
      );
      if (result.succeeded) {
        applied.push(...batch.map((write) => write.id));
        revision = result.revision;
        break;
      }
      checkTerm(term, result.gets[0]);
      const current = result.gets.slice(1).map((entry) => entry?.modRevision ?? 0n);
      const { fresh, changed } = splitByBasis(batch, current);
      stale.push(...changed.map((write) => write.id));
      // A record cannot change back unnoticed, because revisions only increase.
      batch = fresh;
    }
  }
  return { applied, stale, revision };
}

function splitByBasis(
  batch: readonly ControlWrite[],
  current: readonly bigint[],
): { fresh: ControlWrite[]; changed: ControlWrite[] } {
  const fresh: ControlWrite[] = [];
  const changed: ControlWrite[] = [];
  let index = 0;
  for (const write of batch) {
    const holds = write.compare.every((compare, offset) => current[index + offset] === compare.equals);
    (holds ? fresh : changed).push(write);
    index += write.compare.length;
  }
  return { fresh, changed };
}

/** Splits the writes, in order, into batches that fit into one transaction. Pure. */
export function* planBatches(writes: Iterable<ControlWrite>): Generator<ControlWrite[]> {
  let batch: ControlWrite[] = [];
  let operations = 0;
  let bytes = 0;
  for (const write of writes) {
    const writeOperations = Math.max(write.compare.length, write.operations.length);
    const writeBytes = write.operations.reduce((sum, operation) => sum + operationBytes(operation), 0);
    const full = operations + writeOperations > batchLimits.operations || bytes + writeBytes > batchLimits.bytes;
    if (full && batch.length > 0) {
      yield batch;
      batch = [];
      operations = 0;
      bytes = 0;
    }
    batch.push(write);
    operations += writeOperations;
    bytes += writeBytes;
  }
  if (batch.length > 0) yield batch;
}
