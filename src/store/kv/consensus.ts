/**
 * The consensus port: lists the members, and changes them one at a time for the leader of the control loops.
 * `etcd/member/etcd-consensus.ts` implements it through this node's own member.
 */
import type { PeerMember } from "#model/cluster/consensus.ts";

export interface ConsensusMember extends PeerMember {
  /** Hex. */
  readonly id: string;
  /** It receives the log but has no vote. */
  readonly learner: boolean;
  /** This node's member is connected to it, or is the same. */
  readonly connected: boolean;
  /** It is this node's member. */
  readonly own: boolean;
  /** It leads the consensus. */
  readonly leader: boolean;
}

export interface Consensus {
  /**
   * Members that a majority agrees on. With `agreed: false`, as this node's member knows them, which works without a
   * quorum.
   * @throws BlixardError STORE_UNAVAILABLE
   */
  members(signal: AbortSignal, options?: { readonly agreed: boolean }): Promise<readonly ConsensusMember[]>;
  /**
   * Adds a member without a vote, so a member that never starts does not endanger the quorum.
   * @throws BlixardError STORE_CONFLICT if the consensus is not ready for a change; STORE_OUTCOME_UNKNOWN
   */
  add(
    peerUrl: string,
    signal: AbortSignal,
  ): Promise<{ readonly memberId: string; readonly members: readonly PeerMember[] }>;
  /** Gives the member a vote. @throws BlixardError STORE_CONFLICT until it has caught up; STORE_OUTCOME_UNKNOWN */
  promote(memberId: string, signal: AbortSignal): Promise<void>;
  /**
   * If the member leads the consensus, another one must take over first: otherwise, writes are lost until the others have
   * elected a leader.
   * @throws BlixardError STORE_CONFLICT if the remaining members would have no quorum; STORE_OUTCOME_UNKNOWN
   */
  remove(memberId: string, signal: AbortSignal): Promise<void>;
}
