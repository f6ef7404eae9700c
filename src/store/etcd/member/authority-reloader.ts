/**
 * Makes members use other certificate authorities of their peers. etcd reads this file only when it starts, so each node
 * restarts its own member when it is its turn (`member-turn.ts`).
 */
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import { heartbeatTiming } from "#model/cluster/lease-timing.ts";
import type { Logger } from "#telemetry/port.ts";
import type { TakeTurn } from "./member-turn.ts";
import type { EtcdSupervisor } from "./supervisor.ts";

export interface AuthorityReloaderOptions {
  readonly supervisor: Pick<EtcdSupervisor, "hasOldAuthorities" | "restart">;
  readonly takeTurn: TakeTurn;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The next member waits this long after a restart. Default: until every node has sent a heartbeat. */
  readonly restMs?: number;
}

/** Resolves with whether the member now trusts the authorities in its file. @param isUrgent see `TakeTurn` */
export type ReloadAuthorities = (signal: AbortSignal, isUrgent?: boolean) => Promise<boolean>;

export function createAuthorityReloader(options: AuthorityReloaderOptions): ReloadAuthorities {
  const { supervisor, takeTurn, clock, logger, restMs = heartbeatTiming.intervalMs } = options;

  async function restart(signal: AbortSignal): Promise<void> {
    logger.info("the consensus member restarts to trust other certificate authorities of its peers");
    await supervisor.restart();
    // A node whose heartbeats met several restarts in a row could reach the deadline of its guests.
    await pause(clock, restMs, signal);
  }

  return async (signal, isUrgent) => {
    if (!(await supervisor.hasOldAuthorities())) return true;
    await takeTurn(() => restart(signal), signal, isUrgent);
    return !(await supervisor.hasOldAuthorities());
  };
}
