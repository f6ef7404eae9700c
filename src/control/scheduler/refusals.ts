/** Explains in words why nodes do not suit a VM. */
import { addCount } from "#base/maps.ts";
import { approximateSize } from "#base/quantity.ts";
import type { PlacementRefusal, PlacementRefusalReason } from "#model/vm/vm-placement.ts";
import type { PendingVm, StoppedVms } from "./nodes-and-vms.ts";
import type { Refusal, Room } from "./rooms.ts";

/** Maximum number of refusals to store per VM. For further nodes, only their number by reason is stored. */
export const MAXIMUM_REFUSALS = 16;

/** @param refusals by node, in the order of `rooms` */
export function explainRefusals(
  rooms: readonly Room[],
  refusals: readonly (Refusal | undefined)[],
  vm: PendingVm,
): readonly PlacementRefusal[] {
  if (rooms.length === 0) {
    return [{ nodeId: "", reason: "no_nodes", message: "no node has registered yet" }];
  }
  return [...nameRefusals(rooms, refusals, vm, MAXIMUM_REFUSALS), ...countRefusals(refusals.slice(MAXIMUM_REFUSALS))];
}
/** Names the first few nodes that are not suitable. */
export function nameRefusals(
  rooms: readonly Room[],
  refusals: readonly (Refusal | undefined)[],
  vm: PendingVm,
  maximumCount: number,
): readonly PlacementRefusal[] {
  const named: PlacementRefusal[] = [];
  for (let index = 0; index < rooms.length && named.length < maximumCount; index++) {
    const room = rooms[index];
    const refusal = refusals[index];
    if (room === undefined || refusal === undefined) continue;
    named.push({ nodeId: room.id, reason: refusal.reason, message: describeRefusal(refusal, room, vm) });
  }
  return named;
}

function countRefusals(refusals: readonly (Refusal | undefined)[]): readonly PlacementRefusal[] {
  const counts = new Map<PlacementRefusalReason, number>();
  for (const refusal of refusals) if (refusal !== undefined) addCount(counts, refusal.reason, 1);
  return [...counts].map(([reason, count]) => ({
    nodeId: "",
    reason,
    message: `${count} more ${count === 1 ? "node" : "nodes"}: ${reason.replaceAll("_", " ")}`,
  }));
}

function describeRefusal({ reason, term = "" }: Refusal, room: Room, vm: PendingVm): string {
  const { capacity, stopped } = room;
  switch (reason) {
    case "not_alive":
      return "does not answer";
    case "cordoned":
      return "is cordoned";
    case "drive_fault":
      return `has a drive that ${term}`;
    case "leaving":
      return "still has earlier files of this VM";
    case "found_disks":
      return "keeps found disks of this VM in the trash, until you restore or purge them";
    case "constraint":
      return `does not meet the constraint ${term}`;
    case "missing_address":
      return `does not have the address ${term}, at which the VM publishes a port`;
    case "port_taken":
      return `cannot publish the VM's ports: ${term}`;
    case "processor":
      return term;
    case "no_network":
      return `cannot have the VM's network: ${term}`;
    case "affinity":
      return `has no VM with ${term}, next to which this VM must run`;
    case "anti_affinity":
      return `has a VM next to which this VM must not run (${term})`;
    case "insufficient_vcpus":
      return `has ${free(capacity.vcpus, room.vcpus)} of ${capacity.vcpus} vCPUs free, ${vm.vcpus} ${vm.vcpus === 1 ? "is" : "are"} needed${heldByStopped(stopped, vm, stopped.vcpus, String)}`;
    case "insufficient_memory":
      return describeShortage(room, vm, "memoryBytes", "memory");
    case "insufficient_disk":
      return describeShortage(room, vm, "diskBytes", "disk space");
    case "too_many_vms":
      return `already has ${room.vmCount} VMs, its maximum`;
  }
}

function describeShortage(room: Room, vm: PendingVm, resource: "memoryBytes" | "diskBytes", noun: string): string {
  const { capacity, stopped } = room;
  const freeBytes = free(capacity[resource], room[resource]);
  // Rounded sizes must not look as if there were enough.
  const size = approximateSize(freeBytes) === approximateSize(vm[resource]) ? mebibytes : approximateSize;
  const held = heldByStopped(stopped, vm, stopped[resource], size);
  return `has ${size(freeBytes)} of ${size(capacity[resource])} of ${noun} free, ${size(vm[resource])} are needed${held}`;
}

/** `; 2 stopped VMs hold 4 (db, web)`, or empty. */
function heldByStopped(
  stopped: StoppedVms,
  { project }: PendingVm,
  held: number,
  format: (amount: number) => string,
): string {
  if (held === 0) return "";
  const { vmCount } = stopped;
  const vmNames = stopped.vmNames(project);
  const names = vmNames.length < vmCount ? [...vmNames, "…"] : vmNames;
  return `; ${vmCount} stopped ${vmCount === 1 ? "VM holds" : "VMs hold"} ${format(held)}${vmNames.length === 0 ? "" : ` (${names.join(", ")})`}`;
}

function free(capacity: number, used: number): number {
  return Math.max(0, capacity - used);
}

function mebibytes(bytes: number): string {
  return `${Math.floor(bytes / 1024 ** 2)} MiB`;
}
