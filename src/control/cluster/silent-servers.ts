/**
 * Revokes the leases of servers that stopped sending heartbeats. Runs on every server, because the lost one may be the
 * leader. The leader then handles the loss. See `model/cluster/silence.ts`.
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { isSilent, silentInMs } from "#model/cluster/silence.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import type { NodeRepository, SilentNode } from "#store/repositories/node-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Logger } from "#telemetry/port.ts";

export interface SilentServersOptions {
  readonly nodeId: string;
  readonly nodes: Pick<NodeRepository, "giveUp">;
  readonly view: () => Pick<StoreView, "heartbeats" | "leader">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
}

/** A server that is overdue, but cannot be given up yet, is checked again after this time. */
const LOOK_INTERVAL_MS = 500;

export function watchSilentServers({ nodes, view, nodeId, clock, logger, tasks }: SilentServersOptions): Repetition {
  // No warning: other parts report problems of the store.
  return tasks.repeat({ name: "silent_servers", clock, backoff: LOOK_INTERVAL_MS }, async (signal) => {
    for (const silent of findSilentServers(view(), nodeId, clock.monotonicMs())) {
      const isGivenUp = await nodes.giveUp(silent, { signal });
      if (isGivenUp) logger.warn(`${silent.nodeId} stopped sending heartbeats; its lease was revoked`);
    }
    return untilNextLook(view(), clock.monotonicMs());
  });
}

/**
 * The next check is at the moment when the next server would count as silent, because users wait for its VMs. A
 * heartbeat that arrives meanwhile gives its server at least the time of a lease.
 */
function untilNextLook({ heartbeats }: Pick<StoreView, "heartbeats">, nowMs: number): number {
  const delays = [...heartbeats.values()].flatMap(({ written }) => {
    if (written === undefined) return [];
    const leftMs = silentInMs(written, nowMs);
    return leftMs > 0 ? leftMs : LOOK_INTERVAL_MS;
  });
  return Math.ceil(Math.min(LEASE_TTL_MS, ...delays));
}

export function findSilentServers(
  { heartbeats, leader }: Pick<StoreView, "heartbeats" | "leader">,
  ownNodeId: string,
  nowMs: number,
): readonly SilentNode[] {
  const own = heartbeats.get(ownNodeId)?.written;
  if (own === undefined) return [];
  const inOffice = leader(CONTROL_ROLE);
  return [...heartbeats].flatMap(([nodeId, { revision, written }]) => {
    if (nodeId === ownNodeId || written === undefined || !isSilent(written, own, nowMs)) return [];
    return [{ nodeId, heartbeatRevision: revision, term: inOffice?.nodeId === nodeId ? inOffice : undefined }];
  });
}
