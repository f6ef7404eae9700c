/** Holds the encoded objects by group, and queues their changes for the nodes that watch the group. */
import type { Clock } from "#base/clock.ts";
import { addIn, deleteIn } from "#base/maps.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { type DeliveredObject, isSameValue, keyOf, type ObjectUpdate } from "#kinds/delivered-object.ts";

interface Item extends DeliveredObject {
  readonly group: string;
  /** Every node needs these groups because of this item. */
  readonly everywhere: readonly string[];
}

/** An object that names its nodes itself. */
interface AddressedObject extends DeliveredObject {
  readonly nodeIds: readonly string[];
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
  const addressed = new Map<string, AddressedObject>();
  const itemsOfGroup = new Map<string, Set<Item>>();
  const itemsEverywhere = new Set<Item>();
  const watchers = new Set<Watcher>();
  const watchersOfGroup = new Map<string, Set<Watcher>>();

  function setItem(kind: string, id: string, next: Omit<Item, "kind" | "id"> | undefined): void {
    const key = keyOf({ kind, id });
    const before = items.get(key);
    if (isSameValue(before?.value, next?.value) && before?.group === next?.group) return;
    if (before !== undefined) {
      items.delete(key);
      itemsEverywhere.delete(before);
      deleteIn(itemsOfGroup, before.group, before);
      for (const watcher of watchersOfGroup.get(before.group) ?? []) queue(watcher, before, false);
    }
    if (next === undefined) return;
    const item = { kind, id, ...next };
    items.set(key, item);
    if (item.everywhere.length > 0) itemsEverywhere.add(item);
    addIn(itemsOfGroup, item.group, item);
    for (const watcher of watchersOfGroup.get(item.group) ?? []) queue(watcher, item, true);
  }

  function setGroups(watcher: Watcher, groups: ReadonlySet<string>): void {
    for (const group of watcher.groups.difference(groups)) {
      deleteIn(watchersOfGroup, group, watcher);
      for (const item of itemsOfGroup.get(group) ?? []) queue(watcher, item, false);
    }
    for (const group of groups.difference(watcher.groups)) {
      addIn(watchersOfGroup, group, watcher);
      for (const item of itemsOfGroup.get(group) ?? []) queue(watcher, item, true);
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
      for (const object of addressed.values()) if (object.nodeIds.includes(nodeId)) queue(watcher, object, true);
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
    setAddressed: (object: AddressedObject) => setAddressed(addressed, watchers, object),
    groupsEverywhere: (): Groups => new Set(itemsEverywhere.values().flatMap(({ everywhere }) => everywhere)),
    idsOf: ({ name }: { readonly name: string }) =>
      [...items.values(), ...addressed.values()].filter(({ kind }) => kind === name).map(({ id }) => id),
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

function setAddressed(all: Map<string, AddressedObject>, watchers: Iterable<Watcher>, object: AddressedObject): void {
  const key = keyOf(object);
  const { nodeIds } = object;
  const before = all.get(key);
  if (nodeIds.length === 0) all.delete(key);
  else all.set(key, object);
  if (isSameValue(before?.value, object.value) || (before === undefined && nodeIds.length === 0)) return;
  for (const watcher of watchers) {
    const isNeeded = nodeIds.includes(watcher.nodeId);
    if (isNeeded || before?.nodeIds.includes(watcher.nodeId) === true) queue(watcher, object, isNeeded);
  }
}

function finish({ unfinished, pending }: Watcher): void {
  for (const [key, object] of unfinished) pending.set(key, object);
  unfinished.clear();
}

function queue({ unfinished }: Watcher, { kind, id, value }: DeliveredObject, isNeeded: boolean): void {
  unfinished.set(keyOf({ kind, id }), { kind, id, value: isNeeded ? value : undefined });
}
