/** Metrics about the cluster from the watch cache. */
import { imageCount } from "#gen/telemetry/metrics.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Telemetry } from "#telemetry/port.ts";

const INTERVAL_MS = 5_000;

export function observeCluster({
  cache,
  telemetry,
}: {
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly telemetry: Telemetry;
}): Disposable {
  return telemetry.metrics.observeGroup({
    name: "cluster",
    metrics: [imageCount],
    intervalMs: INTERVAL_MS,
    timeoutMs: INTERVAL_MS,
    collect: async (observer) => {
      observer.observe(imageCount, cache.snapshot().images.size, {});
    },
  });
}
