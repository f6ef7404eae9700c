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
 * B gets the disks as a copy before it gets the memory. The store needs no record of a copy that only serves the move.
 * If B has the complete copy of the disks, only the memory is sent, and the two nodes swap their roles in that transaction.
 * A's disks are equal to B's then, and the guest's writes on B wait until A has them. So there is always a complete copy.
 * If a third node has the complete copy, a copy on B replaces it first (`disk-copy.ts`).
 *
 * A further state in which no node has the VM would gain nothing: the handover lasts milliseconds, and a loss just
 * before or after it restarts the VM like any VM of a lost node.
 */
import {
  completeDiskCopy,
  endDiskCopy,
  endNextDiskCopy,
  goodDiskCopy,
  nextDiskCopyOf,
} from "#disks/rules/disk-copy.ts";
import { liveDisksOn, moveVm } from "./move-vm.ts";
import { retireDisksOn } from "#disks/rules/vm-disk-sets.ts";
import type { VmMigration, VmPlacement } from "./vm-placement.ts";
import type { VmAssignment, VmStatus } from "./vm.ts";

/** The sending node reports one of these outcomes for its guest. */
export type MigrationEnd =
  /** It is complete on the other node, and is halted on both. */
  { readonly kind: "arrived"; readonly haltTimeMs: number } | { readonly kind: "called_off"; readonly failure: string };

/** Reason of the state `paused`: the guest is complete on the other node, and the store has not decided yet. */
export const GUEST_SENT = "guest_sent";
/** Reason of the state `running` on the node that the guest has moved to. */
export const GUEST_ARRIVED = "guest_arrived";
/** The new node has this reason until the guest runs there. */
export const GUEST_ARRIVING = "guest_arriving";
/** Reason of the state `running` after a migration was called off. */
export const MIGRATION_FAILED = "migration_failed";

/** Longer messages of hypervisors are cut. */
const MAXIMUM_FAILURE_LENGTH = 500;

/** Returns the migration that has neither arrived nor been called off. */
export function currentMigration(placement: Pick<VmPlacement, "migration"> | undefined): VmMigration | undefined {
  return placement?.migration?.failure === "" ? placement.migration : undefined;
}

/** Says why the guest must not continue on the new node: it may have written without the copy there. */
export function whyCopyIsUseless(placement: VmPlacement): string | undefined {
  const migration = currentMigration(placement);
  if (migration?.swap === undefined) return undefined;
  const { toNodeId } = migration;
  if ((nextDiskCopyOf(placement) ?? goodDiskCopy(placement))?.toNodeId === toNodeId) return undefined;
  if (completeDiskCopy(placement)?.toNodeId === toNodeId)
    return `a scrub has found that the copy of its disks on ${toNodeId} differs`;
  const ended = [placement.diskCopy, placement.nextDiskCopy].find((copy) => copy?.state === "ended");
  return `the copy of its disks on ${ended?.toNodeId ?? toNodeId} has ended${ended ? `: ${ended.reason}` : ""}`;
}

/** The copy of the disks ends, unless the guest moves to it. */
export function beginMigration(placement: VmPlacement, migration: VmMigration): VmPlacement {
  const cause = { reason: `a migration to ${migration.toNodeId} began`, timeMs: migration.timeMs };
  return { ...(migration.swap ? placement : endDiskCopy(placement, cause)), migration };
}

/** It has no effect if the VM does not move. */
export function callOffMigration(placement: VmPlacement, why: string, timeMs: number): VmPlacement {
  const migration = currentMigration(placement);
  if (migration === undefined) return placement;
  const failure = why.slice(0, MAXIMUM_FAILURE_LENGTH) || "it was called off";
  const cause = { reason: failure, timeMs };
  const next = migration.swap ? endNextDiskCopy(placement, cause) : retireDisksOn(placement, migration.toNodeId, cause);
  return { ...next, migration: { ...migration, failure, failureTimeMs: timeMs } };
}

/**
 * Returns the same value if this migration is over already.
 * @param status is the last report of the node that has sent the guest
 */
export function endMigration(
  placement: VmPlacement,
  epoch: number,
  end: MigrationEnd,
  { timeMs, status }: { readonly timeMs: number; readonly status?: VmStatus | undefined },
): VmPlacement {
  const migration = currentMigration(placement);
  if (migration?.epoch !== epoch) return placement;
  const why = end.kind === "called_off" ? end.failure : whyCopyIsUseless(placement);
  if (why !== undefined) return callOffMigration(placement, why, timeMs);
  if (nextDiskCopyOf(placement) !== undefined) return callOffMigration(placement, "its disks have not arrived", timeMs);
  const { fromNodeId, toNodeId: nodeId, reason, trace, caller, swap } = migration;
  const copy = completeDiskCopy(placement);
  const back = swap && { fromNodeId: nodeId, toNodeId: fromNodeId, toAddress: swap.fromAddress };
  const destination = {
    nodeId,
    timeMs,
    epoch: copy?.epoch ?? epoch,
    move: { fromNodeId, reason, timeMs, trace, ...(caller && { caller }) },
    disks: liveDisksOn(placement, nodeId),
    diskCopy: copy && back ? { ...copy, ...back, epoch, timeMs } : placement.diskCopy,
    choice: { choiceCount: 1, refusals: [] },
  };
  return moveVm(placement, destination, status);
}

/** The node has to send the guest of this assignment. */
export function isSender({ role, migration }: Pick<VmAssignment, "role" | "migration">): boolean {
  return role === "primary" && migration !== undefined;
}
