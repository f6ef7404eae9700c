/** Holds the encoded objects by group, and queues their changes for the nodes that watch the group. */
import type { Clock } from "#base/clock.ts";
import { addCount, addIn, deleteIn } from "#base/maps.ts";
import { hasSameContent } from "#base/same-content.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { type DeliveredObject, isSameValue, keyOf, type ObjectUpdate } from "#kinds/delivered-object.ts";

interface Item extends DeliveredObject {
  /** A node gets the item if it needs one of them. */
  readonly groups: readonly string[];
  /** Every node needs these groups because of this item. */
  readonly everywhere: readonly string[];
}

interface Watcher {
  readonly nodeId: string;
  groups: ReadonlySet<string>;
  /** These wait for `flush`. Until then, an object that moves to a group which the node lacks seems to be gone. */
  readonly unfinished: Map<string, DeliveredObject>;
  readonly pending: Map<string, DeliveredObject>;
  readonly wake: WakeSignal;
}

type Groups = ReadonlySet<string>;

export type DeliveryQueues = ReturnType<typeof createDeliveryQueues>;

export function createDeliveryQueues(clock: Clock) {
  const items = new Map<string, Item>();
  const itemsOfGroup = new Map<string, Set<Item>>();
  /** So many items make every node need each of these groups. */
  const countsEverywhere = new Map<string, number>();
  const watchers = new Set<Watcher>();
  const watchersOfGroup = new Map<string, Set<Watcher>>();

  function setItem(kind: string, id: string, next: Omit<Item, "kind" | "id"> | undefined): void {
    const key = keyOf({ kind, id });
    const before = items.get(key);
    if (isSameValue(before?.value, next?.value) && hasSameContent(before?.groups, next?.groups)) return;
    if (before !== undefined) {
      items.delete(key);
      for (const group of before.everywhere) addCount(countsEverywhere, group, -1);
      for (const group of before.groups) {
        deleteIn(itemsOfGroup, group, before);
        for (const watcher of watchersOfGroup.get(group) ?? []) queue(watcher, before, false);
      }
    }
    if (next === undefined) return;
    const item = { kind, id, ...next };
    items.set(key, item);
    for (const group of item.everywhere) addCount(countsEverywhere, group, 1);
    for (const group of item.groups) {
      addIn(itemsOfGroup, group, item);
      for (const watcher of watchersOfGroup.get(group) ?? []) queue(watcher, item, true);
    }
  }

  function setGroups(watcher: Watcher, groups: Groups): void {
    const isNeeded = (item: Item): boolean => item.groups.some((group) => groups.has(group));
    for (const group of watcher.groups.symmetricDifference(groups)) {
      if (groups.has(group)) addIn(watchersOfGroup, group, watcher);
      else deleteIn(watchersOfGroup, group, watcher);
      for (const item of itemsOfGroup.get(group) ?? []) queue(watcher, item, isNeeded(item));
    }
    watcher.groups = groups;
  }

  async function* watch(nodeId: string, groupsOf: (nodeId: string) => Groups, signal: AbortSignal) {
    const watcher: Watcher = {
      nodeId,
      groups: new Set(),
      unfinished: new Map(),
      pending: new Map(),
      wake: createWakeSignal(clock),
    };
    const take = (isSnapshot: boolean): ObjectUpdate => {
      const objects = [...watcher.pending.values()];
      watcher.pending.clear();
      return { isSnapshot, objects };
    };
    try {
      watchers.add(watcher);
      setGroups(watcher, groupsOf(nodeId));
      finish(watcher);
      yield take(true);
      while (!signal.aborted) {
        await watcher.wake.wait(signal);
        if (watcher.pending.size > 0) yield take(false);
      }
    } finally {
      watchers.delete(watcher);
      for (const group of watcher.groups) deleteIn(watchersOfGroup, group, watcher);
    }
  }

  return {
    watch,
    setItem,
    groupsEverywhere: (): Groups => new Set(countsEverywhere.keys()),
    idsOf: ({ name }: { readonly name: string }) =>
      [...items.values()].filter(({ kind }) => kind === name).map(({ id }) => id),
    /** Sends the queued changes. @param newGroupsOf returns undefined if the node needs the same groups as before */
    flush(newGroupsOf: (nodeId: string) => Groups | undefined): void {
      for (const watcher of watchers) {
        const groups = newGroupsOf(watcher.nodeId);
        if (groups !== undefined) setGroups(watcher, groups);
        finish(watcher);
        if (watcher.pending.size > 0) watcher.wake.wake();
      }
    },
  };
}

function finish({ unfinished, pending }: Watcher): void {
  for (const [key, object] of unfinished) pending.set(key, object);
  unfinished.clear();
}

function queue({ unfinished }: Watcher, { kind, id, value }: DeliveredObject, isNeeded: boolean): void {
  unfinished.set(keyOf({ kind, id }), { kind, id, value: isNeeded ? value : undefined });
}
