/** Leases of the in-memory store: the keys below each, and when it expires. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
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
  cancelExpiry: () => void;
}

/** @param onEnd receives the keys of a lease that expired or was revoked */
export function createMemoryLeases(clock: Clock, onEnd: (keys: readonly string[]) => void): MemoryLeases {
  const leases = new Map<string, LeaseState>();
  let nextNumber = 1n;

  function end(id: string): void {
    const lease = leases.get(id);
    if (lease === undefined) return;
    lease.cancelExpiry();
    leases.delete(id);
    onEnd([...lease.keys]);
  }

  function restart(id: string, lease: LeaseState): void {
    lease.cancelExpiry();
    const cancellation = new AbortController();
    lease.cancelExpiry = () => cancellation.abort();
    clock.delay(lease.ttlMs, cancellation.signal).then(
      () => end(id),
      () => undefined,
    );
  }

  function renew(id: string): Lease {
    const lease = leases.get(id);
    if (lease === undefined) throw new BlixardError("LEASE_LOST", `lease ${id} has expired`);
    restart(id, lease);
    return { id, ttlMs: lease.ttlMs };
  }

  return {
    grant(requestedMs) {
      // etcd uses whole seconds and grants at least one.
      const ttlMs = Math.max(1, Math.ceil(requestedMs / 1000)) * 1000;
      const id = (nextNumber++).toString(16);
      const lease: LeaseState = { ttlMs, keys: new Set(), cancelExpiry: () => {} };
      leases.set(id, lease);
      restart(id, lease);
      return { id, ttlMs };
    },
    has: (id) => leases.has(id),
    renew,
    revoke: end,
    moveKey(key, from, to) {
      if (from !== undefined) leases.get(from)?.keys.delete(key);
      if (to !== undefined) leases.get(to)?.keys.add(key);
    },
    restart() {
      for (const [id, lease] of leases) restart(id, lease);
    },
    close() {
      for (const lease of leases.values()) lease.cancelExpiry();
    },
  };
}
