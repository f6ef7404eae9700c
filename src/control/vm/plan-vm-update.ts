/**
 * Decides whether the settings of a VM can change, and when. Pure.
 *
 *   no guest has the settings ──► they change now
 *   a guest runs or is suspended ──► they are pending ──► a user starts or restarts the VM ──► they change
 *
 * Automatic restarts and moves keep the settings, so a failure never replaces a root disk.
 */
import { isDeepStrictEqual } from "node:util";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import { mayStartWithoutDisks } from "#disks/rules/disk-copy.ts";
import { activeNodesOf } from "#model/vm/vm-assignments.ts";
import { BlixardError } from "#base/errors.ts";
import type { NodeResources } from "#model/cluster/node.ts";
import { parseVmNetwork } from "#model/vm/vm-network.ts";
import { resourcesOfVm } from "#model/cluster/vm-resources.ts";
import {
  applyVmChanges,
  costOf,
  differingWithImage,
  findRootChange,
  hasDataOnRoot,
  refuseFixedFields,
  requireGrowth,
  requireKeptDisks,
  type VmChanges,
} from "#model/vm/vm-update.ts";
import { requestFieldName, type VmFieldName, vmFields, type VmSpecValues } from "#model/vm/vm-fields.ts";
import type { Vm, VmIntent, VmSettings } from "#model/vm/vm.ts";
import { refusePastLifetime } from "#model/vm/vm-lifetime.ts";
import { givesImageCheckPatience, isTimeOfCheck, withoutCheckTimes } from "#model/vm/ready-patience.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { neighbourOf } from "#store/cache/vm-index.ts";
import {
  isBeingDeleted,
  isStopped,
  isSuspended,
  needsStop,
  type UpdatedSettings,
  wantedSettings,
} from "#model/vm/vm-intent.ts";
import { type ImageManifest, isContainerImage } from "#model/image/image.ts";
import { diskBytesOfImage, fitToImage } from "#model/image/vm-from-image.ts";
import { invalid } from "#model/names.ts";
import { type ChangeKind, stateConflict } from "./operation-legality.ts";
import { checkUserData } from "./user-data.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import type { SchedulableNode } from "../scheduler/nodes-and-vms.ts";
import { createPlacementPlanner } from "../scheduler/plan-placements.ts";
import { type GivesWay, withVolumes } from "#disks/volumes/volume-changes.ts";
import { completeFilesOf, dataOf, userOf, volumeKind } from "#kinds/declared/volume.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";

/** The whole spec after the changes. @throws BlixardError INVALID_ARGUMENT, VM_STATE_CONFLICT */
export function mergeVmChanges(intent: VmIntent, changes: VmChanges, image: ImageManifest): VmSpecValues {
  requireExpectedNetwork(intent, changes);
  const values = applyVmChanges(wantedSettings(intent), changes);
  // The default depends on whether the image has a disk.
  const isDecided = intent.imageDiskBytes > 0 === diskBytesOfImage(image) > 0;
  return { ...values, rootDisk: isDecided ? intent.spec.rootDisk : undefined };
}

export interface WantedSpec {
  readonly values: VmSpecValues;
  /** The image that the values name. */
  readonly image: ImageManifest;
  /** The user accepts that the content of a persistent root disk is lost. */
  readonly replaceRootDisk: boolean;
  readonly timeMs: number;
  /** The user has given all settings, so a stopped VM has nothing left that is pending. Default false. */
  readonly isWhole?: boolean;
}

/** @throws BlixardError INVALID_ARGUMENT, VM_STATE_CONFLICT, DISK_WOULD_BE_LOST */
export function planVmUpdate(view: StoreView, vm: Vm, wanted: WantedSpec): UpdatedSettings {
  const { intent, placement } = vm;
  const fitted = checkVmUpdate(vm, wanted, () => fitToImage(wanted.values, wanted.image));
  // Only a start gives the VM newer values of its secrets.
  const next = { ...fitted, ...(intent.secretVersions && { secretVersions: intent.secretVersions }) };
  // A VM without a node does not run, and is placed with its new settings.
  if (placement?.nodeId === undefined) return { ...next, pending: undefined };
  if (needsNodeCheck(vm, next, wanted.isWhole)) requirePossibleOnNode(view, vm, next);
  const differing = differingWithImage(intent, next);
  const immediateFields = selectImmediate(differing, vm, next);
  if (immediateFields.length === differing.length) return { ...next, pending: undefined };
  // Pending settings stay pending, because the start checks them again.
  if (isStopped(vm) && (intent.pending === undefined || wanted.isWhole)) return { ...next, pending: undefined };
  const { spec, imageDigest, isImageShared, imageDiskBytes, isNodeLossDefault, rootResetTimeMs } = intent;
  const immediate = Object.fromEntries(immediateFields.map((name) => [name, next.spec[name]]));
  const active = { imageDigest, isImageShared, imageDiskBytes, isNodeLossDefault, rootResetTimeMs };
  const volumes = intent.hasImageVolumes && { hasImageVolumes: true };
  const root = intent.rootImage && { rootImage: intent.rootImage };
  return { ...active, ...volumes, ...root, spec: { ...spec, ...immediate }, pending: next };
}

/**
 * The rules that do not depend on the VM's node. An apply also asks while the image is still missing.
 * @throws as `planVmUpdate`
 */
export function checkVmUpdate(
  vm: Vm,
  wanted: Omit<WantedSpec, "image"> & { readonly image: ImageManifest | undefined },
  settingsOf: () => VmSettings,
): VmSettings {
  const { intent } = vm;
  if (isBeingDeleted(intent)) throw stateConflict("update", vm);
  const { values, image } = wanted;
  if (image?.guest !== undefined && values.image !== intent.spec.image) {
    const hint = "Use an image, or create another VM from the template.";
    throw invalid("spec.image", `${image.name} is a template, whose guest only a new VM can continue`, hint);
  }
  refusePastLifetime(intent, values.lifetimeMs, wanted.timeMs);
  // Only a container image can take the volumes of another one.
  const losesVolumes = image !== undefined && !isContainerImage(image);
  return planSettings(losesVolumes ? { ...intent, hasImageVolumes: false } : intent, settingsOf(), wanted);
}

/** Returns whether the update changes anything that the VM's node must be able to follow. */
export function needsNodeCheck(vm: Vm, next: VmSettings, isWhole = false): boolean {
  const before = isWhole && isStopped(vm) ? vm.intent : wantedSettings(vm.intent);
  return differingWithImage(before, next).some(
    (name) => !["labels", "protect", "lifetimeMs", "failoverDelayMs"].includes(name),
  );
}

/** Returns the fields that an update changes without a start. */
export function selectImmediate(fields: readonly VmFieldName[], vm: Vm, next: VmSettings): readonly VmFieldName[] {
  // Saved memory expects the disks that it had, and a paused guest cannot take new ones.
  const keepsDisks = vm.intent.desiredState === "paused" || isSuspended(vm) || vm.status.hasSavedMemory;
  const atOnce = fields.filter(
    (name) => costOf(name, vm.intent, next) === "at-once" && !(name === "disks" && keepsDisks),
  );
  // A service of Compose loses its patience when another one begins to wait for it, and must not restart for that.
  const felt = differingWithImage(
    { ...vm.intent, spec: withoutCheckTimes(vm.intent.spec) },
    { ...next, spec: withoutCheckTimes(next.spec) },
  );
  const hasPassed = vm.status.readiness === "guest" && vm.status.state === "running";
  // After a move, a guest of 0.2.0 would read only the beginning of its longer script of settings.
  const keepsScript = vm.status.machine?.runtime !== undefined || !givesImageCheckPatience(vm.intent.spec, next.spec);
  if (hasPassed && keepsScript && felt.every((name) => atOnce.includes(name) && name !== "disks"))
    return fields.filter((name) => atOnce.includes(name) || isTimeOfCheck(name) || name === "programs");
  if (!atOnce.includes("disks") || vm.intent.spec.onNodeLoss === "hold") return atOnce;
  // From the moment that it has a persistent disk, the VM must not start elsewhere without its user's consent.
  return fields.filter((name) => atOnce.includes(name) || name === "onNodeLoss" || name === "acceptDiskLoss");
}

/** The rules that depend neither on the VM's state nor on its node. @throws as `planVmUpdate` */
export function planSettings(
  intent: VmIntent,
  next: VmSettings,
  { replaceRootDisk, timeMs }: Pick<WantedSpec, "replaceRootDisk" | "timeMs">,
): VmSettings {
  const changed = differingWithImage(intent, next);
  const keepsRoot = intent.imageDiskBytes > 0 && next.imageDiskBytes > 0;
  // The root of a service of Compose is disposable. It is persistent only while the service has volumes.
  const isOfCompose = [intent, next].every(({ spec }) => spec.labels[SERVICE_LABEL] !== undefined);
  refuseFixedFields(changed.filter((name) => name !== "rootDisk" || (keepsRoot && !isOfCompose)));
  requireKeptDisks(intent.spec.disks, next.spec.disks);
  if (changed.includes("userData")) checkUserData(next.spec.userData);
  const field = findRootChange(intent, next);
  if (field === undefined) {
    const { rootImage, rootResetTimeMs } = intent;
    // The size of the VM's own image says nothing about a root disk that lies on another one.
    const root = rootImage && { rootImage, imageDiskBytes: next.spec.diskSizeBytes || intent.imageDiskBytes };
    requireGrowth("spec.diskSizeBytes", intent.imageDiskBytes, (root ?? next).imageDiskBytes);
    return { ...next, ...root, rootResetTimeMs };
  }
  const isAccepted = replaceRootDisk || (intent.pending !== undefined && !findRootChange(intent.pending, next));
  if (!isAccepted && hasDataOnRoot(intent)) {
    const message = `with another value of "${vmFields[field].title}", VM ${intent.name} gets a new root disk, and loses what it has written outside of volumes`;
    throw new BlixardError("DISK_WOULD_BE_LOST", message, {
      field: `spec.${requestFieldName(field)}`,
      hint: "To accept this, add --replace-root-disk. The VM keeps its other disks, and the folders that a container image declares with VOLUME. Its snapshots keep only their other disks.",
    });
  }
  return { ...next, rootResetTimeMs: Math.max(Math.ceil(timeMs), (intent.rootResetTimeMs ?? 0) + 1) };
}

/**
 * Returns whether the operation gives the VM its pending settings.
 * @throws BlixardError VM_STATE_CONFLICT if it should, but cannot
 */
export function startsWithPendingSettings(view: StoreView, kind: ChangeKind, vm: Vm): boolean {
  const { intent, status } = vm;
  const { name, pending } = intent;
  const isDown = intent.desiredState === "stopped" || status.state === "stopped" || status.state === "failed";
  const boots = kind === "restart" || (kind === "start" && isDown && !isSuspended(vm) && !status.hasSavedMemory);
  if (pending === undefined || !boots) return false;
  if (needsStop(vm) && !isStopped(vm)) {
    throw new BlixardError("VM_STATE_CONFLICT", `with its pending settings, VM ${name} may start on another node`, {
      field: "vm",
      hint: `Its node must first confirm that the guest has ended: \`blixard vm stop ${name} --wait\`. Then start it.`,
    });
  }
  requirePossibleOnNode(view, vm, pending);
  return true;
}

/**
 * @param others an apply says what other VMs will have given up, and which of them will be gone
 * @throws BlixardError VM_STATE_CONFLICT; as `withVolumes`
 */
export function requirePossibleOnNode(
  view: StoreView,
  vm: Vm,
  next: VmSettings,
  others: { readonly givesWay?: GivesWay; readonly gone?: readonly Vm[]; readonly whyNoRoom?: RoomCheck } = {},
): void {
  const { intent, placement, status } = vm;
  // If only its volumes have kept it on its node, its own disks were never meant to last.
  const givesUpDisks = mayStartWithoutDisks(next.spec) && !mayStartWithoutDisks(intent.spec);
  if (status.snapshots.length > 0 && givesUpDisks) throw wouldLoseSnapshots(vm);
  const wanted = withVolumes(view, intent, { ...intent, ...next, pending: undefined }, others.givesWay);
  const { whyNoRoom = createRoomCheck(view) } = others;
  for (const nodeId of activeNodesOf(placement)) {
    const reasons = whyNoRoom(view.vm(intent.id) ?? vm, wanted, nodeId, others.gone);
    if (reasons === undefined) continue;
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${intent.name} cannot run with these settings: ${reasons}`, {
      field: "spec",
      hint: `It keeps its node, ${nodeId}. \`blixard node list\` shows what is free there.`,
    });
  }
}

/** The update would otherwise undo a change that its caller has not seen. */
function requireExpectedNetwork(intent: VmIntent, { expectedNetwork }: VmChanges): void {
  if (expectedNetwork === undefined) return;
  const { name } = intent;
  const { spec } = wantedSettings(intent);
  const expected = parseVmNetwork(expectedNetwork, "expectedNetwork");
  if (isDeepStrictEqual(expected, parseVmNetwork(spec.network, "spec.network"))) return;
  throw new BlixardError("VM_STATE_CONFLICT", `another request has changed the network of VM ${name} in the meantime`, {
    field: "expectedNetwork",
    hint: `This update has changed nothing. Check the network with \`blixard vm get ${name}\`, then repeat the update.`,
  });
}

function wouldLoseSnapshots({ intent: { name }, status: { snapshots } }: Vm): BlixardError {
  const message = `VM ${name} could start on another node, without its snapshots: ${snapshots.join(", ")}`;
  return new BlixardError("VM_STATE_CONFLICT", message, {
    field: "vm",
    hint: `Let it stay on its node. Or delete them first: \`blixard vm snapshot delete ${name} ${snapshots[0]}\`.`,
  });
}

/**
 * Returns undefined if the VM fits on the node together with the other VMs.
 * @param gone these VMs count as deleted. Their disks still count, because they may go to the trash
 */
export type RoomCheck = (vm: Vm, next: VmIntent, nodeId: string, gone?: readonly Vm[]) => string | undefined;

/** It reads all nodes and volumes once, so an apply uses one check for all its VMs. */
export function createRoomCheck(view: StoreView): RoomCheck {
  const snapshot = placementSnapshot(view, [], Number.POSITIVE_INFINITY);
  return (vm, next, nodeId, gone = []) => {
    const leaving = [vm, ...gone].flatMap((each) => neighbourOf(each) ?? []);
    const freed = gone
      .filter(({ placement }) => activeNodesOf(placement).includes(nodeId))
      .map((each) => ({ ...resourcesOfVm(each), diskBytes: 0 }));
    const nodes = snapshot.nodes
      .filter(({ id }) => id === nodeId)
      .map((node) => (vm.placement?.nodeId === undefined ? node : withoutVm(node, vm)))
      .map((node) => ({ ...node, allocated: freed.reduce<NodeResources>(subtract, node.allocated) }));
    const pending = pendingOf(view, next);
    const diskBytes = pending.diskBytes - presentBytesOn(view, next, nodeId);
    const wanted = { ...pending, diskBytes, leavingNodeIds: [], reservedNodeId: undefined };
    const { refusals } = createPlacementPlanner({ ...snapshot, nodes, leaving }).place(wanted);
    return refusals.length === 0 ? undefined : summarizeRefusals(refusals).join("; ");
  };
}

/** The volumes that the VM is about to get, as far as the node has them already. */
function presentBytesOn(view: StoreView, { id: vmId, volumes = [] }: VmIntent, nodeId: string): number {
  return volumes.reduce((sum, { id, sizeBytes }) => {
    const volume = view.objectById(volumeKind, id);
    if (volume === undefined) return sum;
    const user = userOf(view, volume)?.vm;
    const isPresent =
      user === undefined
        ? completeFilesOf(dataOf(volume)).some((file) => file.nodeId === nodeId)
        : user.intent.id !== vmId && user.placement?.nodeId === nodeId;
    return isPresent ? sum + sizeBytes : sum;
  }, 0);
}

function withoutVm(node: SchedulableNode, vm: Vm): SchedulableNode {
  const own = resourcesOfVm(vm);
  const { stopped } = node;
  return {
    ...node,
    alive: true,
    cordoned: false,
    allocated: subtract(node.allocated, own),
    stopped:
      vm.status.state !== "stopped"
        ? stopped
        : {
            ...subtract(stopped, own),
            vmCount: stopped.vmCount - 1,
            vmNames: (project) => stopped.vmNames(project).filter((name) => name !== vm.intent.name),
          },
  };
}

function subtract(from: NodeResources, part: NodeResources): NodeResources {
  return {
    vcpus: from.vcpus - part.vcpus,
    memoryBytes: from.memoryBytes - part.memoryBytes,
    diskBytes: from.diskBytes - part.diskBytes,
  };
}
