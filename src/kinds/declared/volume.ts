/** A volume is a disk that outlives its VM. `disks/rules/vm-volumes.ts` has the rules for its data. */
import { create, isMessage } from "@bufbuild/protobuf";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import {
  type Volume,
  type VolumeAssigned,
  VolumeAssignedSchema,
  VolumeDeletionSchema,
  VolumeSchema,
  VolumeService,
  VolumeSpecSchema,
} from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { type DiskSet, expireWithOwner, isRestorableFile, isUnconfirmedFile, TRASH_MS } from "#disks/rules/disk-set.ts";
import { invalid } from "#model/names.ts";
import { noUsage, type Usage } from "#model/quota.ts";
import { isGone } from "#model/cluster/node.ts";
import { completeDiskCopy, goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { diskSizeLimits, isDiskName } from "#model/vm/vm-disk.ts";
import { flagField, integerField, sizeField, textField } from "#model/vm/vm-field-kinds.ts";
import {
  describeVmDisk,
  findVolumeReport,
  hasArrived,
  isLeaving,
  isMissing,
  isSettled,
  isWanted,
  type VolumeDisk,
  volumesOf,
} from "#disks/rules/vm-volumes.ts";
import { minuteText } from "#wire/common-codec.ts";
import { defineKind, type Kind, type KindView, nameOf, type ObjectOf, TRASH } from "../kind.ts";
import { projectKind } from "./project.ts";
import { diskSetMapping } from "#wire/disk-set-codec.ts";

export type VolumeObject = ObjectOf<Volume>;
type VolumeView = Pick<KindView, "usersOf" | "vm" | "node" | "nodes">;

export const volumeKind: Kind<Volume> = defineKind({
  name: "volume",
  plural: "volumes",
  summary: "disks that outlive their VMs",
  example: ["pgdata", "--size", "10GiB", "--copies", "2"],
  schema: VolumeSchema,
  service: VolumeService,
  fields: {
    sizeBytes: sizeField({
      title: "Size",
      summary: "Size of the disk. It can only grow",
      ...diskSizeLimits,
      default: 0,
    }),
    maxSizeBytes: sizeField({
      title: "Max size",
      summary: "Let it grow by itself up to this size, before it is full",
      otherwise: "it keeps its size",
      ...diskSizeLimits,
      default: 0,
    }),
    copies: integerField({
      title: "Copies",
      summary: "Number of nodes that store it. With 2, its data and its VM survive the loss of a node",
      minimum: 1,
      maximum: 2,
      default: 1,
    }),
    minCopies: integerField({
      title: "Min copies",
      summary: "With 1, it has its second copy only where the cluster has room for that",
      otherwise: "all its copies",
      minimum: 1,
      maximum: 2,
      default: 0,
    }),
    protect: flagField({ title: "Protected", summary: "Refuse to delete the volume", default: false }),
    archive: textField({
      title: "Archive",
      summary: "Digest of the files that it begins with. `apply` sends them, and sets this, for a volume with `source`",
      placeholder: "DIGEST",
      maximumLength: 71,
      pattern: /^sha256:[0-9a-f]{64}$/,
      expectation: "sha256: and 64 hexadecimal digits",
    }),
  },
  required: ["sizeBytes"],
  changeable: ["sizeBytes", "maxSizeBytes", "copies", "minCopies", "protect", "archive"],
  normalize(spec) {
    if (spec.minCopies <= spec.copies) return spec;
    throw invalid("spec.minCopies", "the minimum is more than the number of copies", "Give the volume two copies.");
  },
  carryOver(before, declared) {
    const hasGrown = declared.maxSizeBytes > 0n && before.sizeBytes > declared.sizeBytes;
    return {
      ...declared,
      ...(hasGrown && { sizeBytes: before.sizeBytes }),
      archive: declared.archive || before.archive,
    };
  },
  assign(volume, view) {
    const { name, id } = volume.metadata;
    if (!isDiskName(name)) {
      const hint =
        'Use 1 to 20 lower-case letters, digits and \'-\', starting with a letter, but not "root" or "cidata".';
      throw invalid("name", `"${name}" cannot be the serial number of a disk`, hint);
    }
    const before = view.objectById(volumeKind, id);
    if (before === undefined) checkMaximumSize(volume);
    else checkUpdate(view, before, volume);
    return volume.assigned ?? create(VolumeAssignedSchema);
  },
  readsOthers: (before, after) => after.spec.sizeBytes > before.spec.sizeBytes,
  remains(volume, { time }, view) {
    const { name, project, id } = volume.metadata;
    if (volume.spec.protect) {
      throw new BlixardError("DELETION_PROTECTED", `volume ${name} is protected, so it cannot be deleted`, {
        field: "name",
        hint: `To allow it: \`blixard volume update ${name} --unprotect\`.`,
      });
    }
    const user = userOf(view, volume);
    if (user !== undefined && !isWanted(user.vm.intent, user.disk)) throw volumeInUse(user, "name");
    const diskSets = expireWithOwner(
      dataOf(volume).diskSets,
      time && { state: "kept", timeMs: timestampMs(time) + TRASH_MS },
    );
    if (diskSets.length === 0) return undefined;
    const projectId = view.object(projectKind, project, project)?.metadata.id ?? "";
    const deletion = create(VolumeDeletionSchema, { project, projectId, name, time });
    return { ...withData(volume, { deletion, diskSets }), metadata: { ...volume.metadata, project: TRASH, name: id } };
  },
  status: (volume, view) => statusOfVolume(view, volume),
  columns: [
    { title: "Size", text: ({ spec }) => approximateSize(Number(spec.sizeBytes)) },
    { title: "State", text: ({ status }) => status?.state ?? "" },
    {
      title: "VM",
      text: ({ status }) => [status?.vm, status?.path].filter(Boolean).join(":"),
      vm: ({ status }) => status?.vm,
    },
    { title: "Nodes", text: ({ status }) => status?.nodeIds.join(", ") ?? "" },
    { title: "Redundancy", text: redundancyText },
  ],
  explain({ status }) {
    const { state = "", vm = "", nodeIds = [], hasAllCopies = false } = status ?? {};
    const use = vm === "" ? state : `${state} (VM ${vm})`;
    const where = nodeIds.length === 0 ? "" : `, and its data is on ${nodeIds.join(" and ")}`;
    const survives = nodeIds.length > 1 && hasAllCopies;
    return `It is ${use}${where}.${where && ` It ${survives ? "survives" : "does not survive"} the loss of a node.`}`;
  },
  warnings({ status }) {
    if (!status?.message) return [];
    const { state, message } = status;
    return [`It is ${state}${state === "attached" || state === "detached" ? ", but" : ":"} ${message}.`];
  },
  isFailing: ({ status }) => status?.hasFailed === true || status?.state === "lost" || status?.state === "unavailable",
  delivery: { groups: (volume) => dataOf(volume).diskSets.map(({ nodeId }) => ({ nodeId })), ignoresUsers: true },
});

/** Among objects, only volumes count towards the quotas for VMs and disks, and not while they are in the trash. */
export function usageOfObject(object: ObjectOf | undefined): Usage {
  if (!isMessage(object?.spec, VolumeSpecSchema) || object.metadata.project === TRASH) return noUsage;
  return { ...noUsage, diskBytes: Number(object.spec.sizeBytes) * object.spec.copies };
}

/** Later, a user may make the volume larger than it would grow by itself. */
function checkMaximumSize({ spec: { sizeBytes, maxSizeBytes } }: VolumeObject): void {
  if (maxSizeBytes === 0n || maxSizeBytes >= sizeBytes) return;
  const hint = `Use at least ${approximateSize(Number(sizeBytes))}, or leave it out.`;
  throw invalid("spec.maxSizeBytes", "the maximum is less than the size", hint);
}

function checkUpdate(view: KindView, before: VolumeObject, { spec, metadata }: VolumeObject): void {
  if (spec.sizeBytes < before.spec.sizeBytes) {
    const hint = `Use at least ${approximateSize(Number(before.spec.sizeBytes))}, or copy the data to a smaller volume.`;
    throw invalid("spec.sizeBytes", "volumes cannot shrink", hint);
  }
  requireRoomToGrow(view, before, spec.sizeBytes);
  const user = spec.copies === before.spec.copies ? undefined : userOf(view, before);
  // A detach waits for the second copy. If no node can take it, this is how a user does without it.
  if (user === undefined || user.disk.volume.state === "released") return;
  const problem = `VM ${user.vm.intent.name} uses volume ${metadata.name}, so its number of copies cannot change`;
  throw invalid("spec.copies", problem, `Detach it first: \`blixard volume detach ${metadata.name} --wait\`.`);
}

/** A volume cannot shrink again, and an overbooked node takes no new disks. @throws BlixardError INVALID_ARGUMENT */
export function requireRoomToGrow(view: KindView, volume: VolumeObject, sizeBytes: bigint): void {
  const growthBytes = Number(sizeBytes - volume.spec.sizeBytes);
  if (growthBytes <= 0) return;
  const [nodeId] = freeBytesAround(view, volume).find(([, freeBytes]) => freeBytes < growthBytes) ?? [];
  if (nodeId === undefined) return;
  const problem = `${nodeId} has no room for ${approximateSize(growthBytes)} more of volume ${volume.metadata.name}`;
  throw invalid("spec.sizeBytes", problem, "Choose a smaller size, or move the VM to a node with more free space.");
}

/** Returns the disk space that nothing has reserved on each node with the volume's data. */
export function freeBytesAround(view: KindView, volume: VolumeObject): readonly (readonly [string, number])[] {
  return statusOfVolume(view, volume)
    .nodeIds.flatMap((nodeId) => view.node(nodeId) ?? [])
    .map(({ id, capacity }) => [
      id,
      capacity.diskBytes - view.allocation(id).diskBytes - (volumeBytesBesideVms(view).get(id) ?? 0),
    ]);
}

/**
 * Returns for each node what volumes take in addition to the disks of its VMs: the files of detached ones, and the growth
 * that the VM of an attached one has yet to get.
 */
export function volumeBytesBesideVms(view: KindView): ReadonlyMap<string, number> {
  const bytes = new Map<string, number>();
  for (const volume of view.objects(volumeKind)) {
    const user = userOf(view, volume);
    const extraBytes = Number(volume.spec.sizeBytes) - (user?.disk.sizeBytes ?? 0);
    if (extraBytes <= 0) continue;
    const nodeIds =
      user === undefined
        ? dataOf(volume).diskSets.flatMap(({ nodeId, state }) => (state === "obsolete" ? [] : nodeId))
        : statusOfVolume(view, volume).nodeIds;
    for (const nodeId of nodeIds) bytes.set(nodeId, (bytes.get(nodeId) ?? 0) + extraBytes);
  }
  return bytes;
}

export function redundancyText({ spec, status }: Volume): string {
  if (status === undefined || status.nodeIds.length === 0) return "";
  if (spec?.copies === 1) return "none (one copy)";
  if (!status.hasAllCopies) return "NOT protected by a copy";
  return status.nodeIds.length > 1 ? "protected by a copy" : "none (one machine)";
}

/** Says where the data of a volume is. */
export interface VolumeData extends Pick<
  VolumeAssigned,
  "hasData" | "vmId" | "nodeAddresses" | "deletion" | "secretIds" | "lastVmLabels" | "projectId" | "peakSnapshotCount"
> {
  readonly diskSets: readonly DiskSet[];
}

export function dataOf({ assigned = create(VolumeAssignedSchema) }: Volume): VolumeData {
  return { ...assigned, diskSets: assigned.diskSets.map(diskSetMapping.fromWire) };
}

export function withData(volume: VolumeObject, { diskSets, ...change }: Partial<VolumeData>): VolumeObject {
  const { assigned = create(VolumeAssignedSchema) } = volume;
  return {
    ...volume,
    assigned: {
      ...assigned,
      ...change,
      diskSets: diskSets?.map((set) => diskSetMapping.toWire({ ...set, volumeIds: [] })) ?? assigned.diskSets,
    },
  };
}

/** These files have the volume's present data. */
export function completeFilesOf({ diskSets }: VolumeData): readonly DiskSet[] {
  return diskSets.filter(({ state }) => state === "current");
}

export function incomingFilesOf({ diskSets }: VolumeData): readonly DiskSet[] {
  return diskSets.filter(({ state }) => state === "receiving");
}

/** A VM on this node can take the volume from this set. The ID is empty if it has no data, and undefined if the VM must wait. */
export function sourceSetIdOn(data: VolumeData, nodeId: string): string | undefined {
  if (data.vmId !== "") return undefined;
  return data.hasData ? completeFilesOf(data).find((file) => file.nodeId === nodeId)?.id : "";
}

/** Returns the volumes of which the node has a complete file, including those in the trash. */
export function volumesOn(view: Pick<KindView, "objects">, nodeId: string): IteratorObject<VolumeObject> {
  return view
    .objects(volumeKind)
    .filter((volume) => completeFilesOf(dataOf(volume)).some((file) => file.nodeId === nodeId));
}

export interface VolumeUser {
  readonly vm: Vm;
  readonly disk: VolumeDisk;
}

export function userOf(view: VolumeView, volume: VolumeObject): VolumeUser | undefined {
  const [vmId = ""] = view.usersOf(nameOf(volumeKind, volume)).keys();
  const vm = view.vm(volume.assigned?.vmId || vmId);
  const disk = vm && volumesOf(vm).find((each) => each.volume.id === volume.metadata.id);
  return vm && disk && { vm, disk };
}

export function volumeInUse({ vm: { intent }, disk }: VolumeUser, field: string): BlixardError {
  const detach = `\`blixard volume detach ${disk.name} --wait\``;
  return new BlixardError("OBJECT_IN_USE", `VM ${intent.name} uses volume ${disk.name}, and only one VM can`, {
    field,
    hint: isWanted(intent, disk) ? `Detach it first: ${detach}.` : `It is being detached. ${detach} waits for that.`,
  });
}

/** The complete files with the present data, on nodes that answer or may return. */
export function remainingFilesOf(view: VolumeView, data: VolumeData): readonly DiskSet[] {
  return completeFilesOf(data).filter(({ nodeId }) => !isGone(view.node(nodeId)));
}

/** The VM's older disks that have the volume, on nodes that answer or may return. Oldest first. */
export function olderDisksWith(view: VolumeView, { vm, disk }: VolumeUser): readonly DiskSet[] {
  return olderDisksOf(vm.placement).filter(
    (older) => older.volumeIds.includes(disk.volume.id) && !isGone(view.node(older.nodeId)),
  );
}

/** The VM's node has made the file of a volume that leaves, or never will. */
export function hasNodeFinished(view: VolumeView, { vm, disk }: VolumeUser): boolean {
  if (isMissing(disk) || isGone(view.node(vm.placement?.nodeId ?? ""))) return true;
  return (
    disk.volume.state === "released" && vm.status.state !== "lost" && findVolumeReport(vm.status, disk)?.isDone === true
  );
}

/** The VM has a complete copy, which has the volume. */
export function isInVmCopy({ vm, disk }: VolumeUser): boolean {
  return completeDiskCopy(vm.placement) !== undefined && !isMissing(disk);
}

/** The volume's present data is among the disks of this VM. */
export function isInVm(
  user: VolumeUser | undefined,
): user is VolumeUser & { readonly vm: { readonly placement: VmPlacement } } {
  return user?.disk.volume.state === "attached" || user?.disk.volume.state === "leaving";
}

export function isSingleMachine(view: Pick<KindView, "nodes">): boolean {
  const present = Iterator.from(view.nodes()).filter(({ removed }) => !removed);
  return present.drop(1).next().done === true;
}

export function statusOfVolume(view: VolumeView, volume: VolumeObject) {
  const data = dataOf(volume);
  const user = userOf(view, volume);
  const { placement } = isInVm(user) ? user.vm : {};
  const nodeIds =
    placement?.nodeId === undefined
      ? completeFilesOf(data).map(({ nodeId }) => nodeId)
      : [placement.nodeId, goodDiskCopy(placement)?.toNodeId].filter((nodeId) => nodeId !== undefined);
  const silent = nodeIds.filter((nodeId) => view.node(nodeId)?.alive !== true);
  const dueCopies = volume.spec.minCopies === 1 && isSingleMachine(view) ? 1 : volume.spec.copies;
  const hasAllCopies = !data.hasData || nodeIds.length - silent.length >= dueCopies;
  const known = {
    vm: user?.vm.intent.name ?? "",
    path: user?.disk.path ?? "",
    nodeIds,
    hasAllCopies,
    hasFailed:
      user !== undefined &&
      problemOf(user) !== undefined &&
      findVolumeReport(user.vm.status, user.disk)?.isPassing !== true,
  };
  const state = user === undefined ? (data.hasData ? "detached" : "empty") : stateOfUse(user);
  if (!data.hasData || silent.length < nodeIds.length) {
    const lack = hasAllCopies ? "" : whyNoCopy(data, user, silent);
    return { ...known, state, message: (user && (problemOf(user) ?? whyWaiting(user, data))) ?? lack };
  }
  if (user?.disk.volume.state === "released" && (!hasNodeFinished(view, user) || isInVmCopy(user))) {
    const { state: vmState, nodeId } = user.vm.status;
    return {
      ...known,
      state,
      message: vmState === "lost" ? `it waits for ${nodeId}, which does not answer` : (problemOf(user) ?? ""),
    };
  }
  if (nodeIds.some((nodeId) => view.node(nodeId)?.removed === false)) {
    const message = `its data is on ${silent.join(" and ")}, which does not answer. The volume is never replaced by an empty one`;
    return { ...known, state: "unavailable", message };
  }
  const why = nodeIds.length === 0 ? "no node has its data" : `${nodeIds.join(" and ")} was removed with its data`;
  // The leader detaches a lost volume in a moment, unless older disks have it.
  const hasFailed =
    user !== undefined && (isWanted(user.vm.intent, user.disk) || olderDisksWith(view, user).length > 0);
  return { ...known, hasFailed, state: "lost", message: `${why}. ${whatIsLeft(view, volume, user)}` };
}

/** Names the newest data that is left of a lost volume. */
function whatIsLeft(view: VolumeView, volume: VolumeObject, user: VolumeUser | undefined): string {
  const ofVm = user && olderDisksWith(view, user).at(-1);
  const files = dataOf(volume).diskSets.filter(({ nodeId }) => !isGone(view.node(nodeId)));
  const set = ofVm ?? files.findLast(isRestorableFile);
  const silent = files.findLast(isUnconfirmedFile)?.nodeId;
  const doubt = silent && `${silent} may have a file of it, which the trash lists when that node answers`;
  if (set === undefined) return doubt ?? "Delete the volume, and restore a backup";
  const mustDetach = ofVm === undefined && user !== undefined && hasArrived(user.disk);
  const first = mustDetach ? `\`blixard volume detach ${volume.metadata.name} --wait\`, then ` : "";
  const time = minuteText(timestampFromMs(Math.round(set.timeMs)));
  const way = `${set.nodeId} has it as of ${time}: ${first}\`blixard trash restore ${set.id}\``;
  return doubt === undefined ? way : `${doubt}. ${way}`;
}

function stateOfUse({ vm, disk }: VolumeUser): string {
  const { state } = disk.volume;
  if (isLeaving(disk) || !isWanted(vm.intent, disk)) return "detaching";
  const { intent, status } = vm;
  // A stopped VM takes it when it starts.
  if (intent.desiredState === "stopped") return "attached";
  const isInGuest = status.state !== "running" || findVolumeReport(status, disk)?.isDone === true;
  return state === "attached" && isInGuest && problemOf({ vm, disk }) === undefined ? "attached" : "attaching";
}

/** Returns what the VM's node reports, unless the user has given the attempt up. */
function problemOf({ vm, disk }: VolumeUser): string | undefined {
  const isStillWanted = isLeaving(disk) || isWanted(vm.intent, disk);
  return (isStillWanted && findVolumeReport(vm.status, disk)?.problem) || undefined;
}

function whyWaiting({ vm, disk }: VolumeUser, data: VolumeData): string | undefined {
  if (vm.status.state === "paused" && disk.volume.state !== "attached") {
    return `it waits until VM ${vm.intent.name}, which is paused, runs again`;
  }
  const copy = completeDiskCopy(vm.placement);
  if (disk.volume.state === "arriving" && copy !== undefined) {
    return `its data is being copied to ${copy.toNodeId}, which has the copy of VM ${vm.intent.name}`;
  }
  const own = incomingFilesOf(data).find((file) => file.nodeId === vm.placement?.nodeId);
  if (disk.volume.state !== "waiting" || own === undefined) return undefined;
  return completeFilesOf(data).some(({ nodeId }) => Object.hasOwn(data.nodeAddresses, nodeId))
    ? `its data is being copied to ${own.nodeId}, where VM ${vm.intent.name} is`
    : `its data cannot be copied to ${own.nodeId}, because its node has no fixed address (node.bind)`;
}

function whyNoCopy(data: VolumeData, user: VolumeUser | undefined, silent: readonly string[]): string {
  if (isInVm(user)) return whyVmHasNoCopy(user.vm, silent);
  const [wanted] = incomingFilesOf(data);
  if (wanted !== undefined) return `it is being copied to ${wanted.nodeId}`;
  const lack = "it has no second copy: no other node that answers has room for it and a fixed address (node.bind)";
  if (user?.disk.volume.state !== "released") return lack;
  const command = `\`blixard volume update ${user.disk.name} --copies 1\``;
  return `${lack}. Until then, VM ${user.vm.intent.name} keeps it and its earlier copy. To go on with one copy: ${command}`;
}

/** Names what keeps the next copy from beginning. Why the last one ended may be long over, as a migration is. */
export function whyVmHasNoCopy(vm: Vm, silent: readonly string[]): string {
  const { placement, status, intent } = vm;
  const copy = placement?.diskCopy;
  const when = (event: string): string => `it gets its second copy when ${event}`;
  const drive = copy?.failedDrive;
  if (copy?.state === "copying" && copy.toNodeId !== drive?.nodeId) return `it is being copied to ${copy.toNodeId}`;
  if (drive !== undefined) return `it has no second copy, because the drive of ${drive.nodeId} ${drive.symptom}`;
  if (silent.length > 0) return `${silent.join()} does not answer`;
  if (copy?.state === "complete") return `a scrub has found that its copy on ${copy.toNodeId} differs`;
  if (currentMigration(placement) !== undefined) return when(`VM ${intent.name} has moved`);
  if (status.state !== "running") return when(`VM ${intent.name} runs`);
  // No node is suitable. The leader keeps this reason up to date.
  if (copy?.toNodeId === "") return `it has no second copy: ${copy.reason}`;
  const changing = volumesOf(vm).find((disk) => !isSettled(vm, disk));
  if (changing !== undefined) return when(`the change of ${describeVmDisk(changing)} is done`);
  if (!copy?.failures) return "it has no second copy yet";
  return `it has no second copy. The last one ended at ${minuteText(timestampFromMs(Math.round(copy.timeMs)))}: ${copy.reason}`;
}
