/**
 * Notifies subscribers of changes. Each reads at its own pace: unread changes are merged into one, which becomes
 * "everything may have changed" if it grows too large.
 */
import type { Touched } from "./store-tables.ts";
import type { StoreChange } from "./store-view.ts";

export interface ChangeFeed {
  publish(revision: bigint, touched: Iterable<Touched>): void;
  publishEverything(revision: bigint): void;
  /**
   * The first change is `everything`, as soon as there is content. Ends when the signal is aborted or the feed is
   * closed.
   * @param nodeId only VMs whose assignment to this node has changed
   */
  subscribe(signal: AbortSignal, nodeId?: string): AsyncIterable<StoreChange>;
  close(): void;
}

export interface ChangeFeedOptions {
  /** Maximum number of IDs per subscriber. Above it, the change becomes `everything`. */
  readonly maximumPendingIds: number;
}

interface PendingChange {
  revision: bigint;
  everything: boolean;
  leadership: boolean;
  traceRules: boolean;
  access: boolean;
  vmIds: Set<string>;
  nodeIds: Set<string>;
  images: Set<string>;
  objectIds: Map<string, Set<string>>;
}

interface Subscriber {
  pending: PendingChange | undefined;
  wake: () => void;
}

const everyNode = "";

export function createChangeFeed({ maximumPendingIds }: ChangeFeedOptions): ChangeFeed {
  /** The key is a node's ID, or `everyNode` for all changes, so that a change does not visit a thousand nodes. */
  const subscribers = new Map<string, Set<Subscriber>>();
  const all = (): IteratorObject<Subscriber> => subscribers.values().flatMap((some) => some);
  let contentRevision: bigint | undefined;
  let closed = false;

  function add(subscriber: Subscriber, revision: bigint, touched: readonly Touched[]): void {
    const pending = (subscriber.pending ??= emptyChange(revision));
    pending.revision = revision;
    for (const item of touched) {
      if (item.kind === "leadership") pending.leadership = true;
      else if (item.kind === "trace-rules") pending.traceRules = true;
      else if (item.kind === "access") pending.access = true;
      else if (item.kind === "cluster") pending.everything = true;
      else if (item.kind === "object") {
        const ids = pending.objectIds.getOrInsertComputed(item.of, () => new Set());
        for (const id of item.ids) ids.add(id);
      } else if (item.kind !== "nothing") idsOf(pending, item.kind).add(item.id);
    }
    const idSets = [pending.vmIds, pending.nodeIds, pending.images, ...pending.objectIds.values()];
    if (idSets.reduce((sum, ids) => sum + ids.size, 0) > maximumPendingIds) {
      subscriber.pending = everythingChanged(revision);
    }
    subscriber.wake();
  }

  async function* subscribe(signal: AbortSignal, nodeId = everyNode): AsyncGenerator<StoreChange> {
    const subscriber: Subscriber = {
      pending: contentRevision === undefined ? undefined : everythingChanged(contentRevision),
      wake: () => {},
    };
    subscribers.getOrInsertComputed(nodeId, () => new Set()).add(subscriber);
    try {
      while (!signal.aborted && !closed) {
        const { pending } = subscriber;
        subscriber.pending = undefined;
        if (pending !== undefined) yield pending;
        else await nextWake(subscriber, signal);
      }
    } finally {
      subscribers.get(nodeId)?.delete(subscriber);
      if (subscribers.get(nodeId)?.size === 0) subscribers.delete(nodeId);
    }
  }

  return {
    publish(revision, touched) {
      contentRevision = revision;
      const relevant = [...touched].filter((item) => item.kind !== "nothing");
      if (relevant.length === 0) return;
      for (const subscriber of subscribers.get(everyNode) ?? []) add(subscriber, revision, relevant);
      for (const item of relevant) {
        if (item.kind !== "vm" || item.assignedTo === undefined) continue;
        for (const subscriber of subscribers.get(item.assignedTo) ?? []) add(subscriber, revision, [item]);
      }
    },
    publishEverything(revision) {
      contentRevision = revision;
      for (const subscriber of all()) {
        subscriber.pending = everythingChanged(revision);
        subscriber.wake();
      }
    },
    subscribe,
    close() {
      closed = true;
      for (const subscriber of all()) subscriber.wake();
    },
  };
}

function nextWake(subscriber: Subscriber, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = (): void => {
      subscriber.wake = () => {};
      signal.removeEventListener("abort", wake);
      resolve();
    };
    subscriber.wake = wake;
    signal.addEventListener("abort", wake, { once: true });
  });
}

function emptyChange(revision: bigint): PendingChange {
  return {
    revision,
    everything: false,
    leadership: false,
    traceRules: false,
    access: false,
    vmIds: new Set(),
    nodeIds: new Set(),
    images: new Set(),
    objectIds: new Map(),
  };
}

function everythingChanged(revision: bigint): PendingChange {
  return { ...emptyChange(revision), everything: true, leadership: true, traceRules: true, access: true };
}

function idsOf(pending: PendingChange, kind: "vm" | "node" | "image"): Set<string> {
  if (kind === "vm") return pending.vmIds;
  return kind === "node" ? pending.nodeIds : pending.images;
}
