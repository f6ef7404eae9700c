/** A volume is a disk that outlives its VM. `model/vm/vm-volumes.ts` has the rules for its data. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import {
  type Volume,
  type VolumeAssigned,
  VolumeAssignedSchema,
  VolumeDeletionSchema,
  type VolumeFile,
  VolumeSchema,
  VolumeService,
} from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { invalid } from "#model/names.ts";
import { noUsage } from "#model/quota.ts";
import type { Node } from "#model/cluster/node.ts";
import { completeDiskCopy } from "#model/vm/disk-copy.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import type { OlderDisks } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { diskSizeLimits, isDiskName } from "#model/vm/vm-disk.ts";
import { flagField, integerField, sizeField } from "#model/vm/vm-field-kinds.ts";
import {
  diskProblemOf,
  diskWarningPrefix,
  hasArrived,
  hasFollowedVolumes,
  isLackedBy,
  type VolumeDisk,
  volumeDisksOf,
} from "#model/vm/vm-volumes.ts";
import { minuteText } from "./backup-view.ts";
import { defineKind, type Kind, type KindView, nameOf, type ObjectOf, TRASH } from "./kind.ts";

export type VolumeObject = ObjectOf<Volume>;
type VolumeView = Pick<KindView, "usersOf" | "vm" | "node">;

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
    copies: integerField({
      title: "Copies",
      summary: "Number of nodes that store it. With 2, its data and its VM survive the loss of a node",
      minimum: 1,
      maximum: 2,
      default: 1,
    }),
    protect: flagField({ title: "Protected", summary: "Refuse to delete the volume", default: false }),
  },
  required: ["sizeBytes"],
  changeable: ["sizeBytes", "copies", "protect"],
  assign(volume, view) {
    const { name, id } = volume.metadata;
    if (!isDiskName(name)) {
      const hint =
        'Use 1 to 20 lower-case letters, digits and \'-\', starting with a letter, but not "root" or "cidata".';
      throw invalid("name", `"${name}" cannot be the serial number of a disk`, hint);
    }
    const before = view.objectById(volumeKind, id);
    if (before !== undefined) checkUpdate(view, before, volume);
    return dataOf(volume);
  },
  usage: ({ sizeBytes, copies }) => ({ ...noUsage, diskBytes: Number(sizeBytes) * copies }),
  remains(volume, { time }) {
    const { name, project, id } = volume.metadata;
    if (volume.spec.protect) {
      throw new BlixardError("DELETION_PROTECTED", `volume ${name} is protected, so it cannot be deleted`, {
        field: "name",
        hint: `To allow it: \`blixard volume update ${name} --unprotect\`.`,
      });
    }
    if (dataOf(volume).files.length === 0) return undefined;
    const deletion = create(VolumeDeletionSchema, { project, name, time });
    return { ...withData(volume, { deletion }), metadata: { ...volume.metadata, project: TRASH, name: id } };
  },
  status: (volume, view) => statusOfVolume(view, volume),
  columns: [
    { title: "Size", text: ({ spec }) => approximateSize(Number(spec.sizeBytes)) },
    { title: "State", text: ({ status }) => status?.state ?? "" },
    { title: "VM", text: ({ status }) => [status?.vm, status?.path].filter(Boolean).join(":") },
    { title: "Nodes", text: ({ status }) => status?.nodeIds.join(", ") ?? "" },
    { title: "Redundancy", text: redundancyText },
  ],
  explain({ status, spec }) {
    const { state = "", vm = "", nodeIds = [], hasAllCopies = false } = status ?? {};
    const use = vm === "" ? state : `${state} (VM ${vm})`;
    const where = nodeIds.length === 0 ? "" : `, and its data is on ${nodeIds.join(" and ")}`;
    const survives = spec.copies > 1 && hasAllCopies;
    return `It is ${use}${where}.${where && ` It ${survives ? "survives" : "does not survive"} the loss of a node.`}`;
  },
  warnings: ({ status }) => (status === undefined || status.message === "" ? [] : [status.message]),
  deliverTo: (volume) => dataOf(volume).files.map(({ nodeId }) => nodeId),
});

function checkUpdate(view: VolumeView, before: VolumeObject, { spec, metadata }: VolumeObject): void {
  if (spec.sizeBytes < before.spec.sizeBytes) {
    const hint = `Use at least ${approximateSize(Number(before.spec.sizeBytes))}, or copy the data to a smaller volume.`;
    throw invalid("spec.sizeBytes", "volumes cannot shrink", hint);
  }
  const user = spec.copies === before.spec.copies ? undefined : userOf(view, before);
  // A detach waits for the second copy. If no node can take it, this is how a user does without it.
  if (user === undefined || user.disk.volume.state === "released") return;
  const problem = `VM ${user.vm.intent.name} uses volume ${metadata.name}, so its number of copies cannot change`;
  throw invalid("spec.copies", problem, `Detach it first: \`blixard volume detach ${metadata.name} --wait\`.`);
}

function redundancyText({ spec, status }: VolumeObject): string {
  if (status === undefined || status.nodeIds.length === 0) return "";
  if (spec.copies === 1) return "none (one copy)";
  return status.hasAllCopies ? "protected by a copy" : "NOT protected by a copy";
}

export function dataOf({ assigned }: Volume): VolumeAssigned {
  return assigned ?? create(VolumeAssignedSchema);
}

export function withData(volume: VolumeObject, change: Partial<VolumeAssigned>): VolumeObject {
  return { ...volume, assigned: { ...dataOf(volume), ...change } };
}

/** No guest has ever had it. Only such a volume may be created as an empty disk. */
export function isEmpty({ version, vmId }: VolumeAssigned): boolean {
  return version === 0n && vmId === "";
}

/** Whether the file has the volume's present data, once it is complete. */
export function isCurrent({ version, vmId }: VolumeAssigned, file: VolumeFile): boolean {
  return vmId === "" && file.version === version;
}

/** The record of a node's file, in whatever state. */
export function findFile(volume: Volume, nodeId: string, version: number): VolumeFile | undefined {
  return dataOf(volume).files.find((file) => file.nodeId === nodeId && file.version === BigInt(version));
}

export function completeFilesOf(data: VolumeAssigned): readonly VolumeFile[] {
  return data.files.filter((file) => file.state === "complete" && isCurrent(data, file));
}

/** Those of which the node has a complete file, also in the trash. */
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
  const vm = view.vm(vmId);
  const disk = vm && volumeDisksOf(vm.intent.spec).find((each) => each.volume.id === volume.metadata.id);
  return vm && disk && { vm, disk };
}

/** An operator has declared that the machine will not return. */
export function isGone(node: Node | undefined): boolean {
  return node === undefined || (node.removed && !node.alive);
}

/** The complete files with the present data, on nodes that answer or may return. */
export function remainingFilesOf(view: VolumeView, data: VolumeAssigned): readonly VolumeFile[] {
  return completeFilesOf(data).filter(({ nodeId }) => !isGone(view.node(nodeId)));
}

/** The VM's older disks that have the volume, on nodes that answer or may return. Oldest first. */
export function olderDisksWith(view: VolumeView, { vm, disk }: VolumeUser): readonly OlderDisks[] {
  if (!hasArrived(disk)) return [];
  return olderDisksOf(vm.placement).filter((older) => !isLackedBy(disk, older) && !isGone(view.node(older.nodeId)));
}

/** The VM's node has made the file of a volume that leaves, or never will. */
export function hasNodeFinished(view: VolumeView, { vm, disk }: VolumeUser): boolean {
  if (isGone(view.node(vm.placement?.nodeId ?? ""))) return true;
  return (
    disk.volume.state === "released" && vm.status.state !== "lost" && hasFollowedVolumes(vm.intent.spec, vm.status)
  );
}

/** The newest one that does not have the present data. */
export function earlierFileOf(view: VolumeView, data: VolumeAssigned): VolumeFile | undefined {
  return data.files
    .filter((file) => file.state === "complete" && !isCurrent(data, file) && !isGone(view.node(file.nodeId)))
    .toSorted((left, right) => Number(left.version - right.version))
    .at(-1);
}

export function statusOfVolume(view: VolumeView, volume: VolumeObject) {
  const [data, user] = [dataOf(volume), userOf(view, volume)];
  const { placement } = user?.vm.intent.id === data.vmId ? user.vm : {};
  const nodeIds =
    placement?.nodeId === undefined
      ? completeFilesOf(data).map(({ nodeId }) => nodeId)
      : [placement.nodeId, completeDiskCopy(placement)?.toNodeId].filter((nodeId) => nodeId !== undefined);
  const silent = nodeIds.filter((nodeId) => view.node(nodeId)?.alive !== true);
  const hasAllCopies = isEmpty(data) || nodeIds.length - silent.length >= volume.spec.copies;
  const known = {
    vm: user?.vm.intent.name ?? "",
    path: user?.disk.path ?? "",
    nodeIds,
    hasAllCopies,
    earlierVersion: 0n,
  };
  const state = user === undefined ? (isEmpty(data) ? "empty" : "detached") : stateOfUse(user);
  if (isEmpty(data) || silent.length < nodeIds.length) {
    const lack = hasAllCopies ? "" : whyNoCopy(data, user, silent);
    return { ...known, state, message: (user && (problemOf(user) ?? whyWaiting(user, data))) ?? lack };
  }
  if (user?.disk.volume.state === "released" && (!hasNodeFinished(view, user) || completeDiskCopy(user.vm.placement))) {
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
  const earlierVersion = earlierFileOf(view, data)?.version ?? 0n;
  return { ...known, state: "lost", earlierVersion, message: `${why}. ${whatIsLeft(view, volume, user)}` };
}

/** Of a lost volume, the newest first. */
function whatIsLeft(view: VolumeView, volume: VolumeObject, user: VolumeUser | undefined): string {
  const { name } = volume.metadata;
  const older = user && olderDisksWith(view, user).at(-1);
  if (user !== undefined && older !== undefined) {
    const command = `\`blixard vm older-disks restore ${user.vm.intent.name}\``;
    return `Older disks on ${older.nodeId} have it as of ${minuteText(timestampFromMs(Math.round(older.timeMs)))}: ${command}`;
  }
  const file = earlierFileOf(view, dataOf(volume));
  if (file === undefined) return "Delete the volume, and restore a backup";
  const detach = user !== undefined && hasArrived(user.disk) ? `\`blixard volume detach ${name} --wait\`, then ` : "";
  return `${file.nodeId} has it as of ${versionText(file.version)}: ${detach}\`blixard volume revert ${name}\``;
}

/** A version is the time at which the volume was detached. */
export function versionText(version: bigint): string {
  return minuteText(timestampFromMs(Number(version)));
}

function stateOfUse({ vm, disk }: VolumeUser): string {
  const { state } = disk.volume;
  if (state === "leaving" || state === "released") return "detaching";
  const { intent, status } = vm;
  // A stopped VM takes it when it starts.
  if (intent.desiredState === "stopped") return "attached";
  const isInGuest = status.state !== "running" || hasFollowedVolumes(intent.spec, status);
  return state === "attached" && isInGuest && problemOf({ vm, disk }) === undefined ? "attached" : "attaching";
}

/** As the VM's node reports it. */
function problemOf({ vm, disk }: VolumeUser): string | undefined {
  const prefix = diskWarningPrefix(disk);
  // The node may not have heard yet that the user has given up.
  const present = `${prefix}${diskProblemOf(disk)}`;
  return vm.status.warnings?.find((warning) => warning.startsWith(present))?.slice(prefix.length);
}

function whyWaiting({ vm, disk }: VolumeUser, data: VolumeAssigned): string | undefined {
  if (vm.status.state === "paused" && disk.volume.state !== "attached") {
    return `it waits until VM ${vm.intent.name}, which is paused, runs again`;
  }
  const own = data.files.find((file) => file.nodeId === vm.placement?.nodeId && isCurrent(data, file));
  if (disk.volume.state !== "waiting" || own?.state !== "wanted") return undefined;
  return completeFilesOf(data).some(({ address }) => address !== "")
    ? `its data is being copied to ${own.nodeId}, where VM ${vm.intent.name} is`
    : `its data cannot be copied to ${own.nodeId}, because its node has no fixed address (node.bind)`;
}

function whyNoCopy(data: VolumeAssigned, user: VolumeUser | undefined, silent: readonly string[]): string {
  if (data.vmId !== "") {
    const { placement, status, intent } = user?.vm ?? {};
    const { state, toNodeId = "", reason = "" } = placement?.diskCopy ?? {};
    if (state === "copying") return `it is being copied to ${toNodeId}`;
    if (silent.length > 0) return `${silent.join()} does not answer`;
    if (status?.state !== "running") return `it gets its second copy when VM ${intent?.name} runs`;
    return `it has no second copy${reason === "" ? " yet" : `: ${reason}`}`;
  }
  const wanted = data.files.find((file) => file.state === "wanted" && isCurrent(data, file));
  if (wanted !== undefined) return `it is being copied to ${wanted.nodeId}`;
  const lack = "it has no second copy: no other node that answers has room for it and a fixed address";
  if (user?.disk.volume.state !== "released") return lack;
  const command = `\`blixard volume update ${user.disk.name} --copies 1\``;
  return `${lack}. Until then, VM ${user.vm.intent.name} keeps it and its earlier copy. To go on with one copy: ${command}`;
}
