/** Members of the consensus, as code outside `store/` sees them. IDs are hexadecimal. */

/** Number of voters that must agree. */
export function quorumOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** Number of voters that can still fail. Negative: the quorum is lost. */
export function toleratedLosses(voters: number, healthyVoters: number): number {
  return healthyVoters - quorumOf(voters);
}

/** Address of a member for others that join. */
export interface PeerMember {
  /** Empty until it has started once. */
  readonly name: string;
  readonly peerUrl: string;
}

/** Everything that a node needs to start its member. The cluster has already added it. */
export interface MemberInvitation {
  readonly memberId: string;
  /** Peer URL of the new member. */
  readonly peerUrl: string;
  /** All members at that time, including the new one. */
  readonly members: readonly PeerMember[];
}

/** servers/<node>: the node's intended role in the consensus. Written by the leader. */
export interface ServerPart {
  readonly nodeId: string;
  /** Undefined: the node must have no member and stops an existing one. */
  readonly invitation: MemberInvitation | undefined;
  /** Time of the last change: invitation, vote or removal. */
  readonly changeTimeMs: number;
}

/** members/<node>: status of a node's member. The node itself writes it every few seconds. */
export interface MemberReport {
  readonly nodeId: string;
  /** Hex. */
  readonly memberId: string;
  readonly version: string;
  readonly raftTerm: bigint;
  readonly raftIndex: bigint;
  readonly raftAppliedIndex: bigint;
  readonly databaseSizeBytes: bigint;
  readonly alarms: readonly string[];
  readonly timeMs: number;
}

/** For this long, a former server still counts as one, so that it can finish its calls, such as an import. */
export const FORMER_SERVER_MS = 10 * 60_000;
