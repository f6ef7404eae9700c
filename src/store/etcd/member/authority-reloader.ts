/**
 * Makes members use a new certificate authority of their peers. etcd reads this file only when it starts, so each node
 * restarts its own member when it is its turn (`member-turn.ts`). There is enough time,
 * because a new authority is trusted for a year before it signs anything.
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { Logger } from "#telemetry/port.ts";
import type { TakeTurn } from "./member-turn.ts";
import type { EtcdSupervisor } from "./supervisor.ts";

export interface AuthorityReloaderOptions {
  readonly supervisor: Pick<EtcdSupervisor, "hasOldAuthorities" | "restart">;
  readonly takeTurn: TakeTurn;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
  /** Interval of checks for new authorities. Default 1 min. */
  readonly intervalMs?: number;
}

const DEFAULT_INTERVAL_MS = 60_000;

export function createAuthorityReloader(options: AuthorityReloaderOptions): Repetition {
  const { supervisor, takeTurn, clock, logger, tasks, intervalMs = DEFAULT_INTERVAL_MS } = options;

  async function restart(): Promise<void> {
    logger.info("the consensus member restarts to trust a new certificate authority of its peers");
    await supervisor.restart();
  }

  const warning = "the consensus member could not take over a new certificate authority";
  return tasks.repeat({ name: "member_authorities", warning, clock, backoff: intervalMs }, async (signal) => {
    if (await supervisor.hasOldAuthorities()) await takeTurn(restart, signal);
    return intervalMs;
  });
}
