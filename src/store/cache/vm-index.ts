/** VMs by ID, name, node and state, and the resources that they use on each node. Updated VM by VM. */
import { isDeepStrictEqual } from "node:util";
import { addCount, addIn, deleteIn, setOrDelete } from "#base/maps.ts";
import type { Node, NodeAllocation, NodeResources, VmShare } from "#model/cluster/node.ts";
import { activeNodesOf } from "#model/vm/vm-assignments.ts";
import { goodDiskCopy, hasUnreadableSource } from "#disks/rules/disk-copy.ts";
import { DISKS_DAMAGED, olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { isUnproved } from "#model/vm/vm-intent.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import type { Vm, VmIntent, VmState, VmStatus } from "#model/vm/vm.ts";
import { resourcesOfVm } from "#model/cluster/vm-resources.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import type { Versioned } from "../records/record-codec.ts";
import { createNeighbourIndex, type Neighbour } from "./neighbour-index.ts";
import { compareStrings, createSortedSet } from "./sorted-set.ts";
import { createSpareImageIndex } from "./spare-images.ts";
import type { StoredIntent, StoreView } from "./store-view.ts";
import { DEFAULT_PROJECT, qualifiedName } from "#model/project.ts";
import { holdsQuota, keptBytesOfVm, noUsage, usageOfVm } from "#model/quota.ts";
import { isHaltedByDisk } from "#model/network/serving.ts";
import { keysOfLabels } from "#model/network/selector-keys.ts";

const startingStates: ReadonlySet<VmState> = new Set(["scheduled", "preparing", "starting"]);
const noVms: ReadonlySet<string> = new Set();
const nothingAllocated: NodeAllocation = { ...noUsage, stopped: noUsage };

export function createVmIndex() {
  const intents = new Map<string, StoredIntent>();
  const trashedVms = new Map<string, Versioned<VmIntent>>();
  const expiring = new Set<string>();
  const unproved = new Set<string>();
  const joined = new Map<string, Vm>();
  const names = createNameIndex(joined);
  const owners = createOwnerIndex(joined);
  const labels = createLabelIndex();
  const spareImages = createSpareImageIndex();
  const places = createPlaceIndex(intents);
  const totals = createTotals();
  const neighbours = createNeighbourIndex();
  let roomRevision = 0;

  function replace(vmId: string, after: Vm | undefined): void {
    const before = joined.get(vmId);
    if (before !== undefined) {
      joined.delete(vmId);
      places.remove(before);
    }
    if (after !== undefined) {
      joined.set(vmId, after);
      places.add(after);
    }
    // Most changes only concern the state.
    if (before?.intent !== after?.intent) {
      names.replace(before?.intent, after?.intent);
      owners.replace(before?.intent, after?.intent);
      labels.replace(before?.intent, after?.intent);
      spareImages.replace(before?.intent, after?.intent);
    }
    totals.replace(before, after);
    followMove(before, after);
  }

  function followMove(before: Vm | undefined, after: Vm | undefined): void {
    const hasFreedDisks = olderDisksOf(after?.placement).length < olderDisksOf(before?.placement).length;
    if (targetsOf(before) !== targetsOf(after) || hasFreedDisks || hasOtherNeeds(before, after)) roomRevision++;
    const left = neighbourOf(before);
    const arrived = neighbourOf(after);
    if (left?.nodeId === arrived?.nodeId && left?.labels === arrived?.labels) return;
    if (left !== undefined) neighbours.remove(left);
    if (arrived !== undefined) neighbours.add(arrived);
    if (left?.nodeId === arrived?.nodeId) return;
    if (left !== undefined || Object.keys(arrived?.labels ?? {}).length > 0) roomRevision++;
  }

  return {
    view: {
      ...names.view,
      ...owners.view,
      ...labels.view,
      ...places.view,
      ...totals.view,
      intents,
      trashedVms,
      expiringVmIds: expiring,
      unprovedVmIds: unproved,
      spareImages: spareImages.list,
      neighbours,
      get roomRevision() {
        return roomRevision;
      },
      vm: (vmId) => joined.get(vmId),
      vms: () => joined.values(),
    } satisfies Partial<StoreView>,
    /** Call `refresh` afterwards. */
    setIntent(vmId: string, stored: StoredIntent | undefined): void {
      const isTrashed = stored?.value.isDeletionComplete === true;
      const intent = isTrashed ? undefined : stored;
      setOrDelete(trashedVms, vmId, isTrashed ? stored : undefined);
      setOrDelete(intents, vmId, intent);
      if (intent !== undefined && intent.value.spec.lifetimeMs > 0) expiring.add(vmId);
      else expiring.delete(vmId);
      if (intent !== undefined && isUnproved(intent.value)) unproved.add(vmId);
      else unproved.delete(vmId);
      if (intent === undefined) replace(vmId, undefined);
    },
    /** Combines the VM again. Does nothing if it has no intent yet. */
    refresh(vmId: string, placement?: VmPlacement, status?: VmStatus, node?: Node): void {
      const intent = intents.get(vmId);
      if (intent !== undefined) replace(vmId, joinVm(intent.value, placement, status, node));
    },
  };
}

function createNameIndex(joined: ReadonlyMap<string, Vm>) {
  const idsByName = new Map<string, string>();
  const byName = createSortedSet<Named>(compareNames);
  return {
    view: {
      findVm(name, project = DEFAULT_PROJECT) {
        const vm = joined.get(name) ?? joined.get(idsByName.get(qualifiedName({ project, name })) ?? "");
        return vm?.intent.project === project ? vm : undefined;
      },
      *vmsByName(project, after = "") {
        for (const named of byName.from({ project, name: after, id: "" })) {
          if (named.project !== project) return;
          const vm = named.name === after ? undefined : joined.get(named.id);
          if (vm !== undefined) yield vm;
        }
      },
    } satisfies Partial<StoreView>,
    replace(before: VmIntent | undefined, after: VmIntent | undefined): void {
      if (before !== undefined) {
        if (idsByName.get(qualifiedName(before)) === before.id) idsByName.delete(qualifiedName(before));
        byName.delete(before);
      }
      if (after !== undefined) {
        idsByName.set(qualifiedName(after), after.id);
        byName.add(after);
      }
    },
  };
}

function createOwnerIndex(joined: ReadonlyMap<string, Vm>) {
  const idsByOwner = new Map<string, Set<string>>();
  return {
    view: {
      ownerIds: () => idsByOwner.keys(),
      vmsOwnedBy: (ownerId) => [...(idsByOwner.get(ownerId) ?? noVms)].flatMap((vmId) => joined.get(vmId) ?? []),
    } satisfies Partial<StoreView>,
    replace(before: VmIntent | undefined, after: VmIntent | undefined): void {
      if (before?.owner !== undefined) deleteIn(idsByOwner, before.owner.id, before.id);
      if (after?.owner !== undefined) addIn(idsByOwner, after.owner.id, after.id);
    },
  };
}

function createLabelIndex() {
  const idsByKey = new Map<string, Set<string>>();
  const keysOf = ({ networkAddress, spec }: VmIntent): readonly string[] =>
    networkAddress === undefined ? [] : keysOfLabels(networkAddress.networkId, spec.labels);
  return {
    view: { vmIdsWithKey: (key) => idsByKey.get(key) ?? noVms } satisfies Partial<StoreView>,
    replace(before: VmIntent | undefined, after: VmIntent | undefined): void {
      if (before !== undefined) for (const key of keysOf(before)) deleteIn(idsByKey, key, before.id);
      if (after !== undefined) for (const key of keysOf(after)) addIn(idsByKey, key, after.id);
    },
  };
}

/** Knows which VMs wait for a node, and which are on each node. */
function createPlaceIndex(intents: ReadonlyMap<string, StoredIntent>) {
  const idsByNode = new Map<string, Set<string>>();
  const unplaced = createSortedSet(compareAges);
  /** It has the items of `unplaced`, because `intents` changes before a VM is removed here. */
  const unplacedById = new Map<string, StoredIntent>();
  const starting = new Set<string>();
  const withFailedDisks = new Set<string>();

  function setUnplaced(vmId: string, after: StoredIntent | undefined): void {
    const before = unplacedById.get(vmId);
    if (before !== undefined) unplaced.delete(before);
    if (after !== undefined) unplaced.add(after);
    setOrDelete(unplacedById, vmId, after);
  }

  return {
    view: {
      unplacedVms: unplaced,
      startingVmIds: starting,
      vmIdsWithFailedDisks: withFailedDisks,
      vmIdsOnNode: (nodeId: string) => idsByNode.get(nodeId) ?? noVms,
    },
    add(vm: Vm): void {
      const { id } = vm.intent;
      const nodeId = vm.placement?.nodeId;
      if (nodeId === undefined) return setUnplaced(id, intents.get(id));
      addIn(idsByNode, nodeId, id);
      if (startingStates.has(vm.status.state)) starting.add(id);
      const copy = goodDiskCopy(vm.placement);
      const isUnreadable = copy !== undefined && hasUnreadableSource(copy);
      if (isHaltedByDisk(vm.status) || vm.status.reason === DISKS_DAMAGED || isUnreadable) withFailedDisks.add(id);
    },
    remove(vm: Vm): void {
      const { id } = vm.intent;
      const nodeId = vm.placement?.nodeId;
      if (nodeId === undefined) return setUnplaced(id, undefined);
      starting.delete(id);
      withFailedDisks.delete(id);
      deleteIn(idsByNode, nodeId, id);
    },
  };
}

/** Adds up what VMs take from each node and from each project. */
function createTotals() {
  const allocations = new Map<string, NodeAllocation>();
  const usage = new Map<string, VmShare>();
  const keptBytes = new Map<string, number>();

  function count(vm: Vm, sign: 1 | -1): void {
    addCount(keptBytes, vm.intent.project, sign * keptBytesOfVm(vm));
    if (vm.placement?.nodeId === undefined) return;
    for (const nodeId of activeNodesOf(vm.placement)) allocate(nodeId, vm, sign);
    // Older disks take only disk space.
    for (const { nodeId } of olderDisksOf(vm.placement)) {
      const before = allocations.get(nodeId) ?? nothingAllocated;
      setAllocation(nodeId, { ...before, diskBytes: before.diskBytes + sign * resourcesOfVm(vm).diskBytes });
    }
  }

  function countUsage(vm: Vm, sign: 1 | -1): void {
    if (!holdsQuota(vm)) return;
    const { intent, placement } = vm;
    const after = addShare(usage.get(intent.project) ?? noUsage, usageOfVm(intent, placement), sign);
    if (after.vmCount === 0) usage.delete(intent.project);
    else usage.set(intent.project, after);
  }

  function allocate(nodeId: string, vm: Vm, sign: 1 | -1): void {
    const before = allocations.get(nodeId) ?? nothingAllocated;
    const stopped = vm.status.state === "stopped" ? addShare(before.stopped, resourcesOfVm(vm), sign) : before.stopped;
    setAllocation(nodeId, { ...addShare(before, resourcesOfVm(vm), sign), stopped });
  }

  function setAllocation(nodeId: string, after: NodeAllocation): void {
    if (after.vmCount === 0 && after.diskBytes === 0) allocations.delete(nodeId);
    else allocations.set(nodeId, after);
  }

  return {
    view: {
      vmUsage: usage,
      vmKeptBytes: keptBytes,
      allocation: (nodeId: string) => allocations.get(nodeId) ?? nothingAllocated,
    },
    replace(before: Vm | undefined, after: Vm | undefined): void {
      if (before !== undefined) count(before, -1);
      if (after !== undefined) count(after, 1);
      const isSame = before?.intent === after?.intent && before?.placement === after?.placement;
      if (isSame && (before && holdsQuota(before)) === (after && holdsQuota(after))) return;
      if (before !== undefined) countUsage(before, -1);
      if (after !== undefined) countUsage(after, 1);
    },
  };
}

/** Names the nodes that get the VM's guest or a copy of its disks. */
function targetsOf(vm: Vm | undefined): string {
  return activeNodesOf(vm?.placement).slice(1).join();
}

/** An update has changed what the VM takes from its node, or what others need next to them. */
function hasOtherNeeds(before: Vm | undefined, after: Vm | undefined): boolean {
  if (before === undefined || after === undefined) return false;
  if (effectiveSpecOf(before) === effectiveSpecOf(after) && before.intent.release === after.intent.release)
    return false;
  const needsOf = (vm: Vm) => [resourcesOfVm(vm), vm.intent.spec.labels];
  return !isDeepStrictEqual(needsOf(before), needsOf(after));
}

export function neighbourOf(vm: Vm | undefined): Neighbour | undefined {
  const nodeId = vm?.placement?.nodeId;
  if (vm === undefined || nodeId === undefined) return undefined;
  const { labels, antiAffinity } = vm.intent.spec;
  return { nodeId, project: vm.intent.project, labels, antiAffinity, owner: vm.intent.owner };
}

type Named = Pick<VmIntent, "project" | "name" | "id">;

/** Two VMs have the same name for a moment, while one replaces the other. */
export function compareNames(left: Named, right: Named): number {
  return (
    compareStrings(left.project, right.project) ||
    compareStrings(left.name, right.name) ||
    compareStrings(left.id, right.id)
  );
}

/** Sorts the oldest first. Times only order the VMs that were stored together, because a clock may have been wrong. */
export function compareAges(left: StoredIntent, right: StoredIntent): number {
  return (
    Number(left.createRevision - right.createRevision) ||
    left.value.createTimeMs - right.value.createTimeMs ||
    compareStrings(left.value.id, right.value.id)
  );
}

function addShare(share: VmShare, { vcpus, memoryBytes, diskBytes }: NodeResources, sign: 1 | -1): VmShare {
  return {
    vcpus: share.vcpus + sign * vcpus,
    memoryBytes: share.memoryBytes + sign * memoryBytes,
    diskBytes: share.diskBytes + sign * diskBytes,
    vmCount: share.vmCount + sign,
  };
}
