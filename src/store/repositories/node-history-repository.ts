/** Events of nodes that the leader has seen, for `blixard explain`. */
import type { NodeHistory } from "#model/cluster/node-history.ts";
import { applyControlWrites, type BatchOutcome } from "../writes/control-batch.ts";
import { nodeHistoryKey } from "../kv/keys.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { nodeHistoryCodec } from "../records/node-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface NodeHistoryWrite {
  readonly previous: Versioned<NodeHistory> | undefined;
  readonly next: NodeHistory;
}

export interface NodeHistoryRepository {
  /** @throws BlixardError NOT_LEADER, STORE_* */
  apply(term: LeaderTerm, writes: readonly NodeHistoryWrite[]): Promise<BatchOutcome>;
}

export function createNodeHistoryRepository(store: KeyValueStore): NodeHistoryRepository {
  return {
    apply: (term, writes) =>
      applyControlWrites(
        store,
        term,
        writes.map(({ previous, next }) => {
          const key = nodeHistoryKey(next.nodeId);
          return {
            id: next.nodeId,
            compare: [unchanged(key, previous)],
            operations: [putRecord(key, nodeHistoryCodec, next)],
          };
        }),
      ),
  };
}
