/**
 * Makes members use a new certificate authority of their peers. etcd reads this file only when it starts, so each node
 * restarts its own member, one at a time, and only while the others have a quorum without it. There is enough time,
 * because a new authority is trusted for a year before it signs anything.
 */
import type { Clock } from "#base/clock.ts";
import { type Repetition, repeatUntilStopped, unlessAborted } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import type { Consensus, ConsensusMember } from "../../kv/consensus.ts";
import type { Leadership } from "../../writes/leadership.ts";
import type { EtcdSupervisor } from "./supervisor.ts";

export interface AuthorityReloaderOptions {
  readonly supervisor: Pick<EtcdSupervisor, "hasOldAuthorities" | "restart">;
  readonly consensus: Pick<Consensus, "members">;
  /** A lock that one node of the cluster holds at a time. A new one for each restart. */
  readonly createTurn: () => Pick<Leadership, "start" | "stop">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Interval of checks for new authorities. Default 1 min. */
  readonly intervalMs?: number;
}

export const RESTART_ROLE = "member-restart";
const DEFAULT_INTERVAL_MS = 60_000;

export function createAuthorityReloader(options: AuthorityReloaderOptions): Repetition {
  const { supervisor, consensus, createTurn, clock, logger } = options;

  async function restart(signal: AbortSignal): Promise<void> {
    if (!(await supervisor.hasOldAuthorities()) || !canSpareOwn(await consensus.members(signal))) return;
    logger.info("the consensus member restarts to trust a new certificate authority of its peers");
    await supervisor.restart();
  }

  async function restartInTurn(signal: AbortSignal): Promise<void> {
    const turn = createTurn();
    const done = Promise.withResolvers<void>();
    turn.start((term) => restart(term.signal).then(done.resolve, done.reject));
    try {
      await unlessAborted(done.promise, signal);
    } finally {
      await turn.stop();
    }
  }

  return repeatUntilStopped(clock, async (signal) => {
    try {
      if (await supervisor.hasOldAuthorities()) await restartInTurn(signal);
    } catch (error) {
      if (!signal.aborted)
        logger.warn("the consensus member could not take over a new certificate authority", {}, error);
    }
    return options.intervalMs ?? DEFAULT_INTERVAL_MS;
  });
}

/** Whether the others have a majority without this node's member. A single member need not wait. */
function canSpareOwn(members: readonly Pick<ConsensusMember, "own" | "learner" | "connected">[]): boolean {
  const voters = members.filter(({ learner }) => !learner);
  const others = voters.filter(({ own, connected }) => connected && !own);
  return voters.length <= 2 ? others.length === voters.length - 1 : others.length > voters.length / 2;
}
