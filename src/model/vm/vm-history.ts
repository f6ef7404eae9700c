/**
 * History in a VM's records, for `blixard explain`. Pure.
 *
 * It is part of records that are written anyway: placements in `placements/<vm>`, guest exits in `status/<node>/<vm>`.
 * So it needs no additional writes, and at most a few KiB per VM.
 *
 * Only nodes, groups and services have history records of their own: an expired lease writes nothing, and the records
 * of members are deleted.
 */
import type { PlacementEvent } from "./vm-placement.ts";
import type { VmExit } from "./vm-exit.ts";
import type { Vm, VmCounts, VmStatus, VmIntent, VmOperation } from "./vm.ts";

export const vmHistoryLimits = {
  placements: 8,
  /** Number of refusals to keep per placement. */
  refusals: 3,
  exits: 8,
  /** Maximum length of a refusal's message, and of the details of an exit. */
  textLength: 160,
} as const;

/** The newest comes first. */
export function addPlacement(history: readonly PlacementEvent[], event: PlacementEvent): readonly PlacementEvent[] {
  const [newest, ...older] = history;
  const added: PlacementEvent = {
    ...event,
    // If only the reasons change, it is still the same wait.
    timeMs:
      event.nodeId === undefined && newest?.nodeId === undefined ? (newest?.timeMs ?? event.timeMs) : event.timeMs,
    refusals: event.refusals
      .slice(0, vmHistoryLimits.refusals)
      .map((refusal) => ({ ...refusal, message: shorten(refusal.message) })),
  };
  const earlier = event.nodeId === undefined && newest !== undefined && newest.nodeId === undefined ? older : history;
  return [added, ...earlier].slice(0, vmHistoryLimits.placements);
}

/** Earlier exits of the guest, without the last one, which is in the status. Newest first. */
export function earlierExits(
  previous: Pick<VmStatus, "lastExit" | "earlierExits"> | undefined,
  lastExit: VmExit | undefined,
): readonly VmExit[] {
  const { lastExit: replaced, earlierExits: known = [] } = previous ?? { lastExit: undefined };
  return replaced === undefined || isSameExit(replaced, lastExit) ? known : addExits(known, [replaced]);
}

/** All known exits, when the VM leaves a node and that node's status is deleted. */
export function addExits(known: readonly VmExit[], newer: readonly VmExit[]): readonly VmExit[] {
  return [...newer.map((exit) => ({ ...exit, detail: shorten(exit.detail) })), ...known].slice(
    0,
    vmHistoryLimits.exits,
  );
}

/** Records and answers have 32 bits for each count, and a larger sum could not be encoded. */
const MAXIMUM_COUNT = 2 ** 32 - 1;

/** Each node counts from 0. Undefined: there is nothing to count. */
export function addCounts(known: VmCounts | undefined, more: VmCounts | undefined): VmCounts | undefined {
  const restarts = Math.min((known?.restarts ?? 0) + (more?.restarts ?? 0), MAXIMUM_COUNT);
  const reboots = Math.min((known?.reboots ?? 0) + (more?.reboots ?? 0), MAXIMUM_COUNT);
  return restarts + reboots === 0 ? undefined : { restarts, reboots };
}

/** The status as users see it: with what happened on the VM's earlier nodes. */
export function statusWithHistory({ status, placement }: Vm): VmStatus {
  const { counts, exits = [] } = placement ?? {};
  return { ...status, ...addCounts(counts, status), lastExit: status.lastExit ?? exits[0] };
}

/** Stored times are whole milliseconds. */
export function isSameExit(left: VmExit | undefined, right: VmExit | undefined): boolean {
  return left !== undefined && right !== undefined && Math.round(left.timeMs) === Math.round(right.timeMs);
}

export function exitsOf(status: Pick<VmStatus, "lastExit" | "earlierExits"> | undefined): readonly VmExit[] {
  if (status === undefined) return [];
  return [...(status.lastExit === undefined ? [] : [status.lastExit]), ...(status.earlierExits ?? [])];
}

function shorten(text: string): string {
  const line = text.split("\n", 1)[0] ?? "";
  return line.length > vmHistoryLimits.textLength ? `${line.slice(0, vmHistoryLimits.textLength - 1)}…` : line;
}

/** The list of operations always keeps it, so the fallback only satisfies the type. */
export function creationOf({ operations, createOperationId, origin, createTimeMs }: VmIntent): VmOperation {
  const creation = operations.find(({ kind }) => kind === "create" || kind === "adopt");
  return (
    creation ?? { operationId: createOperationId, kind: "create", trace: origin, timeMs: createTimeMs, caller: "" }
  );
}
