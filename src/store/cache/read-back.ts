/** Ensures that callers read their own writes. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds, withDeadline } from "#base/waiting.ts";
import type { StoreView } from "./store-view.ts";
import type { WatchCache } from "./watch-cache.ts";
import { clusterKey } from "../kv/keys.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";

export interface CachedStore {
  readonly store: KeyValueStore;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe" | "waitForRevision">;
  readonly clock: Clock;
}

const TIMEOUT_MS = 1000;

/**
 * Resolves when the write is in the cache, or after a short time, so that a cache that is behind does not delay
 * responses for long.
 */
export async function readBack(
  cache: Pick<WatchCache, "waitForRevision">,
  clock: Clock,
  revision: bigint,
  signal: AbortSignal | undefined,
): Promise<void> {
  await succeeds(withDeadline(clock, TIMEOUT_MS, signal, (until) => cache.waitForRevision(revision, until)));
}

/** Waits until the cache has everything that any server has written so far. @throws BlixardError STORE_* */
export async function catchUp({ store, cache, clock }: CachedStore, signal: AbortSignal | undefined): Promise<void> {
  const { revision } = await store.transact({ compare: [], success: [{ kind: "get", key: clusterKey }] }, { signal });
  await readBack(cache, clock, revision, signal);
}

/** The cache may lack what another server has just written, so only a current view may refuse a request. */
export async function decideOnView<T>(
  { store, cache, clock }: CachedStore,
  signal: AbortSignal | undefined,
  decide: (view: StoreView) => T,
): Promise<T> {
  try {
    return decide(cache.snapshot());
  } catch (error) {
    if (!(error instanceof BlixardError)) throw error;
    await catchUp({ store, cache, clock }, signal);
    return decide(cache.snapshot());
  }
}
