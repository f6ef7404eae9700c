/** Status of an etcd member, and maintenance of its database. */
import { AlarmRequest_AlarmAction, AlarmType, KV, Maintenance } from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import type { MemberStatus } from "../../kv/key-value-store.ts";
import { classifyFailure, failedTo, readError } from "./call-failure.ts";
import type { EtcdConnection } from "./connection.ts";
import { keyBytes, idFromHex, idToHex } from "./messages.ts";

export interface EtcdMaintenance {
  /** Status of the connected member. Works without a leader. @throws BlixardError STORE_UNAVAILABLE */
  status(signal?: AbortSignal): Promise<MemberStatus>;
  /** A linearizable read. Resolves if the member has a leader and a quorum. @throws BlixardError STORE_UNAVAILABLE */
  checkServing(signal?: AbortSignal): Promise<void>;
  /**
   * IDs of members whose database is full. Needs consensus each time, so call it only if the status reports an alarm.
   */
  fullMembers(signal?: AbortSignal): Promise<readonly string[]>;
  /**
   * Frees space in a full database: compacts the history, defragments the file, and clears the alarms of these members.
   * The member is blocked meanwhile.
   */
  recoverSpace(memberIds: readonly string[], signal?: AbortSignal): Promise<void>;
}

const TIMEOUT_MS = 2000;
const DEFRAGMENT_TIMEOUT_MS = 60_000;
const ALARM = /alarm:\s*([A-Z]+)/g;

export function createEtcdMaintenance(connection: EtcdConnection): EtcdMaintenance {
  async function status(signal?: AbortSignal): Promise<MemberStatus> {
    const options = { timeoutMs: TIMEOUT_MS, signal, requireLeader: false };
    const answer = await connection
      .unary(Maintenance.method.status, {}, options)
      .catch(failedTo("read the member's status"));
    return {
      memberId: idToHex(answer.header?.memberId ?? 0n),
      leaderId: answer.leader === 0n ? undefined : idToHex(answer.leader),
      version: answer.version,
      raftTerm: answer.raftTerm,
      raftIndex: answer.raftIndex,
      raftAppliedIndex: answer.raftAppliedIndex,
      databaseSizeBytes: answer.dbSize,
      databaseInUseBytes: answer.dbSizeInUse,
      learner: answer.isLearner,
      // The Alarm call would be a proposal each time. The status contains the same as text.
      alarms: [...new Set(answer.errors.flatMap((text) => [...text.matchAll(ALARM)].map((match) => match[1] ?? "")))],
    };
  }

  return {
    status,
    async checkServing(signal) {
      const request = { key: keyBytes("health"), limit: 1n };
      await connection.unary(KV.method.range, request, { timeoutMs: TIMEOUT_MS, signal }).catch(failedTo("read"));
    },
    async fullMembers(signal) {
      const request = { action: AlarmRequest_AlarmAction.GET };
      const { alarms } = await connection
        .unary(Maintenance.method.alarm, request, { timeoutMs: TIMEOUT_MS, signal })
        .catch(failedTo("list the alarms"));
      return alarms.filter(({ alarm }) => alarm === AlarmType.NOSPACE).map(({ memberID }) => idToHex(memberID));
    },
    async recoverSpace(memberIds, signal) {
      const quick = { timeoutMs: TIMEOUT_MS, signal };
      const slow = { timeoutMs: DEFRAGMENT_TIMEOUT_MS, signal };
      const read = await connection
        .unary(KV.method.range, { key: keyBytes("health") }, quick)
        .catch(failedTo("read the revision"));
      const revision = read.header?.revision ?? 0n;
      const compaction = { revision, physical: true };
      await connection.unary(KV.method.compact, compaction, slow).catch((error: unknown) => {
        // Already compacted, by the periodic compaction or an earlier attempt.
        const failure = classifyFailure(error);
        if (failure.code !== "STORE_COMPACTED") throw readError("compact the store", failure);
      });
      await connection.unary(Maintenance.method.defragment, {}, slow).catch(failedTo("defragment the store"));
      // An alarm must be cleared for the member that raised it.
      for (const memberID of memberIds.map(idFromHex)) {
        const lift = { action: AlarmRequest_AlarmAction.DEACTIVATE, memberID, alarm: AlarmType.NOSPACE };
        await connection
          .unary(Maintenance.method.alarm, lift, quick)
          .catch(failedTo("lift the alarm of the full store"));
      }
    },
  };
}
