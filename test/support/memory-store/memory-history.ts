/** Changes of the in-memory store, for watchers. Each watcher remembers its next revision and reads them from here. */
import { BlixardError } from "#base/errors.ts";
import type { WatchBatch, WatchEvent } from "#store/kv/key-value-store.ts";

export interface MemoryHistory {
  readonly revision: bigint;
  /** Adds a revision, unless nothing changed. */
  record(revision: bigint, events: readonly WatchEvent[]): void;
  /** Removes all changes up to and including this revision. */
  compact(revision: bigint): void;
  /** @throws BlixardError STORE_COMPACTED; STORE_UNAVAILABLE after `close` */
  watch(prefix: string, fromRevision: bigint, signal: AbortSignal): AsyncIterable<WatchBatch>;
  close(): void;
}

interface HistoryEntry {
  readonly revision: bigint;
  readonly events: readonly WatchEvent[];
}

const MAXIMUM_EVENTS_PER_BATCH = 1000;

/** @param limit number of revisions to keep at least */
export function createMemoryHistory(limit: number): MemoryHistory {
  let wakers: (() => void)[] = [];
  let history: HistoryEntry[] = [];
  let revision = 1n;
  let compactedRevision = 0n;
  let closed = false;

  function wakeAll(): void {
    for (const wake of wakers) wake();
    wakers = [];
  }

  function compact(upTo: bigint): void {
    if (upTo > revision || upTo <= compactedRevision) return;
    compactedRevision = upTo;
    history = history.filter((entry) => entry.revision > upTo);
    wakeAll();
  }

  /** Changes to the prefix from `from` on, at most one batch. */
  function read(prefix: string, from: bigint): WatchBatch {
    const events: WatchEvent[] = [];
    for (let index = firstIndexAtOrAfter(history, from); index < history.length; index++) {
      const entry = history[index];
      if (entry === undefined) break;
      for (const event of entry.events) {
        if (keyOfEvent(event).startsWith(prefix)) events.push(event);
      }
      if (events.length >= MAXIMUM_EVENTS_PER_BATCH) return { revision: entry.revision, events };
    }
    return { revision, events };
  }

  return {
    get revision() {
      return revision;
    },
    record(at, events) {
      if (events.length === 0) return;
      revision = at;
      history.push({ revision: at, events });
      // Removed in large parts, because shifting the array for every write would be slow.
      if (history.length > limit * 2) compact(history.at(-limit)?.revision ?? revision);
      wakeAll();
    },
    compact,
    async *watch(prefix, fromRevision, signal) {
      let next = fromRevision;
      let wake = (): void => {};
      const onAbort = (): void => wake();
      signal.addEventListener("abort", onAbort);
      try {
        while (!signal.aborted) {
          if (closed) throw new BlixardError("STORE_UNAVAILABLE", "the store is closed");
          if (next <= compactedRevision) {
            throw new BlixardError("STORE_COMPACTED", `revision ${next} has been compacted, list again`);
          }
          if (next > revision) {
            await new Promise<void>((resolve) => wakers.push((wake = resolve)));
            continue;
          }
          const batch = read(prefix, next);
          next = batch.revision + 1n;
          if (batch.events.length > 0) yield batch;
        }
      } finally {
        signal.removeEventListener("abort", onAbort);
      }
    },
    close() {
      closed = true;
      wakeAll();
    },
  };
}

function keyOfEvent(event: WatchEvent): string {
  return event.kind === "put" ? event.entry.key : event.key;
}

function firstIndexAtOrAfter(history: readonly HistoryEntry[], revision: bigint): number {
  // Most watchers lack only the last revision.
  const last = history.length - 1;
  if (history[last]?.revision === revision) return last;
  let low = 0;
  let high = history.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((history[middle]?.revision ?? 0n) < revision) low = middle + 1;
    else high = middle;
  }
  return low;
}
