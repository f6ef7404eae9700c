/**
 * Rates how well each node suits a VM. The results for all nodes are kept for the next VM with the same requirements:
 * placing a VM changes only one node, and a server may place thousands of VMs on a thousand nodes at once.
 */
import { describeDriveFault } from "#model/cluster/drive-fault.ts";
import { whyReserved } from "#model/cluster/own-ports.ts";
import { findLack } from "#model/cluster/processor.ts";
import { whyNodeCannotJoin } from "#model/cluster/network-support.ts";
import type { PlacementRefusal, PlacementRefusalReason } from "#model/vm/vm-placement.ts";
import { compareStrings } from "#store/cache/sorted-set.ts";
import { matches, type Neighbours } from "./neighbours.ts";
import type { PendingVm, SchedulableNode } from "./nodes-and-vms.ts";

/** A node during planning. Its figures include the VMs that are planned for it. */
export interface Room extends SchedulableNode {
  readonly maximumVms: number;
  vcpus: number;
  memoryBytes: number;
  diskBytes: number;
  vmCount: number;
}

/** Records how well each node fits VMs with the same requirements. Both arrays have one element per node. */
export interface Fit {
  /** Usage of the node's fullest resource with such a VM. NaN if the node refuses it. */
  readonly shares: Float64Array;
  readonly refusals: (Refusal | undefined)[];
  /** It is set once no node is suitable. It stays true, because placing more VMs never makes room. */
  explanation?: readonly PlacementRefusal[];
  /** Number of VMs placed when it was last up to date. */
  placedCount: number;
}

/** Requirements whose results are kept. Most VMs that are placed together are alike. */
const MAXIMUM_KEPT_FITS = 16;

/** @param neighbours must know a VM as soon as it is placed */
export function createRooms(nodes: readonly SchedulableNode[], maximumVmsPerNode: number, neighbours: Neighbours) {
  const rooms = nodes
    .map((node): Room => ({ maximumVms: maximumVmsPerNode, ...node.allocated, ...node }))
    .toSorted((left, right) => compareStrings(left.id, right.id));
  const fits = new Map<string, Fit>();
  /** The node of each VM that was placed, as an index. */
  const placed: number[] = [];

  function update(fit: Fit, index: number, vm: PendingVm): void {
    const room = rooms[index];
    if (room === undefined) return;
    const refusal = findRefusal(room, vm, neighbours);
    fit.refusals[index] = refusal;
    fit.shares[index] = refusal === undefined ? scarcestShareAfter(room, vm) : Number.NaN;
  }

  function createFit(vm: PendingVm): Fit {
    const fit = {
      shares: new Float64Array(rooms.length),
      refusals: Array.from<Refusal | undefined>({ length: rooms.length }),
      placedCount: placed.length,
    };
    for (let index = 0; index < rooms.length; index++) update(fit, index, vm);
    return fit;
  }

  return {
    rooms,
    fitOf(vm: PendingVm): Fit {
      // For VMs with affinity, placing another VM can change every node.
      if (vm.rules.affinity.length > 0) return createFit(vm);
      const key = requirementsOf(vm);
      const known = fits.get(key);
      if (known === undefined) {
        const [oldest] = fits.keys();
        if (oldest !== undefined && fits.size >= MAXIMUM_KEPT_FITS) fits.delete(oldest);
        const fit = createFit(vm);
        fits.set(key, fit);
        return fit;
      }
      for (const index of new Set(placed.slice(known.placedCount))) update(known, index, vm);
      known.placedCount = placed.length;
      return known;
    },
    /** @param index of the node in `rooms` */
    take(index: number, vm: PendingVm): void {
      const room = rooms[index];
      if (room === undefined) return;
      room.vcpus += vm.vcpus;
      room.memoryBytes += vm.memoryBytes;
      room.diskBytes += vm.diskBytes;
      room.vmCount++;
      placed.push(index);
    },
  };
}

/** The result is the same for VMs that the same nodes suit equally well. It leaves out only what no node judges. */
function requirementsOf(vm: PendingVm): string {
  const { constraints, antiAffinity, labels } = vm.rules;
  const rules = { constraints, antiAffinity, labels };
  return JSON.stringify({ ...vm, rules, vmId: "", vmName: "", createTimeMs: 0, preferredNodeIds: [] });
}

/** Returns the usage of the node's fullest resource with the VM, from 0 to 1. */
function scarcestShareAfter(room: Room, vm: PendingVm): number {
  return Math.max(
    shareOf(room.vcpus + vm.vcpus, room.capacity.vcpus),
    shareOf(room.memoryBytes + vm.memoryBytes, room.capacity.memoryBytes),
    shareOf(room.diskBytes + vm.diskBytes, room.capacity.diskBytes),
  );
}

function shareOf(part: number, whole: number): number {
  return part === 0 ? 0 : part / whole;
}

/** Explains why a node is not suitable. `term` is the violated rule. */
export interface Refusal {
  readonly reason: Exclude<PlacementRefusalReason, "no_nodes">;
  readonly term?: string;
}

function findRefusal(room: Room, vm: PendingVm, neighbours: Neighbours): Refusal | undefined {
  if (!room.alive) return { reason: "not_alive" };
  const { outerVm } = vm;
  if (outerVm !== undefined && outerVm.nodeId !== room.id)
    return { reason: "affinity", term: `the name ${outerVm.name}` };
  if (room.cordoned && outerVm === undefined) return { reason: "cordoned" };
  if (room.driveFault !== undefined) return { reason: "drive_fault", term: describeDriveFault(room.driveFault) };
  if (vm.leavingNodeIds.includes(room.id))
    return { reason: vm.foundNodeIds?.includes(room.id) ? "found_disks" : "leaving" };
  const { constraints } = vm.rules;
  for (const term of constraints) if (!matches(term, room.labels)) return { reason: "constraint", term };
  const address = vm.addresses.find((wanted) => room.hostAddresses.length > 0 && !room.hostAddresses.includes(wanted));
  if (address !== undefined) return { reason: "missing_address", term: address };
  for (const port of vm.ports) {
    const reserved = whyReserved(room.ownPorts ?? [], port);
    if (reserved !== undefined) return { reason: "port_taken", term: reserved };
  }
  const lack = vm.cpu && room.processor && findLack(room.processor, { cpu: vm.cpu });
  if (lack) return { reason: "processor", term: lack };
  const obstacle = vm.network && whyNodeCannotJoin(room, vm.network);
  if (obstacle) return { reason: "no_network", term: obstacle };
  if (outerVm !== undefined) return undefined;
  const shortage = vm.reservedNodeId === room.id ? undefined : findShortage(room, vm);
  return shortage === undefined ? findUnwantedNeighbour(room, vm, neighbours) : { reason: shortage };
}

function findShortage(room: Room, vm: PendingVm): Refusal["reason"] | undefined {
  if (room.vcpus + vm.vcpus > room.capacity.vcpus) return "insufficient_vcpus";
  if (room.memoryBytes + vm.memoryBytes > room.capacity.memoryBytes) return "insufficient_memory";
  if (vm.diskBytes > 0 && room.diskBytes + vm.diskBytes > room.capacity.diskBytes) return "insufficient_disk";
  return room.vmCount >= room.maximumVms ? "too_many_vms" : undefined;
}

function findUnwantedNeighbour(room: Room, { project, rules }: PendingVm, neighbours: Neighbours): Refusal | undefined {
  for (const term of rules.antiAffinity) {
    if (neighbours.count(project, term, room.id) > 0) return { reason: "anti_affinity", term };
  }
  const term = neighbours.termAgainst(project, rules.labels, room.id);
  if (term !== undefined) return { reason: "anti_affinity", term };
  const missing = rules.affinity.find((wanted) => {
    // The first VM of a group with affinity has no other to join.
    const isFirst = neighbours.count(project, wanted) === 0 && matches(wanted, rules.labels);
    return !isFirst && neighbours.count(project, wanted, room.id) === 0;
  });
  return missing === undefined ? undefined : { reason: "affinity", term: missing };
}
