/** Decides how an item of the trash comes back. Pure. */
import { lastWriterOfVm } from "#model/vm/vm-intent.ts";
import { create } from "@bufbuild/protobuf";
import { RestoredObjectSchema, type TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import type { Kind } from "#kinds/kind.ts";
import { objectNameTaken } from "#kinds/object-errors.ts";
import { refusalOfAddress, refusalOfPorts } from "#kinds/declared/vm-links.ts";
import { checkVolumeRestore, continueVolumeFrom } from "../volumes/volume-changes.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import type { Principal } from "#model/access/principal.ts";
import { type DiskSet, expireWithOwner } from "../rules/disk-set.ts";
import { imageCandidates, type ImageManifest } from "#model/image/image.ts";
import { allImageVersions, findImageVersion } from "#model/image/image-versions.ts";
import { diskBytesOfImage, newIntent } from "#model/image/vm-from-image.ts";
import { invalid, parseObjectName, parseVmName } from "#model/names.ts";
import { SHARED } from "#model/project.ts";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import { moveVm, newPlacement } from "#model/vm/move-vm.ts";
import { followDiskReports } from "../rules/vm-disk-sets.ts";
import { parseDiskName, splitVolume } from "#model/vm/vm-disk.ts";
import { fixedAddressOf, type VmNetwork } from "#model/vm/vm-network.ts";
import { nextEpoch } from "#model/vm/vm-placement.ts";
import type { VmDescription, VmIntent, VmSettings } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { OrphanEntry, TrashEntry, VmEntry, VolumeEntry } from "#store/cache/trash-content.ts";
import type { RestoredObject, TrashWrite } from "#store/repositories/trash-repository.ts";
import { isTestVmId } from "#store/repositories/vm-repository.ts";
import { newRecords, recordsOf } from "#store/writes/placement-write.ts";
import { type AdmittedOperation, vmOperationOf } from "#control/admission.ts";
import { pendingOf, placementSnapshot } from "#control/scheduler/placement-snapshot.ts";
import { createPlacementPlanner } from "#control/scheduler/plan-placements.ts";
import { checkGoingBack, planGoingBack, renewReleasedFiles } from "./go-back.ts";
import {
  type Destination,
  hasSameName,
  planDeletedSecret,
  planDeletedVolume,
  planSecretsOfVm,
  planVolumesOfVm,
} from "./plan-restored-objects.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { requireRightToRestore } from "#control/secret/secret-rights.ts";
import { secretNamesOf } from "#model/secret/vm-secrets.ts";

export interface TrashRestore extends AdmittedOperation, Destination {
  readonly principal: Principal | undefined;
  readonly newName: string | undefined;
  readonly acceptsMissingVolumes: boolean;
}

const OTHER_NAME = "Restore it under another name, with --as NAME.";

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_NAME_TAKEN, VM_NAME_TAKEN, IMAGE_NOT_FOUND, VM_STATE_CONFLICT */
export function planTrashRestore(view: StoreView, entry: TrashEntry, restore: TrashRestore): TrashWrite {
  if (entry.kind === "orphan") return adoptOrphan(view, entry, restore);
  if (entry.kind === "secret") {
    requireRightToRestore(restore.principal, entry.secret);
    const name = requireFreeName(view, secretKind, entry.item, restore);
    return { kind: "object", answer: { ...entry.item, name }, change: planDeletedSecret(entry, name, restore) };
  }
  const { item: answer, sets } = entry;
  const set = sets.at(-1);
  if (set === undefined) throw new BlixardError("INTERNAL", "an item of the trash has no disk set");
  if (entry.kind === "vm" && entry.intent.isDeletionComplete === true) return restoreVm(view, entry, set, restore);
  if (entry.kind === "volume" && dataOf(entry.volume).deletion) return restoreVolume(view, entry, restore);
  if (restore.newName !== undefined) {
    throw invalid("newName", `${answer.name} still exists, and keeps its name`, "Leave out --as.");
  }
  if (entry.kind === "volume") {
    checkVolumeRestore(view, entry.volume, set);
    const after = continueVolumeFrom(entry.volume, set, restore.timeMs);
    return { kind: "object", answer, change: { kind: volumeKind, before: entry.volume, after } };
  }
  const vm = findVm(view, entry.intent.id, entry.intent.project);
  checkGoingBack(view, vm, set);
  requireDisksOn(view, set, answer.name);
  const { placement, volumes } = renewReleasedFiles(view, entry.placement, set, restore.timeMs);
  return { kind: "vm", answer, write: { ...planGoingBack(view, placement, set, restore), volumes } };
}

function restoreVolume(view: StoreView, entry: VolumeEntry, restore: TrashRestore): TrashWrite {
  const name = parseDiskName(requireFreeName(view, volumeKind, entry.item, restore), "newName");
  return { kind: "object", answer: { ...entry.item, name }, change: planDeletedVolume(entry, name, restore) };
}

function requireFreeName(view: StoreView, kind: Kind, item: TrashItem, { project, newName }: TrashRestore): string {
  const name = parseObjectName(kind.name, newName ?? item.name, "newName");
  if (view.object(kind, project, name) === undefined) return name;
  const { code, message } = objectNameTaken({ kind: kind.name, project, name });
  throw new BlixardError(code, message, { field: "newName", hint: OTHER_NAME });
}

function restoreVm(view: StoreView, entry: VmEntry, set: DiskSet, restore: TrashRestore): TrashWrite {
  const { intent: deleted, item } = entry;
  const { timeMs } = restore;
  const own = planVolumesOfVm(view, deleted, restore);
  const secrets = planSecretsOfVm(view, deleted, restore);
  const spec = secrets.withNames({ ...deleted.spec, volumes: own.volumes });
  const fresh = intentFrom(
    view,
    deleted.id,
    { ...deleted, ...digestsOf(deleted), vmName: deleted.name, spec },
    restore,
  );
  const earlier = pendingSettingsOf(view, deleted, fresh);
  const isGone = (name: string): boolean =>
    secrets.replaced.includes(name) && view.object(secretKind, restore.project, name) === undefined;
  const isPossible = earlier !== undefined && !secretNamesOf(earlier.spec).some(isGone);
  const pending = isPossible ? { ...earlier, spec: secrets.withNames(earlier.spec) } : undefined;
  if (pending !== undefined) requireHostAccess({ principal: restore.principal, view }, pending.spec);
  const intent = {
    ...fresh,
    pending,
    appliedFrom: hasSameName(item, fresh) ? deleted.appliedFrom : undefined,
    valueSources: deleted.valueSources,
    lastWriter: lastWriterOfVm(deleted),
    isNodeLossDefault: deleted.isNodeLossDefault,
    generation: deleted.generation + 1,
    origin: deleted.origin,
  };
  requireRoomOn(view, intent, set.nodeId);
  requireDisksOn(view, set, item.name);
  if (own.missing.length > 0 && !restore.acceptsMissingVolumes) throw lacksVolumes(item.name, own.missing);
  const restored = [...own.restored, ...secrets.restored];
  const diskSets = expireWithOwner(entry.placement.diskSets, undefined);
  const disks = diskSets.find(({ id, nodeId }) => id === set.id && nodeId === set.nodeId);
  const destination = { nodeId: set.nodeId, disks, epoch: nextEpoch(entry.placement), timeMs, move: undefined };
  const { volumes, recoveryTimeMs, guestReports, requestedSnapshots } = entry.placement;
  const placement = moveVm(
    { ...newPlacement(intent.id, timeMs), diskSets, volumes, recoveryTimeMs, guestReports, requestedSnapshots },
    destination,
    undefined,
  );
  const droppedPendingSettings = deleted.pending !== undefined && pending === undefined;
  const answer = {
    ...item,
    name: intent.name,
    missingVolumes: own.missing,
    restoredObjects: describeRestored(restored, restore),
    replacedSecrets: secrets.replaced.filter((name) => !isGone(name)),
    droppedPendingSettings,
    ...findDroppedAddress(deleted, intent),
  };
  return { kind: "vm", answer, intent, restored, write: { records: recordsOf(view, intent.id), placement, timeMs } };
}

/** A description names the image below the root disk first, and settings name that of the main program. */
function digestsOf({ imageDigest, rootImage }: VmSettings): Pick<VmDescription, "imageDigest" | "mainImageDigest"> {
  return rootImage === undefined ? { imageDigest } : { imageDigest: rootImage.digest, mainImageDigest: imageDigest };
}

function lacksVolumes(vmName: string, missing: readonly string[]): BlixardError {
  const names = missing.map((text) => `volume ${splitVolume(text).name}`).join(" and ");
  const message = `VM ${vmName} would come back without ${names}, so its guest would find no data there`;
  return new BlixardError("VM_STATE_CONFLICT", message, {
    field: "acceptMissingVolumes",
    hint: "Detach such a volume from its other VM, or restore it from the trash first. To do without it, add --yes, or set acceptMissingVolumes.",
  });
}

function describeRestored(restored: readonly RestoredObject[], { entries }: TrashRestore) {
  return restored.map(({ kind, after: { metadata } }) => {
    const formerName = entries.find(({ item }) => item.id === metadata.id)?.item.name ?? "";
    return create(RestoredObjectSchema, { kind: kind.name, name: metadata.name, formerName });
  });
}

/** Another image may be gone by now, and a new root disk would erase the one that the user wants back. */
function pendingSettingsOf(
  view: StoreView,
  { pending, ...deleted }: VmIntent,
  restored: VmIntent,
): VmSettings | undefined {
  if (pending?.imageDigest !== deleted.imageDigest || pending.rootResetTimeMs !== deleted.rootResetTimeMs)
    return undefined;
  if (refusalOfPorts(view, restored.project, pending.spec.network) !== undefined) return undefined;
  const { image, volumes } = restored.spec;
  const network = withPossibleAddress(view, restored.project, pending.spec.network);
  return {
    ...pending,
    secretVersions: undefined,
    isImageShared: restored.isImageShared,
    ...(pending.rootImage && { rootImage: restored.rootImage }),
    spec: { ...pending.spec, image, volumes, network },
  };
}

/** The VM's successor may have its fixed address by now. That must not keep a user from the old data. */
function withPossibleAddress(view: StoreView, project: string, network: VmNetwork): VmNetwork {
  if (network.kind !== "private" || refusalOfAddress(view, project, network) === undefined) return network;
  const { address: _taken, ...others } = network;
  return others;
}

function findDroppedAddress(before: Pick<VmIntent, "spec">, after: VmIntent): { readonly droppedAddress?: string } {
  const address = fixedAddressOf(before.spec.network);
  return address === undefined || address === fixedAddressOf(after.spec.network) ? {} : { droppedAddress: address };
}

/** The VM keeps its guest and its state, because nobody knows whether a stopped guest should run. */
function adoptOrphan(view: StoreView, { item, orphan }: OrphanEntry, restore: TrashRestore): TrashWrite {
  const { vmId, nodeId, state } = orphan;
  const { timeMs } = restore;
  const { description } = orphan.orphan ?? {};
  if (isTestVmId(vmId)) {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${item.name || vmId} only tests a backup, and ends by itself`, {
      hint: "To get its data, use `blixard backup restore`.",
    });
  }
  if (description === undefined) {
    throw new BlixardError(
      "VM_STATE_CONFLICT",
      `the specification of VM ${vmId} is missing, so it cannot be restored`,
      {
        hint: `Its disks are on node ${nodeId}, in vms/${vmId}/guest or vms/${vmId}.older below the data directory. They may be the only ones with this data, so copy them before you purge the item.`,
      },
    );
  }
  const isDown = state === "stopped" || state === "failed";
  const desiredState = isDown ? "stopped" : state === "paused" ? "paused" : "running";
  const { withNames, restored } = planSecretsOfVm(view, description, restore);
  const single = outsideItsGroup(view, { ...description, spec: withNames(description.spec) });
  const intent = { ...intentFrom(view, vmId, single, restore), desiredState } as const;
  const found = followDiskReports(newPlacement(vmId, timeMs), orphan, { isDeleted: false, timeMs });
  const active = orphan.diskSets?.find((report) => report.state === "active");
  const disks = found.diskSets.find(({ id }) => id === active?.id);
  const placement = moveVm({ ...found, recoveryTimeMs: timeMs }, { nodeId, disks, timeMs, move: undefined }, undefined);
  const write = { records: newRecords(intent), placement, timeMs };
  const restoredObjects = describeRestored(restored, restore);
  return {
    kind: "vm",
    answer: { ...item, name: intent.name, restoredObjects, ...findDroppedAddress(description, intent) },
    intent,
    restored,
    write,
  };
}

/** A member comes back as a single VM, which no release replaces. So the services of its group must not select it. */
function outsideItsGroup(view: StoreView, description: VmDescription): VmDescription {
  const { project, vmName, spec } = description;
  const group = spec.labels[groupKind.name] ?? "";
  const wasMember = vmName.startsWith(`${group}-v`) && view.object(groupKind, project, group) !== undefined;
  return wasMember ? { ...description, spec: { ...spec, labels: {} } } : description;
}

/** The VM is like a new one, but has its old ID, by which its node finds the disks. */
function intentFrom(view: StoreView, vmId: string, description: VmDescription, restore: TrashRestore): VmIntent {
  const { project, principal } = restore;
  const name = parseVmName(restore.newName ?? description.vmName, "newName");
  if (view.findVm(name, project) !== undefined) {
    throw new BlixardError("VM_NAME_TAKEN", `a VM named ${name} already exists`, {
      field: "newName",
      hint: OTHER_NAME,
    });
  }
  requireHostAccess({ principal, view }, description.spec);
  const base = findImage(view, { ...description, project });
  const { mainImageDigest: imageDigest } = description;
  const image = imageDigest === undefined ? base : findImage(view, { ...description, project, imageDigest });
  const rootImage = { name: base.name, digest: base.digest, isShared: base.project === SHARED };
  const root = image === base ? undefined : { image: rootImage, diskBytes: diskBytesOfImage(base) };
  const network = withPossibleAddress(view, project, description.spec.network);
  const spec = { ...description.spec, image: image.name, network };
  // Its user has not chosen to wait for the node: that follows from the copies.
  const values = spec.diskCopies > 1 || spec.volumes.length > 0 ? { ...spec, onNodeLoss: undefined } : spec;
  // A template decides only the first settings of a VM, which may have changed since.
  const { guest: _guest, ...plainImage } = image;
  return {
    ...newIntent(vmId, { ...restore, name, spec: values, desiredState: "stopped", root }, plainImage),
    rootResetTimeMs: description.rootResetTimeMs,
    // Its disks may come with saved memory, which only their node knows.
    suspension: "earlier",
    operations: [vmOperationOf(restore, "adopt")],
  };
}

/** Finds the image from which the disks were made. It may have another name now, but no other project. */
function findImage(view: StoreView, { project, vmName, spec, imageDigest }: VmDescription): ImageManifest {
  const fits = (image: ImageManifest): boolean =>
    image.digest === imageDigest && [project, SHARED].includes(image.project);
  const named = imageCandidates({ project, name: spec.image }).map((name) => findImageVersion(view, name, imageDigest));
  const image = named.find((each) => each !== undefined) ?? allImageVersions(view).find(fits);
  if (image !== undefined) return image;
  throw new BlixardError(
    "IMAGE_NOT_FOUND",
    `VM ${vmName} needs image ${spec.image} (${imageDigest}), which does not exist`,
    {
      hint: "Import the same files again, under any name.",
    },
  );
}

function requireRoomOn(view: StoreView, intent: VmIntent, nodeId: string): void {
  const snapshot = placementSnapshot(view, [], Number.POSITIVE_INFINITY);
  const nodes = snapshot.nodes.filter(({ id }) => id === nodeId).map((node) => ({ ...node, cordoned: false }));
  const pending = { ...pendingOf(view, intent), leavingNodeIds: [] };
  const { refusals } = createPlacementPlanner({ ...snapshot, nodes }).place(pending);
  if (refusals.length === 0) return;
  const reasons = nodes.length === 0 ? "it was removed" : summarizeRefusals(refusals).join("; ");
  const message = `VM ${intent.name} cannot be restored on ${nodeId}, where its disks are: ${reasons}`;
  throw new BlixardError("VM_STATE_CONFLICT", message, {
    hint: "`blixard node list` shows the nodes and what they have left.",
  });
}

/** A node makes a VM's disks at its first start. A VM that went back to disks that were never made could not start. */
function requireDisksOn(view: StoreView, { id, nodeId, ownerId, state, hasData }: DiskSet, vmName: string): void {
  if (hasData || state === "found") return;
  const { hasDisks, diskSets = [] } = view.status(nodeId, ownerId)?.value ?? {};
  // A set that is still active may be only a label.
  if (hasDisks || diskSets.some((report) => report.id === id && report.state === "idle")) return;
  const message = `${nodeId} has not reported yet that it has these disks of VM ${vmName}`;
  const hint = "Try again in a moment. If the node never made them, they leave the trash.";
  throw new BlixardError("VM_STATE_CONFLICT", message, { field: "item", hint });
}
