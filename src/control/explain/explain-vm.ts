/**
 * Explains where a VM is and why, from users' requests, the scheduler's decisions, exits of its guest, and events of
 * its nodes. Pure.
 */
import { isInDoubt } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { isFailover, type PlacementEvent, type VmMove, type VmMoveReason } from "#model/vm/vm-placement.ts";
import { type VmExit, exitMeanings, isFaultOfGuest } from "#model/vm/vm-exit.ts";
import type { Vm, VmOperation, VmOperationKind } from "#model/vm/vm.ts";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import { planRestart } from "#model/vm/restart-policy.ts";
import { exitsOf } from "#model/vm/vm-history.ts";
import { endOfLifetime } from "#store/cache/measured-periods.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { reasonOfRollback } from "../apply/run/authorship.ts";
import { nodeEntries } from "./node-events.ts";
import { actorOf, type Explanation, fromHistory, inOrder, SAME_MOMENT_MS, type TimelineEntry } from "./timeline.ts";
import { describeVmDisk, effectiveSpecOf, isLeaving, volumesOf } from "#disks/rules/vm-volumes.ts";
import { livenessWarningOf } from "#model/liveness/liveness.ts";
import { whyMoved } from "#model/vm/move-vm.ts";
import { describeProgramChange } from "#model/program-restart.ts";

export type VmHistoryView = Pick<StoreView, "applies" | "measuredTime" | "nodeHistories" | "policy" | "status">;

/** Node events that do not affect guests. */
const unimportantKinds: ReadonlySet<string> = new Set(["joined", "restarted", "became_server", "became_agent"]);

export function explainVm(view: VmHistoryView, vm: Vm): Explanation {
  const { intent } = vm;
  const placements = placementsOf(vm).toReversed();
  return {
    summary: summarize(vm, placements) + livenessSentence(vm) + lifetimeSentence(view, vm),
    entries: inOrder([
      ...failedRelease(vm),
      ...fromHistory(intent.operations.map(operationEntry)),
      ...nodeEntriesDuring(view, placements),
      ...fromHistory(placementsOf(vm).map((event) => placementEntry(event, vm))),
      ...failedMigration(vm),
      ...fromHistory(exitEntries(view, vm, placements).toReversed()),
      ...programEntry(vm),
      ...volumeEntries(vm),
      ...snapshotEntries(vm),
      ...diskCopyEntry(vm),
      ...olderDisksEntries(vm),
      ...currentState(view, vm),
    ]),
  };

  function operationEntry(operation: VmOperation): TimelineEntry {
    const { kind, timeMs, caller, trace } = operation;
    const reason = kind === "update" ? reasonOfRollback(view, operation) : undefined;
    if (reason !== undefined)
      return { timeMs, kind, actor: "leader", message: returnText(intent.name), reasons: [reason], trace };
    if (operation.programs !== undefined) {
      const text = `${describeProgramChange(operation.programs, "past")} of ${intent.name}`;
      return { timeMs, kind, actor: actorOf(caller), message: text, reasons: ["this needs no boot"], trace };
    }
    const message = `${operationVerbs[kind]} ${intent.name}${kind === "adopt" ? " from the trash" : ""}`;
    return { timeMs, kind, actor: actorOf(caller), message, reasons: [], trace };
  }
}

function returnText(name: string): string {
  return `gave ${name} its earlier settings again`;
}

/** Only the last release is stored, and only if it has failed. */
function failedRelease({ intent: { name, release } }: Vm): readonly TimelineEntry[] {
  if (release?.state !== "undone" && release?.state !== "failed") return [];
  const { state, timeMs, reason } = release;
  const message = state === "undone" ? returnText(name) : `saw the new settings of ${name} fail`;
  return [{ timeMs, kind: "release_failed", actor: "leader", message, reasons: [reason], trace: undefined }];
}

/** Only the last restart of programs is stored. */
function programEntry({ status: { programRestart, nodeId } }: Vm): readonly TimelineEntry[] {
  if (programRestart === undefined) return [];
  const { timeMs, state, message, holdsRequests } = programRestart;
  const reasons = holdsRequests ? ["requests wait meanwhile"] : [];
  return [{ timeMs, kind: `programs_${state}`, actor: `node ${nodeId}`, message, reasons, trace: undefined }];
}

function livenessSentence({ status }: Vm): string {
  const warning = status.state === "running" ? livenessWarningOf(status.liveness) : undefined;
  return warning === undefined ? "" : ` But ${warning}.`;
}

const operationVerbs: Readonly<Record<VmOperationKind, string>> = {
  create: "created",
  adopt: "restored",
  start: "started",
  stop: "stopped",
  restart: "restarted",
  pause: "paused",
  resume: "resumed",
  suspend: "suspended",
  update: "changed the settings of",
  delete: "deleted",
};

// --- Where it runs -----------------------------------------------------------------

/** Newest first. A VM that was adopted, or restored from the trash, has no history yet. */
function placementsOf({ placement }: Vm): readonly PlacementEvent[] {
  if (placement === undefined || placement.history.length > 0) return placement?.history ?? [];
  const { timeMs, nodeId, refusals, move } = placement;
  return [{ timeMs, nodeId, choiceCount: 0, refusals, move }];
}

/** Returns the moves of a VM whose node or disks have failed, oldest first. */
export function failoverEntries(vm: Vm): readonly TimelineEntry[] {
  const failovers = placementsOf(vm).filter(({ move, nodeId }) => isFailover(move) && nodeId !== undefined);
  return failovers.toReversed().map((event) => ({ ...placementEntry(event, vm), kind: "failover" }));
}

function placementEntry(event: PlacementEvent, { intent }: Vm): TimelineEntry {
  const { timeMs, nodeId, refusals, move } = event;
  const isFirst = move === undefined;
  return {
    timeMs,
    kind: nodeId === undefined ? "waiting" : isFirst ? "placed" : "moved",
    actor: move?.caller ?? "scheduler",
    message:
      nodeId === undefined
        ? `found no node for ${intent.name}`
        : isFirst
          ? `placed ${intent.name} on ${nodeId}`
          : `moved ${intent.name} from ${move.fromNodeId} to ${nodeId}`,
    reasons: [...whyThere(event, intent.spec.placement), ...summarizeRefusals(refusals)],
    trace: isFirst ? intent.origin : move.trace,
  };
}

/** Only the last failed migration is stored. */
function failedMigration({ intent, placement }: Vm): readonly TimelineEntry[] {
  const { migration } = placement ?? {};
  if (migration === undefined || migration.failure === "") return [];
  const { timeMs, toNodeId, fromNodeId, failure, trace, caller } = migration;
  const reasons = caller === undefined ? [failure] : [failure, `${caller} had asked for the move`];
  const message = `could not move ${intent.name} to ${toNodeId}`;
  return [{ timeMs, kind: "not_moved", actor: `node ${fromNodeId}`, message, reasons, trace }];
}

/** A volume that waits has no time yet, and neither has a disk with which the VM was created. */
function volumeEntries({ intent, placement }: Vm): readonly TimelineEntry[] {
  return volumesOf({ intent, placement })
    .filter(({ volume }) => volume.timeMs > 0)
    .map((disk) => {
      const content = disk.volume.sourceSetId === "" ? "which was empty" : "with its data";
      const message = isLeaving(disk)
        ? `began to detach volume ${disk.name}`
        : `gave ${intent.name} ${describeVmDisk(disk)}, ${content}`;
      const actor = isLeaving(disk) ? `node ${placement?.nodeId}` : "leader";
      return { timeMs: disk.volume.timeMs, kind: "volume", actor, message, reasons: [], trace: undefined };
    });
}

const snapshotMessages = new Map([
  ["create", "took the snapshot"],
  ["restore", "brought its disks and volumes back to the snapshot"],
  ["delete", "deleted the snapshot"],
]);

function snapshotEntries({ status: { snapshotEvents = [], nodeId } }: Vm): readonly TimelineEntry[] {
  return snapshotEvents.map(({ kind, name, timeMs }) => ({
    timeMs,
    kind: `snapshot_${kind}`,
    actor: `node ${nodeId}`,
    message: `${snapshotMessages.get(kind) ?? "changed the snapshot"} ${name}`,
    reasons: [],
    trace: undefined,
  }));
}

function diskCopyEntry({ intent: { name }, placement }: Vm): readonly TimelineEntry[] {
  const { diskCopy } = placement ?? {};
  if (diskCopy === undefined) return [];
  const { state, toNodeId, fromNodeId, timeMs, reason } = diskCopy;
  const entry = { timeMs, actor: `node ${fromNodeId}`, reasons: reason === "" ? [] : [reason], trace: undefined };
  switch (state) {
    case "complete": {
      if (!isInDoubt(diskCopy))
        return [{ ...entry, kind: "copied", message: `${toNodeId} has a complete copy of its disks` }];
      const message = `a scrub has found that the copy on ${toNodeId} differs, so it does not protect ${name}`;
      return [{ ...entry, timeMs: diskCopy.scrub?.timeMs ?? timeMs, kind: "not_copied", message }];
    }
    case "copying":
      return [
        { ...entry, actor: "leader", kind: "copying", message: `chose ${toNodeId} for a copy of the disks of ${name}` },
      ];
    case "ended":
      return [{ ...entry, kind: "not_copied", message: `${name} has no complete copy of its disks` }];
  }
}

function olderDisksEntries(vm: Vm): readonly TimelineEntry[] {
  const proof = effectiveSpecOf(vm).diskCopies > 1 ? "has booted and its copy is complete" : "has booted";
  return olderDisksOf(vm.placement).map(({ nodeId, timeMs, reason, state }) => ({
    timeMs,
    kind: "older_disks",
    actor: `node ${nodeId}`,
    message: `keeps older disks of ${vm.intent.name}`,
    reasons: [reason, state !== "older" ? "only a user deletes them" : `they are deleted when the VM ${proof}`],
    trace: undefined,
  }));
}

function whyThere({ nodeId, move, choiceCount }: PlacementEvent, placement: "spread" | "pack"): readonly string[] {
  if (nodeId === undefined) return [];
  const cause = move === undefined ? [] : [moveCauses[move.reason](move)];
  if (choiceCount === 0) return cause;
  const choice =
    choiceCount === 1
      ? `${nodeId} was the only suitable node`
      : `${nodeId} was the ${placement === "pack" ? "fullest" : "least used"} of ${choiceCount} suitable nodes`;
  return [...cause, choice];
}

const moveCauses: Readonly<Record<VmMoveReason, (move: VmMove) => string>> = {
  node_lost: whyMoved,
  drive_failed: whyMoved,
  disks_damaged: whyMoved,
  unreadable_disks: whyMoved,
  drained: whyMoved,
  requested: ({ caller }) => `${actorOf(caller)} asked for the move`,
  only_server: () => "with two nodes, it is safest on the server",
  older_disks: () => "it went back to older disks",
};

/** @param placements oldest first */
function nodeAt(placements: readonly PlacementEvent[], timeMs: number): string | undefined {
  const placed = placements.filter(({ nodeId }) => nodeId !== undefined);
  return (placed.findLast((event) => event.timeMs <= timeMs) ?? placed[0])?.nodeId;
}

/** Events of each node while the VM was there. */
function nodeEntriesDuring(view: VmHistoryView, placements: readonly PlacementEvent[]): readonly TimelineEntry[] {
  const placed = placements.filter(({ nodeId }) => nodeId !== undefined);
  return placed.flatMap(({ nodeId = "", timeMs: fromMs }, index) => {
    const untilMs = placed[index + 1]?.timeMs ?? Number.POSITIVE_INFINITY;
    return nodeEntries(view, nodeId).flatMap((entry) => {
      const isDuring = entry.timeMs >= fromMs && entry.timeMs < untilMs;
      const isCause = entry.kind === "lost" && entry.timeMs >= untilMs && entry.timeMs < untilMs + SAME_MOMENT_MS;
      if (unimportantKinds.has(entry.kind) || !(isDuring || isCause)) return [];
      return [{ ...entry, timeMs: Math.min(entry.timeMs, untilMs) }];
    });
  });
}

// --- How its guest ended -----------------------------------------------------------------

function exitEntries(view: VmHistoryView, vm: Vm, placements: readonly PlacementEvent[]): readonly TimelineEntry[] {
  const { placement, intent } = vm;
  const status = placement?.nodeId === undefined ? undefined : view.status(placement.nodeId, intent.id)?.value;
  const exits = [...exitsOf(status), ...(placement?.exits ?? [])].toReversed();
  return exits.map((exit, index) => {
    const nextMs = exits[index + 1]?.timeMs ?? status?.startTimeMs;
    const nodeId = nodeAt(placements, exit.timeMs);
    return {
      timeMs: exit.timeMs,
      kind: "exit",
      actor: nodeId === undefined ? "node" : `node ${nodeId}`,
      message: exitMeanings[exit.cause].message,
      reasons: [...detailOf(exit), ...whatFollowed(vm, exits[index - 1], exit, nextMs)],
      trace: undefined,
    };
  });
}

function detailOf({ detail }: VmExit): readonly string[] {
  const line = detail.trim().split("\n", 1)[0] ?? "";
  return line === "" ? [] : [line];
}

const endingKinds: ReadonlySet<VmOperationKind> = new Set(["stop", "restart", "suspend", "delete"]);

/** Says who ended it, or whether the node restarts it. */
function whatFollowed(
  { intent }: Vm,
  before: VmExit | undefined,
  exit: VmExit,
  nextMs: number | undefined,
): readonly string[] {
  const asked = intent.operations.find(
    ({ kind, timeMs, programs }) =>
      endingKinds.has(kind) &&
      (programs === undefined || exit.requested === true) &&
      timeMs > (before?.timeMs ?? 0) &&
      timeMs <= exit.timeMs,
  );
  // A restart of a VM that was down has ended no guest.
  if (asked !== undefined && !isFaultOfGuest(exit)) return [`${actorOf(asked.caller)} had asked for its end`];
  const { restartPolicy } = intent.spec;
  const history = { readyForMs: undefined, consecutiveEnds: 0 };
  if (planRestart({ policy: restartPolicy, exit, history }).kind !== "restart") return [];
  const hasStarted = nextMs !== undefined && nextMs >= exit.timeMs;
  return [`it ${hasStarted ? "was" : "is to be"} started again: the restart policy is ${restartPolicy}`];
}

// --- Now -----------------------------------------------------------------

function currentState(view: VmHistoryView, { intent, status }: Vm): readonly TimelineEntry[] {
  const { nodeId, state, stateTimeMs, message } = status;
  const isReported = nodeId !== undefined && view.status(nodeId, intent.id) !== undefined;
  if (!isReported || state === "lost") return [];
  const reasons = message === "" ? [] : [message];
  const text = `${intent.name} is ${state}`;
  return [{ timeMs: stateTimeMs, kind: state, actor: `node ${nodeId}`, message: text, reasons, trace: undefined }];
}

function lifetimeSentence(view: VmHistoryView, vm: Vm): string {
  const timeMs = endOfLifetime(view, vm);
  if (timeMs === undefined) return "";
  return `. Its lifetime ends at ${new Date(timeMs).toISOString().replace(/\.\d+Z$/, "Z")}, when it is deleted`;
}

function summarize({ intent, status }: Vm, placements: readonly PlacementEvent[]): string {
  const { state, nodeId, message } = status;
  if (nodeId === undefined || state === "lost") return `${intent.name} is ${state}: ${message}`;
  const newest = placements.findLast((event) => event.nodeId === nodeId);
  const [why] = newest === undefined ? [] : whyThere(newest, intent.spec.placement);
  return `${intent.name} is ${state} on ${nodeId}${why === undefined ? "" : `: ${why}`}`;
}
