/**
 * In-memory implementation of the store port for unit tests and the simulation. It has etcd's semantics (revisions,
 * compare-and-swap, leases, compaction) but stores nothing durably.
 *
 * All operations are synchronous, so transactions are atomic. The history is limited; older revisions are compacted.
 */
import { BlixardError } from "#base/errors.ts";
import type { Clock } from "#base/clock.ts";
import { checkKey, checkTransaction } from "#store/kv/key-value-limits.ts";
import type {
  CallOptions,
  Compare,
  KeyValue,
  KeyValueStore,
  Lease,
  RangeResult,
  StoreOperation,
  Transaction,
  TransactionResult,
  WatchEvent,
} from "#store/kv/key-value-store.ts";
import { compareStrings, createSortedSet } from "#store/cache/sorted-set.ts";
import { createMemoryHistory } from "./memory-history.ts";
import { createMemoryLeases } from "./memory-leases.ts";

export interface MemoryKeyValueStoreOptions {
  readonly clock: Clock;
}

export interface MemoryKeyValueStore extends KeyValueStore {
  readonly revision: bigint;
  /** Removes the history up to and including this revision, like etcd's compaction. */
  compact(revision: bigint): void;
  /** Gives every lease its whole TTL again, as etcd does after the election of a new leader. */
  restartLeases(): void;
}

const PAGE_SIZE = 1000;
/** Number of revisions to keep for watchers. */
const HISTORY_LIMIT = 100_000;

export function createMemoryKeyValueStore(options: MemoryKeyValueStoreOptions): MemoryKeyValueStore {
  const { clock } = options;
  const entries = new Map<string, KeyValue>();
  const sortedKeys = createSortedSet(compareStrings);
  const leases = createMemoryLeases(clock, removeKeys);
  const history = createMemoryHistory(HISTORY_LIMIT);
  let closed = false;

  function checkOpen(callOptions?: CallOptions): void {
    if (closed) throw new BlixardError("STORE_UNAVAILABLE", "the store is closed");
    if (callOptions?.signal?.aborted === true) {
      throw new BlixardError("CANCELLED", "the call was cancelled before it was made");
    }
  }

  function holds(compare: Compare): boolean {
    switch (compare.kind) {
      case "modRevision":
        return (entries.get(compare.key)?.modRevision ?? 0n) === compare.equals;
      case "createRevision":
        return (entries.get(compare.key)?.createRevision ?? 0n) === compare.equals;
      case "exists":
        return entries.has(compare.key);
      case "prefixEmpty":
        return keysWithPrefix(compare.prefix).next().done === true;
      case "prefixNotNewer":
        return [...keysWithPrefix(compare.prefix)].every(
          (key) => (entries.get(key)?.modRevision ?? 0n) <= compare.than,
        );
    }
  }

  /** Ascending, greater than `after`. */
  function* keysWithPrefix(prefix: string, after = ""): Generator<string> {
    for (const key of sortedKeys.from(after >= prefix ? after : prefix)) {
      if (!key.startsWith(prefix)) return;
      if (key !== after) yield key;
    }
  }

  function put(key: string, value: Uint8Array, leaseId: string | undefined, at: bigint): WatchEvent {
    const previous = entries.get(key);
    leases.moveKey(key, previous?.leaseId, leaseId);
    const entry: KeyValue = {
      key,
      value: new Uint8Array(value),
      createRevision: previous?.createRevision ?? at,
      modRevision: at,
      leaseId,
    };
    entries.set(key, entry);
    if (previous === undefined) sortedKeys.add(key);
    return { kind: "put", entry };
  }

  function remove(key: string, at: bigint): WatchEvent | undefined {
    const previous = entries.get(key);
    if (previous === undefined) return undefined;
    leases.moveKey(key, previous.leaseId, undefined);
    entries.delete(key);
    sortedKeys.delete(key);
    return { kind: "delete", key, modRevision: at };
  }

  function apply(operations: readonly StoreOperation[]): TransactionResult["gets"] {
    for (const operation of operations) {
      if (operation.kind === "put" && operation.leaseId !== undefined && !leases.has(operation.leaseId)) {
        throw new BlixardError("LEASE_LOST", `lease ${operation.leaseId} does not exist`);
      }
    }
    const at = history.revision + 1n;
    const events: WatchEvent[] = [];
    const gets: (KeyValue | undefined)[] = [];
    for (const operation of operations) {
      switch (operation.kind) {
        case "put":
          events.push(put(operation.key, operation.value, operation.leaseId, at));
          break;
        case "delete":
          events.push(...[remove(operation.key, at)].filter((event) => event !== undefined));
          break;
        case "deletePrefix":
          // Collected first, because removing keys during the iteration would skip some.
          for (const key of keysWithPrefix(operation.prefix).toArray()) {
            events.push(...[remove(key, at)].filter((event) => event !== undefined));
          }
          break;
        case "get":
          gets.push(entries.get(operation.key));
          break;
      }
    }
    history.record(at, events);
    return gets;
  }

  function removeKeys(keys: readonly string[]): void {
    const at = history.revision + 1n;
    history.record(
      at,
      keys.map((key) => remove(key, at)).filter((event) => event !== undefined),
    );
  }

  async function renewLease(leaseId: string): Promise<Lease> {
    checkOpen();
    return leases.renew(leaseId);
  }

  async function revokeLease(leaseId: string, callOptions?: CallOptions): Promise<void> {
    checkOpen(callOptions);
    leases.revoke(leaseId);
  }

  return {
    get revision() {
      return history.revision;
    },
    compact: (upTo) => history.compact(upTo),
    restartLeases: () => leases.restart(),
    async get(key, callOptions) {
      checkOpen(callOptions);
      checkKey(key);
      return entries.get(key);
    },
    async range(prefix, callOptions): Promise<RangeResult> {
      checkOpen(callOptions);
      checkKey(prefix);
      const limit = callOptions?.limit ?? Number.POSITIVE_INFINITY;
      const found: KeyValue[] = [];
      for (const key of keysWithPrefix(prefix, callOptions?.startAfter)) {
        if (found.length >= limit) break;
        const entry = entries.get(key);
        if (entry !== undefined) found.push(entry);
      }
      return { revision: history.revision, entries: found };
    },
    async *pages(prefixes, callOptions) {
      checkOpen(callOptions);
      prefixes.forEach(checkKey);
      // This is one revision automatically, because all values are read synchronously.
      const keys = prefixes.flatMap((prefix) => [...keysWithPrefix(prefix)]);
      const all = keys.flatMap((key) => entries.get(key) ?? []);
      const at = history.revision;
      for (let start = 0; start === 0 || start < all.length; start += PAGE_SIZE) {
        yield { revision: at, entries: all.slice(start, start + PAGE_SIZE) };
      }
    },
    async transact(transaction: Transaction, callOptions): Promise<TransactionResult> {
      checkOpen(callOptions);
      checkTransaction(transaction);
      const succeeded = transaction.compare.every(holds);
      const gets = apply(succeeded ? transaction.success : (transaction.failure ?? []));
      return { succeeded, revision: history.revision, gets };
    },
    watch: (prefix, fromRevision, signal) => history.watch(prefix, fromRevision, signal),
    async grantLease(ttlMs, callOptions) {
      checkOpen(callOptions);
      return leases.grant(ttlMs);
    },
    renewLease,
    revokeLease,
    async close() {
      closed = true;
      leases.close();
      history.close();
    },
  };
}
