/** Decides which VMs must move to another node, and why. Pure. */
import { isDriveDown } from "#model/cluster/drive-fault.ts";
import type { Node } from "#model/cluster/node.ts";
import { isLeased, LEASE_UNUSED } from "#disks/rules/copy-lease.ts";
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { isFailoverDelayed } from "#model/cluster/failover-delay.ts";
import { judgeLostVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { allServersHave } from "#model/cluster/rolling-upgrade.ts";
import { COPY_DAMAGED } from "#disks/rules/vm-disk-sets.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import type { VmDiskCopy, VmMoveReason } from "#model/vm/vm-placement.ts";
import { GUEST_GONE, type Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { PlacementWrite } from "#store/writes/placement-write.ts";
import { type DiskFailure, driveFailureOf, findDiskFailure, mayTakeOver } from "./leave-drive.ts";

export interface PlannedMove {
  readonly fromNodeId: string;
  readonly reason: VmMoveReason;
  readonly error?: string;
  /** The VM must start where this copy of its disks is. Undefined: on any node. */
  readonly diskCopy: VmDiskCopy | undefined;
  /** See `VmPlacement.awaitsFirstStart`. */
  readonly awaitsFirstStart: boolean;
  readonly lostNode?: PlacementWrite["lostNode"];
  readonly judgement?: PlacementWrite["judgement"];
}

/** Returns the nodes that VMs may have to leave. A node of 0.2.0 reports only its VMs, and not its drive. */
export function nodesWithMoves(view: StoreView): readonly Node[] {
  const ofVms = view.vmIdsWithFailedDisks.values().flatMap((vmId) => {
    const node = view.node(view.placements.get(vmId)?.value.nodeId ?? "");
    return node === undefined ? [] : [node];
  });
  return [...new Set([...view.nodesToLeave(), ...ofVms])];
}

/**
 * Plans for the VMs of one of `nodesWithMoves`.
 * @param mayBeStarting whether nodes that were not seen yet may still be starting, as after a power failure; their VMs
 * stay for now
 * @param vmIds VMs to check. Undefined: all
 * @returns by VM id
 */
export function planMoves(
  view: StoreView,
  node: Node,
  mayBeStarting: boolean,
  vmIds?: ReadonlySet<string>,
): readonly (readonly [string, PlannedMove])[] {
  if (!isAnswering(node) && mayBeStarting && !node.seenAlive) return [];
  const onNode = view.vmIdsOnNode(node.id);
  return [...(vmIds === undefined ? onNode : onNode.intersection(vmIds))].flatMap((vmId) => {
    const reason = reasonToMove(view, node, vmId);
    const why = reason === undefined ? whyLeavesDrive(view, node, vmId) : { reason };
    if (why === undefined) return [];
    const diskCopy = goodDiskCopy(view.placements.get(vmId)?.value);
    // Nothing is lost while the second node is away, too.
    if (diskCopy !== undefined && !isAnswering(view.node(diskCopy.toNodeId))) return [];
    if (diskCopy !== undefined && isDriveDown(view.node(diskCopy.toNodeId))) return [];
    if (diskCopy !== undefined && damageOf(view, vmId, diskCopy) !== undefined) return [];
    const lost = reason === "node_lost" && {
      lostNode: view.registrations.get(node.id),
      judgement: view.judgements.get(node.id),
    };
    const awaitsFirstStart = diskCopy !== undefined && allServersHave(view.nodes(), "firstStarts");
    return [[vmId, { fromNodeId: node.id, ...why, diskCopy, awaitsFirstStart, ...lost }] as const];
  });
}

function reasonToMove(view: StoreView, node: Node, vmId: string): VmMoveReason | undefined {
  const vm = view.vm(vmId);
  if (vm === undefined || isEnding(vm)) return undefined;
  if (isAnswering(node)) return node.draining && view.hasRemoved(node.id, vmId) ? "drained" : undefined;
  return judgeLostVm(node, vm).mayMove || (!node.alive && isStranded(view, vm) && !isFailoverDelayed(node, vm.intent))
    ? "node_lost"
    : undefined;
}

/** The last report of a node counts even if its daemon has died since, because only a daemon lets a guest continue. */
function whyLeavesDrive(view: StoreView, node: Node, vmId: string): DiskFailure | undefined {
  const vm = view.vm(vmId);
  if (vm === undefined || isEnding(vm)) return undefined;
  if (vm.placement?.isLeaving !== true) return mayTakeOver(view, vm) ? findDiskFailure(node, vm) : undefined;
  const hasLeft = vm.status.reason === GUEST_GONE || view.hasRemoved(node.id, vmId);
  return hasLeft && node.driveFault !== undefined ? driveFailureOf(node) : undefined;
}

/** Its guest has ended or is frozen, and only a daemon could change that. One that runs stays with its silent daemon. */
function isStranded(view: StoreView, { intent, placement }: Vm): boolean {
  const copy = goodDiskCopy(placement);
  if (copy === undefined || !isLeased(copy) || intent.desiredState !== "running") return false;
  const status = view.status(copy.toNodeId, intent.id)?.value;
  return status?.epoch === copy.epoch && status.reason === LEASE_UNUSED;
}

/** Says what the second node has found wrong with this copy. */
export function damageOf(
  view: StoreView,
  vmId: string,
  { toNodeId, epoch }: Pick<VmDiskCopy, "toNodeId" | "epoch">,
): string | undefined {
  const status = view.status(toNodeId, vmId)?.value;
  return status?.epoch === epoch && status.reason === COPY_DAMAGED ? status.message : undefined;
}
