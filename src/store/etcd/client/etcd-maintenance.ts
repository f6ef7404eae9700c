/** Status of an etcd member, and maintenance of its database. */
import { AlarmRequest_AlarmAction, AlarmType, KV, Maintenance } from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import type { MemberStatus } from "../../kv/key-value-store.ts";
import { classifyFailure, readError } from "./call-failure.ts";
import type { EtcdConnection, UnaryOptions } from "./connection.ts";
import { keyBytes, memberIdFromHex, memberIdToHex } from "./messages.ts";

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
  /** @param what names the call in its error */
  function call<T>(what: string, request: Promise<T>): Promise<T> {
    return request.catch((error: unknown) => Promise.reject(readError(what, classifyFailure(error))));
  }

  async function status(signal?: AbortSignal): Promise<MemberStatus> {
    const options = { timeoutMs: TIMEOUT_MS, signal, requireLeader: false };
    const answer = await call("read the member's status", connection.unary(Maintenance.method.status, {}, options));
    return {
      memberId: memberIdToHex(answer.header?.memberId ?? 0n),
      leaderId: answer.leader === 0n ? undefined : memberIdToHex(answer.leader),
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

  /** An alarm must be cleared for the member that raised it. */
  async function liftAlarms(memberIds: readonly string[], options: UnaryOptions): Promise<void> {
    for (const memberId of memberIds) {
      const lift = {
        action: AlarmRequest_AlarmAction.DEACTIVATE,
        memberID: memberIdFromHex(memberId),
        alarm: AlarmType.NOSPACE,
      };
      const request = connection.unary(Maintenance.method.alarm, lift, options);
      await call("lift the alarm of the full store", request);
    }
  }

  return {
    status,
    async checkServing(signal) {
      const request = { key: keyBytes("health"), limit: 1n };
      await call("read", connection.unary(KV.method.range, request, { timeoutMs: TIMEOUT_MS, signal }));
    },
    async fullMembers(signal) {
      const request = { action: AlarmRequest_AlarmAction.GET };
      const { alarms } = await call(
        "list the alarms",
        connection.unary(Maintenance.method.alarm, request, { timeoutMs: TIMEOUT_MS, signal }),
      );
      return alarms.filter(({ alarm }) => alarm === AlarmType.NOSPACE).map(({ memberID }) => memberIdToHex(memberID));
    },
    async recoverSpace(memberIds, signal) {
      const quick = { timeoutMs: TIMEOUT_MS, signal };
      const slow = { timeoutMs: DEFRAGMENT_TIMEOUT_MS, signal };
      const read = await call(
        "read the revision",
        connection.unary(KV.method.range, { key: keyBytes("health") }, quick),
      );
      const revision = read.header?.revision ?? 0n;
      const compaction = { revision, physical: true };
      await connection.unary(KV.method.compact, compaction, slow).catch((error: unknown) => {
        // Already compacted, by the periodic compaction or an earlier attempt.
        const failure = classifyFailure(error);
        if (failure.code !== "STORE_COMPACTED") throw readError("compact the store", failure);
      });
      await call("defragment the store", connection.unary(Maintenance.method.defragment, {}, slow));
      await liftAlarms(memberIds, quick);
    },
  };
}
