/** Support for writes that attach a key to their own lease. */
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { CallOptions, KeyValueStore, Lease } from "./key-value-store.ts";

/** Returns this write's lease. It is created on the first call. */
export type GrantLease = (ttlMs: number) => Promise<Lease>;

/**
 * After a refused write, the lease is revoked. After any other error, the write may have happened, and the lease keeps
 * its key. A lease without keys expires.
 */
export async function withLease<T>(
  store: KeyValueStore,
  options: CallOptions | undefined,
  write: (grant: GrantLease) => Promise<T>,
): Promise<T> {
  let lease: Lease | undefined;
  try {
    return await write(async (ttlMs) => (lease ??= await store.grantLease(ttlMs, options)));
  } catch (error) {
    const isRefusal = error instanceof BlixardError && error.fault === "user" && error.code !== "CANCELLED";
    if (isRefusal && lease !== undefined) await succeeds(store.revokeLease(lease.id));
    throw error;
  }
}
