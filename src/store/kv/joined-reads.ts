/**
 * Sends reads of single keys that follow each other closely as one transaction. Every heartbeat needs such a read. During
 * an election, all nodes ask all servers, and the client repeats each read until there is a leader.
 *
 * A read is never answered by a call that began before it, so it is as up to date as a read of its own.
 */
import type { Clock } from "#base/clock.ts";
import { batchLimits } from "./key-value-limits.ts";
import type { CallOptions, KeyValue, KeyValueStore } from "./key-value-store.ts";

interface Batch {
  readonly keys: string[];
  readonly entries: Promise<readonly (KeyValue | undefined)[]>;
}

/** Shortest time between two calls that are not full. A read after a quiet time does not wait. */
const INTERVAL_MS = 25;

export function joinReads(store: KeyValueStore, clock: Clock): KeyValueStore {
  let open: Batch | undefined;
  let sentMs = Number.NEGATIVE_INFINITY;

  async function send(keys: readonly string[]): Batch["entries"] {
    await clock.delay(sentMs + INTERVAL_MS - clock.monotonicMs());
    if (open?.keys === keys) open = undefined;
    sentMs = clock.monotonicMs();
    return (await store.transact({ compare: [], success: keys.map((key) => ({ kind: "get", key })) })).gets;
  }

  async function get(key: string, options?: CallOptions): Promise<KeyValue | undefined> {
    if (options !== undefined) return store.get(key, options);
    if (open === undefined || open.keys.length === batchLimits.operations) {
      const keys: string[] = [];
      open = { keys, entries: send(keys) };
    }
    const index = open.keys.push(key) - 1;
    return (await open.entries)[index];
  }

  return { ...store, get };
}
