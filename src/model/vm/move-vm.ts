/** Gives a VM a node. Every first placement, failover, migration and restore ends here. Pure. */
import { changeDiskSets, type DiskSet, isLive } from "#disks/rules/disk-set.ts";
import { copyAfterFailover, currentDiskCopy, endNextDiskCopy } from "#disks/rules/disk-copy.ts";
import { retireDisksOn, useDiskSet } from "#disks/rules/vm-disk-sets.ts";
import { withoutMissingMark } from "#disks/rules/vm-volumes.ts";
import { addCounts, addExits, addPlacement, exitsOf } from "./vm-history.ts";
import { nextEpoch, type PlacementEvent, type VmDiskCopy, type VmMove, type VmPlacement } from "./vm-placement.ts";
import type { VmStatus } from "./vm.ts";

export function newPlacement(vmId: string, timeMs: number): VmPlacement {
  return {
    vmId,
    nodeId: undefined,
    refusals: [],
    timeMs,
    attempts: 0,
    epoch: 0,
    move: undefined,
    history: [],
    exits: [],
    diskSets: [],
    volumes: [],
    isLeaving: false,
  };
}

export interface Destination extends Pick<PlacementEvent, "timeMs" | "move">, Pick<VmPlacement, "awaitsFirstStart"> {
  readonly nodeId: string;
  /** Default: a new one. */
  readonly epoch?: number | undefined;
  /** The VM continues from this set on that node. Without one, it gets new disks. */
  readonly disks?: DiskSet | undefined;
  /** The disks that the VM leaves become this copy, unless it has ended. */
  readonly diskCopy?: VmDiskCopy | undefined;
  /** Says how the scheduler has chosen the node. */
  readonly choice?: Pick<PlacementEvent, "choiceCount" | "refusals"> | undefined;
}

/** @param status is the last report of the node that the VM leaves */
export function moveVm(placement: VmPlacement, to: Destination, status: VmStatus | undefined): VmPlacement {
  const { nodeId, timeMs, move, disks, diskCopy, epoch = nextEpoch(placement) } = to;
  const { choiceCount = 0, refusals = [] } = to.choice ?? {};
  const cause = { reason: describeMove(to), timeMs };
  const { diskSets } = placement.diskSets
    .filter((set) => isLive(set) && set !== disks && set.nodeId !== currentDiskCopy(to)?.toNodeId)
    .reduce((next, set) => retireDisksOn(next, set.nodeId, cause), placement);
  function follow(set: DiskSet): DiskSet {
    if (set === disks) return useDiskSet(set, cause);
    // This set becomes the copy without a comparison, so its node must not replace missing files by empty ones.
    return set.state === "current" ? { ...set, hasData: true, wasCopy: true } : set;
  }
  return {
    ...placement,
    nodeId,
    epoch,
    timeMs,
    move,
    refusals: [],
    isLeaving: false,
    awaitsFirstStart: to.awaitsFirstStart || undefined,
    migration: undefined,
    // Disks on a drive that has failed may differ anywhere, so only those of a lost node need nothing but the changes.
    diskCopy: move?.reason === "node_lost" ? copyAfterFailover(placement, cause) : diskCopy,
    nextDiskCopy: endNextDiskCopy(placement, cause).nextDiskCopy,
    diskSets: changeDiskSets(diskSets, follow),
    volumes: placement.volumes.map((disk) =>
      disks?.volumeIds.includes(disk.volume.id) ? withoutMissingMark(disk) : disk,
    ),
    history: addPlacement(placement.history, { timeMs, nodeId, epoch, choiceCount, refusals, move }),
    exits: addExits(placement.exits, exitsOf(status)),
    counts: addCounts(placement.counts, status),
  };
}

export function liveDisksOn({ diskSets }: VmPlacement, nodeId: string | undefined): DiskSet | undefined {
  return diskSets.find((set) => set.nodeId === nodeId && isLive(set));
}

function describeMove({ move, nodeId }: Destination): string {
  if (move === undefined) return `the VM was restored on ${nodeId}`;
  return move.reason === "requested" || move.reason === "only_server" ? `the VM moved to ${nodeId}` : whyMoved(move);
}

/** Returns a clause such as "node-1 was lost". */
export function whyMoved({ reason, fromNodeId, error = "" }: Pick<VmMove, "reason" | "fromNodeId" | "error">): string {
  switch (reason) {
    case "node_lost":
      return `${fromNodeId} was lost`;
    case "drive_failed":
      return `the drive of ${fromNodeId} failed: ${error}`;
    case "disks_damaged":
      return `the disks on ${fromNodeId} were damaged: ${error}`;
    case "unreadable_disks":
      return `the drive of ${fromNodeId} could not read a part of the disks`;
    case "drained":
      return `${fromNodeId} was drained`;
    case "requested":
    case "only_server":
      return `the VM moved away from ${fromNodeId}`;
    case "older_disks":
      return "the VM went back to older disks";
  }
}
