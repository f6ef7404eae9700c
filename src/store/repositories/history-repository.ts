/** Writes the histories of groups and services. */
import type { ServingHistory } from "#model/group/serving-history.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { servingHistoryKey } from "../kv/keys.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { servingHistoryCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { applyControlWrites, type BatchOutcome } from "../writes/control-batch.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface HistoryChange {
  readonly objectId: string;
  readonly previous: Versioned<ServingHistory> | undefined;
  /** Undefined: the object is gone. */
  readonly next: ServingHistory | undefined;
}

/** @throws as `applyControlWrites` */
export function recordServingHistories(
  store: KeyValueStore,
  term: LeaderTerm,
  changes: readonly HistoryChange[],
): Promise<BatchOutcome> {
  const writes = changes.map(({ objectId: id, previous, next }) => {
    const key = servingHistoryKey(id);
    const operation = next === undefined ? deleteKey(key) : putRecord(key, servingHistoryCodec, next);
    return { id, compare: [unchanged(key, previous)], operations: [operation] };
  });
  return applyControlWrites(store, term, writes);
}
