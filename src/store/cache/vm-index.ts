/** VMs by ID, name, node and state, and the resources that they use on each node. Updated VM by VM. */
import { isDeepStrictEqual } from "node:util";
import { currentDiskCopy } from "#model/vm/disk-copy.ts";
import type { Node, NodeAllocation, NodeResources, VmShare } from "#model/cluster/node.ts";
import { fixedPortsOf } from "#model/vm/vm-network.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent, VmState, VmStatus } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { resourcesOf } from "#model/cluster/vm-resources.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import type { Versioned } from "../records/record-codec.ts";
import { createNeighbourIndex, type Neighbour } from "./neighbour-index.ts";
import { compareStrings, createSortedSet } from "./sorted-set.ts";
import type { StoreView } from "./store-view.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import { DEFAULT_PROJECT, qualifiedName } from "#model/project.ts";
import { keptBytesOfVm, usageOfVm } from "#model/quota.ts";

export type VmView = Pick<
  StoreView,
  | "intents"
  | "deletedVmIds"
  | "expiringVmIds"
  | "unplacedVms"
  | "neighbours"
  | "roomRevision"
  | "startingVmIds"
  | "publishingVmIds"
  | "vmIdsOnNode"
  | "vm"
  | "findVm"
  | "vms"
  | "vmsByName"
  | "vmUsage"
  | "vmKeptBytes"
  | "allocation"
>;

export interface VmIndex {
  readonly view: VmView;
  /** Call `refresh` afterwards. */
  setIntent(vmId: string, intent: Versioned<VmIntent>): void;
  deleteIntent(vmId: string): void;
  /** Combines the VM again. Does nothing if it has no intent yet. */
  refresh(vmId: string, placement: VmPlacement | undefined, status: VmStatus | undefined, node: Node | undefined): void;
}

const startingStates: ReadonlySet<VmState> = new Set(["scheduled", "preparing", "starting"]);
const noVms: ReadonlySet<string> = new Set();
const nothing: VmShare = { vcpus: 0, memoryBytes: 0, diskBytes: 0, vmCount: 0 };
const nothingAllocated: NodeAllocation = { ...nothing, stopped: nothing };

export function createVmIndex(): VmIndex {
  const intents = new Map<string, Versioned<VmIntent>>();
  const deleted = new Set<string>();
  const expiring = new Set<string>();
  const joined = new Map<string, Vm>();
  /** By qualified name. */
  const idsByName = new Map<string, string>();
  const idsByNode = new Map<string, Set<string>>();
  const byName = createSortedSet<Named>(compareNames);
  const unplaced = createSortedSet(compareAges);
  const neighbours = createNeighbourIndex();
  const starting = new Set<string>();
  const publishing = new Set<string>();
  const allocations = new Map<string, NodeAllocation>();
  const usage = new Map<string, VmShare>();
  const keptBytes = new Map<string, number>();
  let roomRevision = 0;

  function add(vm: Vm): void {
    const { id } = vm.intent;
    joined.set(id, vm);
    const nodeId = vm.placement?.nodeId;
    if (nodeId === undefined) {
      unplaced.add(vm.intent);
      return;
    }
    idsByNode.getOrInsertComputed(nodeId, () => new Set()).add(id);
    if (startingStates.has(vm.status.state)) starting.add(id);
    if (fixedPortsOf(vm.intent.spec.network).length > 0) publishing.add(id);
    for (const id of nodesOf(vm)) allocate(id, vm, 1);
    allocateOlderDisks(vm, 1);
  }

  function subtract(vmId: string): void {
    const vm = joined.get(vmId);
    if (vm === undefined) return;
    joined.delete(vmId);
    starting.delete(vmId);
    publishing.delete(vmId);
    const nodeId = vm.placement?.nodeId;
    if (nodeId === undefined) {
      unplaced.delete(vm.intent);
      return;
    }
    idsByNode.get(nodeId)?.delete(vmId);
    if (idsByNode.get(nodeId)?.size === 0) idsByNode.delete(nodeId);
    for (const id of nodesOf(vm)) allocate(id, vm, -1);
    allocateOlderDisks(vm, -1);
  }

  /** Most changes only concern the state. */
  function noteChange(before: Vm | undefined, after: Vm | undefined): void {
    if (before?.intent !== after?.intent) noteIntent(before?.intent, after?.intent);
    noteMove(before, after);
    noteKept(before, -1);
    noteKept(after, 1);
  }

  function noteKept(vm: Vm | undefined, sign: 1 | -1): void {
    if (vm === undefined) return;
    const { project } = vm.intent;
    const bytes = (keptBytes.get(project) ?? 0) + sign * keptBytesOfVm(vm);
    if (bytes === 0) keptBytes.delete(project);
    else keptBytes.set(project, bytes);
  }

  function noteIntent(before: VmIntent | undefined, after: VmIntent | undefined): void {
    if (before !== undefined) {
      if (idsByName.get(qualifiedName(before)) === before.id) idsByName.delete(qualifiedName(before));
      byName.delete(before);
      noteUsage(before, -1);
    }
    if (after !== undefined) {
      idsByName.set(qualifiedName(after), after.id);
      byName.add(after);
      noteUsage(after, 1);
    }
  }

  function noteUsage(intent: VmIntent, sign: 1 | -1): void {
    const after = addShare(usage.get(intent.project) ?? nothing, usageOfVm(intent), sign);
    if (after.vmCount === 0) usage.delete(intent.project);
    else usage.set(intent.project, after);
  }

  function noteMove(before: Vm | undefined, after: Vm | undefined): void {
    const [targets, next] = [before, after].map((vm) => nodesOf(vm).slice(1).join());
    const hasFreedDisks = olderDisksOf(after?.placement).length < olderDisksOf(before?.placement).length;
    if (targets !== next || hasFreedDisks || hasOtherNeeds(before, after)) roomRevision++;
    const left = neighbourOf(before);
    const arrived = neighbourOf(after);
    if (left?.nodeId === arrived?.nodeId && left?.labels === arrived?.labels) return;
    if (left !== undefined) neighbours.remove(left);
    if (arrived !== undefined) neighbours.add(arrived);
    if (left?.nodeId === arrived?.nodeId) return;
    if (left !== undefined || Object.keys(arrived?.labels ?? {}).length > 0) roomRevision++;
  }

  function allocate(nodeId: string, { intent, status }: Vm, sign: 1 | -1): void {
    const before = allocations.get(nodeId) ?? nothingAllocated;
    const stopped = status.state === "stopped" ? addShare(before.stopped, resourcesOf(intent), sign) : before.stopped;
    setAllocation(nodeId, { ...addShare(before, resourcesOf(intent), sign), stopped });
  }

  /** They take only disk space. */
  function allocateOlderDisks({ intent, placement }: Vm, sign: 1 | -1): void {
    if (placement?.olderDisks === undefined) return;
    for (const { nodeId } of olderDisksOf(placement)) {
      const before = allocations.get(nodeId) ?? nothingAllocated;
      setAllocation(nodeId, { ...before, diskBytes: before.diskBytes + sign * resourcesOf(intent).diskBytes });
    }
  }

  function setAllocation(nodeId: string, after: NodeAllocation): void {
    if (after.vmCount === 0 && after.diskBytes === 0) allocations.delete(nodeId);
    else allocations.set(nodeId, after);
  }

  return {
    view: {
      intents,
      deletedVmIds: deleted,
      expiringVmIds: expiring,
      unplacedVms: unplaced,
      neighbours,
      get roomRevision() {
        return roomRevision;
      },
      startingVmIds: starting,
      publishingVmIds: publishing,
      vmIdsOnNode: (nodeId) => idsByNode.get(nodeId) ?? noVms,
      vm: (vmId) => joined.get(vmId),
      findVm(name, project = DEFAULT_PROJECT) {
        const vm = joined.get(name) ?? joined.get(idsByName.get(qualifiedName({ project, name })) ?? "");
        return vm?.intent.project === project ? vm : undefined;
      },
      vms: () => joined.values(),
      vmUsage: usage,
      vmKeptBytes: keptBytes,
      *vmsByName(project, after = "") {
        for (const named of byName.from({ project, name: after, id: "" })) {
          if (named.project !== project) return;
          const vm = named.name === after ? undefined : joined.get(named.id);
          if (vm !== undefined) yield vm;
        }
      },
      allocation: (nodeId) => allocations.get(nodeId) ?? nothingAllocated,
    },
    setIntent(vmId, intent) {
      intents.set(vmId, intent);
      if (intent.value.desiredState === "deleted") deleted.add(vmId);
      else deleted.delete(vmId);
      if (intent.value.spec.lifetimeMs > 0) expiring.add(vmId);
      else expiring.delete(vmId);
    },
    deleteIntent(vmId) {
      intents.delete(vmId);
      deleted.delete(vmId);
      expiring.delete(vmId);
      const before = joined.get(vmId);
      subtract(vmId);
      noteChange(before, undefined);
    },
    refresh(vmId, placement, status, node) {
      const intent = intents.get(vmId);
      if (intent === undefined) return;
      const before = joined.get(vmId);
      subtract(vmId);
      add(joinVm(intent.value, placement, status, node));
      noteChange(before, joined.get(vmId));
    },
  };
}

/**
 * Nodes on which the VM uses resources, its own one first. There are two during a migration, and with a copy of its
 * disks: the VM must be able to start there.
 */
function nodesOf(vm: Vm | undefined): readonly string[] {
  const placement = vm?.placement;
  const second = currentMigration(placement) ?? currentDiskCopy(placement);
  return [placement?.nodeId, second?.toNodeId].filter((nodeId) => nodeId !== undefined);
}

/** An update has changed what the VM takes from its node, or what others need next to them. */
function hasOtherNeeds(before: Vm | undefined, after: Vm | undefined): boolean {
  if (before === undefined || after === undefined || before.intent.spec === after.intent.spec) return false;
  const [needs, next] = [before, after].map(({ intent }) => {
    const { labels, network } = intent.spec;
    return [resourcesOf(intent), fixedPortsOf(network), labels];
  });
  return !isDeepStrictEqual(needs, next);
}

function neighbourOf(vm: Vm | undefined): Neighbour | undefined {
  const nodeId = vm?.placement?.nodeId;
  if (vm === undefined || nodeId === undefined) return undefined;
  const { labels, antiAffinity } = vm.intent.spec;
  return { nodeId, project: vm.intent.project, labels, antiAffinity };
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

/** Oldest first. */
export function compareAges(left: VmIntent, right: VmIntent): number {
  return left.createTimeMs - right.createTimeMs || compareStrings(left.id, right.id);
}

function addShare(share: VmShare, { vcpus, memoryBytes, diskBytes }: NodeResources, sign: 1 | -1): VmShare {
  return {
    vcpus: share.vcpus + sign * vcpus,
    memoryBytes: share.memoryBytes + sign * memoryBytes,
    diskBytes: share.diskBytes + sign * diskBytes,
    vmCount: share.vmCount + sign,
  };
}
