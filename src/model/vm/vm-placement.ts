/** Declares where the scheduler has put a VM and its disk copy, how the VM moves, and why nodes were refused. */
import type { TraceContext } from "#base/trace-context.ts";
import type { DiskSet } from "#disks/rules/disk-set.ts";
import type { DiskVolume, VmDisk } from "./vm-disk.ts";
import type { VmExit } from "./vm-exit.ts";

/** placements/<id>. */
export interface VmPlacement {
  readonly vmId: string;
  /** Undefined while pending. */
  readonly nodeId: string | undefined;
  readonly refusals: readonly PlacementRefusal[];
  readonly timeMs: number;
  readonly attempts: number;
  /** Increases with every placement on a node. 0 before the first. */
  readonly epoch: number;
  /** The last move to another node. */
  readonly move: VmMove | undefined;
  /** This decision and earlier ones, newest first. */
  readonly history: readonly PlacementEvent[];
  /** Exits of its guest on earlier nodes, newest first. */
  readonly exits: readonly VmExit[];
  /** Restarts and reboots on earlier nodes. Undefined: none. */
  readonly counts?: { readonly restarts: number; readonly reboots: number } | undefined;
  /** Under way, or called off. See `vm-migration.ts`. */
  readonly migration?: VmMigration | undefined;
  /** The copy is on a second node, or has ended. See `disk-copy.ts`. */
  readonly diskCopy?: VmDiskCopy | undefined;
  /** It is being filled on a third node to replace the complete copy, or has ended. */
  readonly nextDiskCopy?: VmDiskCopy | undefined;
  /** Every node that has disks of the VM has a record here. See `disk-set.ts`. */
  readonly diskSets: readonly DiskSet[];
  /** These volumes are arriving, attached or leaving. See `vm-volumes.ts`. */
  readonly volumes: readonly (VmDisk & { readonly volume: DiskVolume })[];
  /** Its node ends the guest and gives the VM up, because of a drain or a deletion. */
  readonly isLeaving: boolean;
  /**
   * Its copy has taken over, and the node of that copy has not asked yet to let a guest write. Until it does, the disks
   * that the VM has left have every confirmed write.
   */
  readonly awaitsFirstStart?: boolean | undefined;
  /** A drain has asked its group at this time to replace it. See `control/moves/successor.ts`. */
  readonly successorTimeMs?: number | undefined;
  /** A guest may lack the lease of its node because of its volumes. The VM stays on its node until it has stopped. */
  readonly isUnfenced?: boolean | undefined;
  /** A guest has reported that it is ready, so a silent one has not booted. Only for VMs with two disk copies. */
  readonly guestReports?: boolean | undefined;
  /** Undefined: a server may have passed a request on without recording it. */
  readonly requestedSnapshots?: RequestedSnapshots | undefined;
  /** The store may have forgotten what happened to the VM before this time. */
  readonly recoveryTimeMs?: number | undefined;
}

/** Users have asked for these snapshots of a VM. See `copy-limits.ts`. */
export interface RequestedSnapshots {
  readonly names: readonly string[];
  /** The VM has had this many at once. The number never falls, because the VM may go back to older disks. */
  readonly peakCount: number;
}

/** The node of a copy needs these beside its spec, which keeps the settings with which the copy began. */
export interface CopyLimits {
  readonly rootBytes: number;
  readonly snapshotCount: number;
}

/** A copy of the VM's disks on a second node, which gets every write of the guest. */
export interface VmDiskCopy {
  readonly fromNodeId: string;
  readonly toNodeId: string;
  /** `host:port` of the second node's API. */
  readonly toAddress: string;
  /** Identifies this copy. The VM gets it as its epoch if it starts from the copy. */
  readonly epoch: number;
  readonly state: "copying" | "complete" | "ended";
  /** The copy has had its state since this time. */
  readonly timeMs: number;
  /** Explains why the copy ended. */
  readonly reason: string;
  /** Number of the VM's copies that have failed in a row, including this one if it has. */
  readonly failures?: number | undefined;
  /** Because of these failures, the next copy does not begin earlier. */
  readonly retryTimeMs?: number | undefined;
  /** It begins from older disks that differed or have failed, so their snapshots are not trusted. */
  readonly isRepair?: boolean | undefined;
  /** A copy has ended because of this drive, and none has become complete since. */
  readonly failedDrive?: FailedDrive | undefined;
  /** These older disks were one of two complete copies, and no other one has been since. They need only the changes. */
  readonly earlier?: EarlierCopy | undefined;
  /** If this is its own epoch, its node grants the guest's lease. A swap makes a copy with another one. See `copy-lease.ts`. */
  readonly leasedEpoch?: number | undefined;
  /** The last comparison of both copies. */
  readonly scrub?: DiskScrub | undefined;
  /** A user has requested a scrub at this time, which is not done yet. */
  readonly scrubRequestTimeMs?: number | undefined;
}

export interface FailedDrive {
  readonly nodeId: string;
  /** It continues a sentence about the drive, such as "is full". */
  readonly symptom: string;
}

export interface EarlierCopy {
  readonly epoch: number;
  readonly nodeId: string;
  /** Its disk set. */
  readonly setId: string;
  /** All its data was last compared at this time. */
  readonly comparedTimeMs: number;
}

export interface DiskScrub {
  readonly timeMs: number;
  /** Empty: both copies are equal. */
  readonly differences: readonly DiskDifference[];
}

export interface DiskDifference {
  readonly disk: string;
  /** The count covers whole blocks of 4 KiB. */
  readonly bytes: number;
  /** The drive of this node cannot read these blocks, so the other node is right. Absent: either may be right. */
  readonly unreadableNodeId?: string | undefined;
}

/** The guest moves to another node while it runs. */
export interface VmMigration {
  readonly fromNodeId: string;
  readonly toNodeId: string;
  /** `host:port` of the new node's API. */
  readonly toAddress: string;
  /** Identifies this attempt. The VM gets it with its new node. In a swap, the copy on its old node gets it. */
  readonly epoch: number;
  /** The new node has or gets the complete copy, whose epoch the VM gets. The old node then has the copy, at this address. */
  readonly swap?: { readonly fromAddress: string } | undefined;
  readonly reason: VmMoveReason;
  readonly timeMs: number;
  /** Trace of the move. */
  readonly trace: TraceContext | undefined;
  /** It is absent if the cluster decided on the migration. */
  readonly caller?: string | undefined;
  /** Explains why the migration was called off. It is empty while the migration is under way. */
  readonly failure: string;
  /** A user has called it off. */
  readonly isCancelled?: boolean | undefined;
  readonly failureTimeMs?: number | undefined;
  /** Identifies the old node's last drain before the migration. The order of the two times would depend on clocks. */
  readonly drainTimeMs?: number;
  /** Number of migrations of the same drain that have failed before this one. Default 0. */
  readonly earlierFailures?: number;
}

/** One decision of the scheduler. */
export interface PlacementEvent {
  /** While the VM is pending, this is the time at which it began to wait. */
  readonly timeMs: number;
  /** Undefined: no node was suitable. */
  readonly nodeId: string | undefined;
  /** The decision made the placement with this epoch. It is undefined if the decision made none. */
  readonly epoch?: number | undefined;
  /** Number of suitable nodes. */
  readonly choiceCount: number;
  /** These explain why other nodes were not suitable. */
  readonly refusals: readonly PlacementRefusal[];
  /** Explains why the VM left its previous node. */
  readonly move: VmMove | undefined;
}

export const vmMoveReasons = [
  "node_lost",
  "drive_failed",
  "disks_damaged",
  "unreadable_disks",
  "drained",
  "requested",
  "only_server",
  "older_disks",
] as const;
export type VmMoveReason = (typeof vmMoveReasons)[number];

/** The VM has left its guest behind, and has booted on its next node. */
export function isFailover(move: { readonly reason: string } | undefined): boolean {
  return move?.reason === "node_lost" || move?.reason === "drive_failed" || move?.reason === "disks_damaged";
}

export interface VmMove {
  readonly fromNodeId: string;
  readonly reason: VmMoveReason;
  readonly timeMs: number;
  /** Trace of the move. */
  readonly trace: TraceContext | undefined;
  /** It is absent if the cluster decided on the move. */
  readonly caller?: string | undefined;
  /** The VM has left because its node reported this about its drive or its files. */
  readonly error?: string | undefined;
}

export interface PlacementRefusal {
  readonly nodeId: string;
  readonly reason: PlacementRefusalReason;
  /** It continues a sentence that begins with the node: `is cordoned`. Without a node, it is the whole sentence. */
  readonly message: string;
}
export const placementRefusalReasons = [
  "no_nodes",
  "not_alive",
  "cordoned",
  "drive_fault",
  "insufficient_vcpus",
  "insufficient_memory",
  "insufficient_disk",
  "too_many_vms",
  "leaving",
  "found_disks",
  "constraint",
  "affinity",
  "anti_affinity",
  "port_taken",
  "missing_address",
  "processor",
  "no_network",
] as const;
export type PlacementRefusalReason = (typeof placementRefusalReasons)[number];

/** Each placement has a new epoch. A report with an older one is late. That of an orphan has none. */
export function isOutdated(report: { readonly epoch: number }, epoch: number): boolean {
  return report.epoch !== 0 && report.epoch < epoch;
}

/** No placement, migration or copy of the VM has had it. */
export function nextEpoch(
  placement: Pick<VmPlacement, "epoch" | "migration" | "diskCopy" | "nextDiskCopy" | "recoveryTimeMs"> | undefined,
): number {
  const { epoch = 0, migration, diskCopy, nextDiskCopy, recoveryTimeMs = 0 } = placement ?? {};
  // Nodes remember epochs that the store has forgotten. A fixed step would repeat if one snapshot is restored twice.
  const forgotten = Math.floor(recoveryTimeMs / 1000);
  return Math.max(epoch, forgotten, migration?.epoch ?? 0, diskCopy?.epoch ?? 0, nextDiskCopy?.epoch ?? 0) + 1;
}
