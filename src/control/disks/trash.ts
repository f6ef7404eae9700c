/**
 * Undoes deletions of data. Nothing is copied or moved for that:
 *
 * - The node of a deleted VM sets its disks aside, like older disks. The assignment that told it so outlives the VM, and has
 *   its settings. To restore it, the VM gets a new record, and goes back to these disks.
 * - A deleted volume is an object in the project `TRASH`, and keeps its files.
 */
import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { objectAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { objectNameTaken } from "#kinds/object-errors.ts";
import { dataOf, statusOfVolume, userOf, volumeKind, withData } from "#kinds/volume.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { imageOfVm } from "#model/image/image.ts";
import { parseObjectName, parseVmName, parseVmReference } from "#model/names.ts";
import { projectOrDefault } from "#model/project.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { parseDiskName, splitVolume } from "#model/vm/vm-disk.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type DeletedVm, type TrashEntry, trashOf } from "#store/cache/trash-content.ts";
import type { TrashRepository, TrashWrite } from "#store/repositories/trash-repository.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "../admission.ts";
import type { Request } from "../request.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { planAssignment } from "../scheduler/plan-assignment.ts";
import { createPlacementPlanner } from "../scheduler/plan-placements.ts";

export interface TrashRequest extends Request {
  /** ID or name. */
  readonly item: string;
  /** For a restore. Absent or empty: the name that it had. */
  readonly newName?: string | undefined;
}

export interface Trash {
  list(project: string | undefined): readonly TrashItem[];
  /** @throws BlixardError OBJECT_NOT_FOUND, OBJECT_NAME_TAKEN, VM_NAME_TAKEN, IMAGE_NOT_FOUND, VM_STATE_CONFLICT, QUOTA_EXCEEDED, STORE_* */
  restore(request: TrashRequest, signal?: AbortSignal): Promise<TrashItem>;
  /** @throws BlixardError OBJECT_NOT_FOUND, STORE_* */
  purge(request: TrashRequest, signal?: AbortSignal): Promise<TrashItem>;
}

export function createTrash(options: AdmissionOptions & { readonly repository: TrashRepository }): Trash {
  const { cache, clock, repository } = options;

  const accept =
    (verb: "restore" | "purge", plan: typeof planRestore) =>
    async (request: TrashRequest, signal?: AbortSignal): Promise<TrashItem> => {
      const reference = parseVmReference(request.item, "item");
      const { item } = await admit(options, request, signal, {
        action: `${verb} from the trash`,
        content: { reference, newName: request.newName },
        span: objectAdmit,
        attributes: () => ({
          "blixard.object.kind": "trash",
          "blixard.object.name": reference,
          "blixard.object.verb": verb === "restore" ? ("create" as const) : ("delete" as const),
        }),
        write(operation) {
          const decide = (view: StoreView): TrashWrite =>
            plan(view, findItem(contentOf(view, operation.project, clock.now()), reference), request, operation);
          return repository(`${verb} ${reference}`, operation, decide, signal);
        },
      });
      return item;
    };

  return {
    list: (project) => contentOf(cache.snapshot(), projectOrDefault(project), clock.now()).map(({ item }) => item),
    restore: accept("restore", planRestore),
    purge: accept("purge", (_view, found) => planPurge(found)),
  };
}

function contentOf(view: StoreView, project: string, nowMs: number): readonly TrashEntry[] {
  return trashOf(view, project).filter(({ item }) => item.purgeTime && timestampMs(item.purgeTime) > nowMs);
}

function findItem(content: readonly TrashEntry[], reference: string): TrashEntry {
  const matching = content.filter(({ item }) => item.id === reference || item.name === reference);
  const [found] = matching;
  if (found !== undefined && matching.length === 1) return found;
  const options = { field: "item", hint: "`blixard trash list` shows what can be restored, with the IDs." };
  throw found === undefined
    ? new BlixardError("OBJECT_NOT_FOUND", `the trash has no VM or volume ${reference}`, options)
    : new BlixardError("INVALID_ARGUMENT", `${matching.length} items in the trash are named ${reference}`, options);
}

function planPurge(found: TrashEntry): TrashWrite {
  const { item: answer } = found;
  if ("vm" in found) {
    const { nodeId, assignment: before } = found.vm;
    return {
      kind: "vm",
      answer,
      nodeId,
      before,
      after: { ...before.value, purgeTimeMs: before.value.operationTimeMs },
    };
  }
  const { deletion } = dataOf(found.volume);
  const after = withData(found.volume, { deletion: deletion && { ...deletion, purged: true } });
  return { kind: "volume", answer, before: found.volume, after };
}

function planRestore(
  view: StoreView,
  found: TrashEntry,
  request: TrashRequest,
  operation: AdmittedOperation,
): TrashWrite {
  const { project } = operation;
  const given = request.newName || found.item.name;
  const answer = { ...found.item, name: given };
  if ("vm" in found) {
    requireHostAccess({ principal: request.principal, view }, found.vm.assignment.value.spec);
    const { formerVolumes = [] } = found.vm.assignment.value;
    const { free = [], missing = [] } = Object.groupBy(formerVolumes, (text) =>
      isFree(view, project, splitVolume(text).name) ? "free" : "missing",
    );
    const restored = planVmRestore(view, found.vm, { name: parseVmName(given, "newName"), volumes: free }, operation);
    return { answer: { ...answer, missingVolumes: missing }, ...restored };
  }
  const name = parseDiskName(parseObjectName(volumeKind.name, given, "newName"), "newName");
  if (view.object(volumeKind, project, name) !== undefined) {
    const { code, message } = objectNameTaken({ kind: volumeKind.name, project, name });
    throw new BlixardError(code, message, { field: "newName", hint: OTHER_NAME });
  }
  const { volume: before } = found;
  const after = { ...withData(before, { deletion: undefined }), metadata: { ...before.metadata, project, name } };
  return { kind: "volume", answer, before, after };
}

const OTHER_NAME = "Restore it under another name, with --as NAME.";

function isFree(view: StoreView, project: string, name: string): boolean {
  const volume = view.object(volumeKind, project, name);
  return volume !== undefined && userOf(view, volume) === undefined && statusOfVolume(view, volume).state !== "lost";
}

function planVmRestore(
  view: StoreView,
  deleted: DeletedVm,
  { name, volumes }: { readonly name: string; readonly volumes: readonly string[] },
  operation: AdmittedOperation,
) {
  const { nodeId, assignment: before, epochs } = deleted;
  const { operationId, trace, timeMs, caller } = operation;
  const { vmId, project, spec, imageDigest, imageDiskBytes, rootResetTimeMs, origin } = before.value;
  const intent: VmIntent = {
    spec: { ...spec, volumes },
    ...{ id: vmId, project, name, imageDigest, imageDiskBytes, rootResetTimeMs, origin },
    isImageShared: before.value.isImageShared === true,
    isNodeLossDefault: !spec.acceptDiskLoss && spec.onNodeLoss === "hold",
    desiredState: "stopped",
    generation: before.value.generation + 1,
    restartGeneration: before.value.restartGeneration,
    force: false,
    createTimeMs: timeMs,
    operations: [{ operationId, kind: "adopt", trace, timeMs, caller }],
    createOperationId: operationId,
  };
  checkVmRestore(view, intent, nodeId);
  const restoredEpoch = epochs.at(-1) ?? 0;
  const epoch = Math.max(before.value.epoch, ...epochs) + 1;
  const placement: VmPlacement = {
    ...{ vmId, nodeId, epoch, timeMs, restoredEpoch, earlierEpochs: epochs },
    ...{ refusals: [], attempts: 1, move: undefined, history: [], exits: [] },
    olderDisks: [{ nodeId, epoch: restoredEpoch, timeMs, reason: "the VM was deleted", isUnknown: false }],
  };
  const after = { ...planAssignment(intent, trace, epoch), restoredEpoch };
  return { kind: "vm", nodeId, before, after, restored: { intent, placement } } as const;
}

function checkVmRestore(view: StoreView, intent: VmIntent, nodeId: string): void {
  const { name, project, spec, imageDigest } = intent;
  if (view.findVm(name, project) !== undefined) {
    throw new BlixardError("VM_NAME_TAKEN", `a VM named ${name} already exists`, {
      field: "newName",
      hint: OTHER_NAME,
    });
  }
  if (view.images.get(imageOfVm(intent))?.value.digest !== imageDigest) {
    throw new BlixardError(
      "IMAGE_NOT_FOUND",
      `VM ${name} needs image ${spec.image} (${imageDigest}), which was deleted`,
      {
        hint: "Import the same image under that name again.",
      },
    );
  }
  const snapshot = placementSnapshot(view, [], Number.POSITIVE_INFINITY);
  const nodes = snapshot.nodes.filter(({ id }) => id === nodeId).map((node) => ({ ...node, cordoned: false }));
  const { refusals } = createPlacementPlanner({ ...snapshot, nodes }).place(pendingOf(view, intent));
  if (refusals.length === 0) return;
  const reasons = refusals.map(({ message }) => message).join("; ");
  throw new BlixardError(
    "VM_STATE_CONFLICT",
    `VM ${name} cannot be restored on ${nodeId}, where its disks are: ${reasons}`,
    {
      hint: "`blixard node list` shows the nodes and what they have left.",
    },
  );
}
