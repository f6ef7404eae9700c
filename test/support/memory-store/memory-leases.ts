/** Leases of the in-memory store: the keys below each, and when it expires. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import type { Lease } from "#store/kv/key-value-store.ts";

export interface MemoryLeases {
  grant(ttlMs: number): Lease;
  has(id: string): boolean;
  /** @throws BlixardError LEASE_LOST */
  renew(id: string): Lease;
  /** Does nothing if it has ended already. */
  revoke(id: string): void;
  /** Moves a key from the lease `from` to the lease `to`. */
  moveKey(key: string, from: string | undefined, to: string | undefined): void;
  /** Gives every lease its whole TTL again. */
  restart(): void;
  /** No lease expires any more. */
  close(): void;
}

interface LeaseState {
  readonly ttlMs: number;
  readonly keys: Set<string>;
  /** It is a time of the monotonic clock. */
  endMs: number;
  readonly ended: AbortController;
}

/** @param onEnd receives the keys of a lease that expired or was revoked */
export function createMemoryLeases(clock: Clock, onEnd: (keys: readonly string[]) => void): MemoryLeases {
  const leases = new Map<string, LeaseState>();
  let nextNumber = 1n;

  function end(id: string): void {
    const lease = leases.get(id);
    if (lease === undefined) return;
    lease.ended.abort(NOT_NEEDED);
    leases.delete(id);
    onEnd([...lease.keys]);
  }

  function restart(lease: LeaseState): void {
    lease.endMs = clock.monotonicMs() + lease.ttlMs;
  }

  /** A renewal only moves the end, because a new timer for each heartbeat would be slow. */
  function awaitEnd(id: string, lease: LeaseState): void {
    const { endMs } = lease;
    clock.delay(endMs - clock.monotonicMs(), lease.ended.signal).then(
      () => (lease.endMs === endMs ? end(id) : awaitEnd(id, lease)),
      () => undefined,
    );
  }

  function renew(id: string): Lease {
    const lease = leases.get(id);
    if (lease === undefined) throw new BlixardError("LEASE_LOST", `lease ${id} has expired`);
    restart(lease);
    return { id, ttlMs: lease.ttlMs };
  }

  return {
    grant(requestedMs) {
      // etcd uses whole seconds and grants at least one.
      const ttlMs = Math.max(1, Math.ceil(requestedMs / 1000)) * 1000;
      const id = (nextNumber++).toString(16);
      const lease: LeaseState = {
        ttlMs,
        keys: new Set(),
        endMs: clock.monotonicMs() + ttlMs,
        ended: new AbortController(),
      };
      leases.set(id, lease);
      awaitEnd(id, lease);
      return { id, ttlMs };
    },
    has: (id) => leases.has(id),
    renew,
    revoke: end,
    moveKey(key, from, to) {
      if (from === to) return;
      if (from !== undefined) leases.get(from)?.keys.delete(key);
      if (to !== undefined) leases.get(to)?.keys.add(key);
    },
    restart() {
      for (const lease of leases.values()) restart(lease);
    },
    close() {
      for (const lease of leases.values()) lease.ended.abort(NOT_NEEDED);
    },
  };
}
