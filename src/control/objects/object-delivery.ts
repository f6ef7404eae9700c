/**
 * Gives each node the objects that it needs. Delivered objects belong to groups, such as a network with its rules. A node
 * needs the groups that its VMs use, and those that are needed everywhere.
 *
 *   cache ─► one loop for all nodes: encodes what changed ─► its group ─► the nodes that need the group
 *
 * The work for a change depends on the number of nodes that get it, not on the size of the group. For each node, at most
 * the latest state of each object waits.
 */
import { toBinary } from "@bufbuild/protobuf";
import type { Clock } from "#base/clock.ts";
import { createTurns } from "#base/turns.ts";
import { unlessAborted } from "#base/waiting.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { allKinds, derivedKinds } from "#kinds/all-kinds.ts";
import { type DeliveredObject, isSameValue, keyOf, type ObjectUpdate } from "#kinds/delivered-object.ts";
import { type DerivedKind, type Kind, nameOf, pathOf } from "#kinds/kind.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { catchUp } from "#store/cache/read-back.ts";
import type { StoreChange } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import type { Versioned } from "#store/records/record-codec.ts";

export interface ObjectDelivery {
  /** Yields a snapshot, then every change. Ends when the signal is aborted. @throws BlixardError STORE_* */
  watch(nodeId: string, signal: AbortSignal): AsyncIterable<ObjectUpdate>;
  /** Must run while nodes watch. Ends when the signal is aborted. */
  follow(signal: AbortSignal): Promise<void>;
}

export interface ObjectDeliveryOptions {
  readonly store: Pick<KeyValueStore, "transact">;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe" | "waitForRevision">;
  readonly clock: Clock;
  /** Default: all. */
  readonly kinds?: { readonly stored: readonly Kind[]; readonly derived: readonly DerivedKind[] };
}

interface Item extends DeliveredObject {
  readonly group: string;
  readonly isEverywhere: boolean;
}

/** An object that names its nodes itself. */
interface AddressedObject extends DeliveredObject {
  readonly nodeIds: readonly string[];
}

interface Watcher {
  readonly nodeId: string;
  groups: ReadonlySet<string>;
  readonly pending: Map<string, DeliveredObject>;
  readonly wake: WakeSignal;
}

/** The groups of what is derived from nodes. Every node needs the second one. */
const NODES = "nodes";
const NODES_EVERYWHERE = "nodes-everywhere";

export function createObjectDelivery(options: ObjectDeliveryOptions): ObjectDelivery {
  const { store, cache, clock, kinds = { stored: allKinds, derived: derivedKinds } } = options;
  const stored = kinds.stored.filter((kind) => kind.delivery !== undefined || kind.deliverTo !== undefined);
  const grouped = stored.filter(({ delivery }) => delivery !== undefined && delivery.isSetting !== true);
  const isUsable = (path: string): boolean => grouped.some(({ name }) => path.startsWith(`${name}/`));
  const items = new Map<string, Item>();
  const addressed = new Map<string, AddressedObject>();
  const itemsOfGroup = new Map<string, Set<Item>>();
  const itemsEverywhere = new Set<Item>();
  const watchers = new Set<Watcher>();
  const watchersOfGroup = new Map<string, Set<Watcher>>();
  /** By VM, if it uses a group: the nodes that have it, and a text that changes when their needs may change. */
  const needs = new Map<string, { readonly nodeIds: readonly string[]; readonly text: string }>();
  const filled = Promise.withResolvers<void>();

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
    if (item.isEverywhere) itemsEverywhere.add(item);
    itemsOfGroup.getOrInsertComputed(item.group, () => new Set()).add(item);
    for (const watcher of watchersOfGroup.get(item.group) ?? []) queue(watcher, item, true);
  }

  function refreshObject(kind: Kind, id: string): void {
    const object = cache.snapshot().objectById(kind, id);
    if (kind.deliverTo !== undefined) {
      const value = object && toBinary(kind.schema, object);
      const nodeIds = object === undefined ? [] : kind.deliverTo(object);
      return setAddressed(addressed, watchers, { kind: kind.name, id, value, nodeIds });
    }
    if (object === undefined || kind.delivery === undefined) return setItem(kind.name, id, undefined);
    const group = pathOf({ ...kind.delivery.group(object), project: object.metadata.project });
    const isEverywhere = kind.delivery.isEverywhere?.(object) === true;
    setItem(kind.name, id, { group, isEverywhere, value: toBinary(kind.schema, object) });
  }

  function refreshNode(nodeId: string): void {
    const node = cache.snapshot().node(nodeId);
    for (const { name, schema, deriveFromNode, isEverywhere } of kinds.derived) {
      if (deriveFromNode === undefined) continue;
      const message = node && deriveFromNode(node);
      const group = isEverywhere === true ? NODES_EVERYWHERE : NODES;
      setItem(name, nodeId, message && { group, isEverywhere: false, value: toBinary(schema, message) });
    }
  }

  /** Returns the nodes whose needs may have changed. */
  function refreshVm(vmId: string): readonly string[] {
    const view = cache.snapshot();
    const vm = view.vm(vmId);
    for (const { name, schema, derive } of kinds.derived) {
      if (derive === undefined) continue;
      const fact = vm && derive(vm, view);
      setItem(
        name,
        vmId,
        fact && { group: pathOf(fact.group), isEverywhere: false, value: toBinary(schema, fact.message) },
      );
    }
    const [before, groups] = [needs.get(vmId), groupsOfVm(vmId)];
    const nodeIds =
      groups.length === 0 ? [] : view.nodeIdsHolding(vmId).filter((id) => needsObjects(view.assignment(id, vmId)));
    const text = [...nodeIds, ...groups].join(" ");
    if (text === "") needs.delete(vmId);
    else needs.set(vmId, { nodeIds, text });
    return text === before?.text ? [] : [...(before?.nodeIds ?? []), ...nodeIds];
  }

  function groupsOfVm(vmId: string): readonly string[] {
    return [...cache.snapshot().pathsUsedBy(vmId)].filter(isUsable);
  }

  const groupsEverywhere = (): ReadonlySet<string> => new Set(itemsEverywhere.values().map(({ group }) => group));

  function neededGroups(nodeId: string): ReadonlySet<string> {
    const assignments = cache.snapshot().assignmentsOf(nodeId);
    const vmIds = assignments.keys().filter((id) => needs.has(id) && needsObjects(assignments.get(id)));
    const groups = new Set([...groupsEverywhere(), ...vmIds.flatMap(groupsOfVm)]);
    if (groups.values().some(isUsable)) groups.add(NODES);
    return groups.add(NODES_EVERYWHERE);
  }

  function setGroups(watcher: Watcher, groups: ReadonlySet<string>): void {
    for (const group of watcher.groups.difference(groups)) {
      deleteIn(watchersOfGroup, group, watcher);
      for (const item of itemsOfGroup.get(group) ?? []) queue(watcher, item, false);
    }
    for (const group of groups.difference(watcher.groups)) {
      watchersOfGroup.getOrInsertComputed(group, () => new Set()).add(watcher);
      for (const item of itemsOfGroup.get(group) ?? []) queue(watcher, item, true);
    }
    watcher.groups = groups;
  }

  /** What the change may affect, and after a new listing also what is gone. */
  function scopeOf({ everything, objectIds, vmIds, nodeIds }: StoreChange) {
    const view = cache.snapshot();
    const known = (belongs: (item: Item) => boolean): string[] => [
      ...items
        .values()
        .filter(belongs)
        .map(({ id }) => id),
    ];
    const objects = stored.flatMap((kind) => {
      const sent = () =>
        addressed
          .values()
          .filter((each) => each.kind === kind.name)
          .map(({ id }) => id);
      const ids = everything
        ? [
            ...known((item) => item.kind === kind.name),
            ...sent(),
            ...view.objects(kind).map(({ metadata }) => metadata.id),
          ]
        : (objectIds.get(kind.name) ?? []);
      return [...new Set(ids)].map((id) => ({ kind, id }));
    });
    if (everything) {
      const nodes = [
        ...known(({ group }) => group === NODES || group === NODES_EVERYWHERE),
        ...view.registrations.keys(),
      ];
      const derived = known(({ kind }) => kinds.derived.some(({ name }) => name === kind));
      return {
        objects,
        nodeIds: new Set(nodes),
        vmIds: new Set([...derived, ...needs.keys(), ...view.intents.keys()]),
      };
    }
    const users = objects.flatMap(({ kind, id }) => {
      const object = kind.delivery?.isSetting === true ? undefined : view.objectById(kind, id);
      return object === undefined ? [] : [...view.usersOf(nameOf(kind, object)).keys()];
    });
    // Losing a node changes no record of its VMs, but their state.
    const onNodes = [...nodeIds].flatMap((nodeId) => [...view.vmIdsOnNode(nodeId)]);
    return { objects, nodeIds, vmIds: new Set([...vmIds, ...users, ...onNodes]) };
  }

  async function follow(signal: AbortSignal): Promise<void> {
    const turns = createTurns(clock);
    for await (const change of cache.subscribe(signal)) {
      const [scope, everywhere] = [scopeOf(change), groupsEverywhere()];
      for (const { kind, id } of scope.objects) refreshObject(kind, id);
      for (const nodeId of scope.nodeIds) refreshNode(nodeId);
      const changedNodes = new Set<string>();
      for (const vmId of scope.vmIds) {
        for (const nodeId of refreshVm(vmId)) changedNodes.add(nodeId);
        const pause = turns.end();
        if (pause !== undefined) await pause;
      }
      const affectsAll = change.everything || everywhere.symmetricDifference(groupsEverywhere()).size > 0;
      for (const watcher of watchers) {
        if (affectsAll || changedNodes.has(watcher.nodeId)) setGroups(watcher, neededGroups(watcher.nodeId));
        if (watcher.pending.size > 0) watcher.wake.wake();
      }
      filled.resolve();
    }
  }

  async function* watch(nodeId: string, signal: AbortSignal): AsyncGenerator<ObjectUpdate> {
    // The node may come from a server that knew more. It must not go back to older objects.
    await catchUp(store, cache, clock, signal);
    await unlessAborted(filled.promise, signal);
    const watcher: Watcher = { nodeId, groups: new Set(), pending: new Map(), wake: createWakeSignal(clock) };
    const take = (isSnapshot: boolean): ObjectUpdate => {
      const objects = [...watcher.pending.values()];
      watcher.pending.clear();
      return { isSnapshot, objects };
    };
    try {
      watchers.add(watcher);
      setGroups(watcher, neededGroups(nodeId));
      for (const object of addressed.values()) if (object.nodeIds.includes(nodeId)) queue(watcher, object, true);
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

  return { watch, follow };
}

/** A guest that leaves keeps its network until it has ended. The removal of an orphan names none (`planOrphanRemoval`). */
function needsObjects(assignment: Versioned<VmAssignment> | undefined): boolean {
  if (assignment === undefined) return false;
  return assignment.value.desiredState !== "deleted" || assignment.value.spec.network.kind === "private";
}

function setAddressed(all: Map<string, AddressedObject>, watchers: Iterable<Watcher>, object: AddressedObject): void {
  const [key, { nodeIds }] = [keyOf(object), object];
  const before = all.get(key);
  if (nodeIds.length === 0) all.delete(key);
  else all.set(key, object);
  if (isSameValue(before?.value, object.value) || (before === undefined && nodeIds.length === 0)) return;
  for (const watcher of watchers) {
    const isNeeded = nodeIds.includes(watcher.nodeId);
    if (isNeeded || before?.nodeIds.includes(watcher.nodeId) === true) queue(watcher, object, isNeeded);
  }
}

function queue({ pending }: Watcher, { kind, id, value }: DeliveredObject, isNeeded: boolean): void {
  pending.set(keyOf({ kind, id }), { kind, id, value: isNeeded ? value : undefined });
}

function deleteIn<T>(table: Map<string, Set<T>>, key: string, member: T): void {
  table.get(key)?.delete(member);
  if (table.get(key)?.size === 0) table.delete(key);
}
