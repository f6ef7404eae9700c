/**
 * The one way to change where a VM and its disks are. One transaction writes the placement, the assignments that follow
 * from it, and the volumes that come or go. It fails if any record has changed on which the decision was based.
 */
import { hasSameContent } from "#base/same-content.ts";
import { nameOf } from "#kinds/kind.ts";
import { linksOfVm } from "#kinds/declared/vm-links.ts";
import { volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { Judgement } from "#model/cluster/node-verdict.ts";
import { imagesOf } from "#model/image/image.ts";
import { vmNotFound } from "#model/not-found.ts";
import { qualifiedName } from "#model/project.ts";
import { completePlacement, planAssignments, planRecall } from "#model/vm/vm-assignments.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { assertDiskSets } from "#disks/rules/disk-set-invariants.ts";
import { firstVolumesOf } from "#disks/rules/vm-volumes.ts";
import type { VmAssignment, VmIntent, VmRequest } from "#model/vm/vm.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { StoreOperation } from "../kv/key-value-store.ts";
import {
  assignmentKey,
  imageUserKey,
  nodeKey,
  objectKey,
  placementKey,
  statusKey,
  verdictKey,
  vmKey,
  vmNameKey,
} from "../kv/keys.ts";
import { assignmentCodec, objectCodec, placementCodec, vmIntentCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import type { ControlWrite } from "./control-batch.ts";
import { linkKeys } from "./link-writes.ts";
import { absent, deleteKey, putRecord, unchanged } from "./transaction-parts.ts";

export interface VmRecords {
  readonly vm: Versioned<VmIntent>;
  readonly placement: Versioned<VmPlacement> | undefined;
  /** The keys are node IDs. */
  readonly assignments: ReadonlyMap<string, Versioned<VmAssignment>>;
}

export interface VolumeWrite {
  readonly before: Versioned<VolumeObject>;
  /** It is undefined if nothing is left of the volume. */
  readonly after: VolumeObject | undefined;
}

export interface PlacementWrite {
  readonly records: VmRecords;
  readonly placement: VmPlacement;
  readonly timeMs: number;
  /** The VM's node gets this request. Default: it keeps the one that it has. */
  readonly request?: VmRequest | undefined;
  /** The VM moves because this node is lost. It must not have registered since, because its guest may then have thawed. */
  readonly lostNode?: Versioned<NodeRegistration> | undefined;
  /** The move follows from this verdict, which ends when the node answers. */
  readonly judgement?: Versioned<Judgement> | undefined;
  readonly volumes?: readonly VolumeWrite[];
  /** These nodes have the VM as an orphan, and must give it up. */
  readonly recalledNodeIds?: readonly string[];
  /** These nodes have nothing of the VM any more, and lose their assignment and their status. */
  readonly finishedNodeIds?: readonly string[];
  /** A deleted VM gives up its name, address and image. Its records end when no node has anything of it. */
  readonly completesDeletion?: boolean;
}

/** It also finds a VM in the trash. @throws BlixardError VM_NOT_FOUND */
export function recordsOf(view: StoreView, vmId: string): VmRecords {
  const vm = view.intents.get(vmId) ?? view.trashedVms.get(vmId);
  if (vm === undefined) throw vmNotFound(vmId);
  const assignments = new Map<string, Versioned<VmAssignment>>();
  for (const nodeId of view.nodeIdsHolding(vmId)) {
    const assignment = view.assignment(nodeId, vmId);
    if (assignment !== undefined) assignments.set(nodeId, assignment);
  }
  return { vm, placement: view.placements.get(vmId), assignments };
}

/** The store must not have this VM yet. */
export function newRecords(value: VmIntent): VmRecords {
  return { vm: { value, modRevision: 0n }, placement: undefined, assignments: new Map() };
}

/** The result has no operations if nothing changes. Pure. */
export function toPlacementWrite(write: PlacementWrite): ControlWrite {
  const { records, lostNode, judgement, recalledNodeIds = [], finishedNodeIds = [] } = write;
  const intent = records.vm.value;
  const { id } = intent;
  const isFirst = (records.placement?.value.epoch ?? 0) === 0 && write.placement.nodeId !== undefined;
  const planned = isFirst ? { ...write.placement, volumes: firstVolumesOf(intent.spec) } : write.placement;
  const placement = completePlacement(intent, planned, write.timeMs);
  assertDiskSets(records.placement?.value, placement);
  const previous = new Map(records.assignments.entries().map(([nodeId, { value }]) => [nodeId, value]));
  const assignments = new Map(planAssignments(intent, placement, previous, write.request));
  for (const nodeId of recalledNodeIds) assignments.set(nodeId, planRecall(intent, placement, nodeId));
  const volumes = (write.volumes ?? []).map(toVolumeWrite);
  // Every writer derives a node's part from the placement. So only a request that is written over needs a comparison.
  const replaced = records.assignments
    .entries()
    .filter(
      ([nodeId, { value }]) => finishedNodeIds.includes(nodeId) || !hasSameContent(assignments.get(nodeId), value),
    );
  const compare = [
    unchanged(vmKey(id), records.vm),
    unchanged(placementKey(id), records.placement),
    ...replaced.map(([nodeId, stored]) => unchanged(assignmentKey(nodeId, id), stored)),
    ...(lostNode === undefined ? [] : [unchanged(nodeKey(lostNode.value.id), lostNode)]),
    ...(judgement === undefined ? [] : [unchanged(verdictKey(judgement.value.nodeId), judgement)]),
    ...volumes.flatMap((volume) => volume.compare),
  ];
  const operations = volumes.flatMap((volume) => volume.operations);
  for (const nodeId of finishedNodeIds) {
    assignments.delete(nodeId);
    operations.push(deleteKey(assignmentKey(nodeId, id)), deleteKey(statusKey(nodeId, id)));
  }
  for (const [nodeId, assignment] of assignments) {
    if (hasSameContent(assignment, previous.get(nodeId))) continue;
    operations.push(
      putRecord(assignmentKey(nodeId, id), assignmentCodec, carryUnknown(previous.get(nodeId), assignment)),
    );
  }
  const isOver = write.completesDeletion === true && assignments.size === 0 && placement.diskSets.length === 0;
  if (write.completesDeletion === true) operations.push(...completeDeletion(intent, isOver));
  if (!isOver && !hasSameContent(placement, records.placement?.value)) {
    operations.push(putRecord(placementKey(id), placementCodec, placement));
  }
  return { id, compare, operations };
}

function completeDeletion(intent: VmIntent, isOver: boolean): readonly StoreOperation[] {
  const { id } = intent;
  const ended = isOver ? [deleteKey(vmKey(id)), deleteKey(placementKey(id))] : [];
  // Another VM may have the name and the address by now.
  if (intent.isDeletionComplete === true) return ended;
  const released = [
    vmNameKey(qualifiedName(intent)),
    ...linkKeys(id, linksOfVm(intent)),
    ...[...imagesOf(intent)].map((image) => imageUserKey(image, id)),
  ];
  const record = isOver ? ended : [putRecord(vmKey(id), vmIntentCodec, { ...intent, isDeletionComplete: true })];
  return [...released.map(deleteKey), ...record];
}

/** A damaged store has lost the VM's intent. Without their assignments, its nodes report it as an orphan. */
export function toWithdrawal(view: StoreView, vmId: string): ControlWrite | undefined {
  const nodeIds = view.nodeIdsHolding(vmId).filter((nodeId) => view.assignment(nodeId, vmId) !== undefined);
  if (nodeIds.length === 0 || view.intents.has(vmId) || view.trashedVms.has(vmId)) return undefined;
  const keys = [placementKey(vmId), ...nodeIds.flatMap((id) => [assignmentKey(id, vmId), statusKey(id, vmId)])];
  return { id: vmId, compare: [absent(vmKey(vmId))], operations: keys.map(deleteKey) };
}

export function toVolumeWrite({ before, after }: VolumeWrite): ControlWrite {
  const key = objectKey(nameOf(volumeKind, before.value));
  const operation = after === undefined ? deleteKey(key) : putRecord(key, objectCodec(volumeKind), after);
  const operations = hasSameContent(after, before.value) ? [] : [operation];
  return { id: before.value.metadata.id, compare: [unchanged(key, before)], operations };
}

export function versionedVolume(view: StoreView, value: VolumeObject): Versioned<VolumeObject> {
  return { value, modRevision: view.objectRevision(nameOf(volumeKind, value)) ?? 0n };
}
