/**
 * Notifies subscribers of changes. Each reads at its own pace: unread changes are merged into one, which becomes
 * "everything may have changed" if it grows too large.
 */
import { addIn, deleteIn } from "#base/maps.ts";
import type { Touched } from "./record-table.ts";
import type { StoreChange } from "./store-view.ts";

interface Subscriber {
  pending: ReturnType<typeof emptyChange> | undefined;
  wake: () => void;
}

const everyNode = "";
const fieldOfIds = { vm: "vmIds", node: "nodeIds", image: "images" } as const;

/** @param maximumPendingIds above this number of IDs, a subscriber's change becomes `everything` */
export function createChangeFeed(maximumPendingIds = 10_000) {
  /** The key is a node's ID, or `everyNode` for all changes, so that a change does not visit a thousand nodes. */
  const subscribers = new Map<string, Set<Subscriber>>();
  const all = (): IteratorObject<Subscriber> => subscribers.values().flatMap((some) => some);
  let contentRevision: bigint | undefined;
  let closed = false;

  function add(subscriber: Subscriber, revision: bigint, touched: readonly Touched[]): void {
    const pending = (subscriber.pending ??= emptyChange(revision));
    pending.revision = revision;
    for (const item of touched) {
      if (item.kind === "object") for (const id of item.ids) addIn(pending.objectIds, item.of, id);
      else if ("id" in item) pending[fieldOfIds[item.kind]].add(item.id);
      else pending[item.kind] = true;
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
    const wake = (): void => subscriber.wake();
    signal.addEventListener("abort", wake);
    addIn(subscribers, nodeId, subscriber);
    try {
      while (!signal.aborted && !closed) {
        const { pending } = subscriber;
        subscriber.pending = undefined;
        if (pending !== undefined) yield pending;
        else await new Promise<void>((resolve) => (subscriber.wake = resolve));
      }
    } finally {
      signal.removeEventListener("abort", wake);
      deleteIn(subscribers, nodeId, subscriber);
    }
  }

  return {
    publish(revision: bigint, touched: readonly (Touched | undefined)[]): void {
      contentRevision = revision;
      const relevant = touched.filter((item) => item !== undefined);
      if (relevant.length === 0) return;
      for (const subscriber of subscribers.get(everyNode) ?? []) add(subscriber, revision, relevant);
      for (const item of relevant) {
        if (item.kind !== "vm" || item.assignedTo === undefined) continue;
        for (const subscriber of subscribers.get(item.assignedTo) ?? []) add(subscriber, revision, [item]);
      }
    },
    publishEverything(revision: bigint): void {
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

function emptyChange(revision: bigint) {
  return {
    revision,
    everything: false,
    traceRules: false,
    access: false,
    vmIds: new Set<string>(),
    nodeIds: new Set<string>(),
    images: new Set<string>(),
    objectIds: new Map<string, Set<string>>(),
  };
}

function everythingChanged(revision: bigint) {
  return { ...emptyChange(revision), everything: true, traceRules: true, access: true };
}
