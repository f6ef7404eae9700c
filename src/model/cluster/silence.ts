/**
 * Decides when a server counts as lost although its lease is still valid. Pure.
 *
 *   heartbeat sent ─► written ─► seen here ──── TTL granted ────► the other servers end its lease
 *        └──────────── TTL granted, less a margin ────► its guests have been ended
 *
 * A new etcd leader renews every lease for its full time. So if the leading server is lost, this would be noticed one
 * election and one TTL later than for other nodes. Servers therefore write heartbeats to the store, and each server
 * remembers when it saw them. Other nodes only renew their leases, which costs the store far less.
 */
export interface SeenHeartbeat {
  /** Monotonic time of the server that saw it. */
  readonly seenMs: number;
  /** Start of the current series of heartbeats without a gap. */
  readonly steadySinceMs: number;
  /** The node writes its next heartbeat within this time, or must not run guests that can move. */
  readonly silenceLimitMs: number;
}

/** Five heartbeats are sent in this time. Two missing ones count as a gap. */
const GAP_SHARE = 0.4;
/** After a time without a store, every server has this long to write a heartbeat. */
const RETURN_SHARE = 1 / 3;

export function followHeartbeat(
  previous: SeenHeartbeat | undefined,
  silenceLimitMs: number,
  nowMs: number,
): SeenHeartbeat {
  const isSteady = previous !== undefined && nowMs - previous.seenMs <= silenceLimitMs * GAP_SHARE;
  return { seenMs: nowMs, steadySinceMs: isSteady ? previous.steadySinceMs : nowMs, silenceLimitMs };
}

/** Time until the node counts as silent. Negative: since when. */
export function silentInMs({ seenMs, silenceLimitMs }: SeenHeartbeat, nowMs: number): number {
  return seenMs + silenceLimitMs - nowMs;
}

/** @param own of the server that decides. The silence of others is only meaningful if its own heartbeats arrive */
export function isSilent(other: SeenHeartbeat, own: SeenHeartbeat, nowMs: number): boolean {
  return (
    nowMs - own.seenMs <= own.silenceLimitMs * GAP_SHARE &&
    nowMs - own.steadySinceMs >= own.silenceLimitMs * RETURN_SHARE &&
    silentInMs(other, nowMs) <= 0
  );
}
