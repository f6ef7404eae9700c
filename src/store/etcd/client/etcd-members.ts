/**
 * Changes the members of the consensus. etcd refuses changes that would endanger its quorum. Callers then read the list
 * again and retry. `control/cluster/plan-voters.ts` decides on changes.
 */
import type { DescMessage, DescMethodUnary, MessageInitShape } from "@bufbuild/protobuf";
import { Cluster, Maintenance, type Member } from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import type { CallOptions } from "../../kv/key-value-store.ts";
import { classifyFailure, failedTo, writeError } from "./call-failure.ts";
import type { EtcdConnection } from "./connection.ts";
import { idFromHex, idToHex } from "./messages.ts";

export interface EtcdMember {
  /** Hex. */
  readonly id: string;
  /** Empty until it has started once. */
  readonly name: string;
  /** It receives the log but has no vote. */
  readonly learner: boolean;
  readonly peerUrls: readonly string[];
}

export interface EtcdMembers {
  /**
   * `agreed`: members that a majority agrees on, instead of this member's view. @throws BlixardError STORE_UNAVAILABLE
   */
  list(options?: CallOptions & { readonly agreed?: boolean }): Promise<readonly EtcdMember[]>;
  /**
   * Adds a member without a vote, so a member that never starts does not endanger the quorum.
   * @throws BlixardError STORE_UNAVAILABLE if a voter is not connected, STORE_CONFLICT if there is another learner
   */
  addLearner(
    peerUrl: string,
    options?: CallOptions,
  ): Promise<{ readonly memberId: string; readonly members: readonly EtcdMember[] }>;
  /** @throws BlixardError STORE_CONFLICT until it has caught up */
  promote(memberId: string, options?: CallOptions): Promise<void>;
  /** @throws BlixardError STORE_CONFLICT, STORE_UNAVAILABLE if the remaining members would have no quorum */
  remove(memberId: string, options?: CallOptions): Promise<void>;
  /** @throws BlixardError STORE_UNAVAILABLE */
  setPeerUrl(memberId: string, peerUrl: string, options?: CallOptions): Promise<void>;
  /** Only works on the leading member. @throws BlixardError STORE_CONFLICT on others */
  moveLeader(toMemberId: string, options?: CallOptions): Promise<void>;
}

const TIMEOUT_MS = 5000;

export function createEtcdMembers(connection: EtcdConnection): EtcdMembers {
  /** @param what names the change in its error */
  function write<I extends DescMessage, O extends DescMessage>(
    what: string,
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    { signal }: CallOptions = {},
  ) {
    return connection.unary(method, request, { timeoutMs: TIMEOUT_MS, signal }).catch((error: unknown) => {
      throw writeError(what, classifyFailure(error));
    });
  }

  return {
    async list({ agreed = false, signal } = {}) {
      const options = { timeoutMs: TIMEOUT_MS, signal, requireLeader: agreed };
      const call = connection.unary(Cluster.method.memberList, { linearizable: agreed }, options);
      return (await call.catch(failedTo("list the members"))).members.map(memberFromMessage);
    },
    async addLearner(peerUrl, options) {
      const request = { peerURLs: [peerUrl], isLearner: true };
      const answer = await write(`adding the member at ${peerUrl}`, Cluster.method.memberAdd, request, options);
      return { memberId: idToHex(answer.member?.ID ?? 0n), members: answer.members.map(memberFromMessage) };
    },
    async promote(memberId, options) {
      const request = { ID: idFromHex(memberId) };
      await write(`giving member ${memberId} a vote`, Cluster.method.memberPromote, request, options);
    },
    async remove(memberId, options) {
      const request = { ID: idFromHex(memberId) };
      await write(`removing member ${memberId}`, Cluster.method.memberRemove, request, options);
    },
    async setPeerUrl(memberId, peerUrl, options) {
      const request = { ID: idFromHex(memberId), peerURLs: [peerUrl] };
      await write(`changing where member ${memberId} is reached`, Cluster.method.memberUpdate, request, options);
    },
    async moveLeader(toMemberId, options) {
      const request = { targetID: idFromHex(toMemberId) };
      await write(`handing leadership to member ${toMemberId}`, Maintenance.method.moveLeader, request, options);
    },
  };
}

function memberFromMessage(member: Member): EtcdMember {
  return {
    id: idToHex(member.ID),
    name: member.name,
    learner: member.isLearner,
    peerUrls: member.peerURLs,
  };
}
