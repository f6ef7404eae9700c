/**
 * Participation in the consensus: the leader's decision for each node (`servers`), each member's own report
 * (`members`), and nodes that operators have excluded.
 */
import type { MemberReport, ServerPart } from "#model/cluster/consensus.ts";
import { memberReportKey, nodeKey, nodePolicyKey, serverPartKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { nodeNotFound } from "#model/not-found.ts";
import { changeOnce, type Operation } from "../writes/operations.ts";
import { type LeaderTerm, transactInTerm } from "../kv/leader-term.ts";
import { memberReportCodec, serverPartCodec } from "../records/consensus-codec.ts";
import { nodePolicyCodec, noNodePolicy } from "../records/node-codec.ts";
import { deleteKey, putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface SetBarred {
  readonly operation: Operation;
  readonly nodeId: string;
  readonly barredFromConsensus: boolean;
  readonly check?: () => Promise<void>;
}

export interface ServerRepository {
  /** Resolves with the revision. @throws BlixardError NOT_LEADER, STORE_* */
  decide(term: LeaderTerm, parts: readonly ServerPart[]): Promise<bigint | undefined>;
  /** Deletes these nodes' records. @throws BlixardError NOT_LEADER, STORE_* */
  forget(term: LeaderTerm, nodeIds: readonly string[]): Promise<bigint | undefined>;
  report(report: MemberReport, options?: CallOptions): Promise<void>;
  /**
   * `check` may throw to refuse the change.
   * @throws BlixardError NODE_NOT_FOUND, OPERATION_ID_REUSED, STORE_*; errors of `check`
   */
  setBarred(request: SetBarred, options?: CallOptions): Promise<bigint>;
}

export function createServerRepository(store: KeyValueStore): ServerRepository {
  return {
    decide: (term, parts) =>
      transactInTerm(
        store,
        term,
        parts.map((part) => putRecord(serverPartKey(part.nodeId), serverPartCodec, part)),
      ),
    forget: (term, nodeIds) =>
      transactInTerm(
        store,
        term,
        nodeIds.flatMap((nodeId) => [deleteKey(serverPartKey(nodeId)), deleteKey(memberReportKey(nodeId))]),
      ),
    async report(report, options) {
      const put = putRecord(memberReportKey(report.nodeId), memberReportCodec, report);
      await store.transact({ compare: [], success: [put] }, options);
    },
    setBarred: ({ operation, nodeId, barredFromConsensus, check }, options) =>
      changeOnce(store, options, {
        what: `${barredFromConsensus ? "remove" : "readmit"} server ${nodeId}`,
        operation,
        async attempt(once) {
          await check?.();
          const key = nodePolicyKey(nodeId);
          const previous = await readRecord(store, key, nodePolicyCodec, options);
          const policy = { ...(previous?.value ?? noNodePolicy), barredFromConsensus };
          const result = await store.transact(
            {
              compare: [once.compare, { kind: "exists", key: nodeKey(nodeId) }, unchanged(key, previous)],
              success: [putRecord(key, nodePolicyCodec, policy), once.record],
              failure: [{ kind: "get", key: nodeKey(nodeId) }],
            },
            options,
          );
          if (result.succeeded) return result.revision;
          if (result.gets[0] === undefined) throw nodeNotFound(nodeId);
          return undefined;
        },
      }),
  };
}
