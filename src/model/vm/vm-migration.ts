/**
 * Moves a guest to another node while it runs. Pure.
 *
 *   on node A ──► A sends the guest to B ──(A: the guest is complete there)──► on node B, with a higher epoch
 *      ▲                   │
 *      └──(called off)─────┘
 *
 * The placement says who may run the guest, and only one transaction changes that. Until then, the guest belongs to A
 * and never runs on B. After A has asked for that transaction, it runs the guest again only when the store has said
 * that the VM stays: the answer may be lost, or the request may still be on its way.
 *
 * If B has the complete copy of the disks, only the memory is sent, and the two nodes swap their roles in that transaction.
 * A's disks are equal to B's then, and the guest's writes on B wait until A has them. So there is always a complete copy.
 */
import { completeDiskCopy } from "./disk-copy.ts";
import { leaveDisks } from "./older-disks.ts";
import { addCounts, addExits, addPlacement, exitsOf } from "./vm-history.ts";
import type { VmDiskCopy, VmMigration, VmPlacement } from "./vm-placement.ts";
import type { VmAssignment, VmSpec, VmStatus } from "./vm.ts";

/** What node A says about its guest. */
export type MigrationEnd =
  /** It is complete on the other node, and is halted on both. */
  { readonly kind: "arrived"; readonly haltTimeMs: number } | { readonly kind: "called_off"; readonly failure: string };

/** Reason of the state `paused`: the guest is complete on the other node, and the store has not decided yet. */
export const GUEST_SENT = "guest_sent";
/** Reason of the state `running` on the node that the guest has moved to. */
export const GUEST_ARRIVED = "guest_arrived";
/** Reason of the state `running` after a migration was called off. */
export const MIGRATION_FAILED = "migration_failed";

/** Failure of a migration that a user has cancelled. */
export const CANCELLED = "it was cancelled on request";

/** Longer messages of hypervisors are cut. */
const MAXIMUM_FAILURE_LENGTH = 500;

/** The migration that has neither arrived nor been called off. */
export function currentMigration(
  placement: Pick<VmPlacement, "epoch" | "migration"> | undefined,
): VmMigration | undefined {
  const { epoch = 0, migration } = placement ?? {};
  // It belongs to one placement, and must not count if the VM was placed again.
  return migration !== undefined && migration.failure === "" && arrivalEpochOf(migration) > epoch
    ? migration
    : undefined;
}

/** The epoch that the VM gets with its new node. */
function arrivalEpochOf({ swap, epoch }: VmMigration): number {
  return swap?.copyEpoch ?? epoch;
}

/** The new node has the disks before it gets the guest. */
export function movesToCopy(migration: VmMigration | undefined): boolean {
  return migration?.swap !== undefined || migration?.sendsSnapshots === true;
}

/** Why the guest must not continue on the new node: it may have written without the copy there. */
export function whyCopyIsUseless(placement: VmPlacement, { swap, toNodeId }: VmMigration): string | undefined {
  const isGood = swap === undefined || completeDiskCopy(placement)?.epoch === swap.copyEpoch;
  return isGood ? undefined : `the copy of its disks on ${toNodeId} has ended`;
}

/**
 * The placement after the end. Undefined: this migration is over already.
 * @param status on the node that the VM leaves
 * @param spec says whether its disks there are kept
 */
export function endMigration(
  placement: VmPlacement,
  epoch: number,
  end: MigrationEnd,
  {
    timeMs,
    status,
    spec,
  }: { readonly timeMs: number; readonly status?: VmStatus | undefined; readonly spec?: VmSpec | undefined },
): VmPlacement | undefined {
  const migration = currentMigration(placement);
  if (migration?.epoch !== epoch) return undefined;
  const why = end.kind === "called_off" ? end.failure : whyCopyIsUseless(placement, migration);
  if (why !== undefined) {
    const failure = why.slice(0, MAXIMUM_FAILURE_LENGTH) || "it was called off";
    return { ...placement, migration: { ...migration, failure, failureTimeMs: timeMs } };
  }
  const { fromNodeId, toNodeId: nodeId, reason, trace, caller } = migration;
  const move = { fromNodeId, reason, timeMs, trace, ...(caller && { caller }) };
  const event = { timeMs, nodeId, epoch: arrivalEpochOf(migration), choiceCount: 1, refusals: [], move };
  return {
    ...placement,
    ...(spec && leaveDisks(placement, spec, move, nodeId)),
    ...(migration.swap && { olderDisks: placement.olderDisks, diskCopy: swappedCopy(placement, migration, timeMs) }),
    restoredEpoch: undefined,
    nodeId,
    epoch: event.epoch,
    timeMs,
    refusals: [],
    move,
    migration: undefined,
    history: addPlacement(placement.history, event),
    exits: addExits(placement.exits, exitsOf(status)),
    counts: addCounts(placement.counts, status),
  };
}

function swappedCopy(
  { epoch: formerEpoch, diskCopy }: VmPlacement,
  migration: VmMigration,
  timeMs: number,
): VmDiskCopy {
  const { fromNodeId: toNodeId, toNodeId: fromNodeId, epoch, swap } = migration;
  const route = { fromNodeId, toNodeId, toAddress: swap?.fromAddress ?? "" };
  return { ...diskCopy, ...route, epoch, formerEpoch, state: "complete", timeMs, reason: "" };
}

export interface MigratingAssignments {
  readonly sender: VmAssignment;
  readonly receiver: VmAssignment;
}

/**
 * The node that has the VM gets the current request. The other one gives it up, or keeps the copy.
 * @param next the result of `endMigration`
 */
export function endAssignments(
  { sender, receiver }: MigratingAssignments,
  migration: VmMigration,
  end: MigrationEnd,
  next: VmPlacement,
): MigratingAssignments {
  const leave = (assignment: VmAssignment): VmAssignment => ({
    ...assignment,
    migration: undefined,
    desiredState: "deleted",
    force: true,
  });
  if (end.kind === "called_off" || next.migration !== undefined) {
    const stays = { ...sender, migration: undefined };
    return { sender: stays, receiver: migration.swap ? { ...receiver, migration: undefined } : leave(receiver) };
  }
  const { restoredEpoch: _restored, obsoleteDisks: _obsolete, ...request } = sender;
  const arrived = { ...request, epoch: next.epoch, migration: { ...migration, haltTimeMs: end.haltTimeMs } };
  if (migration.swap === undefined) return { sender: leave(sender), receiver: arrived };
  const { diskCopy } = next;
  const keeper = { ...request, epoch: migration.epoch, migration: undefined, restoredEpoch: sender.epoch };
  return { sender: { ...keeper, diskCopy, desiredState: "stopped" }, receiver: { ...arrived, diskCopy } };
}

/** Whether the node has to send the guest of this assignment. */
export function isSender({ migration, epoch }: Pick<VmAssignment, "migration" | "epoch">): boolean {
  return migration !== undefined && arrivalEpochOf(migration) > epoch;
}

/** Whether the node receives the guest of this assignment. It must not run it. */
export function isReceiver({ migration, epoch }: Pick<VmAssignment, "migration" | "epoch">): boolean {
  return migration !== undefined && arrivalEpochOf(migration) === epoch && migration.haltTimeMs === undefined;
}
