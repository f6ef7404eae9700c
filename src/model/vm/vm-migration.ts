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
 */
import { leaveDisks } from "./older-disks.ts";
import { addCounts, addExits, addPlacement, exitsOf } from "./vm-history.ts";
import type { VmAssignment, VmMigration, VmPlacement, VmSpec, VmStatus } from "./vm.ts";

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
  // An earlier version may have placed the VM again and kept the field, which it does not know.
  return migration !== undefined && migration.failure === "" && migration.epoch > epoch ? migration : undefined;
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
  if (end.kind === "called_off") {
    const failure = end.failure.slice(0, MAXIMUM_FAILURE_LENGTH) || "it was called off";
    return { ...placement, migration: { ...migration, failure, failureTimeMs: timeMs } };
  }
  const { fromNodeId, toNodeId: nodeId, reason, trace, caller } = migration;
  const move = { fromNodeId, reason, timeMs, trace, ...(caller && { caller }) };
  const event = { timeMs, nodeId, epoch, choiceCount: 1, refusals: [], move };
  return {
    ...placement,
    ...(spec && leaveDisks(placement, spec, move, nodeId)),
    restoredEpoch: undefined,
    nodeId,
    epoch,
    timeMs,
    refusals: [],
    move,
    migration: undefined,
    history: addPlacement(placement.history, event),
    exits: addExits(placement.exits, exitsOf(status)),
    counts: addCounts(placement.counts, status),
  };
}

export interface MigratingAssignments {
  readonly sender: VmAssignment;
  readonly receiver: VmAssignment;
}

/** The node that has the VM gets the current request. The other one gives it up. */
export function endAssignments(
  { sender, receiver }: MigratingAssignments,
  migration: VmMigration,
  end: MigrationEnd,
): MigratingAssignments {
  const leave = (assignment: VmAssignment): VmAssignment => ({
    ...assignment,
    migration: undefined,
    desiredState: "deleted",
    force: true,
  });
  if (end.kind === "called_off") return { sender: { ...sender, migration: undefined }, receiver: leave(receiver) };
  const { haltTimeMs } = end;
  const { restoredEpoch: _restored, obsoleteDisks: _obsolete, ...request } = sender;
  return {
    sender: leave(sender),
    receiver: { ...request, epoch: migration.epoch, migration: { ...migration, haltTimeMs } },
  };
}

/** Whether the node has to send the guest of this assignment. */
export function isSender({ migration, epoch }: Pick<VmAssignment, "migration" | "epoch">): boolean {
  return migration !== undefined && migration.epoch > epoch;
}

/** Whether the node receives the guest of this assignment. It must not run it. */
export function isReceiver({ migration, epoch }: Pick<VmAssignment, "migration" | "epoch">): boolean {
  return migration !== undefined && migration.epoch === epoch && migration.haltTimeMs === undefined;
}
