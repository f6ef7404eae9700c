/**
 * Gives each node the objects that it needs. Delivered objects belong to groups, such as a network with its rules. A node
 * needs the groups that its VMs use, the projects of its guests, its own group, and those that are needed everywhere.
 *
 *   cache ─► one loop for all nodes: encodes what changed ─► its group ─► the nodes that need the group
 *
 * The work for a change depends on the number of nodes that get it, not on the size of the group. For each node, at most
 * the latest state of each object waits.
 */
import { toBinary } from "@bufbuild/protobuf";
import { createTurns } from "#base/turns.ts";
import { unlessAborted } from "#base/waiting.ts";
import { allKinds, derivedKinds } from "#kinds/all-kinds.ts";
import type { ObjectUpdate } from "#kinds/delivered-object.ts";
import { type DerivedKind, type Kind, nameOf, pathOf } from "#kinds/kind.ts";
import { useOfProject } from "#kinds/links.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { ownGroupOf } from "#kinds/declared/network/publication.ts";
import { findPortForOwnNetwork } from "#model/network/publication.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { type CachedStore, catchUp } from "#store/cache/read-back.ts";
import type { StoreChange, StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import { createDeliveryQueues, type DeliveryQueues } from "./delivery-queues.ts";
import { setIn, setOrDelete } from "#base/maps.ts";

export interface ObjectDelivery {
  /** Yields a snapshot, then every change. Ends when the signal is aborted. @throws BlixardError STORE_* */
  watch(nodeId: string, signal: AbortSignal): AsyncIterable<ObjectUpdate>;
  /** Must run while nodes watch. Ends when the signal is aborted. */
  follow(signal: AbortSignal): Promise<void>;
}

export interface ObjectDeliveryOptions extends CachedStore {
  /** Default: all. */
  readonly kinds?: { readonly stored: readonly Kind[]; readonly derived: readonly DerivedKind[] };
}

/** The records that a change may affect. */
interface Scope extends Pick<StoreChange, "nodeIds" | "vmIds"> {
  readonly objects: readonly { readonly kind: Kind; readonly id: string }[];
}

/** The group of what is derived from nodes. */
const NODES = "nodes";
/** Every node needs this group. */
const EVERYWHERE = "everywhere";

export function createObjectDelivery(options: ObjectDeliveryOptions): ObjectDelivery {
  const { cache, clock, kinds = { stored: allKinds, derived: derivedKinds } } = options;
  const stored = kinds.stored.filter((kind) => kind.delivery !== undefined);
  const queues = createDeliveryQueues(clock);
  const needs = createNodeNeeds(cache, stored, queues);
  const filled = Promise.withResolvers<void>();

  function refreshObject(kind: Kind, id: string): void {
    const object = cache.snapshot().objectById(kind, id);
    for (const { name, schema, deriveFromObject } of kinds.derived) {
      if (deriveFromObject === undefined) continue;
      const message = object && deriveFromObject(object);
      queues.setItem(name, id, message && { groups: [EVERYWHERE], everywhere: [], value: toBinary(schema, message) });
    }
    const { delivery } = kind;
    const owners = (object && delivery?.groups(object, cache.snapshot())) ?? [];
    if (object === undefined || owners.length === 0) return queues.setItem(kind.name, id, undefined);
    const { project } = object.metadata;
    const groups = owners.map((owner) =>
      "nodeId" in owner ? groupOfNode(owner.nodeId) : pathOf({ ...owner, project }),
    );
    const destination = delivery?.makesTelemetry === true ? [pathOf(useOfProject(project))] : [];
    const everywhere = delivery?.isEverywhere?.(object) === true ? [...groups, ...destination] : [];
    const value = toBinary(kind.schema, delivery?.partOf?.(object) ?? object);
    queues.setItem(kind.name, id, { groups, everywhere, value });
  }

  function refreshNode(nodeId: string): void {
    const node = cache.snapshot().node(nodeId);
    for (const { name, schema, deriveFromNode, isEverywhere } of kinds.derived) {
      if (deriveFromNode === undefined) continue;
      const message = node && deriveFromNode(node);
      const group = isEverywhere === true ? EVERYWHERE : NODES;
      queues.setItem(name, nodeId, message && { groups: [group], everywhere: [], value: toBinary(schema, message) });
    }
  }

  function refreshVm(vmId: string): void {
    const view = cache.snapshot();
    const vm = view.vm(vmId);
    for (const { name, schema, derive } of kinds.derived) {
      if (derive === undefined) continue;
      const fact = vm && derive(vm, view);
      const everywhere = fact?.isEverywhere === true ? [pathOf(fact.group)] : [];
      const item = fact && { groups: [pathOf(fact.group)], everywhere, value: toBinary(schema, fact.message) };
      queues.setItem(name, vmId, item);
    }
  }

  /** After a new listing, anything may have changed or be gone. */
  function fullScope(view: StoreView): Scope {
    const objects = stored.flatMap((kind) => {
      const ids = new Set([...queues.idsOf(kind), ...view.objects(kind).map(({ metadata }) => metadata.id)]);
      return [...ids].map((id) => ({ kind, id }));
    });
    const knownNodeIds = kinds.derived.filter((kind) => kind.deriveFromNode !== undefined).flatMap(queues.idsOf);
    return {
      objects,
      nodeIds: new Set([...knownNodeIds, ...view.registrations.keys()]),
      vmIds: new Set([...kinds.derived.flatMap(queues.idsOf), ...needs.vmIds(), ...view.intents.keys()]),
    };
  }

  async function follow(signal: AbortSignal): Promise<void> {
    const turns = createTurns(clock);
    for await (const change of cache.subscribe(signal)) {
      const scope = change.everything ? fullScope(cache.snapshot()) : scopeOf(change, cache.snapshot(), stored);
      const everywhere = queues.groupsEverywhere();
      for (const { kind, id } of scope.objects) refreshObject(kind, id);
      for (const nodeId of scope.nodeIds) refreshNode(nodeId);
      const changedNodes = new Set<string>();
      for (const vmId of scope.vmIds) {
        refreshVm(vmId);
        for (const nodeId of needs.refresh(vmId)) changedNodes.add(nodeId);
        const pause = turns.end();
        if (pause !== undefined) await pause;
      }
      const affectsAll = change.everything || everywhere.symmetricDifference(queues.groupsEverywhere()).size > 0;
      queues.flush((nodeId) => (affectsAll || changedNodes.has(nodeId) ? needs.groupsOf(nodeId) : undefined));
      filled.resolve();
    }
  }

  async function* watch(nodeId: string, signal: AbortSignal): AsyncGenerator<ObjectUpdate> {
    // The node may come from a server that knew more. It must not go back to older objects.
    await catchUp(options, signal);
    await unlessAborted(filled.promise, signal);
    yield* queues.watch(nodeId, needs.groupsOf, signal);
  }

  return { watch, follow };
}

function groupOfNode(nodeId: string): string {
  return `node ${nodeId}`;
}

function scopeOf({ objectIds, vmIds, nodeIds }: StoreChange, view: StoreView, kinds: readonly Kind[]): Scope {
  const objects = kinds.flatMap((kind) => [...(objectIds.get(kind.name) ?? [])].map((id) => ({ kind, id })));
  const users = objects.flatMap(({ kind, id }) => {
    const object = kind.delivery?.ignoresUsers === true ? undefined : view.objectById(kind, id);
    return object === undefined ? [] : [...view.usersOf(nameOf(kind, object)).values()];
  });
  // A route is in the group of its service, and moves with it.
  const followers = users.flatMap(({ kind: name, id }) =>
    kinds.filter((kind) => kind.name === name).map((kind) => ({ kind, id })),
  );
  // Losing a node changes no record of its VMs, but their state.
  const onNodes = [...nodeIds].flatMap((nodeId) => [...view.vmIdsOnNode(nodeId)]);
  const ofProjects = [...(objectIds.get(projectKind.name) ?? [])].flatMap((id) => {
    const project = view.objectById(projectKind, id)?.metadata.name;
    return project === undefined ? [] : [...view.vmsByName(project).map(({ intent }) => intent.id)];
  });
  return {
    objects: [...objects, ...followers],
    nodeIds,
    vmIds: new Set([...vmIds, ...users.map(({ id }) => id), ...onNodes, ...ofProjects]),
  };
}

/** Tracks which groups each node needs. */
function createNodeNeeds(cache: Pick<WatchCache, "snapshot">, stored: readonly Kind[], queues: DeliveryQueues) {
  const grouped = stored.filter(({ delivery }) => delivery !== undefined && delivery.ignoresUsers !== true);
  const isUsable = (path: string): boolean => grouped.some(({ name }) => path.startsWith(`${name}/`));
  /** Each VM that uses a group has an entry with what its nodes need for it. */
  const needs = new Map<string, readonly (readonly [nodeId: string, group: string])[]>();
  /** So many VMs of each node need each group. */
  const counts = new Map<string, Map<string, number>>();

  function groupsOfVm(vmId: string): readonly string[] {
    const view = cache.snapshot();
    const used = [...view.pathsUsedBy(vmId)].filter(isUsable);
    const intent = view.intents.get(vmId)?.value;
    const hasOwn = [intent?.spec, intent?.formerNetwork].some((each) => each && findPortForOwnNetwork(each.network));
    return intent && hasOwn ? [...used, pathOf(ownGroupOf(intent))] : used;
  }

  /** Returns the group of the VM's project, if that has a destination for telemetry. */
  function destinationOfVm(vmId: string): readonly string[] {
    const view = cache.snapshot();
    const project = view.intents.get(vmId)?.value.project ?? "";
    return view.object(projectKind, project, project)?.spec.otlpEndpoint ? [pathOf(useOfProject(project))] : [];
  }

  function groupsOf(nodeId: string): ReadonlySet<string> {
    const groups = new Set([...queues.groupsEverywhere(), ...(counts.get(nodeId)?.keys() ?? [])]);
    if (groups.values().some(isUsable)) groups.add(NODES);
    return groups.add(EVERYWHERE).add(groupOfNode(nodeId));
  }

  /** Returns the nodes whose needs may have changed. */
  function refresh(vmId: string): readonly string[] {
    const view = cache.snapshot();
    const before = needs.get(vmId) ?? [];
    const [groups, destination] = [groupsOfVm(vmId), destinationOfVm(vmId)];
    const after = view.nodeIdsHolding(vmId).flatMap((nodeId) => {
      const assignment = view.assignment(nodeId, vmId);
      const needed = [...(needsObjects(assignment) ? groups : []), ...(hasGuest(assignment) ? destination : [])];
      return needed.map((group) => [nodeId, group] as const);
    });
    setOrDelete(needs, vmId, after.length === 0 ? undefined : after);
    // Adding comes first, so that a group which stays never seems to go.
    const added = after.filter(([nodeId, group]) => count(nodeId, group, 1) === 1);
    const removed = before.filter(([nodeId, group]) => count(nodeId, group, -1) === 0);
    return [...added, ...removed].map(([nodeId]) => nodeId);
  }

  function count(nodeId: string, group: string, change: 1 | -1): number {
    const next = (counts.get(nodeId)?.get(group) ?? 0) + change;
    setIn(counts, nodeId, group, next === 0 ? undefined : next);
    return next;
  }

  return { groupsOf, refresh, vmIds: () => needs.keys() };
}

/** A guest that leaves keeps its network until it has ended. The removal of an orphan names none (`planRecall`). */
function needsObjects(assignment: Versioned<VmAssignment> | undefined): boolean {
  if (assignment === undefined) return false;
  const { role, spec } = assignment.value;
  return role !== "former" || spec.network.kind === "private" || findPortForOwnNetwork(spec.network) !== undefined;
}

function hasGuest(assignment: Versioned<VmAssignment> | undefined): boolean {
  return assignment?.value.role === "primary" || assignment?.value.role === "receiver";
}
