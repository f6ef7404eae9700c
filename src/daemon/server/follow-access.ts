/** Notifies when users, roles or keys of nodes change, because a revoked user's open console must be closed. */
import type { WatchCache } from "#store/cache/watch-cache.ts";

/** Ends when the signal is aborted or the cache stops. */
export async function followAccess(
  cache: Pick<WatchCache, "subscribe">,
  onChanged: () => void,
  signal: AbortSignal,
): Promise<void> {
  for await (const change of cache.subscribe(signal)) {
    if (change.everything || change.access) onChanged();
  }
}
