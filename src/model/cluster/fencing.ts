/**
 * Decides for how long a heartbeat covers the guests of a node. `guest-lease.ts` has the whole rule. Pure.
 *
 *   heartbeat sent ──────────── TTL granted ────────────► the cluster may act
 *         └──────── deadline: the guardian stops ─┤margin├┘
 *
 * The TTL begins when the store receives the heartbeat, which is after it was sent. So a deadline that is counted from
 * the sending is always earlier. All times are the host's uptime, which clock changes do not affect and which continues
 * during suspension.
 */

/**
 * Safety margin between the deadline and the end of the lease, for late timers, freezing the guests, and clocks that run
 * at different speeds.
 */
const MAXIMUM_MARGIN_MS = 3_000;
const MARGIN_SHARE = 0.25;

/**
 * A node counts as alive for this long after its daemon has stopped. It usually stops only to start again, for example
 * for an upgrade.
 */
export const PLANNED_ABSENCE_MS = 60_000;

export interface ConfirmedHeartbeat {
  /** Uptime of the host when it was sent. */
  readonly sentUptimeMs: number;
  /** Granted TTL, which may be longer than requested. */
  readonly ttlMs: number;
}

/** Returns the deadline in ms of the host's uptime. */
export function planFenceDeadline({ sentUptimeMs, ttlMs }: ConfirmedHeartbeat): number {
  return sentUptimeMs + ttlMs - Math.min(MAXIMUM_MARGIN_MS, ttlMs * MARGIN_SHARE);
}
