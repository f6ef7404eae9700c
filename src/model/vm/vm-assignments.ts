/**
 * Derives what each node has to do for a VM. An assignment is the user's last request, together with that node's part of
 * the placement. Every change of a placement passes through here, so the two always agree. Pure.
 */
import { hasSameContent } from "#base/same-content.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { copyLimitsOf } from "#disks/rules/copy-limits.ts";
import { type DiskSet, newDiskSet, newDiskSetId } from "#disks/rules/disk-set.ts";
import { allowWritesAlone, currentDiskCopy, nextDiskCopyOf } from "#disks/rules/disk-copy.ts";
import { liveDisksOn } from "./move-vm.ts";
import { hasLastingData } from "#disks/rules/vm-disk-sets.ts";
import { creationOf } from "./vm-history.ts";
import { haveSameLimits, limitsOf } from "./vm-limits.ts";
import { callOffMigration, currentMigration, whyCopyIsUseless } from "./vm-migration.ts";
import { nextEpoch, type VmDiskCopy, type VmPlacement } from "./vm-placement.ts";
import { parseVmSpec } from "./vm-spec.ts";
import { effectiveSpecOf, isOwn } from "#disks/rules/vm-volumes.ts";
import type { NodePart, NodeRole, Vm, VmAssignment, VmIntent, VmOperation, VmRequest } from "./vm.ts";

/** Stands in for settings that the cluster does not have, or must not send. */
export const unknownSpec = parseVmSpec({ image: "unknown" });

const NO_TRANSFERS = { migration: undefined, diskCopy: undefined, nextDiskCopy: undefined, copyLimits: undefined };

/** The keys are node IDs. */
export type Assignments = ReadonlyMap<string, VmAssignment>;

export function roleOf(placement: VmPlacement, nodeId: string): NodeRole {
  if (nodeId === placement.nodeId) return placement.isLeaving ? "former" : "primary";
  if (nodeId === currentMigration(placement)?.toNodeId) return "receiver";
  return copyOn(placement, nodeId) === undefined ? "former" : "copy";
}

function copyOn(placement: VmPlacement, nodeId: string): VmDiskCopy | undefined {
  return [currentDiskCopy(placement), nextDiskCopyOf(placement)].find((copy) => copy?.toNodeId === nodeId);
}

/** Returns the nodes on which the VM uses resources, its own one first. It must be able to start on the others. */
export function activeNodesOf(placement: VmPlacement | undefined): readonly string[] {
  const second = currentDiskCopy(placement) ?? currentMigration(placement);
  return [placement?.nodeId, second?.toNodeId, nextDiskCopyOf(placement)?.toNodeId].filter(
    (nodeId) => nodeId !== undefined,
  );
}

/** Adds what follows from any change: it ends what has lost its purpose, and gives each node with a role its disk set. */
export function completePlacement(intent: VmIntent, planned: VmPlacement, timeMs: number): VmPlacement {
  const spec = effectiveSpecOf({ intent, placement: planned });
  let placement = planned;
  // A VM with one copy does not tell the store before it writes without the other.
  if (spec.diskCopies === 1)
    placement = allowWritesAlone(placement, { reason: "the VM needs no copy any more", timeMs });
  const failure = whyCopyIsUseless(placement);
  if (failure !== undefined) placement = callOffMigration(placement, failure, timeMs);
  if (placement.nodeId === undefined || placement.isLeaving || !hasLastingData(spec)) return placement;
  if (!spec.disks.every(isOwn)) placement = { ...placement, isUnfenced: true };
  const added = activeNodesOf(placement)
    .filter((nodeId) => liveDisksOn(placement, nodeId) === undefined)
    .map((nodeId) => firstDiskSetOn(placement, nodeId, timeMs));
  return { ...placement, diskSets: [...placement.diskSets, ...added] };
}

function firstDiskSetOn(placement: VmPlacement, nodeId: string, timeMs: number): DiskSet {
  const { vmId: ownerId } = placement;
  const known = { id: newDiskSetId(ownerId, nodeId, nextEpoch(placement), timeMs), nodeId, ownerId, timeMs };
  return nodeId === placement.nodeId
    ? newDiskSet({ ...known, state: "current", reason: "the VM was placed there" })
    : newDiskSet({ ...known, state: "receiving", reason: `${placement.nodeId} sends them` });
}

/**
 * Returns the assignments of the nodes that have a role, and of those that had an assignment before.
 * @param request is for the VM's own node. Default: the one that it has
 */
export function planAssignments(
  intent: VmIntent,
  placement: VmPlacement,
  previous: Assignments,
  request: VmRequest | undefined = previous.get(placement.nodeId ?? ""),
): Assignments {
  const assignments = new Map<string, VmAssignment>();
  for (const [nodeId, earlier] of previous) {
    const isPlaced = nodeId === placement.nodeId && request !== undefined;
    // The guest may belong to another node already, so this one must not wait for its shutdown.
    const last = isPlaced ? request : { ...earlier, force: true };
    // A forced restart may be long ago. It must not make the drain of a node kill the guest.
    const isEvicted = isPlaced && placement.isLeaving && last.desiredState === "running";
    assignments.set(nodeId, { ...last, force: last.force && !isEvicted, ...partOf(placement, nodeId, earlier.epoch) });
  }
  if (request === undefined || placement.isLeaving) return assignments;
  for (const nodeId of activeNodesOf(placement)) {
    const part = partOf(placement, nodeId, placement.epoch);
    const earlier = previous.get(nodeId);
    const isKnown = earlier?.role === part.role && earlier.epoch === part.epoch;
    const passedOn = { ...request, cause: part.migration?.trace, placedTimeMs: undefined, arrival: undefined };
    const own = part.role === "primary" ? request : isKnown ? earlier : passedOn;
    const live = part.migration === undefined ? withLiveSettings(afterRelease(own, intent), intent, placement) : own;
    const copyLimits = part.role === "primary" ? undefined : copyLimitsOf(placement, request);
    assignments.set(nodeId, { ...live, ...part, copyLimits });
  }
  return assignments;
}

/** @param formerEpoch is the one with which a node that has no role any more was last assigned */
function partOf(placement: VmPlacement, nodeId: string, formerEpoch: number): NodePart {
  const role = roleOf(placement, nodeId);
  const diskSets = placement.diskSets.filter((set) => set.nodeId === nodeId);
  const { recoveryTimeMs } = placement;
  const part = { role, diskSets, ...(recoveryTimeMs !== undefined && { recoveryTimeMs }) };
  if (role === "former") return { ...NO_TRANSFERS, ...part, epoch: formerEpoch };
  const migration = role === "copy" ? undefined : currentMigration(placement);
  const { epoch, diskCopy } = placement;
  if (role === "primary") return { ...part, epoch, migration, diskCopy, nextDiskCopy: nextDiskCopyOf(placement) };
  const copy = copyOn(placement, nodeId);
  return { ...NO_TRANSFERS, ...part, epoch: (copy ?? migration ?? placement).epoch, migration, diskCopy: copy };
}

/** A release succeeds without a new generation. One that is undone has the next one, which needs the root disk. */
function afterRelease(request: VmRequest, { generation, release }: VmIntent): VmRequest {
  const isOver = request.keepsPreviousRoot && request.generation === generation && release === undefined;
  return isOver ? { ...request, keepsPreviousRoot: false } : request;
}

/** Limits and volumes change without a new generation. The rest stays, so that the node completes its operation. */
function withLiveSettings(request: VmRequest, intent: VmIntent, placement: VmPlacement): VmRequest {
  const { spec } = request;
  const wanted = effectiveSpecOf({ intent, placement });
  const hasSameVolumes = hasSameContent(spec.disks, wanted.disks);
  if (hasSameVolumes && haveSameLimits(spec, wanted)) return request;
  const { volumes, disks, diskCopies, onNodeLoss, acceptDiskLoss } = wanted;
  return {
    ...request,
    spec: {
      ...spec,
      ...limitsOf(wanted),
      ...(!hasSameVolumes && { volumes, disks, diskCopies, onNodeLoss, acceptDiskLoss }),
    },
    updateCause: intent.operations.find(({ kind }) => kind === "update")?.trace,
  };
}

/** @param cause is the context of the span that has caused it */
export function planRequest(vm: Pick<Vm, "intent" | "placement">, cause: TraceContext | undefined): VmRequest {
  const { intent } = vm;
  const operation = newestOperation(intent);
  return {
    vmId: intent.id,
    project: intent.project,
    vmName: intent.name,
    ...(intent.owner && { owner: intent.owner }),
    spec: effectiveSpecOf(vm),
    desiredState: intent.desiredState,
    generation: intent.generation,
    restartGeneration: intent.restartGeneration,
    force: intent.force,
    cause,
    origin: intent.origin,
    operationId: operation.operationId,
    operationKind: operation.kind,
    operationTimeMs: operation.timeMs,
    imageDigest: intent.imageDigest,
    isImageShared: intent.isImageShared,
    imageDiskBytes: intent.imageDiskBytes,
    rootResetTimeMs: intent.rootResetTimeMs,
    ...(intent.rootImage && { rootImage: intent.rootImage }),
    ...(intent.programControl && { programControl: intent.programControl }),
    ...(intent.secretVersions && { secretVersions: intent.secretVersions }),
    ...(intent.release?.earlier && { keepsPreviousRoot: true }),
    ...((intent.owner ?? intent.release)?.mustPassCheck && { mustPassCheck: true }),
  };
}

/** The VM boots, even if its node has its saved memory. */
export function givesUpMemory({ operationKind, owesRestart }: VmRequest): boolean {
  return operationKind === "restart" || owesRestart === true;
}

/** Tells a node to give up a VM that it has reported as an orphan. A node can report any ID, so it gets no settings. */
export function planRecall(intent: VmIntent, placement: VmPlacement, nodeId: string): VmAssignment {
  const request = planRequest({ intent, placement }, newestOperation(intent).trace);
  const unknown = { spec: unknownSpec, imageDigest: "", rootImage: undefined, secretVersions: undefined };
  return { ...request, ...partOf(placement, nodeId, placement.epoch), ...unknown, force: true };
}

/** A node ends its present role with this before it takes another one. */
export function asFormer(assignment: VmAssignment): VmAssignment {
  return { ...assignment, ...NO_TRANSFERS, role: "former", force: true };
}

/** Returns the operation that decided the desired state. Every intent has at least the creation. */
export function newestOperation(intent: VmIntent): VmOperation {
  return intent.operations.find(({ kind }) => kind !== "update") ?? creationOf(intent);
}
