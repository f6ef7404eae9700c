/** Watch caches that follow a store in memory. */
import {
  createMemoryKeyValueStore,
  type MemoryKeyValueStore,
} from "#test/support/memory-store/memory-key-value-store.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createWatchCache, type WatchCache, type WatchCacheOptions } from "#store/cache/watch-cache.ts";
import type { vmIntentCodec } from "#store/records/codecs.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import { aCreateVm, aSpec } from "./store-fixtures.ts";

export interface CacheScene extends AsyncDisposable {
  readonly store: MemoryKeyValueStore;
  readonly telemetry: MemoryTelemetry;
  /** Starts a cache, which stops with the scene. */
  openCache(overrides?: Partial<WatchCacheOptions>): Promise<WatchCache>;
  /** Resolves with the revision. */
  put(key: string, value: Uint8Array): Promise<bigint>;
  remove(key: string): Promise<bigint>;
}

export function createCacheScene(): CacheScene {
  const clock = createSystemClock();
  const store = createMemoryKeyValueStore({ clock });
  const telemetry = createMemoryTelemetry();
  const caches: WatchCache[] = [];
  return {
    store,
    telemetry,
    async openCache(overrides = {}) {
      const cache = createWatchCache({
        store,
        clock,
        tasks: telemetry.tasks,
        random: () => 0,
        logger: telemetry.logger,
        ...overrides,
      });
      caches.push(cache);
      await cache.start();
      return cache;
    },
    put: async (key, value) => (await store.transact({ compare: [], success: [{ kind: "put", key, value }] })).revision,
    remove: async (key) => (await store.transact({ compare: [], success: [{ kind: "delete", key }] })).revision,
    async [Symbol.asyncDispose]() {
      await Promise.all(caches.map((cache) => cache.stop()));
      await store.close();
    },
  };
}

/** A stored VM. */
export function intentOf(id: string, vcpus: number): Parameters<typeof vmIntentCodec.encode>[0] {
  const { desiredState, timeMs, operationId } = aCreateVm();
  return {
    id,
    project: "default",
    name: `name-of-${id}`,
    spec: aSpec({ vcpus, disks: [{ name: "data", sizeBytes: 1024 * 1024, kind: "ephemeral" }] }),
    desiredState,
    generation: 1,
    restartGeneration: 0,
    force: false,
    createTimeMs: timeMs,
    origin: undefined,
    operations: [],
    createOperationId: operationId,
    isImageShared: false,
    imageDigest: vmIdOf("x"),
    imageDiskBytes: 4096,
    isNodeLossDefault: false,
  };
}
