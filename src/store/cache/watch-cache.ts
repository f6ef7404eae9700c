/**
 * All records in memory, at one revision. The API lists them, the scheduler plans with them, and changes wake the
 * control loops. The cache never writes.
 *
 *   listing ─► watching ─► (compacted) listing again, old content still served
 *      ▲          │
 *      └─ pause ◄─┘ store not reachable: old content still served
 *
 * After a write, readers wait for its revision (`waitForRevision`), so that they read their own writes. Subscribers get
 * merged changes and look at the view. A slow subscriber misses intermediate states but never a change.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { createTurns, type Turns } from "#base/turns.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import { createChangeFeed } from "./change-feed.ts";
import { kindPrefix, type RecordKind, recordKinds, STORE_PREFIX } from "../kv/keys.ts";
import { type KeyValue, type KeyValueStore, revisionOf, type WatchBatch } from "../kv/key-value-store.ts";
import type { Touched } from "./record-table.ts";
import { createRevisionGate } from "./revision-gate.ts";
import { createStoreTables, type StoreTables } from "./store-tables.ts";
import type { StoreChange, StoreView } from "./store-view.ts";

export interface Outage {
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  /** It is by the monotonic clock. */
  readonly durationMs: number;
}

export interface WatchCacheOptions {
  readonly store: KeyValueStore;
  readonly clock: Clock;
  readonly random: () => number;
  readonly logger: Logger;
  readonly tasks: Tasks;
  /** Maximum number of IDs per subscriber. Above it, the change becomes "everything". Default 10,000. */
  readonly maximumPendingIds?: number;
}

export interface WatchCache extends AsyncDisposable {
  /** Resolves when the first listing is complete. @throws BlixardError CANCELLED, STORE_CORRUPT */
  start(signal?: AbortSignal): Promise<void>;
  stop(): Promise<void>;
  /** Current revision. 0n before the first listing. */
  readonly revision: bigint;
  /**
   * Time until which the view is complete, by the wall clock. Undefined: it is up to date, because the store is being
   * followed.
   * @param graceMs a watch that broke less than this long ago still counts as following
   */
  outdatedSinceMs(graceMs?: number): number | undefined;
  /** Returns the last time that the store was not followed, once that is over. */
  readonly lastOutage: () => Outage | undefined;
  /**
   * Returns the Unix time at which a long silence of the store began, if that lasts or has ended within `withinMs`. It is
   * 0 for a cache that has just begun. Unlike an outage, a silence includes a watch that hangs unnoticed.
   */
  readonly unheardSinceMs: (withinMs: number) => number | undefined;
  snapshot(): StoreView;
  /**
   * Resolves when the view contains this revision.
   * @throws BlixardError CANCELLED if the signal is aborted, SHUTTING_DOWN if the cache stops
   */
  waitForRevision(revision: bigint, signal?: AbortSignal): Promise<void>;
  /**
   * Yields merged changes. The first is `everything`. Ends when the signal is aborted or the cache stops.
   * @param nodeId only VMs whose assignment to this node has changed
   */
  subscribe(signal: AbortSignal, nodeId?: string): AsyncIterable<StoreChange>;
}

const RETRY = { initialMs: 100, maximumMs: 5000 };
/**
 * Kinds that are not cached: names of VMs are part of the intents, a retry reads its own operation, and secrets stay in
 * the store.
 */
const unlistedKinds: ReadonlySet<RecordKind> = new Set(["vm-names", "operations", "tokens", "apply-parts"]);
/**
 * Lists kind by kind. For every page, etcd counts the rest of the prefix, so one long list would take quadratic time.
 * Intents are last, so that each VM is combined only once.
 */
const listedPrefixes = [
  ...recordKinds.filter((kind) => kind !== "vms" && !unlistedKinds.has(kind)).map(kindPrefix),
  kindPrefix("vms"),
];
/** Each page may take this long. Many servers may list at once, after the store was away. */
const LIST_TIMEOUT_MS = 60_000;
/** Each server writes a report more often than this. */
const LONG_SILENCE_MS = 20_000;

export function createWatchCache(options: WatchCacheOptions): WatchCache {
  const { store, clock, random, logger, tasks } = options;
  const feed = createChangeFeed(options.maximumPendingIds);
  const gate = createRevisionGate();
  const stopping = new AbortController();
  let tables = createStoreTables(() => clock.monotonicMs());

  /** When the watch broke, by the monotonic clock. Undefined: it follows the store. */
  let brokenMs: number | undefined = -Infinity;
  /** Last response of the store, by the wall clock. */
  let heardTimeMs = clock.now();
  let heardMonotonicMs = -Infinity;
  let lastSilence = { startTimeMs: 0, endMonotonicMs: Infinity };
  let lastOutage: Outage | undefined;

  /** It includes a silence that still lasts. */
  function findLastSilence(): typeof lastSilence {
    const nowMs = clock.monotonicMs();
    if (nowMs - heardMonotonicMs < LONG_SILENCE_MS) return lastSilence;
    return { startTimeMs: Number.isFinite(heardMonotonicMs) ? heardTimeMs : 0, endMonotonicMs: nowMs };
  }

  function noteAnswer(): void {
    lastSilence = findLastSilence();
    heardTimeMs = clock.now();
    heardMonotonicMs = clock.monotonicMs();
  }

  async function list(signal: AbortSignal, turns: Turns): Promise<StoreTables> {
    const fresh = createStoreTables(() => clock.monotonicMs());
    for await (const page of store.pages(listedPrefixes, { signal, timeoutMs: LIST_TIMEOUT_MS, collection: "all" })) {
      for (const entry of page.entries) {
        put(fresh, entry);
        await turns.end();
      }
      fresh.setRevision(page.revision);
    }
    return fresh;
  }

  /** One unreadable record must not hide all others. */
  function put(target: StoreTables, entry: KeyValue): Touched | undefined {
    try {
      return target.put(entry);
    } catch (error) {
      logger.error("a record in the store cannot be read and is ignored", {}, error);
      return undefined;
    }
  }

  function setFollowing(following: boolean): void {
    if (following && brokenMs !== undefined && Number.isFinite(brokenMs)) {
      const [endTimeMs, durationMs] = [clock.now(), clock.monotonicMs() - brokenMs];
      lastOutage = { startTimeMs: Math.min(heardTimeMs, endTimeMs - durationMs), endTimeMs, durationMs };
    }
    brokenMs = following ? undefined : (brokenMs ?? clock.monotonicMs());
    if (following) noteAnswer();
  }

  /** Many changes take several turns, which never separate those of one transaction. */
  async function applyBatch({ revision, events }: WatchBatch, turns: Turns): Promise<void> {
    noteAnswer();
    let touched: (Touched | undefined)[] = [];
    let applied = 0n;
    for (const event of events) {
      const at = revisionOf(event);
      // Most batches are one heartbeat, which is not worth the timer of a turn.
      const pause = at === applied || events.length === 1 ? undefined : turns.end();
      if (pause !== undefined) {
        publish(applied, touched);
        touched = [];
        await pause;
      }
      touched.push(event.kind === "delete" ? tables.delete(event.key) : put(tables, event.entry));
      applied = at;
    }
    publish(revision, touched);
  }

  function publish(revision: bigint, touched: readonly (Touched | undefined)[]): void {
    tables.setRevision(revision);
    gate.open(tables.view.revision);
    feed.publish(tables.view.revision, touched);
  }

  /** Lists all records, then follows changes until the watch fails. */
  async function follow(signal: AbortSignal, onProgress: () => void): Promise<void> {
    const turns = createTurns(clock, signal);
    tables = await list(signal, turns);
    setFollowing(true);
    const { revision } = tables.view;
    gate.open(revision);
    feed.publishEverything(revision);
    onProgress();
    firstListing.resolve();
    for await (const batch of store.watch(STORE_PREFIX, revision + 1n, signal, setFollowing)) {
      await applyBatch(batch, turns);
    }
  }

  const firstListing = Promise.withResolvers<void>();
  const warning = "the watch cache cannot follow the store; retrying";
  const task = { name: "watch_cache", warning, clock, backoff: RETRY, random, signal: stopping.signal } as const;
  const following = tasks.repeat(task, async (signal, onProgress) => {
    try {
      await follow(signal, onProgress);
    } catch (error) {
      setFollowing(false);
      if (toBlixardError(error).code !== "STORE_COMPACTED") throw error;
      logger.info("the store's history was compacted; listing all records again");
    }
    return 0;
  });

  async function stop(): Promise<void> {
    stopping.abort();
    feed.close();
    gate.close();
    await following.stop();
  }

  return {
    async start(signal) {
      following.start();
      if (await succeeds(unlessAborted(firstListing.promise, signal))) return;
      stopping.abort();
      throw new BlixardError("CANCELLED", "the start of the watch cache was cancelled");
    },
    stop,
    get revision() {
      return tables.view.revision;
    },
    outdatedSinceMs: (graceMs = 0) =>
      brokenMs === undefined || clock.monotonicMs() - brokenMs < graceMs ? undefined : heardTimeMs,
    lastOutage: () => lastOutage,
    unheardSinceMs(withinMs) {
      const { startTimeMs, endMonotonicMs } = findLastSilence();
      return clock.monotonicMs() - endMonotonicMs < withinMs ? startTimeMs : undefined;
    },
    snapshot: () => tables.view,
    waitForRevision: gate.wait,
    subscribe: feed.subscribe,
    [Symbol.asyncDispose]: stop,
  };
}
