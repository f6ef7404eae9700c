/** Lets servers take their members out of service for a moment: one at a time, and only while all members work. */
import type { Clock } from "#base/clock.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import type { Consensus, ConsensusMember } from "../../kv/consensus.ts";
import type { Leadership } from "../../writes/leadership.ts";

export interface MemberTurnOptions {
  readonly consensus: Pick<Consensus, "members">;
  /** A lock that one node of the cluster holds at a time. A new one for each turn. */
  readonly createLock: () => Pick<Leadership, "start" | "stop">;
  readonly clock: Clock;
}

/**
 * Resolves with false if `work` was not done, because the cluster needs the member now.
 * @param isUrgent also while the voters are changing, when the store may have to wait for this member. Default false
 * @throws errors of `work`
 */
export type TakeTurn = (work: () => Promise<void>, signal: AbortSignal, isUrgent?: boolean) => Promise<boolean>;

export const RESTART_ROLE = "member-restart";
/** A full store grants no lock, and its callers must go on to free space. */
const LOCK_TIMEOUT_MS = 10_000;

export function createMemberTurns({ consensus, createLock, clock }: MemberTurnOptions): TakeTurn {
  return async (work, signal, isUrgent = false) => {
    const lock = createLock();
    const held = Promise.withResolvers<true>();
    const done = Promise.withResolvers<void>();
    lock.start(() => {
      held.resolve(true);
      return done.promise;
    });
    try {
      if ((await unlessAborted(atMost(clock, LOCK_TIMEOUT_MS, held.promise), signal)) !== true) return false;
      const members = await consensus.members(signal);
      const areVotersUp = members.every(({ learner, connected }) => learner || connected);
      if (!(isUrgent ? areVotersUp : canSpareMember(members))) return false;
      await unlessAborted(work(), signal);
      return true;
    } finally {
      done.resolve();
      await lock.stop();
    }
  };
}

/** A learner or an even number shows that the voters are changing. A single member has nothing to wait for. */
function canSpareMember(members: readonly Pick<ConsensusMember, "learner" | "connected">[]): boolean {
  return members.length % 2 === 1 && members.every(({ learner, connected }) => connected && !learner);
}
