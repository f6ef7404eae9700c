/**
 * Combines many small control writes into few transactions. Each transaction compares the leadership and, for every
 * write in it, the records on which the decision was based. Writes whose records have changed are skipped and reported;
 * the others are applied.
 */
import { inBatches, operationBytes, SEALED_GROWTH } from "../kv/key-value-limits.ts";
import type { KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { checkTerm, type LeaderTerm, termCompare } from "../kv/leader-term.ts";
import { getKey, type RevisionCompare } from "./transaction-parts.ts";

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
      const compare = [termCompare(term), ...batch.flatMap((write) => write.compare)];
      const success = batch.flatMap((write) => write.operations);
      const failure = compare.map(({ key }) => getKey(key));
      const result = await store.transact({ compare, success, failure }, { signal: term.signal });
      if (result.succeeded) {
        applied.push(...batch.map((write) => write.id));
        revision = result.revision;
        break;
      }
      checkTerm(term, result.gets[0]);
      const current = new Map(result.gets.map((entry) => [entry?.key, entry?.modRevision]));
      const isFresh = (write: ControlWrite): boolean =>
        write.compare.every(({ key, equals }) => (current.get(key) ?? 0n) === equals);
      stale.push(...batch.filter((write) => !isFresh(write)).map((write) => write.id));
      // A record cannot change back unnoticed, because revisions only increase.
      batch = batch.filter(isFresh);
    }
  }
  return { applied, stale, revision };
}

export function planBatches(writes: Iterable<ControlWrite>): Generator<ControlWrite[]> {
  return inBatches(writes, ({ compare, operations }) => ({
    operations: Math.max(compare.length, operations.length),
    bytes: SEALED_GROWTH * operations.reduce((sum, operation) => sum + operationBytes(operation), 0),
  }));
}
