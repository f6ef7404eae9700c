import assert from "node:assert/strict";
import { test } from "node:test";
import { createCacheScene, intentOf } from "#test/support/cache-scene.ts";
import { nodeTaskFailures } from "#gen/telemetry/metrics.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { aCreateVm, anImage, aRegistration } from "#test/support/store-fixtures.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { nodeCodec, vmIntentCodec } from "../records/codecs.ts";
import { createImageRepository } from "../repositories/image-repository.ts";
import { nodeKey, vmKey } from "../kv/keys.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import type { StoreChange } from "./store-view.ts";
import { createWatchCache, type WatchCache } from "./watch-cache.ts";

test("a caller that waits for the revision of a write reads this write", async () => {
  await using scene = createCacheScene();
  const { openCache, store } = scene;
  await createImageRepository(store).create(anImage());
  const cache = await openCache();
  assert.equal(cache.snapshot().images.get("demo")?.value.name, "demo");
  const vms = createTestVms(store);
  for (let index = 0; index < 20; index++) {
    const { vm, revision } = await vms.create(aCreateVm({ name: `vm-${index}`, operationId: `create-${index}` }));
    await cache.waitForRevision(revision);
    const view = cache.snapshot();
    assert.ok(view.revision >= revision);
    assert.equal(view.findVm(`vm-${index}`)?.intent.id, vm.value.id);
    assert.equal(view.findVm(vm.value.id)?.intent.name, `vm-${index}`);
    assert.deepEqual(view.intents.get(vm.value.id), { ...vm, createRevision: revision });
  }
  assert.equal(cache.snapshot().imageUsers("demo").size, 20);
});

test("waiting ends with its signal, and with the cache", async () => {
  await using scene = createCacheScene();
  const { openCache } = scene;
  const cache = await openCache();
  const signal = AbortSignal.abort();
  await assert.rejects(cache.waitForRevision(1000n, signal), hasCode("CANCELLED"));
  const controller = new AbortController();
  const waiting = cache.waitForRevision(1000n, controller.signal);
  controller.abort();
  await assert.rejects(waiting, hasCode("CANCELLED"));
  const last = cache.waitForRevision(1000n);
  await cache.stop();
  await assert.rejects(last, hasCode("SHUTTING_DOWN"));
  await assert.rejects(cache.waitForRevision(1001n), hasCode("SHUTTING_DOWN"));
});

test("a cache whose position was compacted reads everything again, and reports that all may have changed", async () => {
  await using scene = createCacheScene();
  const { openCache, put, store } = scene;
  const cache = await openCache();
  const changes = collect(cache);
  await waitFor("the first change", () => changes.seen.length === 1);
  // In one turn: written and compacted before the watch can look.
  const writing = put(vmKey("vm-1"), vmIntentCodec.encode(intentOf("vm-1", 1)));
  store.compact(store.revision);
  await cache.waitForRevision(await writing);
  assert.equal(cache.snapshot().vm("vm-1")?.intent.id, "vm-1");
  await waitFor("the news", () => changes.seen.length === 2);
  assert.deepEqual(
    changes.seen.map(({ everything }) => everything),
    [true, true],
  );
  await changes.stop();
});

test("while the store is unreachable, the cache tries again and keeps its content", async () => {
  await using scene = createCacheScene();
  const { openCache, put, store, telemetry } = scene;
  let failures = 2;
  let breakWatch: (() => void) | undefined;
  const flaky: KeyValueStore = {
    ...store,
    async *pages(prefixes, options) {
      if (failures-- > 0) throw new BlixardError("STORE_UNAVAILABLE", "not now");
      yield* store.pages(prefixes, options);
    },
    async *watch(prefix, from, signal) {
      const broken = new AbortController();
      breakWatch = () => broken.abort();
      yield* store.watch(prefix, from, AbortSignal.any([signal, broken.signal]));
      if (broken.signal.aborted) throw new BlixardError("STORE_UNAVAILABLE", "gone");
    },
  };
  const first = await put(vmKey("vm-1"), vmIntentCodec.encode(intentOf("vm-1", 1)));
  const cache = await openCache({ store: flaky });
  assert.ok(cache.revision >= first);
  assert.equal(telemetry.logs.filter(({ level }) => level === "warn").length, 1, "failures in a row are logged once");
  assert.equal(telemetry.value(nodeTaskFailures, { "blixard.task.name": "watch_cache" }), 2);
  failures = 1;
  breakWatch?.();
  assert.notEqual(cache.snapshot().vm("vm-1"), undefined);
  await cache.waitForRevision(await put(vmKey("vm-2"), vmIntentCodec.encode(intentOf("vm-2", 1))));
  assert.notEqual(cache.snapshot().vm("vm-2"), undefined);
});

test("the cache knows since when it is outdated, and can allow its watch a moment to reconnect", async () => {
  await using scene = createCacheScene();
  const { openCache, put, store } = scene;
  let report: ((isFollowing: boolean) => void) | undefined;
  let monotonicMs = 0;
  const cache = await openCache({
    clock: { ...createSystemClock(), monotonicMs: () => monotonicMs },
    store: {
      ...store,
      watch(prefix, from, signal, onFollowing) {
        report = onFollowing;
        return store.watch(prefix, from, signal);
      },
    },
  });
  await cache.waitForRevision(await put(vmKey("vm-1"), vmIntentCodec.encode(intentOf("vm-1", 1))));
  const heardTimeMs = Date.now() + 1;
  assert.equal(cache.outdatedSinceMs(), undefined);
  report?.(false);
  assert.ok((cache.outdatedSinceMs() ?? Infinity) <= heardTimeMs);
  monotonicMs += 999;
  // Each failed attempt to open the watch reports this again.
  report?.(false);
  assert.equal(cache.outdatedSinceMs(1000), undefined);
  monotonicMs += 1;
  assert.equal(cache.outdatedSinceMs(1000), cache.outdatedSinceMs());
  report?.(true);
  assert.equal(cache.outdatedSinceMs(), undefined);
});

test("an unreadable record does not hide others", async () => {
  await using scene = createCacheScene();
  const { openCache, put, telemetry } = scene;
  await put(vmKey("vm-1"), Uint8Array.of(0xff, 0xff));
  await put(vmKey("vm-2"), vmIntentCodec.encode(intentOf("vm-2", 1)));
  const cache = await openCache();
  await cache.waitForRevision(await put(nodeKey("node-1"), Uint8Array.of(0xff)));
  await cache.waitForRevision(await put("/blixard/v1/from-the-future/x", Uint8Array.of(1)));
  assert.deepEqual([...cache.snapshot().intents.keys()], ["vm-2"]);
  assert.equal(telemetry.logs.filter(({ level }) => level === "error").length, 2);
});

test("a slow subscriber gets one merged change, and a very slow one must read everything again", async () => {
  await using scene = createCacheScene();
  const { openCache, put } = scene;
  const cache = await openCache({ maximumPendingIds: 10 });
  const controller = new AbortController();
  const changes = cache.subscribe(controller.signal)[Symbol.asyncIterator]();
  assert.equal((await changes.next()).value.everything, true);
  const writeVms = async (count: number): Promise<void> => {
    let revision = 0n;
    for (let index = 0; index < count; index++) {
      revision = await put(vmKey(`vm-${index}`), vmIntentCodec.encode(intentOf(`vm-${index}`, 1)));
    }
    await cache.waitForRevision(revision);
  };
  await writeVms(3);
  await cache.waitForRevision(await put(nodeKey("node-1"), nodeCodec.encode(aRegistration())));
  const merged: StoreChange = (await changes.next()).value;
  assert.deepEqual(
    [merged.everything, merged.vmIds, merged.nodeIds],
    [false, new Set(["vm-0", "vm-1", "vm-2"]), new Set(["node-1"])],
  );
  assert.equal(merged.revision, cache.revision);
  await writeVms(11);
  const much: StoreChange = (await changes.next()).value;
  assert.deepEqual([much.everything, much.vmIds.size], [true, 0]);
  controller.abort();
  assert.equal((await changes.next()).done, true);
});

test("subscriptions end when the cache stops", async () => {
  await using scene = createCacheScene();
  const { openCache } = scene;
  const cache = await openCache();
  const changes = collect(cache);
  await cache.stop();
  await changes.ended;
});

test("a start can be cancelled while the store does not respond", async () => {
  await using scene = createCacheScene();
  const { store, telemetry } = scene;
  const silent: KeyValueStore = {
    ...store,
    pages: (_prefixes, options) => ({
      [Symbol.asyncIterator]: () => ({
        next: () =>
          new Promise((_resolve, reject) => {
            const cancel = (): void => reject(new BlixardError("CANCELLED", "cancelled"));
            options?.signal?.addEventListener("abort", cancel);
          }),
      }),
    }),
  };
  const cache = createWatchCache({
    store: silent,
    clock: createSystemClock(),
    tasks: telemetry.tasks,
    random: () => 0,
    logger: telemetry.logger,
  });
  const controller = new AbortController();
  const starting = cache.start(controller.signal);
  controller.abort();
  await assert.rejects(starting, hasCode("CANCELLED"));
  await cache.stop();
});

function collect(cache: WatchCache): { seen: StoreChange[]; ended: Promise<void>; stop(): Promise<void> } {
  const controller = new AbortController();
  const seen: StoreChange[] = [];
  const ended = (async () => {
    for await (const change of cache.subscribe(controller.signal)) seen.push(change);
  })();
  return {
    seen,
    ended,
    async stop() {
      controller.abort();
      await ended;
    },
  };
}

function hasCode(code: ErrorCode): (error: unknown) => boolean {
  return (error) => error instanceof BlixardError && error.code === code;
}
