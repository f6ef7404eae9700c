/** An external store with etcd's default limits would work for months, and then refuse one large change. */
import { MAXIMUM_OPERATIONS } from "./key-value-limits.ts";
import type { CallOptions, KeyValueStore } from "./key-value-store.ts";
import { clusterKey } from "./keys.ts";

/** Sends the longest transaction that a node may need. It changes nothing. @throws BlixardError CONFIG_INVALID, STORE_* */
export async function checkStoreLimits(store: KeyValueStore, options?: CallOptions): Promise<void> {
  const compare = Array.from({ length: MAXIMUM_OPERATIONS }, () => ({ kind: "exists", key: clusterKey }) as const);
  await store.transact({ compare, success: [] }, options);
}
