/** Decides whether a user may give up an item of the trash, and lets its disk sets expire. Pure. */
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { dataOf, statusOfVolume, volumeKind, withData } from "#kinds/declared/volume.ts";
import { type DiskSet, isRestorable, purgeDiskSet } from "../rules/disk-set.ts";
import { newIntent } from "#model/image/vm-from-image.ts";
import { newPlacement } from "#model/vm/move-vm.ts";
import { unknownSpec } from "#model/vm/vm-assignments.ts";
import { followDiskReports } from "../rules/vm-disk-sets.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { OrphanEntry, TrashEntry } from "#store/cache/trash-content.ts";
import type { TrashWrite } from "#store/repositories/trash-repository.ts";
import { newRecords, type PlacementWrite, recordsOf } from "#store/writes/placement-write.ts";
import { type AdmittedOperation, vmOperationOf } from "#control/admission.ts";

/** @throws BlixardError VM_STATE_CONFLICT */
export function planPurge(view: StoreView, entry: TrashEntry, operation: AdmittedOperation): TrashWrite {
  const { item: answer } = entry;
  if (entry.kind === "orphan") return { kind: "vm", answer, write: planOrphanDeletion(view, entry, operation) };
  if (entry.kind === "secret")
    return { kind: "object", answer, change: { kind: secretKind, before: entry.secret, after: undefined } };
  const isChosen = (set: DiskSet): boolean =>
    answer.state === "deleted" ? set.state !== "found" : set.id === answer.id && isRestorable(set);
  const purge = (sets: readonly DiskSet[]) => sets.map((set) => (isChosen(set) ? purgeDiskSet(set) : set));
  if (entry.kind === "volume") {
    const { volume } = entry;
    const { state } = statusOfVolume(view, volume);
    if (!dataOf(volume).deletion && (state === "lost" || state === "unavailable")) throw mayBeLast(answer, state);
    const after = withData(volume, { diskSets: purge(dataOf(volume).diskSets) });
    return { kind: "object", answer, change: { kind: volumeKind, before: volume, after } };
  }
  const { intent } = entry;
  const { state } = view.vm(intent.id)?.status ?? {};
  // A deletion waits for as long as older disks may have a volume that is missing elsewhere.
  if (state !== "running" && state !== "paused" && !isBeingDeleted(intent)) throw mayBeLast(answer, state);
  // The user accepts the guest as it is, even if it has not reported. A deleted VM has no guest to accept.
  const guestReports = isBeingDeleted(intent) ? entry.placement.guestReports : false;
  const placement = { ...entry.placement, diskSets: purge(entry.placement.diskSets), guestReports };
  return { kind: "vm", answer, write: { records: recordsOf(view, intent.id), placement, timeMs: operation.timeMs } };
}

/** The orphan gets the record of a deleted VM, and then ends like any other. */
function planOrphanDeletion(
  view: StoreView,
  { item, orphan }: OrphanEntry,
  operation: AdmittedOperation,
): PlacementWrite {
  const { vmId } = orphan;
  const { timeMs } = operation;
  const intent: VmIntent = {
    ...newIntent(
      vmId,
      { ...operation, name: item.name || vmId, spec: unknownSpec, desiredState: "stopped" },
      undefined,
    ),
    // If nobody knows its project, what other nodes have of it must not get the project of the request.
    project: item.project,
    trashProjectId: view.object(projectKind, item.project, item.project)?.metadata.id,
    desiredState: "deleted",
    operations: [vmOperationOf(operation, "delete")],
    expiry: { state: "purged" },
    isDeletionComplete: true,
  };
  const found = followDiskReports(newPlacement(vmId, timeMs), orphan, { isDeleted: true, timeMs });
  const placement = { ...found, isLeaving: true, diskSets: found.diskSets.map(purgeDiskSet) };
  return { records: newRecords(intent), placement, timeMs, recalledNodeIds: [orphan.nodeId] };
}

function mayBeLast({ kind, name }: TrashItem, state: string | undefined): BlixardError {
  const owner = kind === "vm" ? "VM" : kind;
  return new BlixardError(
    "VM_STATE_CONFLICT",
    `${owner} ${name} is ${state}, so its older disks may be the only good ones`,
    {
      field: "item",
      hint: `They can be purged when it works again. \`blixard ${kind} get ${name}\` shows why it does not.`,
    },
  );
}
