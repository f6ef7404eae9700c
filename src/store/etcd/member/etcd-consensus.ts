/**
 * Lists and changes members of the consensus through this node's own member.
 *
 * A member that leads must hand over before it is removed. etcd loses all writes to a removed leader without an error,
 * until the others have elected another one.
 */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Consensus, ConsensusMember } from "../../kv/consensus.ts";
import type { EtcdMember } from "../client/etcd-members.ts";
import { inspectMember, type MemberAccess } from "./connected-members.ts";
import type { EtcdSupervisor } from "./supervisor.ts";

export interface EtcdConsensusOptions extends MemberAccess {
  readonly supervisor: Pick<EtcdSupervisor, "openToPeers">;
}

export interface EtcdConsensus extends Consensus {
  /**
   * Returns whether this node's member no longer leads: false if no other member can. @throws BlixardError STORE_*
   */
  handOverLeadership(signal: AbortSignal): Promise<boolean>;
}

export function createEtcdConsensus(options: EtcdConsensusOptions): EtcdConsensus {
  const { maintenance, members, supervisor } = options;

  async function list(signal: AbortSignal, { agreed } = { agreed: true }): Promise<readonly ConsensusMember[]> {
    // Older members return what they have applied. After this read, that includes all earlier changes.
    if (agreed) await maintenance.checkServing(signal);
    const { known, status, connected } = await inspectMember(options, { signal, agreed });
    return known.map((member) => {
      const own = member.id === status.memberId;
      const { id, learner } = member;
      const leader = member.id === status.leaderId;
      return { ...toPeerMember(member), id, learner, own, leader, connected: own || connected.has(id) };
    });
  }

  async function handOverLeadership(signal: AbortSignal): Promise<boolean> {
    const { leaderId, memberId } = await maintenance.status(signal);
    if (leaderId !== memberId) return true;
    const known = await list(signal, { agreed: false });
    const successor = known.find(({ own, learner, connected }) => !own && !learner && connected);
    if (successor !== undefined) await members.moveLeader(successor.id, { signal });
    return successor !== undefined;
  }

  return {
    members: list,
    handOverLeadership,
    async add(peerUrl, signal) {
      await supervisor.openToPeers();
      const added = await members.addLearner(peerUrl, { signal });
      return { memberId: added.memberId, members: added.members.map(toPeerMember) };
    },
    promote: (memberId, signal) => members.promote(memberId, { signal }),
    async remove(memberId, signal) {
      const isOwn = (await maintenance.status(signal)).memberId === memberId;
      if (isOwn && !(await handOverLeadership(signal))) {
        throw new BlixardError("STORE_CONFLICT", "no other member can become leader");
      }
      try {
        await members.remove(memberId, { signal });
      } catch (error) {
        // A member that applies its own removal stops before it can answer. The next leader reads the result.
        if (!isOwn || toBlixardError(error).code !== "STORE_OUTCOME_UNKNOWN") throw error;
      }
    },
  };
}

function toPeerMember({ name, peerUrls }: EtcdMember) {
  return { name, peerUrl: peerUrls[0] ?? "" };
}
