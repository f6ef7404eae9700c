/**
 * Participation in the consensus: the leader's decision for each node (`servers`), each member's own report
 * (`members`), and what operators have told the servers: which nodes to exclude, and how long to wait for a silent one.
 */
import { BlixardError } from "#base/errors.ts";
import type { MemberReport, ServerPart } from "#model/cluster/consensus.ts";
import { clusterKey, memberReportKey, nodeKey, nodePolicyKey, serverPartKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { nodeNotFound } from "#model/not-found.ts";
import { clusterCodec, memberReportCodec, nodePolicyCodec, noNodePolicy, serverPartCodec } from "../records/codecs.ts";
import { changeOnce, type Operation } from "../writes/operations.ts";
import { type LeaderTerm, transactInTerm } from "../kv/leader-term.ts";
import { deleteKey, putRecord, readRecord, replaceRecord, unchanged } from "../writes/transaction-parts.ts";

export interface SetBarred {
  readonly operation: Operation;
  readonly nodeId: string;
  readonly barredFromConsensus: boolean;
  /** May throw to refuse the change. */
  readonly check?: () => Promise<void>;
}

export type ServerRepository = ReturnType<typeof createServerRepository>;

/** Every method throws BlixardError STORE_*, and those with a term NOT_LEADER. */
export function createServerRepository(store: KeyValueStore) {
  return {
    decide(term: LeaderTerm, parts: readonly ServerPart[]): Promise<bigint | undefined> {
      const records = parts.map((part) => putRecord(serverPartKey(part.nodeId), serverPartCodec, part));
      return transactInTerm(store, term, records);
    },
    forget(term: LeaderTerm, nodeIds: readonly string[]): Promise<bigint | undefined> {
      const keys = nodeIds.flatMap((nodeId) => [serverPartKey(nodeId), memberReportKey(nodeId)]);
      return transactInTerm(store, term, keys.map(deleteKey));
    },
    async report(report: MemberReport, options?: CallOptions): Promise<void> {
      const put = putRecord(memberReportKey(report.nodeId), memberReportCodec, report);
      await store.transact({ compare: [], success: [put] }, options);
    },
    /** @param failoverDelayMs is undefined to remove the delay. @throws BlixardError OPERATION_ID_REUSED */
    setFailoverDelay(
      operation: Operation,
      failoverDelayMs: number | undefined,
      options?: CallOptions,
    ): Promise<bigint> {
      return changeOnce(store, { what: "update the cluster", operation, options }, async () => {
        const previous = await readRecord(store, clusterKey, clusterCodec, options);
        if (previous === undefined) throw new BlixardError("STORE_CORRUPT", "the store has no record of the cluster");
        return replaceRecord(clusterKey, clusterCodec, { previous, next: { ...previous.value, failoverDelayMs } });
      });
    },
    /** @throws BlixardError NODE_NOT_FOUND, OPERATION_ID_REUSED */
    setBarred({ operation, nodeId, barredFromConsensus, check }: SetBarred, options?: CallOptions): Promise<bigint> {
      const what = `${barredFromConsensus ? "remove" : "readmit"} server ${nodeId}`;
      return changeOnce(store, { what, operation, options }, async () => {
        await check?.();
        if ((await store.get(nodeKey(nodeId), options)) === undefined) throw nodeNotFound(nodeId);
        const key = nodePolicyKey(nodeId);
        const previous = await readRecord(store, key, nodePolicyCodec, options);
        return {
          compare: [{ kind: "exists", key: nodeKey(nodeId) }, unchanged(key, previous)],
          success: [putRecord(key, nodePolicyCodec, { ...(previous?.value ?? noNodePolicy), barredFromConsensus })],
        };
      });
    },
  };
}
