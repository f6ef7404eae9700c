/**
 * Changes the members of the consensus. etcd refuses changes that would endanger its quorum. Callers then read the list
 * again and retry. `control/cluster/plan-voters.ts` decides on changes.
 */
import { create } from "@bufbuild/protobuf";
import {
  Cluster,
  Maintenance,
  type Member,
  MemberAddRequestSchema,
  MemberListRequestSchema,
  MemberPromoteRequestSchema,
  MemberRemoveRequestSchema,
  MemberUpdateRequestSchema,
  MoveLeaderRequestSchema,
} from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { classifyFailure, readError, writeError } from "./call-failure.ts";
import type { EtcdConnection } from "./connection.ts";
import { memberIdFromHex, memberIdToHex } from "./messages.ts";

export interface EtcdMember {
  /** Hex. */
  readonly id: string;
  /** Empty until it has started once. */
  readonly name: string;
  /** It receives the log but has no vote. */
  readonly learner: boolean;
  readonly peerUrls: readonly string[];
}

export interface MemberCallOptions {
  readonly signal?: AbortSignal | undefined;
}

export interface EtcdMembers {
  /**
   * `agreed`: members that a majority agrees on, instead of this member's view. @throws BlixardError STORE_UNAVAILABLE
   */
  list(options?: MemberCallOptions & { readonly agreed?: boolean }): Promise<readonly EtcdMember[]>;
  /**
   * Adds a member without a vote, so a member that never starts does not endanger the quorum.
   * @throws BlixardError STORE_UNAVAILABLE if a voter is not connected, STORE_CONFLICT if there is another learner
   */
  addLearner(
    peerUrl: string,
    options?: MemberCallOptions,
  ): Promise<{ readonly memberId: string; readonly members: readonly EtcdMember[] }>;
  /** @throws BlixardError STORE_CONFLICT until it has caught up */
  promote(memberId: string, options?: MemberCallOptions): Promise<void>;
  /** @throws BlixardError STORE_CONFLICT, STORE_UNAVAILABLE if the remaining members would have no quorum */
  remove(memberId: string, options?: MemberCallOptions): Promise<void>;
  /** @throws BlixardError STORE_UNAVAILABLE */
  setPeerUrl(memberId: string, peerUrl: string, options?: MemberCallOptions): Promise<void>;
  /** Only works on the leading member. @throws BlixardError STORE_CONFLICT on others */
  moveLeader(toMemberId: string, options?: MemberCallOptions): Promise<void>;
}

const TIMEOUT_MS = 5000;

export function createEtcdMembers(connection: EtcdConnection): EtcdMembers {
  async function write<T>(what: string, request: Promise<T>): Promise<T> {
    try {
      return await request;
    } catch (error) {
      throw writeError(what, classifyFailure(error));
    }
  }

  const callOptions = ({ signal }: MemberCallOptions = {}) => ({ timeoutMs: TIMEOUT_MS, signal });

  return {
    async list(options = {}) {
      const request = create(MemberListRequestSchema, { linearizable: options.agreed ?? false });
      const call = connection.unary(Cluster.method.memberList, request, {
        ...callOptions(options),
        requireLeader: options.agreed ?? false,
      });
      try {
        return (await call).members.map(memberFromMessage);
      } catch (error) {
        throw readError("list the members", classifyFailure(error));
      }
    },
    async addLearner(peerUrl, options) {
      const request = create(MemberAddRequestSchema, { peerURLs: [peerUrl], isLearner: true });
      const answer = await write(
        `adding the member at ${peerUrl}`,
        connection.unary(Cluster.method.memberAdd, request, callOptions(options)),
      );
      return { memberId: memberIdToHex(answer.member?.ID ?? 0n), members: answer.members.map(memberFromMessage) };
    },
    async promote(memberId, options) {
      const request = create(MemberPromoteRequestSchema, { ID: memberIdFromHex(memberId) });
      await write(
        `giving member ${memberId} a vote`,
        connection.unary(Cluster.method.memberPromote, request, callOptions(options)),
      );
    },
    async remove(memberId, options) {
      const request = create(MemberRemoveRequestSchema, { ID: memberIdFromHex(memberId) });
      await write(
        `removing member ${memberId}`,
        connection.unary(Cluster.method.memberRemove, request, callOptions(options)),
      );
    },
    async setPeerUrl(memberId, peerUrl, options) {
      const request = create(MemberUpdateRequestSchema, { ID: memberIdFromHex(memberId), peerURLs: [peerUrl] });
      await write(
        `changing where member ${memberId} is reached`,
        connection.unary(Cluster.method.memberUpdate, request, callOptions(options)),
      );
    },
    async moveLeader(toMemberId, options) {
      const request = create(MoveLeaderRequestSchema, { targetID: memberIdFromHex(toMemberId) });
      await write(
        `handing leadership to member ${toMemberId}`,
        connection.unary(Maintenance.method.moveLeader, request, callOptions(options)),
      );
    },
  };
}

function memberFromMessage(member: Member): EtcdMember {
  return {
    id: memberIdToHex(member.ID),
    name: member.name,
    learner: member.isLearner,
    peerUrls: member.peerURLs,
  };
}
