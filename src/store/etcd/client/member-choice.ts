/**
 * Decides which member this server's store client uses: its own, or, while that one does not serve, another server's
 * member behind a relay.
 *
 *   own member ── it does not serve, another one does ──► other member
 *       ▲                                                     │
 *       └── it has served for a while, or the other stopped ──┘
 *
 * The client also changes members by itself when a call fails. But a member that hangs or has lost the others fails
 * only after long timeouts, and nothing else would lead the client back.
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import type { EtcdConnection } from "./connection.ts";
import type { EtcdEndpoint } from "./endpoint.ts";
import type { EtcdMaintenance } from "./etcd-maintenance.ts";

export interface CandidateMember {
  readonly endpoint: EtcdEndpoint;
  /** Its calls use a connection that has no other endpoint. */
  readonly maintenance: Pick<EtcdMaintenance, "checkServing">;
}

export interface MemberChoiceOptions {
  readonly connection: Pick<EtcdConnection, "endpoint" | "use">;
  readonly own: CandidateMember & {
    /** The cluster has removed it, so nobody expects it to serve. */
    readonly isRemoved: () => boolean;
  };
  readonly other: CandidateMember & {
    /** The name of its node. Undefined: there is no other server. */
    readonly nodeId: () => string | undefined;
    /** Selects the next server. */
    readonly turn: () => void;
  };
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
}

const INTERVAL_MS = 1_000;
/** A member restarts within a second or two, for example for new certificates. The client waits for that. */
const MISSES_UNTIL_AWAY = 2;
/** Number of good checks in a row before the own member is trusted again. */
const CHECKS_UNTIL_HOME = 10;

export function createMemberChoice({ connection, own, other, clock, logger, tasks }: MemberChoiceOptions): Repetition {
  let goodChecks = 0;
  let misses = 0;
  let isAway = false;

  const serves = ({ maintenance }: CandidateMember, signal: AbortSignal): Promise<boolean> =>
    succeeds(maintenance.checkServing(signal));

  function report(): void {
    const wasAway = isAway;
    const otherNode = connection.endpoint === own.endpoint ? undefined : other.nodeId();
    // A member that was removed needs a moment to end, and only then says why.
    const hasFailed = misses > MISSES_UNTIL_AWAY && !own.isRemoved();
    isAway = otherNode !== undefined && (wasAway || hasFailed);
    if (isAway === wasAway) return;
    if (isAway) logger.warn(`this node's consensus member does not serve: the node uses the member of ${otherNode}`);
    else logger.info("this node uses its own consensus member again");
  }

  return tasks.repeat({ name: "member_choice", clock, backoff: INTERVAL_MS }, async (signal) => {
    const ownServes = await serves(own, signal);
    goodChecks = ownServes ? goodChecks + 1 : 0;
    misses = ownServes ? 0 : misses + 1;
    const isHome = connection.endpoint === own.endpoint;
    if (isHome ? misses < MISSES_UNTIL_AWAY : goodChecks >= CHECKS_UNTIL_HOME) await connection.use(own.endpoint);
    else if (other.nodeId() !== undefined && (await serves(other, signal))) await connection.use(other.endpoint);
    else {
      other.turn();
      if (ownServes) await connection.use(own.endpoint);
    }
    if (!signal.aborted) report();
    return INTERVAL_MS;
  });
}
